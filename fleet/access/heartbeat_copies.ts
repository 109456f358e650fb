/**
 * Reads heartbeats from their NATS bucket.
 *
 * NATS lists a bucket slowly while it contains an old entry, so the operator replaces old heartbeats with fresh copies.
 * A copy is stored under a different key, so that no client mistakes it for a new heartbeat. This module turns each
 * copy back into the original, with the original's revision and arrival time.
 *
 * Always read heartbeats through this module. Code that ignores the copies finds no heartbeat for those devices.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { accepts, integer, object, text } from "../../contracts/core/codec.ts";
import { deviceId } from "../../contracts/core/formats.ts";
import type { BusEntry, KvBucket, WatchEvent } from "../../lib/bus/port.ts";
import { CLOCK_STEP_KEY } from "../liveness/clock_step.ts";
import { decodeEntry, reportedValue } from "../ports/fleet_access.ts";

const COPY_PREFIX = "_operator.copy.";
const COPY_MAX_BYTES = documentMaxBytes(BUCKETS.deviceHeartbeat);

const copyDocument = object({
  revision: integer(1),
  receivedAtMs: integer(0),
  value: text({ what: "base64", minChars: 0, maxChars: COPY_MAX_BYTES }),
});

/**
 * Whether a key's entry must be preserved when the operator purges old entries. That is true of heartbeats, of the
 * marker for a jump of the broker's clock, and of copies of either.
 */
export function mustOutlastCompaction(key: string): boolean {
  const original = key.startsWith(COPY_PREFIX) ? key.slice(COPY_PREFIX.length) : key;
  return original === CLOCK_STEP_KEY || accepts(deviceId, original);
}

export function copyKey(key: string): string {
  return COPY_PREFIX + key;
}

/**
 * Encodes the copy of an entry. A value that is too large is left out, but the copy still records when the device was
 * last heard from.
 */
export function copyValue({ receivedAtMs, revision, value }: BusEntry): Uint8Array {
  const encode = (value: string) => new TextEncoder().encode(JSON.stringify({ revision, receivedAtMs, value }));
  const whole = encode(Buffer.from(value).toString("base64"));
  return whole.length <= COPY_MAX_BYTES ? whole : encode("");
}

/**
 * Turns a copied heartbeat back into the original bucket entry. An original heartbeat is returned unchanged, and so is
 * the entry that records a jump of the broker's clock. Anything else, such as an unreadable copy, gives null.
 */
export function originalOf(entry: BusEntry): BusEntry | null {
  const { key } = entry;
  if (!key.includes(".") || key === CLOCK_STEP_KEY) return entry;
  if (!key.startsWith(COPY_PREFIX) || !mustOutlastCompaction(key)) return null;
  const copy = reportedValue(decodeEntry(entry, copyDocument, COPY_MAX_BYTES));
  // A copy is written after its original, so it should have the higher revision. If it does not, the server restarted
  // while the copy was being sent, and revisions began again at 1. Such a copy describes the lost bucket, so ignore it.
  if (copy === undefined || copy.revision >= entry.revision) return null;
  const value = new Uint8Array(Buffer.from(copy.value, "base64"));
  return { ...copy, key: key.slice(COPY_PREFIX.length), value, deleted: false };
}

/** Converts copied heartbeats back into the original entries, during one listing or watch of the whole bucket. */
class Originals {
  readonly #revisions = new Map<string, number>();

  /**
   * Returns the original heartbeat for a bucket entry, or null if the caller should skip the entry. An outdated copy is
   * skipped. It arises when a device sends a new heartbeat while the operator is copying the old one.
   */
  next(entry: BusEntry): BusEntry | null {
    const original = originalOf(entry);
    if (original === null) return null;
    const isCopy = original !== entry;
    if (isCopy && original.revision <= (this.#revisions.get(original.key) ?? 0)) return null;
    this.#revisions.set(original.key, original.revision);
    return original;
  }
}

/**
 * Reads a device's newest heartbeat. If `key` is {@link CLOCK_STEP_KEY}, it instead reads the marker that records a
 * jump of the NATS server's clock.
 */
export async function getHeartbeat(bucket: Pick<KvBucket, "get">, key: string): Promise<BusEntry | null> {
  // Read the original first, and the copy second. The operator writes the copy before it purges the original. So if the
  // original has just been purged, the copy is already there.
  const entry = await bucket.get(key) ?? await bucket.get(copyKey(key));
  return entry && originalOf(entry);
}

/**
 * Reads every device's newest heartbeat, and the marker for the last jump of the broker's clock. If `onEntry` is called
 * twice for one key, the later entry is the valid one.
 */
export async function listHeartbeats(bucket: KvBucket, onEntry: (entry: BusEntry) => void): Promise<void> {
  const originals = new Originals();
  await bucket.snapshot(">", (entry) => {
    const original = originals.next(entry);
    if (original !== null) onEntry(original);
  });
}

/** Filters a watch of the whole bucket down to the heartbeats and the marker for a jump of the broker's clock. */
export async function* heartbeatEvents(events: AsyncIterable<WatchEvent>): AsyncIterable<WatchEvent> {
  let originals = new Originals();
  for await (const event of events) {
    if (event.kind === "restarted") originals = new Originals();
    if (event.kind !== "entry") {
      yield event;
      continue;
    }
    const entry = originals.next(event.entry);
    if (entry !== null) yield { kind: "entry", entry };
  }
}
