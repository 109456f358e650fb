/**
 * When a change window opens and closes in a time zone.
 *
 * @module
 */
import type { ChangeWindow } from "../contracts/deployments/change_window.ts";
import { SHORT_WEEKDAYS } from "../contracts/core/weekdays.ts";
import { decodeError } from "../contracts/core/codec.ts";
import type { FleetError } from "../contracts/core/errors.ts";
import { isBuiltInTimeZone, loadTimeZone } from "./time_zones.ts";
import type { ZoneOffsets } from "./tzif.ts";

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
/** The offset of every time zone is a multiple of this, in ms. */
const OFFSET_STEP_MS = 15 * MINUTE_MS;
/**
 * How many days to search for a change window. A weekly window can be two weeks away, if daylight saving time skips
 * one.
 */
const SEARCHED_DAYS = 16;
/**
 * Maximum number of entries in each cache of time zones and converted times, which are slow to compute. Devices choose
 * the zones, so there must be a limit.
 */
const REMEMBERED_MAX = 4_096;
/**
 * How long time zones and converted times stay cached, in ms. `fleet-operator` may run for years, and tzdata is
 * upgraded meanwhile.
 */
const REMEMBERED_MS = 60 * MINUTE_MS;

/** One occurrence of a change window. */
export interface Opening {
  readonly opensMs: number;
  readonly closesMs: number;
}

const zones = new Map<string, ZoneOffsets | null>();
const instants = new Map<string, number>();
let rememberedSinceMs = performance.now();

function getOrCompute<V>(known: Map<string, V>, key: string, find: () => V): V {
  if (performance.now() - rememberedSinceMs >= REMEMBERED_MS) {
    zones.clear();
    instants.clear();
    rememberedSinceMs = performance.now();
  }
  if (known.size >= REMEMBERED_MAX) known.clear();
  if (!known.has(key)) known.set(key, find());
  return known.get(key) as V;
}

function zoneOf(name: string): ZoneOffsets | null {
  return getOrCompute(zones, name, () => loadTimeZone(name));
}

export function isTimeZone(name: string): boolean {
  return zoneOf(name) !== null;
}

function offsetMs(timeZone: string, atMs: number): number {
  return zoneOf(timeZone)?.(atMs) ?? 0;
}

function sinceMidnightMs(time: string): number {
  return (Number(time.slice(0, 2)) * 60 + Number(time.slice(3))) * MINUTE_MS;
}

/**
 * Converts a local time to the first moment at which the zone's clocks show that time or a later one. This definition
 * also covers the times that daylight saving skips or repeats.
 *
 * @param localMs The local date and time, read as if it were UTC
 */
function instantOf(timeZone: string, localMs: number): number {
  return getOrCompute(instants, `${timeZone} ${localMs}`, () => {
    let atMs = localMs - Math.max(offsetMs(timeZone, localMs - DAY_MS), offsetMs(timeZone, localMs + DAY_MS));
    while (atMs + offsetMs(timeZone, atMs) < localMs) atMs += MINUTE_MS;
    return atMs;
  });
}

/**
 * Yields the window's occurrences day by day: forwards from just before `atMs` if `step` is 1, and otherwise backwards
 * from just after it.
 */
function* openingsFrom(window: ChangeWindow, timeZone: string, atMs: number, step: 1 | -1): Generator<Opening> {
  const [startMs, endMs] = [sinceMidnightMs(window.start), sinceMidnightMs(window.end)];
  for (let days = -2; days <= SEARCHED_DAYS; days++) {
    const midnightMs = (Math.floor(atMs / DAY_MS) + step * days) * DAY_MS;
    const weekday = SHORT_WEEKDAYS[new Date(midnightMs).getUTCDay()];
    if (window.days?.every((day) => day !== weekday)) continue;
    const opensMs = instantOf(timeZone, midnightMs + startMs);
    const closesMs = instantOf(timeZone, midnightMs + endMs + (endMs < startMs ? DAY_MS : 0));
    if (opensMs < closesMs) yield { opensMs, closesMs };
  }
}

/** Returns the occurrence of a change window that is open at `atMs`, or else the next one. */
export function openingAt(window: ChangeWindow, timeZone: string, atMs: number): Opening | undefined {
  return openingsFrom(window, timeZone, atMs, 1).find(({ closesMs }) => closesMs > atMs);
}

/** Returns the latest occurrence of a change window that had closed by `atMs`. */
export function openingBefore(window: ChangeWindow, timeZone: string, atMs: number): Opening | undefined {
  return openingsFrom(window, timeZone, atMs, -1).find(({ closesMs }) => closesMs <= atMs);
}

/** A key that changes whenever the window may have opened or closed in some time zone. */
export function windowEpoch(window: ChangeWindow | undefined, atMs: number): string {
  const edges = window === undefined ? [] : [window.start, window.end];
  return edges.map((time) => Math.floor((atMs - sinceMidnightMs(time)) / OFFSET_STEP_MS)).join();
}

/** Formats a moment in a zone's local time, such as `Tue 2026-06-02 02:00`. */
export function localTimeText(timeZone: string, atMs: number): string {
  const local = new Date(atMs + offsetMs(timeZone, atMs));
  return `${SHORT_WEEKDAYS[local.getUTCDay()]} ${local.toISOString().slice(0, 16).replace("T", " ")}`;
}

/**
 * Checks that a window's time zone exists, which the decoder cannot know. It uses the runtime's list of zones and not
 * the machine's, so that a manifest is valid on every machine or on none.
 */
export function timeZoneProblems(window: ChangeWindow | undefined, path: string): FleetError[] {
  const name = window?.timeZone;
  // Reject fixed offsets, such as EST or Etc/GMT+2. They are an hour off for half of the year, and the sign of
  // Etc/GMT+2 is the opposite of the usual one.
  if (name === undefined || (isBuiltInTimeZone(name) && !/^EST$|^MST$|[+-]\d/i.test(name))) return [];
  return [decodeError(`${path}.timeZone`, "must be UTC or the time zone of a place, such as Europe/Berlin")];
}
