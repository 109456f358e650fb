/**
 * A request for a device's logs, and its answer. Neither is stored. A request holds names and numbers only, so it cannot
 * make a device read anything but its agent's lines and the output of that agent's containers.
 *
 * @module
 */
import { type Decoded, flag, integer, list, object, oneOfOr, optional, text } from "./codec.ts";
import { detail, resourceName } from "./formats.ts";
import { containerName } from "./podman_workload.ts";

export const LOGS_SCHEMA = 1;
/** Maximum size of a request, in bytes. */
export const LOG_REQUEST_MAX_BYTES = 1_024;
/** Maximum size of an answer, in bytes: two seconds of a 1 Mbit/s link, during which no heartbeat gets through. */
export const LOG_ANSWER_MAX_BYTES = 256 * 1_024;
/** Maximum number of lines in an answer. */
export const LOG_LINES_MAX = 2_000;
/** Maximum length of a line, in characters. */
export const LOG_LINE_MAX_CHARS = 4_096;

const containerPath = object({ deployment: resourceName, name: containerName });
export type ContainerPath = Decoded<typeof containerPath>;

export const logRequest = object({
  schema: integer(1, LOGS_SCHEMA),
  /** Absent for the agent's own lines. */
  container: optional(containerPath),
  /** Asks for the last container of that name that was removed. */
  previous: optional(flag),
  tail: integer(0, LOG_LINES_MAX),
  /** An age rather than a time, because the device's clock may be wrong. */
  sinceS: optional(integer(0)),
  /** The `cursorUs` of the last answer. */
  afterUs: optional(integer(0)),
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
  /** Whether older lines were left out to fit the size limit. */
  cut: optional(flag),
  /** Which container `previous` has found, and how it ended. */
  origin: optional(detail),
  /** Why there are no lines. */
  refusal: optional(object({ reason: oneOfOr(["NotFound", "Unavailable"], "Unavailable"), message: detail })),
});
export type LogAnswer = Decoded<typeof logAnswer>;
