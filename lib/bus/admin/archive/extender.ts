/**
 * Adds messages to the end of an archive of nats-server 2.15, while that archive is being saved.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { encodeEntry, END_ENTRY, entrySplitter, type Message } from "./entries.ts";
import { DamagedArchiveError, RecordSplitter } from "./records.ts";
import { type Frame, FRAME_DATA_MAX_BYTES, plainFrame, readFrame } from "./s2.ts";

/** The end entry can straddle two frames, so that many are held back. */
const HELD_FRAMES = 2;

/**
 * Passes an archive on, but holds back its last frames until it is known what to add. The other frames stay as the
 * server has compressed them. So the entry that describes the stream stays too, and its last revision is lower than
 * those of the added messages. The server accepts that, and takes the last revision from the messages.
 */
export class ArchiveExtender {
  /** The subjects of the archive's messages. The caller may add those of the messages that it adds. */
  readonly subjects = new Set<string>();
  readonly #frames = new RecordSplitter(readFrame);
  readonly #entries = entrySplitter();
  readonly #held: Frame[] = [];
  #hasEnded = false;

  /**
   * Takes the archive's next chunk, and returns the bytes that can be saved now.
   *
   * @throws {DamagedArchiveError}
   */
  push(chunk: Uint8Array): Uint8Array[] {
    for (const frame of this.#frames.push(chunk)) {
      for (const { name, revision } of this.#entries.push(frame.data)) {
        if (revision > 0) this.subjects.add(name);
        this.#hasEnded = name === "";
      }
      this.#held.push(frame);
    }
    return this.#held.splice(0, this.#held.length - HELD_FRAMES).map(({ bytes }) => bytes);
  }

  /**
   * Returns the rest of the archive, with `added` before its end. Without any messages to add, the archive stays byte
   * for byte the server's.
   *
   * @param added Messages whose revisions rise, and are above those in the archive
   * @throws {DamagedArchiveError} if the archive is not complete
   */
  *finish(added: readonly Message[]): Iterable<Uint8Array> {
    const isCutOff = !this.#hasEnded || this.#frames.isWithinRecord || this.#entries.isWithinRecord;
    if (isCutOff) throw new DamagedArchiveError("it is cut off");
    if (added.length === 0) return yield* this.#held.map(({ bytes }) => bytes);
    // A small archive's first frame is among those held back. That frame has no data, and must stay.
    yield* this.#held.filter(({ data }) => data.length === 0).map(({ bytes }) => bytes);
    const heldData = Buffer.concat(this.#held.map(({ data }) => data)).subarray(0, -END_ENTRY.length);
    const data = Buffer.concat([heldData, ...added.map(encodeEntry), END_ENTRY]);
    for (let at = 0; at < data.length; at += FRAME_DATA_MAX_BYTES) {
      yield plainFrame(data.subarray(at, at + FRAME_DATA_MAX_BYTES));
    }
  }
}
