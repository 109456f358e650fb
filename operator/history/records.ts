/**
 * Writes the history of rollouts, edits, task runs and schedules. Several operator processes can safely record the
 * same event: a record is either written only once, or updated by compare-and-set.
 *
 * @module
 */
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes, type Decoder } from "../../contracts/core/codec.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { OperatorContext } from "../controller/context.ts";
import { compareAndSet, type Decoding, documentBytes, tryDecode } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";

export type StoredRecord<T> = Decoding<T> & { readonly revision: number };

export function decodeRecord<T>(decoder: Decoder<T>, { revision, value }: BusEntry): StoredRecord<T> {
  return { revision, ...tryDecode(() => decodeBytes(decoder, value, documentMaxBytes(BUCKETS.taskHistory))) };
}

/**
 * Writes a history record by compare-and-set. `stored` is the record that the caller read under this key, if any.
 *
 * @returns false if somebody else has written the key since
 */
export async function writeRecord<T>(
  { bucket }: Pick<OperatorContext, "bucket">,
  key: string,
  record: T,
  stored?: StoredRecord<T>,
): Promise<boolean> {
  // Never overwrite an unreadable record, because a newer version of the operator may have written it.
  if (stored !== undefined && (stored.problem !== undefined || sameJson(stored.value, record))) return true;
  const history = await bucket(BUCKETS.taskHistory);
  const written = await compareAndSet(history, key, documentBytes(record), stored?.revision ?? null);
  return written.ok || wasObserved(written);
}

/** Writes a history record in the background. An existing record under the same key is left alone. */
export type Recorder = (key: string, record: unknown, afterwards?: () => void) => void;

/**
 * Creates a {@link Recorder}.
 *
 * @param what The name of the recorder's work queue
 */
export function createRecorder(context: Pick<OperatorContext, "bucket" | "queue">, what: string): Recorder {
  const unwritten = new Map<string, { record: unknown; afterwards: (() => void) | undefined }>();
  const queue = context.queue(what, async (key) => {
    const event = unwritten.get(key);
    if (event === undefined) return null;
    await writeRecord(context, key, event.record);
    event.afterwards?.();
    unwritten.delete(key);
    return null;
  });
  return (key, record, afterwards) => {
    if (unwritten.has(key)) return;
    unwritten.set(key, { record, afterwards });
    queue.add(key);
  };
}
