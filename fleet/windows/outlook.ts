/**
 * Summarizes the devices that wait for their change window (the hours in which a deployment is allowed to change), and
 * forecasts when they will start. Used in statuses and previews.
 *
 * @module
 */
import { type NamedDevices, WINDOW_LISTED_MAX, type WindowStatus } from "../../contracts/deployments/change_window.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { FIRST_WAVE_SIZE, WAVE_SIZE_MAX } from "../../contracts/rollouts/wave_limits.ts";
import { openingAt } from "../../lib/window_times.ts";
import { newCohort } from "../rollout/places.ts";
import { spreadOverSites } from "../rollout/sites.ts";
import { WAVE_GROWTH } from "../rollout/waves.ts";
import { SPREAD_MAX_MS } from "./entry.ts";
import type { Wait } from "./waiting.ts";

/** The estimated time that a device needs to replace its containers and report the result, in ms. */
const SWITCH_MS = 60_000;

type Waits = ReadonlyMap<string, Wait>;

export function waitsOf(devices: ReadonlyMap<string, { readonly wait?: Wait | undefined }>): Map<string, Wait> {
  return new Map(devices.entries().flatMap(([id, { wait }]) => wait === undefined ? [] : [[id, wait] as const]));
}

/** Summarizes the devices that wait for their window, for the status. Undefined if no device waits. */
export function windowStatusOf(waits: Waits): WindowStatus | undefined {
  if (waits.size === 0) return undefined;
  const devicesWhere = (matches: (wait: Wait) => boolean): NamedDevices | undefined => {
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
  const downloadFailed = devicesWhere(({ download }) => download === "failed");
  return defined({
    waiting: waits.size,
    downloaded: [...waits.values()].filter(({ download }) => download === "done").length,
    openings: openings.take(WINDOW_LISTED_MAX).toArray(),
    absent: devicesWhere(({ wasAbsent }) => wasAbsent),
    noTimeZone: devicesWhere(({ window }) => window === undefined),
    downloadFailed,
    downloadError: waits.get(downloadFailed?.names[0] ?? "")?.downloadError,
  });
}

/**
 * Chooses the devices that download the new images next, before their change window opens. Every operator process picks
 * the same ones.
 */
export function nextDownloads(waits: Waits, maxInFlight: number, nowMs: number): string[] {
  const online = [...waits].filter(([, { isOnline }]) => isOnline);
  const busy = online.filter(([, { download }]) => download === "pulling").map(([id]) => id);
  const due = online.filter(([, { download, window }]) => download === "due" && (window?.opensMs ?? 0) > nowMs);
  const siteOf = (id: string) => waits.get(id)?.site;
  return spreadOverSites(due.map(([id]) => id).sort(), maxInFlight - busy.length, { siteOf, busy });
}

export interface Forecast {
  /** How many change windows it takes until the last device starts, in the time zone that needs the most. */
  readonly windows: number;
  readonly lastStartAt: string;
}

export interface ForecastFacts {
  readonly spec: FleetDeploymentSpec;
  readonly soakMs: number;
  readonly nowMs: number;
  /** The rollout's progress so far. By default the rollout has yet to begin. */
  readonly record?: Pick<RolloutRecord, "cohorts" | "openedAt"> | undefined;
}

/** The simulated progress of one architecture's devices through the waves. */
interface WaveSimulation {
  started: number;
  size: number;
  /** When the next devices of this architecture may start. */
  atMs: number;
}

/**
 * Estimates when a rollout will reach its last online device, by simulating the canaries and waves without failures.
 * Returns undefined if the rollout cannot start, for example because all canaries are offline during their change
 * window.
 */
export function forecast(waits: Waits, { nowMs, record, soakMs, spec }: ForecastFacts): Forecast | undefined {
  const { maxInFlight = Infinity, window } = spec;
  const isFirst = ({ isCanary }: Wait) => isCanary && record?.openedAt === undefined;
  const present = [...waits.values()].filter((wait) => wait.window !== undefined && wait.isOnline && !wait.wasAbsent);
  const canaries = present.filter(isFirst);
  if (window === undefined || present.length === 0) return undefined;
  if (canaries.length === 0 && waits.values().some(isFirst)) return undefined;
  const opening = (zone: string, atMs: number) =>
    openingAt(window, zone, atMs) ?? { opensMs: atMs, closesMs: Infinity };
  const cohorts = Map.groupBy(present, ({ cohort }) => cohort);
  const slots = Math.max(1, Math.floor(maxInFlight / cohorts.size));
  const lastStartsMs = new Map<string, number>();

  const simulate = (simulation: WaveSimulation, members: readonly Wait[]) => {
    const zones = Map.groupBy(members, (wait) => wait.window?.timeZone ?? "");
    const left = new Map(zones.entries().map(([zone, same]) => [zone, same.length]));
    while (left.size > 0) {
      // When a wave is full, the next one begins `soakMs` later. That is the soak of the first wave's devices, and also
      // the length of the pause after each later wave.
      if (simulation.started >= simulation.size) {
        simulation.atMs += soakMs;
        simulation.size = simulation.size < WAVE_SIZE_MAX ? simulation.size * WAVE_GROWTH : Infinity;
      }
      const opensMs = Math.min(...left.keys().map((zone) => opening(zone, simulation.atMs).opensMs));
      const spreadMs = opensMs > simulation.atMs ? SPREAD_MAX_MS : 0;
      const atMs = Math.max(simulation.atMs, opensMs);
      let room = Math.max(0, Math.min(simulation.size - simulation.started, slots));
      for (const [zone, devices] of left) {
        const count = opening(zone, atMs).opensMs <= atMs ? Math.min(room, devices) : 0;
        if (count > 0) lastStartsMs.set(zone, Math.max(atMs, lastStartsMs.get(zone) ?? 0));
        if (count === devices) left.delete(zone);
        else left.set(zone, devices - count);
        room -= count;
        simulation.started += count;
      }
      simulation.atMs = atMs + spreadMs + SWITCH_MS;
    }
  };
  const simulations = [...cohorts].map(([name, members]) => ({
    simulation: simulationOf(name, record, nowMs),
    members,
  }));
  for (const { simulation, members } of simulations) simulate(simulation, members.filter(isFirst));
  const openedMs = canaries.length === 0
    ? nowMs
    : Math.max(...simulations.map(({ simulation }) => simulation.atMs)) + soakMs;
  for (const { simulation, members } of simulations) {
    // The other devices can start at `openedMs`, when the canaries have finished their soak. But `simulate` itself adds
    // a soak after a full wave. If the canaries fill the first wave, subtract one soak so that it is not counted twice.
    const isSoaked = canaries.length > 0 && simulation.started === FIRST_WAVE_SIZE;
    simulation.atMs = isSoaked ? openedMs - soakMs : openedMs;
    simulate(simulation, members.filter((wait) => !isFirst(wait)));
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

function simulationOf(name: string, record: ForecastFacts["record"], atMs: number): WaveSimulation {
  const { size = Infinity, started, succeeded } = record?.cohorts?.find((one) => one.name === name) ?? newCohort(name);
  return { started: started.length + succeeded.length, size, atMs };
}
