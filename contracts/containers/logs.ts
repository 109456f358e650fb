/**
 * A request for a device's logs, and its answer. Neither is stored. A request holds only names, numbers and positions,
 * so it cannot make a device read anything but its agent's lines, the output of that agent's containers, and four logs
 * of the host.
 *
 * @module
 */
import { type Decoded, flag, integer, list, object, oneOf, oneOfOr, optional, text } from "../core/codec.ts";
import { detail, resourceName } from "../core/formats.ts";
import { containerName } from "./podman_workload.ts";

export const LOGS_SCHEMA = 1;
/** Schema of a request with `host`. An agent that does not know that field must refuse, and not send its own lines. */
export const HOST_LOGS_SCHEMA = 2;
/** Maximum size of a request, in bytes. */
export const LOG_REQUEST_MAX_BYTES = 1_024;
/** Maximum size of an answer, in bytes: two seconds of a 1 Mbit/s link, during which no heartbeat gets through. */
export const LOG_ANSWER_MAX_BYTES = 256 * 1_024;
/** Maximum number of lines in an answer. */
export const LOG_LINES_MAX = 2_000;
/** Maximum length of a line, in characters. */
export const LOG_LINE_MAX_CHARS = 4_096;

export const HOST_LOGS = ["agent", "updater", "system-upgrade", "kernel"] as const;
export type HostLogName = (typeof HOST_LOGS)[number];
export const hostLogName = oneOf(HOST_LOGS);
/** Names an entry of the host's journal. A device only compares it with the names of other entries. */
export const journalCursor = text({ what: "a cursor", maxChars: 256, pattern: /^[!-~]+$/ });
/** Names a line of a log. Only the device knows what it means. */
export const logPosition = text({ what: "a position", maxChars: 272, pattern: /^[!-~]+$/ });

const containerPath = object({ deployment: resourceName, name: containerName });
export type ContainerPath = Decoded<typeof containerPath>;

export const logRequest = object({
  schema: integer(1, HOST_LOGS_SCHEMA),
  /** Absent for the agent's own lines, and for a log of the host. */
  container: optional(containerPath),
  host: optional(hostLogName),
  /** Asks for the last container of that name that was removed, or for the host's previous boot. */
  previous: optional(flag),
  tail: integer(0, LOG_LINES_MAX),
  /** An age rather than a time, because the device's clock may be wrong. */
  sinceS: optional(integer(0)),
  untilS: optional(integer(0)),
  /** Times by the device's clock, as the lines have them. Each takes the place of the age. */
  sinceUs: optional(integer(0)),
  untilUs: optional(integer(0)),
  /** The `earlier` of the last answer. */
  before: optional(logPosition),
  /** The `cursorUs` of the last answer. */
  afterUs: optional(integer(0)),
  /** The `hostCursor` of the last answer. */
  afterHostCursor: optional(journalCursor),
});
export type LogRequest = Decoded<typeof logRequest>;

export const logLine = object({
  /** By the device's clock, in µs since the epoch. */
  atUs: integer(0),
  text: text({ what: "text", maxChars: LOG_LINE_MAX_CHARS, minChars: 0 }),
});
export type LogLine = Decoded<typeof logLine>;

export const logAnswer = object({
  schema: integer(1, LOGS_SCHEMA),
  /** Oldest first. */
  lines: list(logLine, LOG_LINES_MAX),
  cursorUs: integer(0),
  /** Takes the place of `cursorUs` for a log of the host, where many lines have the same time. */
  hostCursor: optional(journalCursor),
  /** Where to go on if older lines are wanted. An answer may have this and no lines. */
  earlier: optional(logPosition),
  /** The device's time. Absent for a follower, and from an older agent, which knows neither `before` nor `untilS`. */
  nowUs: optional(integer(0)),
  /** Whether older lines were left out to fit the size limit. */
  cut: optional(flag),
  /** Whether older lines were left out because the device read its journal too slowly. */
  late: optional(flag),
  /** Which container `previous` has found, and how it ended. */
  origin: optional(detail),
  /** Why there are no lines. */
  refusal: optional(object({ reason: oneOfOr(["NotFound", "Unavailable"], "Unavailable"), message: detail })),
});
export type LogAnswer = Decoded<typeof logAnswer>;
