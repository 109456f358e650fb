/**
 * Decides whether this operator process manages the fleet. It stands by if its resource store or its settings differ
 * from those recorded for the fleet.
 *
 * `fleetctl nats restore` sets a *restore hold*, which lasts until `fleetctl nats resume`. During the hold, the
 * operator does not act on resources, because the restored ones may ask for a release that has since been withdrawn.
 * After a snapshot, `fleetctl nats resume` sets a short hold itself.
 *
 * @module
 */
import { BUCKET_SPECS, BUCKETS } from "../../contracts/buckets.ts";
import { FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { claimStore, readActiveStore, readStoreOfFleet, storeName } from "../../fleet/access/open_store.ts";
import { readResumeTimeMs } from "../../fleet/access/resume_record.ts";
import { EMBEDDED_STORE, isSameStore, type StoreId } from "../../fleet/ports/resource_store.ts";
import type { Bus, BusAdmin, RestoreHold } from "../../lib/bus/port.ts";
import { systemClock } from "../../lib/deadline.ts";
import { readSettings, type SettingsClaim } from "./shared_settings.ts";

/**
 * How often the operator checks whether it can resume work after a restore from backup (the restore hold), in ms. The
 * interval is short, because the person who ran `fleetctl nats resume` is waiting.
 */
const RESTORE_HOLD_POLL_MS = 2_000;

export interface Role {
  /** Why the operator stands by, and what to do about that. Undefined for an active operator. */
  readonly standby?: { readonly reason: string; readonly remedy: string };
  /**
   * Whether this operator must decide again if it is active or stands by.
   *
   * Call this every few seconds, because it also exchanges messages through NATS: a standby operator asks whether an
   * active operator is alive, and the active operator sends the reply.
   */
  isOutdated(): Promise<boolean>;
}

/** Decides whether this operator is active or stands by. Also creates the buckets, and resizes them if it is active. */
export async function takeRole(bus: Bus, admin: BusAdmin, store: StoreId, claim: SettingsClaim): Promise<Role> {
  const recorded = await readSettings(bus);
  const { settings = claim.own } = recorded;
  const isOwnStore = recorded.settings === undefined || isSameStore(await readStoreOfFleet(bus, store), store);
  const prevails = isOwnStore && claim.prevails(recorded);
  const { fleetSize, replicas } = prevails ? claim.own : settings;
  const ensureBuckets = () => admin.ensureBuckets(BUCKET_SPECS, fleetSize, replicas);
  // NATS loses the in-memory heartbeat bucket when it restarts. Even a standby operator must then create it, because
  // there may be no active operator.
  const createIfMissing = (error: unknown) =>
    isFleetError(error, "E_BUS_NO_BUCKET") ? ensureBuckets() : Promise.reject(error);
  // A standby operator avoids `ensureBuckets` unless the heartbeat bucket is missing, because it could give the buckets
  // wrong sizes. It takes the sizes from the settings recorded in NATS, which can be outdated after a restore.
  await (prevails ? ensureBuckets() : bus.bucket(BUCKETS.deviceHeartbeat).catch(createIfMissing));
  const active = await claimStore(bus, store);
  // Whether the fleet's resources have moved to another store. NATS records which Kubernetes namespace holds them. If
  // NATS loses that record, this looks like a move too.
  const hasMoved = async () => !isSameStore(await readActiveStore(bus) ?? EMBEDDED_STORE, active);
  if (!isSameStore(active, store)) {
    const remedy = "Stop it, or move the fleet to its store with 'fleetctl export' and 'import'";
    return { standby: { reason: `the fleet is in ${storeName(active)}`, remedy }, isOutdated: hasMoved };
  }
  if (prevails) {
    if (!await claim.record(bus, recorded)) return await takeRole(bus, admin, store, claim);
    return {
      async isOutdated() {
        const now = await readSettings(bus);
        if (await hasMoved() || claim.differences(now).length > 0) return true;
        // Store the settings again if NATS has lost them, or had no room for them earlier.
        if (now.settings === undefined) await claim.record(bus, now);
        await claim.answer(bus);
        return false;
      },
    };
  }
  const remedy = claim.hasOtherSource(recorded)
    ? "Correct its configuration; to change the source, stop the other operators and then restart this one"
    : "Give all operators the same settings, and restart those that you change";
  return {
    standby: { reason: claim.differences(recorded).join("; "), remedy },
    async isOutdated() {
      await claim.call(bus, recorded).catch(createIfMissing);
      return await hasMoved() || (await readSettings(bus)).revision !== recorded.revision || claim.prevails(recorded);
    },
  };
}

/**
 * Returns a check of whether the operator must drop what it has in memory and start over. That is so if NATS has a
 * restore hold, or if `fleetctl nats resume` has run since this call. An operator that was cut off from NATS misses a
 * short hold, and the resume empties buckets without telling their watchers.
 */
export async function detectRestores(bus: Bus, admin: BusAdmin): Promise<() => Promise<boolean>> {
  const readResume = () =>
    bus.bucket(BUCKETS.taskHistory).then(readResumeTimeMs).catch((error) =>
      isFleetError(error, "E_BUS_NO_BUCKET") ? undefined : Promise.reject(error)
    );
  const known = await readResume();
  return async () => await admin.restoreHold() !== "none" || (await readResume() ?? known) !== known;
}

/**
 * Wraps `admin` to keep the operator from writing to a NATS server that was restored while it was disconnected.
 *
 * The operator calls `ensureBuckets` after each reconnect, before it writes. If `isRestored` then holds, the wrapped
 * method calls `onRestore` and throws.
 */
export function stopOnRestore(admin: BusAdmin, isRestored: () => Promise<boolean>, onRestore: () => void): BusAdmin {
  return {
    space: admin.space,
    unavailable: admin.unavailable,
    restoreHold: () => admin.restoreHold(),
    async ensureBuckets(...buckets) {
      if (!await isRestored()) return await admin.ensureBuckets(...buckets);
      onRestore();
      throw new FleetError("Cannot write: NATS was restored from a backup or snapshot", { code: "E_STATE" });
    },
  };
}

/**
 * Waits until the state of the restore hold changes, or `signal` aborts.
 *
 * @param hold The current state
 * @param ensureBuckets Creates missing buckets, and is called repeatedly unless the state is `restoring`. A restart of
 * NATS loses the heartbeat bucket, and agents cannot become ready without that bucket
 */
export async function waitOutRestoreHold(
  admin: BusAdmin,
  hold: RestoreHold,
  ensureBuckets: () => Promise<void>,
  signal: AbortSignal,
): Promise<void> {
  while (!signal.aborted) {
    try {
      if (await admin.restoreHold() !== hold) return;
      if (hold !== "restoring") await ensureBuckets();
    } catch (error) {
      if (!isFleetError(error)) throw error;
    }
    await systemClock.sleep(RESTORE_HOLD_POLL_MS, signal).catch(() => {});
  }
}
