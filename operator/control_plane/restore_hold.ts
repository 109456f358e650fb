/**
 * Keeps the operator in observe mode from `fleetctl nats restore` until `fleetctl nats resume`. Restored resources may
 * ask for a release that has been withdrawn since.
 *
 * @module
 */
import { FleetError, isFleetError } from "../../contracts/errors.ts";
import type { BusAdmin, RestoreHold } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";

/** How often an operator that a restore holds back checks whether it may resume, in ms. Someone is waiting for it. */
const RESTORE_HOLD_POLL_MS = 2_000;

/**
 * For an operator that is not on hold. It ensures the buckets after each reconnect before it writes again, so it notices
 * here that it has reconnected to a restored server.
 */
export function untilHeld(admin: BusAdmin, onHold: () => void): BusAdmin {
  return {
    space: admin.space,
    restoreHold: () => admin.restoreHold(),
    async ensureBuckets(...buckets) {
      if (await admin.restoreHold() === "none") return await admin.ensureBuckets(...buckets);
      onHold();
      throw new FleetError("Cannot write: NATS was restored from a backup", { code: "E_STATE" });
    },
  };
}

/**
 * Returns once the hold has changed or the signal has aborted.
 *
 * @param ensureBuckets A restarted server loses the heartbeat bucket, without which no agent becomes ready
 */
export async function waitOutHold(
  admin: BusAdmin,
  hold: RestoreHold,
  ensureBuckets: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      if (await admin.restoreHold() !== hold) return;
      if (hold === "restored") await ensureBuckets();
    } catch (error) {
      if (!isFleetError(error)) throw error;
    }
    await systemClock.sleep(RESTORE_HOLD_POLL_MS, signal).catch(() => {});
  }
}
