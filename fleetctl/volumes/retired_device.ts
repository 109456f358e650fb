/**
 * Lets an export from a retired device wait until the application has stopped there for good. Just after `device replace`,
 * the application still runs, and what it wrote after the export would never reach the successor.
 *
 * @module
 */
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { CONTAINER_STOP_MAX_S } from "../../contracts/core/limits.ts";
import type { VolumePlan } from "../../contracts/support/volume_transfers.ts";
import type { Clock } from "../../lib/deadline.ts";
import { HintedError } from "../errors.ts";

/** How long the operator may take to tell the device that it is retired, in ms. */
export const REMOVAL_BEGINS_MS = 2 * 60_000;
/** How long a removal may take, in ms: the limit of a chain's long stop timeouts, and as much for its short ones. */
export const REMOVAL_ENDS_MS = 2 * CONTAINER_STOP_MAX_S * 1_000;
const POLL_MS = 2_000;

interface RemovalWait {
  /** The action, for error messages. Completes "Cannot …". */
  readonly what: string;
  /** Whether the export goes ahead if the device has not begun the removal. */
  readonly allowRunning: boolean;
  /** Asks the device what the export would do. */
  readonly requestPlan: () => Promise<VolumePlan>;
  /** Called once, if there is anything to wait for. */
  readonly onWait: () => Promise<void>;
  readonly clock: Clock;
  readonly signal: AbortSignal;
}

/**
 * Asks the device for its plan until it has no deployment left to stop. The device answers that it is busy for as long as a
 * container with one of the volumes runs or stops.
 *
 * @throws {FleetError} `E_STATE` if the application may still write
 */
export async function planAfterRemoval(wait: RemovalWait): Promise<VolumePlan> {
  const { allowRunning, clock, onWait, requestPlan, signal, what } = wait;
  const startMs = clock.monotonicMs();
  let idleSinceMs = startMs;
  for (let isFirst = true;; isFirst = false) {
    const plan = await requestPlan().catch((error) => {
      if (!isFleetError(error, "E_STATE") || clock.monotonicMs() - startMs >= REMOVAL_ENDS_MS) throw error;
      idleSinceMs = clock.monotonicMs();
    });
    if (plan && (plan.deployment === undefined || allowRunning)) return plan;
    if (clock.monotonicMs() - idleSinceMs >= REMOVAL_BEGINS_MS) throw stillRunning(what);
    if (isFirst) await onWait();
    await clock.sleep(POLL_MS, signal);
  }
}

function stillRunning(what: string): FleetError {
  const problem =
    "the device is retired but still runs the deployment, so the export would lack what that writes later";
  return new HintedError(
    new FleetError(`Cannot ${what}: ${problem}`, { code: "E_STATE" }),
    "check that fleet-operator runs and that the device is not on hold; to export anyway, pass --allow-running",
  );
}
