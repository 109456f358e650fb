/**
 * Divides an archive into portions that a server on a slow disk can restore in time.
 *
 * nats-server 2.15 ends a restore if it has taken in nothing for 5 s. It takes in a frame only after it has stored all
 * messages of the previous frame. With `sync_interval: always`, it syncs each message, and each gap between revisions.
 * Its own frames hold 1 MiB, or thousands of messages, which a disk cannot sync in 5 s.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { type Entry, entrySplitter, hasEntries } from "./entries.ts";
import { DamagedArchiveError, RecordSplitter } from "./records.ts";
import { FIRST_FRAME, plainFrame, readFrame } from "./s2.ts";

/**
 * The most entries in a portion. With two syncs for each entry, a sync may take up to 75 ms. Fewer entries would slow
 * down a restore over a long link, because each portion costs a round trip.
 */
export const PORTION_ENTRIES_MAX = 32;
/** The most data in a portion, in bytes; well below the default `max_payload`. */
export const PORTION_DATA_MAX_BYTES = 131_072;

/** A piece of an archive, which the server gets in one message. */
export interface Portion {
  readonly bytes: Uint8Array;
  /** The number of messages by which this portion advances the restore. Zero in an older server's archive. */
  readonly messages: number;
}

/**
 * Divides an archive into portions. The entries stay byte for byte the same. An older server's archive keeps its
 * chunks, because a server only copies the files in such an archive.
 *
 * @throws {DamagedArchiveError}
 */
export async function* portionsOf(chunks: AsyncIterable<Uint8Array>): AsyncIterable<Portion> {
  const frames = new RecordSplitter(readFrame);
  const entries = entrySplitter();
  let isDivisible: boolean | undefined;
  for await (const chunk of chunks) {
    if (isDivisible === undefined) {
      isDivisible = hasEntries(chunk);
      if (isDivisible) yield { bytes: FIRST_FRAME, messages: 0 };
    }
    if (!isDivisible) {
      yield { bytes: chunk, messages: 0 };
      continue;
    }
    for (const { data } of frames.push(chunk)) yield* inSmallFrames(entries.push(data));
  }
  if (frames.isWithinRecord || entries.isWithinRecord) throw new DamagedArchiveError("it is cut off");
}

function* inSmallFrames(entries: readonly Entry[]): Iterable<Portion> {
  for (let first = 0; first < entries.length; first += PORTION_ENTRIES_MAX) {
    const group = entries.slice(first, first + PORTION_ENTRIES_MAX);
    const data = Buffer.concat(group.map(({ bytes }) => bytes));
    const messages = group.filter(({ revision }) => revision > 0).length;
    for (let at = 0; at < data.length; at += PORTION_DATA_MAX_BYTES) {
      yield { bytes: plainFrame(data.subarray(at, at + PORTION_DATA_MAX_BYTES)), messages: at === 0 ? messages : 0 };
    }
  }
}
