/**
 * Keeps a {@link FleetView} in step with the store, and detects when the view has fallen behind. Additional data is
 * read from NATS only when a page asks for it. All viewers share those reads, and a page waits only briefly for a slow
 * one.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { FleetAccess } from "../../fleet/ports/fleet_access.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { type TargetState, targetState } from "../../fleet/releases/release_counts.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";
import { addCount } from "../../fleet/rollout/timeline.ts";
import { FleetView } from "../../fleet/status/fleet_view.ts";
import { storeSource } from "../../fleet/stores/store_source.ts";
import { pause } from "../../lib/async.ts";
import { type Clock, systemClock } from "../../lib/deadline.ts";
import { Informer } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";
import { siteAndHostKey, sortedBySiteAndHost } from "../../fleet/devices/listing/familiar_names.ts";
import { OperatorGrace } from "./operator_grace.ts";

/** How long a page waits for a read from NATS before it answers with what it has, in ms. */
export const DASHBOARD_READ_WAIT_MS = 300;
/**
 * The result of a read from NATS is reused for at least this long, in ms, so that more viewers do not mean more load.
 */
export const DASHBOARD_READ_FRESH_MS = 2_000;
/**
 * The result of a slow read is reused for this many times as long as the read took. That limits the read's share of the
 * CPU.
 */
export const DASHBOARD_READ_REST_FACTOR = 8;
/** The cached result of a read is dropped once no page has asked for it for this long, in ms. */
export const DASHBOARD_READ_KEPT_MS = 60_000;

/** For how long a read without a problem is reused, counted from its start. */
export interface Reuse {
  /** It is reused for this long in any case. */
  readonly minMs?: number;
  /** It is reused for longer while this stays the same. */
  readonly basis?: Basis;
}

/** What a read's result mostly depends on. */
export interface Basis {
  /** Changes when the result is likely to change. */
  readonly text: string;
  /** For how long after such a change the read is still repeated. */
  readonly settleMs: number;
  /** The longest reuse while the text stays the same. */
  readonly maxMs: number;
}

export interface Read<T> {
  /** The result of the latest successful read, or undefined if there has been none. */
  readonly value: T | undefined;
  /** The value's age, not counting the time for which it was meant to be reused. */
  readonly ageMs: number;
  /** Why the latest read failed, or the `problem` with which its value says that it is incomplete. */
  readonly problem: string | undefined;
}

interface Entry {
  result?: {
    readonly value: unknown;
    readonly atMs: number;
    readonly reuseMs: number;
    readonly basis: Basis | undefined;
  };
  problem?: string | undefined;
  /** When the value may be read again, on the monotonic clock. Infinite while a read is running. */
  dueAtMs: number;
  usedAtMs: number;
  /** The latest {@link Reuse.basis}, and when it was first given. */
  basis?: Basis & { readonly sinceMs: number };
  /** Resolves when the running read ends, or when pages should stop waiting for it. */
  boundedWait?: Promise<void>;
  /** Resolves when the latest read ends. */
  reading?: Promise<void>;
}

/** Whether an entry's result was read after its basis had settled, and is recent enough. */
function isUnchanged({ basis, problem, result, usedAtMs }: Entry): boolean {
  return basis !== undefined && result !== undefined && problem === undefined &&
    result.basis === basis && result.atMs - basis.sinceMs >= basis.settleMs && usedAtMs - result.atMs < basis.maxMs;
}

export class ReadCache {
  readonly #entries = new Map<string, Entry>();
  readonly #clock: Clock;

  constructor(clock: Clock) {
    this.#clock = clock;
  }

  /**
   * Returns the value cached under `key`, which must identify what `load` reads. If the value is stale, calls `load`
   * and waits briefly for its result. Never rejects.
   */
  async get<T>(key: string, load: () => Promise<T>, { basis, minMs = 0 }: Reuse = {}): Promise<Read<T>> {
    const entry = this.#entries.get(key) ?? { dueAtMs: -Infinity, usedAtMs: 0 };
    this.#entries.set(key, entry);
    entry.usedAtMs = this.#clock.monotonicMs();
    if (basis !== undefined && basis.text !== entry.basis?.text) entry.basis = { ...basis, sinceMs: entry.usedAtMs };
    if (entry.usedAtMs >= entry.dueAtMs && !isUnchanged(entry)) {
      const ended = new AbortController();
      entry.boundedWait = pause(this.#clock, DASHBOARD_READ_WAIT_MS, ended.signal);
      entry.reading = this.#refresh(entry, load, minMs).then(() => ended.abort());
    }
    await entry.boundedWait;
    return this.#readOf(entry);
  }

  /** Works like {@link get}, but waits for a running read, however long that takes. */
  async getCurrent<T>(key: string, load: () => Promise<T>, reuse?: Reuse): Promise<Read<T>> {
    const read = await this.get(key, load, reuse);
    const entry = this.#entries.get(key);
    await entry?.reading;
    return entry ? this.#readOf(entry) : read;
  }

  #readOf<T>(entry: Entry): Read<T> {
    const { problem, result } = entry;
    return {
      value: result?.value as T | undefined,
      ageMs: result ? Math.max(0, this.#clock.monotonicMs() - result.atMs - result.reuseMs) : 0,
      problem,
    };
  }

  has(key: string): boolean {
    return this.#entries.has(key);
  }

  dropUnused(): void {
    const beforeMs = this.#clock.monotonicMs() - DASHBOARD_READ_KEPT_MS;
    for (const [key, { usedAtMs }] of this.#entries) if (usedAtMs < beforeMs) this.#entries.delete(key);
  }

  async #refresh(entry: Entry, load: () => Promise<unknown>, reuseMs: number): Promise<void> {
    const atMs = this.#clock.monotonicMs();
    const { basis } = entry;
    let restMs = DASHBOARD_READ_FRESH_MS;
    entry.dueAtMs = Infinity;
    try {
      const value = await load();
      entry.problem = (value as { problem?: string } | null | undefined)?.problem;
      const longestMs = Math.max(reuseMs, basis?.maxMs ?? 0);
      entry.result = { value, atMs, basis, reuseMs: entry.problem === undefined ? longestMs : 0 };
      restMs = Math.max(restMs, (this.#clock.monotonicMs() - atMs) * DASHBOARD_READ_REST_FACTOR);
    } catch (error) {
      entry.problem = errorText(error);
    }
    // Cap the time until the next read, because this one may have been slow only while waiting for an outage to end.
    const restedAtMs = this.#clock.monotonicMs() + Math.min(restMs, DASHBOARD_READ_KEPT_MS);
    entry.dueAtMs = entry.problem === undefined ? Math.max(restedAtMs, atMs + reuseMs) : restedAtMs;
  }
}

/** How often an open page asks for changes, and the dashboard checks its connection, in ms. */
export const DASHBOARD_POLL_MS = 3_000;
/** How long a page may get no answer before it says that it is out of date, in ms. */
export const DASHBOARD_OLD_AFTER_MS = 10_000;

/** Initial delay before a failed watch is retried, in ms. */
const RETRY_MIN_MS = 500;
/** How long reading a watch may block the event loop before yielding, in ms. */
const SLICE_MS = 10;

export type AgentState = TargetState | "noRelease" | "retired";

/**
 * Returns the upgrade state of a device's agent. The front page's counts and the device list's filter both use this
 * function, so they always agree.
 */
export function agentState({ spec, status }: Device): AgentState {
  return spec.retired === undefined ? (status && targetState(status)) ?? "noRelease" : "retired";
}

type Watch = Pick<Informer, "hasSynced" | "isCurrent" | "run" | "synced">;

export class LiveFleet {
  readonly fleet: FleetAccess;
  readonly view = new FleetView();
  readonly reads: ReadCache;
  readonly operatorGrace = new OperatorGrace();
  readonly states = new Map<AgentState, number>();
  /** The decoding error of each unreadable resource, by kind and name. */
  readonly unreadable = new Map<ResourceKind, Map<string, string>>();
  /**
   * Whether the operator keeps the fleet's resources in a different store or Kubernetes namespace than the dashboard
   * reads.
   */
  isStoreUnused: boolean;
  /** How often a device has been added, changed or removed. */
  deviceChanges = 0;
  readonly #log: Logger;
  readonly #definitions: readonly Watch[];
  readonly #devices: Watch;
  #names: string[] | undefined;
  #sortedNames: string[] | undefined;
  #isConnected = true;
  #isAnswering = true;
  #currentAtMs: number;

  constructor(fleet: FleetAccess, log: Logger, readClock: Clock = systemClock) {
    this.fleet = fleet;
    this.reads = new ReadCache(readClock);
    this.view.store = fleet.store.id;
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

  /** When the view was last known to be current. Undefined while the view is current. */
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

  /** Returns the ids of all devices, sorted. */
  namesInOrder(): readonly string[] {
    return this.#names ??= [...this.view.devices.keys()].sort();
  }

  /** Returns the ids of all devices, sorted by site, host name and id. */
  namesBySiteAndHost(): readonly string[] {
    return this.#sortedNames ??= sortedBySiteAndHost(this.namesInOrder(), (name) => this.view.devices.get(name));
  }

  /** Returns all devices, in the order of {@link namesBySiteAndHost}. */
  devices(): Device[] {
    return this.namesBySiteAndHost().map((name) => this.view.devices.get(name)).filter((device) =>
      device !== undefined
    );
  }

  /**
   * Returns the devices as the store has them now, sorted by name. The view can lag by seconds without knowing it, so
   * this asks the store for the changes since.
   */
  async readCurrentDevices(): Promise<Device[]> {
    const { store } = this.fleet;
    const devices = new Map(this.view.devices);
    if (!this.isLoaded || this.oldSinceMs !== undefined || devices.size === 0) return await store.list("Device");
    const versions = Array.from(devices, ([name, { metadata }]) => [name, metadata.resourceVersion] as const);
    const since = String(versions.reduce((newest, [, version]) => Math.max(newest, Number(version) || 0), 0));
    try {
      await store.changes("Device", { since, notOlderThan: since, cachedVersions: () => versions }, (event) => {
        if (event.kind === "put") devices.set(event.resource.metadata.name, event.resource);
        else devices.delete(event.name);
      });
    } catch (error) {
      if (isFleetError(error, "E_STORE_BEHIND")) return await store.list("Device");
      throw error;
    }
    return [...devices.values()].sort((a, b) => a.metadata.name < b.metadata.name ? -1 : 1);
  }

  /** Keeps the view up to date until the signal aborts. */
  async run(signal: AbortSignal): Promise<void> {
    using _ = { [Symbol.dispose]: this.fleet.onConnection((connected) => this.#isConnected = connected) };
    using _listings = this.fleet.keepListings();
    const running = [this.#pollAndPrune(signal), ...this.#definitions.map((watch) => watch.run(signal))];
    // Start watching devices last, so that releases and task runs are on the page while a large fleet loads.
    await Promise.all(this.#definitions.map(({ synced }) => synced));
    await Promise.all([...running, this.#devices.run(signal)]);
  }

  get #isFollowing(): boolean {
    return this.#isConnected && this.#isAnswering &&
      [...this.#definitions, this.#devices].every(({ hasSynced, isCurrent }) => isCurrent || !hasSynced);
  }

  async #pollAndPrune(signal: AbortSignal): Promise<void> {
    const { deploymentTallies, runTallies } = this.view;
    while (!signal.aborted) {
      // A watch cannot tell a frozen server from a quiet fleet, so check that the server answers a read.
      this.#isAnswering = await this.fleet.heartbeat("probe").then(() => true, () => false);
      if (this.#isFollowing) this.#currentAtMs = this.fleet.nowMs();
      if (this.#isAnswering) {
        this.isStoreUnused = await this.fleet.checkStoreUnused?.().catch(() => undefined) ?? this.isStoreUnused;
      }
      this.reads.dropUnused();
      // Drop the tally of a run's or deployment's device results once no page uses it. A tally is unused when the
      // read that loaded it, which is cached under the resource's UID, has been dropped.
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
    const keepsOrder = before !== undefined && device !== null && siteAndHostKey(before) === siteAndHostKey(device);
    if (before === undefined || device === null) this.#names = undefined;
    if (!keepsOrder) this.#sortedNames = undefined;
    this.view.putDevice(name, device);
    this.deviceChanges++;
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
