/**
 * The mark that every `fleetctl nats resume` leaves for devices. A device that has seen the server go back in time
 * accepts nothing new until it reads a mark that it does not know. By then, nothing old is left for it to read.
 *
 * The mark shares the key `servers` of `device-settings` with the server migration, because that is the only key that
 * every device's login may read. Without a migration, the document has no `generation`, and older programs ignore it.
 *
 * Marks are random, and not counted or dated: a snapshot sets a counter back, and often the clock too. A device follows
 * three rules:
 *
 * 1. It reads the mark after each acknowledgement of its count, and saves {@link withResumes} together with that count.
 *    Every snapshot with a lower count then has a mark that the device knows.
 * 2. When it finds a lower count on the server, it reads the mark, and carries on only if {@link isNewResume}.
 * 3. When a new mark frees it, it counts on, so that the next acknowledgement saves the mark. It also lists its keys
 *    again, because the buckets were emptied without a notice.
 *
 * @module
 */
import { type Decoded, type Decoder, list, object, oneOf, optional } from "../core/codec.ts";
import { uuid } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { type ServerMove, serverMove } from "./server_move.ts";

/** Maximum number of resumes that a mark lists. A device that misses more in a row does not learn of the oldest. */
const MARKED_RESUMES_MAX = 32;
/** Maximum number of resumes that a device remembers, including those that the server has since forgotten. */
const KNOWN_RESUMES_MAX = 4 * MARKED_RESUMES_MAX;

export const resumeMark = object({
  schema: oneOf([1]),
  resumes: described(
    "A random id for each 'fleetctl nats resume', the newest last.",
    optional(list(uuid, MARKED_RESUMES_MAX, 1)),
  ),
});
export type ResumeMark = Decoded<typeof resumeMark>;

/** The ids of the resumes that a device has read, as it stores them. */
export const knownResumes: Decoder<string[]> = list(uuid, KNOWN_RESUMES_MAX);

/** The two parts of the document under `servers`. */
export interface ServerSettings {
  readonly move?: ServerMove | undefined;
  /** The ids of the latest resumes, the newest last. Empty if there was none. */
  readonly resumes: readonly string[];
}

/** Decodes the document under `servers`, which holds a migration, a mark, or both. */
export const serverSettings: Decoder<ServerSettings> = (value, path) => {
  const { resumes = [] } = resumeMark(value, path);
  return Object.hasOwn(value as object, "generation") ? { move: serverMove(value, path), resumes } : { resumes };
};

/** Builds the document under `servers`. Null if there is nothing to store. */
export function serverSettingsDocument({ move, resumes }: ServerSettings): ServerMove | ResumeMark | null {
  if (resumes.length === 0) return move ?? null;
  return { schema: 1, ...move, resumes: resumes.slice(-MARKED_RESUMES_MAX) };
}

/** Whether the server's newest resume is one that the device has not read before. */
export function isNewResume(resumes: readonly string[], known: readonly string[]): boolean {
  const newest = resumes.at(-1);
  return newest !== undefined && !known.includes(newest);
}

/** Adds the server's resumes to those that a device knows. If there are too many, the longest unseen are dropped. */
export function withResumes(resumes: readonly string[], known: readonly string[]): string[] {
  return [...known.filter((id) => !resumes.includes(id)), ...resumes].slice(-KNOWN_RESUMES_MAX);
}
