/**
 * Reads the newest value of every key under a filter, completely or not at all.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import type { BusCore } from "../messaging/bus_core.ts";
import { busError } from "../bus_error.ts";
import type { BusEntry } from "../port.ts";
import { type KeyRange, PushReader } from "./push_reader.ts";

/**
 * Interval between the server's heartbeats on an idle snapshot, in ms. The first one ends a snapshot whose count of
 * pending messages never reaches zero.
 */
export const SNAPSHOT_HEARTBEAT_MS = 250;
/** The heartbeat interval of a device's snapshot, in ms. Four heartbeats a second would take a fifth of a slow link. */
const DEVICE_SNAPSHOT_HEARTBEAT_MS = 2_000;

export interface SnapshotResult {
  readonly entries: number;
  readonly lastRevision: number;
}

/**
 * Implements `KvBucket.snapshot`. Entries arrive in revision order, so together they are the bucket's state at the last
 * revision.
 *
 * @throws {FleetError} `E_BUS_SNAPSHOT_INCOMPLETE` after a gap, a lost connection or a stall
 */
export async function readSnapshot(
  core: BusCore,
  keys: KeyRange & { readonly from: number },
  onEntry: (entry: BusEntry) => void,
): Promise<SnapshotResult> {
  const { bucket, filter, from } = keys;
  const { bounds: { snapshotStallMs }, deviceId } = core.options;
  const heartbeatMs = deviceId === undefined ? SNAPSHOT_HEARTBEAT_MS : DEVICE_SNAPSHOT_HEARTBEAT_MS;
  const what = `snapshot ${bucket}/${filter}`;
  const done = Promise.withResolvers<void>();
  // The promise may reject before it is awaited, which must not count as an unhandled rejection.
  done.promise.catch(() => {});
  const delivered = new DeliveredKeys();
  let entries = 0;
  let lastRevision = 0;
  let received = 0;

  const receive = (entry: BusEntry): void => {
    received++;
    lastRevision = entry.revision;
    if (!entry.deleted) {
      entries++;
      delivered.add(entry.key);
      onEntry(entry);
    } else if (delivered.delete(entry.key) || from > 0) {
      onEntry(entry);
    }
  };

  let reader: PushReader | undefined;
  let receivedBefore = 0;
  let stall: ReturnType<typeof setInterval> | undefined;
  const checkProgress = async () => {
    const isStalled = received === receivedBefore;
    const receivedSoFar = receivedBefore = received;
    if (!isStalled) return;
    await core.untilBacklogArrived(snapshotStallMs);
    if (received > receivedSoFar) return;
    const message = `Cannot ${what}: no progress within ${snapshotStallMs} ms after ${received} entries`;
    done.reject(busError("E_BUS_SNAPSHOT_INCOMPLETE", message));
  };

  try {
    reader = await PushReader.open(core, {
      ...keys,
      heartbeatMs: Math.min(heartbeatMs, snapshotStallMs),
      // The reader needs no limit on silence, because the `stall` timer below detects it.
      silentIntervalsMax: Number.POSITIVE_INFINITY,
    }, {
      onEntry: receive,
      onCaughtUp: done.resolve,
      onFlowControl: (answer) => answer(),
      onLoss: (error) => done.reject(busError("E_BUS_SNAPSHOT_INCOMPLETE", `Cannot ${what}: ${error.message}`, error)),
    });
    // The stall timer starts only now, because opening has its own time limit, and may have to wait for an election.
    stall = setInterval(checkProgress, snapshotStallMs);
    await done.promise;
    return { entries, lastRevision };
  } catch (error) {
    // Once an entry has arrived, any failure means an incomplete snapshot. That includes a failure to open the reader,
    // because entries can arrive, and the connection can drop, before the server confirms the consumer.
    if (received === 0 || isFleetError(error, "E_BUS_SNAPSHOT_INCOMPLETE")) throw error;
    throw busError("E_BUS_SNAPSHOT_INCOMPLETE", `Cannot ${what}: ${errorText(error)}`, error);
  } finally {
    clearInterval(stall);
    reader?.close();
  }
}

/**
 * The keys that a snapshot has delivered so far. A deletion is reported only for such a key. Most snapshots see no
 * deletion, and a set would cost a third of their time, so the set is built only at the first deletion.
 */
class DeliveredKeys {
  #list: string[] = [];
  #set: Set<string> | undefined;

  add(key: string): void {
    if (this.#set === undefined) this.#list.push(key);
    else this.#set.add(key);
  }

  /** Removes a key, and returns whether it was there. */
  delete(key: string): boolean {
    this.#set ??= new Set(this.#list);
    this.#list = [];
    return this.#set.delete(key);
  }
}
