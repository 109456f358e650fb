/**
 * A request for a device's logs, and its answer. Neither is stored. A request contains only names, numbers and
 * positions, so it cannot make a device read anything but its agent's lines, the output of that agent's containers, and
 * four logs of the host.
 *
 * @module
 */
import { type Decoded, flag, integer, list, object, oneOf, oneOfOr, optional, text } from "../core/codec.ts";
import { detail, resourceName } from "../core/formats.ts";
import { described } from "../core/schema.ts";
import { containerName } from "./podman_workload.ts";

export const LOGS_SCHEMA = 1;
/**
 * Schema version of a request for a host log (`host`). It makes an agent that does not know that field refuse the
 * request, instead of answering with the agent's own log.
 */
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
/** Decodes a cursor, which identifies an entry of the host's journal. A device only compares it with other cursors. */
export const journalCursor = text({ what: "a cursor", maxChars: 256, pattern: /^[!-~]+$/ });
/** Decodes the position of a line in a log. Only the device can interpret a position. */
export const logPosition = text({ what: "a position", maxChars: 272, pattern: /^[!-~]+$/ });

const containerPath = object({
  deployment: described("The name of the deployment.", resourceName),
  name: described("The container's name in it.", containerName),
});
export type ContainerPath = Decoded<typeof containerPath>;

export const logRequest = object({
  schema: integer(1, HOST_LOGS_SCHEMA),
  container: described("Absent for the agent's own lines, and for a log of the host.", optional(containerPath)),
  host: described("A log of the host. Send it with 'schema' 2, which an older agent refuses.", optional(hostLogName)),
  previous: described(
    "Asks for the last container of that name that was removed, or for the host's previous boot.",
    optional(flag),
  ),
  tail: described("How many of the newest lines to send.", integer(0, LOG_LINES_MAX)),
  sinceS: described(
    "Only lines of the last so many seconds. It is an age, because the device's clock may be wrong.",
    optional(integer(0)),
  ),
  untilS: described("Only lines that are at least so many seconds old.", optional(integer(0))),
  sinceUs: described("Takes the place of 'sinceS', as a time like 'atUs'.", optional(integer(0))),
  untilUs: described("Takes the place of 'untilS' in the same way.", optional(integer(0))),
  before: described("To read further back, the 'earlier' of the last answer.", optional(logPosition)),
  afterUs: described("To follow a log, the 'cursorUs' of the last answer.", optional(integer(0))),
  afterHostCursor: described(
    "To follow a log of the host, the 'hostCursor' of the last answer.",
    optional(journalCursor),
  ),
});
export type LogRequest = Decoded<typeof logRequest>;

export const logLine = object({
  atUs: described("Microseconds since 1970, by the device's clock.", integer(0)),
  text: described(
    "The line, without control characters other than tabs.",
    text({ what: "text", maxChars: LOG_LINE_MAX_CHARS, minChars: 0 }),
  ),
});
export type LogLine = Decoded<typeof logLine>;

const refusal = object({
  reason: described(
    "'NotFound' or 'Unavailable'. An unknown reason is read as 'Unavailable'.",
    oneOfOr(["NotFound", "Unavailable"], "Unavailable"),
  ),
  message: described("The same for people.", detail),
});

export const logAnswer = object({
  schema: integer(1, LOGS_SCHEMA),
  lines: described("The lines, oldest first.", list(logLine, LOG_LINES_MAX)),
  cursorUs: described(
    "Names the end of the log. It is lower than the previous cursor if the clock was set back.",
    integer(0),
  ),
  hostCursor: described(
    "Takes the place of 'cursorUs' for a log of the host, where many lines have the same time.",
    optional(journalCursor),
  ),
  earlier: described(
    "Where to go on if older lines are wanted. An answer may have this and no lines.",
    optional(logPosition),
  ),
  nowUs: described(
    "The device's time. Absent for a follower, and from an older agent, which knows neither 'before' nor " +
      "'untilS'.",
    optional(integer(0)),
  ),
  cut: described("Whether older lines were left out to fit the size limit.", optional(flag)),
  late: described("Whether older lines were left out because the device read its journal too slowly.", optional(flag)),
  origin: described(
    "For 'previous' or a failed rerun, which container the lines are from, and how it ended.",
    optional(detail),
  ),
  refusal: described("Why there are no lines.", optional(refusal)),
});
export type LogAnswer = Decoded<typeof logAnswer>;
