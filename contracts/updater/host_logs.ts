/**
 * The `logs` request on the updater's socket, and its response. A request chooses one of four logs by name, and the
 * updater alone knows which units they consist of.
 *
 * @module
 */
import { type Decoded, flag, integer, list, nullable, object, oneOf, optional, text } from "../core/codec.ts";
import { SOCKET_MESSAGE_MAX_BYTES } from "../core/limits.ts";
import { hostLogName, journalCursor, LOG_LINES_MAX, logPosition } from "../containers/logs.ts";
import { UPDATER_PROTOCOL } from "./updater_protocol.ts";

/** How long the updater may read the journal for one request, in ms: an overloaded device with an SD card is slow. */
export const HOST_LOG_TIMEOUT_MS = 30_000;

export const hostLogRequest = object({
  protocol: oneOf([UPDATER_PROTOCOL]),
  request: oneOf(["logs"]),
  log: hostLogName,
  /** Asks for the log of the previous boot. */
  previous: optional(flag),
  tail: integer(1, LOG_LINES_MAX),
  /** Asks for the lines after this `cursor`, taken from the last response. */
  after: optional(journalCursor),
  /** Asks for the lines before this `position`, taken from a line of an earlier response. */
  before: optional(logPosition),
  /** Asks for the kernel's lines of earlier boots too. */
  everyBoot: optional(flag),
});
export type HostLogRequest = Decoded<typeof hostLogRequest>;

/**
 * Decodes a log line that has not been truncated. The agent must find the values of secrets in a line before it cuts
 * the line.
 */
const wholeLine = object({
  atUs: integer(0),
  text: text({ what: "text", maxChars: SOCKET_MESSAGE_MAX_BYTES, minChars: 0 }),
  /** The line's position in the log. An older updater omits it. */
  position: optional(logPosition),
});

export const hostLog = object({
  /** Oldest first. */
  lines: list(wholeLine, LOG_LINES_MAX),
  /** Identifies the newest entry of the log. Absent if the log is empty. */
  cursor: optional(journalCursor),
  /** Set if older lines were left out: the limit that was reached. */
  cutBy: optional(oneOf(["size", "time"])),
});
export type HostLog = Decoded<typeof hostLog>;

/**
 * Decodes the updater's successful response to a `logs` request. The log is null if the request asks for the previous
 * boot and the journal has none.
 */
export const hostLogResponse = object({ log: nullable(hostLog) });
