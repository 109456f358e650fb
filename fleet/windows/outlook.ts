/**
 * What a status and a preview say about the devices that wait for their window.
 *
 * @module
 */
import { type NamedDevices, WINDOW_LISTED_MAX, type WindowStatus } from "../../contracts/change_window.ts";
import { defined } from "../../contracts/defined.ts";
import type { FleetDeploymentSpec } from "../../contracts/fleet_deployment.ts";
import { FIRST_WAVE_SIZE } from "../../contracts/wave_limits.ts";
import { openingAt } from "../../lib/window_times.ts";
import { spreadOverSites } from "../rollout/sites.ts";
import { WAVE_GROWTH } from "../rollout/waves.ts";
import { SPREAD_MAX_MS } from "./entry.ts";
import type { Wait } from "./waiting.ts";

/** How long a forecast allows for a device to switch and to report, in ms. */
const SWITCH_MS = 60_000;

type Waits = ReadonlyMap<string, Wait>;

export function waitsOf(devices: ReadonlyMap<string, { readonly wait?: Wait | undefined }>): Map<string, Wait> {
  return new Map(devices.entries().flatMap(([id, { wait }]) => wait === undefined ? [] : [[id, wait] as const]));
}

/** Undefined if no device waits. */
export function windowStatusOf(waits: Waits): WindowStatus | undefined {
  if (waits.size === 0) return undefined;
  const named = (matches: (wait: Wait) => boolean): NamedDevices | undefined => {
    const ids = [...waits].filter(([, wait]) => matches(wait)).map(([id]) => id).sort();
    return ids.length === 0 ? undefined : { devices: ids.length, names: ids.slice(0, WINDOW_LISTED_MAX) };
  };
  const windows = [...waits.values()].flatMap(({ window }) => window ?? [])
    .sort((a, b) => a.opensMs - b.opensMs || (a.timeZone < b.timeZone ? -1 : 1));
  const openings = Map.groupBy(windows, ({ timeZone }) => timeZone).values().flatMap((same) =>
    same.slice(0, 1).map(({ closesMs, opensMs, timeZone }) => ({
      timeZone,
      devices: same.length,
      opensAt: new Date(opensMs).toISOString(),
      closesAt: new Date(closesMs).toISOString(),
    }))
  );
  const downloadFailed = named(({ download }) => download === "failed");
  return defined({
    waiting: waits.size,
    downloaded: [...waits.values()].filter(({ download }) => download === "done").length,
    openings: openings.take(WINDOW_LISTED_MAX).toArray(),
    absent: named(({ wasAbsent }) => wasAbsent),
    noTimeZone: named(({ window }) => window === undefined),
    tooOld: named(({ isTooOld, window }) => isTooOld && window !== undefined),
    downloadFailed,
    downloadError: waits.get(downloadFailed?.names[0] ?? "")?.downloadError,
  });
}

/** The devices that may begin to download next. Every operator picks the same ones. */
export function nextDownloads(waits: Waits, maxInFlight: number, nowMs: number): string[] {
  const online = [...waits].filter(([, { isOnline }]) => isOnline);
  const busy = online.filter(([, { download }]) => download === "pulling").map(([id]) => id);
  const due = online.filter(([, { download, window }]) => download === "due" && (window?.opensMs ?? 0) > nowMs);
  const siteOf = (id: string) => waits.get(id)?.site;
  return spreadOverSites(due.map(([id]) => id).sort(), maxInFlight - busy.length, { siteOf, busy });
}

export interface Forecast {
  /** How many windows pass until the last device starts, in the time zone where that takes the most. */
  readonly windows: number;
  readonly lastStartAt: string;
}

/** Plays the canaries and the waves through, for devices that are online and all succeed. */
export function forecast(waits: Waits, spec: FleetDeploymentSpec, soakMs: number, nowMs: number): Forecast | undefined {
  const { maxInFlight = Infinity, window } = spec;
  const present = [...waits.values()].filter((wait) => wait.window !== undefined && wait.isOnline && !wait.wasAbsent);
  if (window === undefined || present.length === 0) return undefined;
  const opening = (zone: string, atMs: number) =>
    openingAt(window, zone, atMs) ?? { opensMs: atMs, closesMs: Infinity };
  const lastStartsMs = new Map<string, number>();
  let atMs = nowMs;
  for (const areCanaries of [true, false]) {
    const members = present.filter(({ isCanary }) => isCanary === areCanaries);
    const zones = Map.groupBy(members, (wait) => wait.window?.timeZone ?? "");
    const left = new Map(zones.entries().map(([zone, same]) => [zone, same.length]));
    // A fleet that fits into the first wave soaks only once.
    const hasSoaked = !areCanaries && members.length < present.length && present.length <= FIRST_WAVE_SIZE;
    let [started, size] = [0, FIRST_WAVE_SIZE];
    while (left.size > 0) {
      const opensMs = Math.min(...left.keys().map((zone) => opening(zone, atMs).opensMs));
      const spreadMs = opensMs > atMs ? SPREAD_MAX_MS : 0;
      atMs = Math.max(atMs, opensMs);
      let room = Math.min(size - started, maxInFlight);
      for (const [zone, devices] of left) {
        const count = opening(zone, atMs).opensMs <= atMs ? Math.min(room, devices) : 0;
        if (count > 0) lastStartsMs.set(zone, atMs);
        if (count === devices) left.delete(zone);
        else left.set(zone, devices - count);
        room -= count;
        started += count;
      }
      const endsWave = started === size || left.size === 0;
      const soaks = endsWave && (areCanaries || (size === FIRST_WAVE_SIZE && !hasSoaked));
      atMs += spreadMs + SWITCH_MS + (soaks ? soakMs : 0);
      if (started === size) size *= WAVE_GROWTH;
    }
  }
  const windowsUntil = ([zone, untilMs]: [string, number]) => {
    let windows = 0;
    for (let fromMs = nowMs; fromMs <= untilMs; fromMs = opening(zone, fromMs).closesMs) windows++;
    return windows;
  };
  return {
    windows: Math.max(...lastStartsMs.entries().map(windowsUntil)),
    lastStartAt: new Date(Math.max(...lastStartsMs.values())).toISOString(),
  };
}
