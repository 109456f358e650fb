/**
 * Sums up how a release or a run went on its devices: a progress curve, and failures by reason. The result does not
 * depend on the order of events, so every operator and client gets the same one.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { bounded } from "../../contracts/formats.ts";
import type { FailureReason, ProgressPoint } from "../../contracts/history.ts";
import { HISTORY_ERROR_MAX_CHARS, HISTORY_REASONS_MAX, PROGRESS_POINTS_MAX } from "../../contracts/limits.ts";
import { Timeline } from "./timeline.ts";

/** How it ended on one device. `atMs` is the broker's time, or 0 if that is unknown. */
export interface Outcome {
  readonly kind: "succeeded" | "failed";
  readonly atMs: number;
  readonly reason?: string | undefined;
  readonly error?: string | undefined;
}

export class Outcomes {
  readonly succeeded = new Timeline();
  readonly failed = new Timeline();
  /** By reason, then by device. */
  readonly #errors = new Map<string, Map<string, string | undefined>>();

  /** `by` -1 takes back an outcome that was added. */
  add(deviceId: string, { atMs, error, kind, reason = "Unknown" }: Outcome, by: 1 | -1 = 1): void {
    this[kind].add(atMs, by);
    if (kind === "succeeded") return;
    const errors = this.#errors.get(reason) ?? new Map<string, string | undefined>();
    if (by > 0) errors.set(deviceId, error && bounded(error, HISTORY_ERROR_MAX_CHARS));
    else errors.delete(deviceId);
    if (errors.size === 0) this.#errors.delete(reason);
    else this.#errors.set(reason, errors);
  }

  /** @param timedOut Devices that count as failed because they reported no result in time */
  reasons(timedOut = 0): FailureReason[] {
    const reasons = Array.from(this.#errors, ([reason, errors]): FailureReason => {
      const deviceId = errors.keys().reduce((a, b) => a < b ? a : b);
      return defined({ reason, devices: errors.size, deviceId, error: errors.get(deviceId) });
    });
    if (timedOut > 0) reasons.push({ reason: "NoResultInTime", devices: timedOut });
    return reasons.sort((a, b) => b.devices - a.devices || (a.reason < b.reason ? -1 : 1)).slice(
      0,
      HISTORY_REASONS_MAX,
    );
  }

  /**
   * Exact totals at up to {@link PROGRESS_POINTS_MAX} times, from `startMs` to the last outcome. Points are spread over
   * devices as well as time, so a straggler weeks later does not flatten the hour in which everything happened.
   */
  progress(startMs: number): ProgressPoint[] {
    const steps = new Map([[startMs, { succeeded: 0, failed: 0 }]]);
    for (const kind of ["succeeded", "failed"] as const) {
      for (const [eventMs, count] of this[kind]) {
        const atMs = Math.max(startMs, eventMs);
        const step = steps.get(atMs) ?? { succeeded: 0, failed: 0 };
        step[kind] += count;
        steps.set(atMs, step);
      }
    }
    const sorted = [...steps].sort(([a], [b]) => a - b);
    const spanMs = (sorted.at(-1)?.[0] ?? startMs) - startMs;
    const total = this.succeeded.size + this.failed.size;
    const points = new Map<number, { atMs: number; succeeded: number; failed: number }>();
    let [succeeded, failed] = [0, 0];
    for (const [index, [atMs, step]] of sorted.entries()) {
      succeeded += step.succeeded;
      failed += step.failed;
      const share = index === 0 ? 0 : ((atMs - startMs) / spanMs + (succeeded + failed) / total) / 2;
      const slot = sorted.length <= PROGRESS_POINTS_MAX ? index : Math.ceil(share * (PROGRESS_POINTS_MAX - 1));
      points.set(slot, { atMs, succeeded, failed });
    }
    return Array.from(points.values(), ({ atMs, ...totals }) => ({ at: new Date(atMs).toISOString(), ...totals }));
  }
}
