/**
 * Previews the effect of a change window: when devices would update, and which devices could miss the update.
 *
 * @module
 */
import type { WindowStatus } from "../../contracts/deployments/change_window.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { deploymentChange } from "../../fleet/deployments/staged_deployment.ts";
import { counted } from "../../fleet/display/format.ts";
import { openingLines, windowAdvice } from "../../fleet/display/window_text.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import { overdueAfterMs } from "../../fleet/rollout/attempt.ts";
import { soakMsOf } from "../../fleet/rollout/change.ts";
import { localTimeText } from "../../lib/window_times.ts";
import { type Forecast, forecast, waitsOf, windowStatusOf } from "../../fleet/windows/outlook.ts";
import { printable } from "../../lib/printable.ts";
import type { Paint } from "../render/terminal.ts";
import type { PredictedTarget } from "./rollout_targets.ts";

export type WindowPreview = WindowStatus & Partial<Forecast>;

/** Predicts when a deployment's change window lets its devices update. Undefined if no device has to wait for it. */
export function windowPreview(
  resource: StagedResource,
  targets: ReadonlyMap<string, PredictedTarget>,
  record: RolloutRecord,
  nowMs: number,
): WindowPreview | undefined {
  if (resource.kind !== "FleetDeployment") return undefined;
  const waits = waitsOf(targets);
  const status = windowStatusOf(waits);
  const soakMs = soakMsOf({ change: deploymentChange(resource), overdueMs: overdueAfterMs(HEARTBEAT_INTERVAL_MS) });
  // A paused or held rollout gets no forecast of start times, because nobody knows when it will continue.
  if (resource.spec.paused || record.hold !== undefined) return status;
  return status && { ...status, ...forecast(waits, { spec: resource.spec, soakMs, nowMs, record }) };
}

export function* windowLines(preview: WindowPreview, paint: Paint): Iterable<string> {
  const { lastStartAt, windows } = preview;
  for (const line of openingLines(preview)) yield `in their window: ${printable(line)}`;
  if (windows !== undefined && lastStartAt !== undefined) {
    const last = `the last device starts at about ${localTimeText("UTC", Date.parse(lastStartAt))} UTC`;
    yield `with its waves and soak, it needs ${counted(windows, "window")}; ${last}`;
  }
  for (const { problem } of windowAdvice(preview)) yield paint(printable(problem), "busy");
}
