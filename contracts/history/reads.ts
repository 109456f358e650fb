/**
 * The records in `task-history` of who has read a device's logs or usage. They have keys of their own, so that the
 * reader of a device's history does not download them, and the operator can limit their space.
 *
 * @module
 */
import { type Decoded, integer, object, oneOf } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import { deviceId, instant } from "../core/formats.ts";
import { changeAuthor } from "./history_records.ts";

export const readRecord = object({
  schema: integer(1),
  at: instant,
  author: changeAuthor,
  deviceId,
  what: oneOf(["logs", "usage"]),
});
/** A caller's first request for a device's logs or usage in one hour of the clock. */
export type ReadRecord = Decoded<typeof readRecord>;

/** The first token of the keys of reads. */
export const READ_PREFIX = "read";
/** Key filter for all reads. */
export const READ_FILTER = `${READ_PREFIX}.*.*.*`;

/** The key of a read, whose second token stands for the caller. Repeats within an hour have the same key. */
export function readKey({ at, author: { login = "", name = "" }, deviceId, what }: ReadRecord): string {
  const hour = Math.floor(Date.parse(at) / 3_600_000);
  return `${READ_PREFIX}.${canonicalDigest({ name, login }).slice(0, 16)}.${deviceId}.${what}-${hour}`;
}
