/**
 * The options of `fleetctl logs`, which the dashboard's page of a log offers too.
 *
 * @module
 */
import type { HostLogName } from "../../contracts/containers/logs.ts";
import { writtenTime } from "../../contracts/resources/spec_fields.ts";
import { inputError } from "../../lib/program.ts";
import { parseSpanSeconds } from "../../lib/time_span.ts";
import type { LogTime } from "./log_pages.ts";

export const TAIL_DEFAULT = 100;

export interface LogsOptions {
  readonly host?: HostLogName;
  readonly tail?: number;
  readonly since?: LogTime;
  readonly until?: LogTime;
  readonly follow?: boolean;
  readonly previous?: boolean;
  readonly timestamps?: boolean;
}

/** Says why these options cannot be used together, if they cannot. */
export function logsOptionsProblem(
  { host, previous, since, until }: LogsOptions,
  hasContainer: boolean,
): string | undefined {
  if (host && hasContainer) return "--host cannot be combined with a DEPLOYMENT/CONTAINER";
  if (previous && !hasContainer && !host) return "--previous needs a DEPLOYMENT/CONTAINER or --host";
  if (since && until && isAfter(since, until)) {
    return "--since must be earlier than --until, as in --since 2h --until 1h";
  }
  return undefined;
}

export function parseTail(text: string): number {
  if (text === "all") return Infinity;
  if (/^\d+$/.test(text)) return Number(text);
  throw inputError("Expected a number from 0 up, or all.");
}

export function parseTime(text: string): LogTime {
  const ageS = parseSpanSeconds(text);
  if (ageS !== null) return { ageS };
  try {
    const withSeconds = text.replace(
      /^(.{10})[T ](\d\d:\d\d)(:\d\d)?/,
      (_, day, time, s = ":00") => `${day}T${time}${s}`,
    );
    const atUs = 1_000 * Date.parse(writtenTime(withSeconds, ""));
    return { atUs: Math.min(Math.max(0, atUs), Number.MAX_SAFE_INTEGER - 999) };
  } catch {
    throw inputError(
      "Expected an age such as 15m or 2h, or a time with its zone such as 2026-01-31T12:00Z.",
    );
  }
}

/**
 * Whether `one` is later than `other`. Returns false if one is relative ("5 minutes ago") and the other absolute,
 * because comparing those needs the device's clock.
 */
function isAfter(one: LogTime, other: LogTime): boolean {
  if ("ageS" in one) return "ageS" in other && one.ageS < other.ageS;
  return "atUs" in other && one.atUs > other.atUs;
}
