/**
 * Keeps a {@link FleetView} in step with the store, and knows when it has fallen behind.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import type { FleetAccess } from "../../fleet/fleet_access.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { type TargetState, targetState } from "../../fleet/releases/release_counts.ts";
import type { ResourceOf } from "../../fleet/resource_store.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";
import { FleetView } from "../../fleet/status/fleet_view.ts";
import { storeSource } from "../../fleet/stores/store_source.ts";
import { pause } from "../../lib/async.ts";
import { systemClock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { ReadCache } from "./read_cache.ts";

/** How often an open page asks for changes, and the dashboard checks its connection, in ms. */
export const DASHBOARD_POLL_MS = 3_000;
/** A page that gets no answer for this long says that it is out of date, in ms. */
export const DASHBOARD_OLD_AFTER_MS = 10_000;

/** Initial delay before a failed watch is retried, in ms. */
const RETRY_MIN_MS = 500;
/** How long reading a watch may hold the event loop before yielding, in ms. */
const SLICE_MS = 10;

export type AgentState = TargetState | "noRelease" | "retired";

/** Both the counts and the lists behind them use this, so they always agree. */
export function agentState({ spec, status }: Device): AgentState {
  return spec.retired === undefined ? (status && targetState(status)) ?? "noRelease" : "retired";
}

type Watch = Pick<Informer, "hasSynced" | "isCurrent" | "run" | "synced">;

export class LiveFleet {
  readonly fleet: FleetAccess;
  readonly view = new FleetView();
  readonly reads = new ReadCache(systemClock);
  readonly states = new Map<AgentState, number>();
  /** Why resources cannot be decoded, by kind and name. */
  readonly unreadable = new Map<ResourceKind, Map<string, string>>();
  /** Whether the operator uses another store or namespace than this view. */
  isStoreUnused: boolean;
  readonly #log: Logger;
  readonly #definitions: readonly Watch[];
  readonly #devices: Watch;
  #sortedNames: string[] | undefined;
  #isConnected = true;
  #isAnswering = true;
  #currentAtMs: number;

  constructor(fleet: FleetAccess, log: Logger) {
    this.fleet = fleet;
    this.isStoreUnused = fleet.isStoreUnused ?? false;
    this.#log = log;
    this.#currentAtMs = fleet.nowMs();
    const into = <K extends ResourceKind>(kind: K, map: Map<string, ResourceOf[K]>) =>
      this.#watch(kind, (name, resource) => resource === null ? map.delete(name) : map.set(name, resource));
    this.#definitions = [
      into("AgentRelease", this.view.releases),
      into("FleetDeployment", this.view.deployments),
      into("TaskRun", this.view.runs),
      into("TaskSchedule", this.view.schedules),
    ];
    this.#devices = this.#watch("Device", (name, device) => this.#putDevice(name, device));
  }

  /** Whether every resource has been read once. */
  get isLoaded(): boolean {
    return this.#devices.hasSynced;
  }

  /** When the view was last known to be current. Undefined while it is. */
  get oldSinceMs(): number | undefined {
    const isRecent = this.fleet.nowMs() - this.#currentAtMs < DASHBOARD_OLD_AFTER_MS;
    return this.#isFollowing && (isRecent || !this.isLoaded) ? undefined : this.#currentAtMs;
  }

  resources<K extends ResourceKind>(kind: K): ReadonlyMap<string, ResourceOf[K]> {
    const { deployments, devices, releases, runs, schedules } = this.view;
    const maps: { [Kind in ResourceKind]: ReadonlyMap<string, ResourceOf[Kind]> } = {
      Device: devices,
      AgentRelease: releases,
      FleetDeployment: deployments,
      TaskRun: runs,
      TaskSchedule: schedules,
    };
    return maps[kind];
  }

  /** Sorted by name. */
  devices(): Device[] {
    const { devices } = this.view;
    this.#sortedNames ??= [...devices.keys()].sort();
    return this.#sortedNames.map((name) => devices.get(name)).filter((device) => device !== undefined);
  }

  /** Runs until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    using _ = { [Symbol.dispose]: this.fleet.onConnection((connected) => this.#isConnected = connected) };
    const running = [this.#keepUp(signal), ...this.#definitions.map((watch) => watch.run(signal))];
    // Devices come last, so that releases and runs are on the page while a large fleet loads.
    await Promise.all(this.#definitions.map(({ synced }) => synced));
    await Promise.all([...running, this.#devices.run(signal)]);
  }

  get #isFollowing(): boolean {
    return this.#isConnected && this.#isAnswering &&
      [...this.#definitions, this.#devices].every(({ hasSynced, isCurrent }) => isCurrent || !hasSynced);
  }

  async #keepUp(signal: AbortSignal): Promise<void> {
    const { deploymentTallies, runTallies } = this.view;
    while (!signal.aborted) {
      // To a watch, a frozen server looks like a quiet fleet. Any read tells them apart.
      this.#isAnswering = await this.fleet.heartbeat("probe").then(() => true, () => false);
      if (this.#isFollowing) this.#currentAtMs = this.fleet.nowMs();
      if (this.#isAnswering) {
        this.isStoreUnused = await this.fleet.checkStoreUnused?.().catch(() => undefined) ?? this.isStoreUnused;
      }
      this.reads.dropUnused();
      // A tally is read under its UID, and goes with that read.
      for (const tallies of [runTallies, deploymentTallies]) {
        for (const uid of tallies.keys()) if (!this.reads.has(uid)) tallies.delete(uid);
      }
      await pause(systemClock, DASHBOARD_POLL_MS, signal);
    }
  }

  #putDevice(name: string, device: Device | null): void {
    const before = this.view.devices.get(name);
    if (before !== undefined) addCount(this.states, agentState(before), -1);
    if (device !== null) addCount(this.states, agentState(device), 1);
    if (before === undefined || device === null) this.#sortedNames = undefined;
    this.view.putDevice(name, device);
  }

  #watch<K extends ResourceKind>(kind: K, put: (name: string, resource: ResourceOf[K] | null) => void): Watch {
    const unreadable = new Map<string, string>();
    this.unreadable.set(kind, unreadable);
    const setProblem = (name: string, problem: string | undefined) => {
      for (const [problems, key] of [[unreadable, name], [this.view.unreadable, qualifiedName(kind, name)]] as const) {
        if (problem === undefined) problems.delete(key);
        else problems.set(key, problem);
      }
    };
    const retry = { minMs: RETRY_MIN_MS, maxMs: DASHBOARD_OLD_AFTER_MS };
    return new Informer(storeSource(this.fleet.store, kind), {
      cachedKeys: () => new Set([...this.resources(kind).keys(), ...unreadable.keys()]),
      onPut: ({ key, problem, resource }) => {
        setProblem(key, problem);
        put(key, resource ?? null);
      },
      onDelete: (key) => {
        setProblem(key, undefined);
        put(key, null);
      },
    }, { retry, sliceMs: SLICE_MS, clock: systemClock, log: this.#log });
  }
}
