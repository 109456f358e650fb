/**
 * Holds the data from which a status report is made. `readFleetView` fills it once; a long-running client can feed it
 * from watches instead. Each change to a device updates the totals, so a report never has to loop over all devices.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { BucketName } from "../../contracts/buckets.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import type { BucketUsage } from "../../lib/bus/port.ts";
import type { ControlPlane } from "../ports/alarms.ts";
import {
  type DeviceProblem,
  type DeviceProblemCode,
  deviceProblems,
  upgradingSinceMs,
} from "../devices/health/health.ts";
import { timedState } from "../devices/health/device_state.ts";
import type { RecentChange } from "../devices/health/recent_changes.ts";
import { NAMED_DEVICES_MAX, withFirstName } from "../display/format.ts";
import { EMBEDDED_STORE, type StoreId } from "../ports/resource_store.ts";
import { ReleaseCounts } from "../releases/release_counts.ts";
import { Tally } from "../rollout/tally.ts";
import { Timeline } from "../rollout/timeline.ts";
import { type Finding, silenceStanding } from "./finding.ts";
import { FleetCounts } from "./fleet_counts.ts";
import { behindFromMs } from "./patch_counts.ts";
import type { RunTally } from "./run_tally.ts";
import type { HarmfulRollout } from "./unrecovered_devices.ts";

/** Work that the operator should have done by now. It suggests that the operator is not running. */
export interface DueWork {
  readonly what: string;
  /** When the work became due. Undefined if that time is not recorded anywhere. */
  readonly sinceMs: number | undefined;
}

/** Work that takes extra reads to find, with the facts that later tell whether it is done. */
export type OverdueWork =
  /** A change to a release. It is done once the release's status has reached this generation. */
  | DueWork & { readonly kind: "change"; readonly uid: string; readonly generation: number }
  /** Marking a device as silent. It is done once the device's liveness has a newer time. */
  | DueWork & { readonly kind: "silence"; readonly device: string; readonly livenessSince: string }
  /** The operator's own heartbeat. */
  | DueWork & { readonly kind: "heartbeat" };

export class DeploymentTally extends Tally {
  /**
   * The devices that received the deployment long ago and are still not ready, although nothing else is wrong with
   * them.
   */
  readonly stuck: string[] = [];
  /** Counts the online devices on which the deployment is unhealthy, whichever version of it they run. */
  readonly unhealthy = new Tally();
}

export class FleetView {
  /** The store from which the resources were read. */
  store: StoreId = EMBEDDED_STORE;
  // The fleet's releases, deployments, task runs and schedules, each keyed by name.
  readonly releases = new Map<string, AgentRelease>();
  readonly deployments = new Map<string, FleetDeployment>();
  readonly runs = new Map<string, TaskRun>();
  readonly schedules = new Map<string, TaskSchedule>();
  // A tally sums up the devices' results for one run or deployment, and is keyed by that resource's UID. If a tally is
  // missing, the report uses only the resource's status.
  readonly runTallies = new Map<string, RunTally>();
  readonly deploymentTallies = new Map<string, DeploymentTally>();
  /** The decoding error of each unreadable resource, keyed by kind and name, such as `agentrelease/NAME`. */
  readonly unreadable = new Map<string, string>();

  buckets: ReadonlyMap<BucketName, BucketUsage> = new Map();
  /**
   * Work that the operator process is late with, such as its own heartbeat. Delays that a report can detect from the
   * resources alone are not listed here.
   */
  overdue: OverdueWork[] = [];
  controlPlane: ControlPlane = {};
  /**
   * The UIDs of the releases and deployments for which the report suggests an undo. Their latest change might have
   * caused a problem, and can be undone.
   */
  undoable: ReadonlySet<string> = new Set();
  /** When each paused release or deployment was paused, by UID, if its history says so. */
  pausedAt: ReadonlyMap<string, string> = new Map();
  /**
   * The past rollouts that have left devices offline or crashing, newest first, including those of deleted resources.
   */
  harmfulRollouts: readonly (HarmfulRollout & { readonly changedImages?: readonly string[] | undefined })[] = [];

  /**
   * What each device installed shortly before it went offline or began to crash. Covers only a sample of such devices.
   */
  recentChanges: ReadonlyMap<string, readonly RecentChange[]> = new Map();
  /**
   * For each stopped or suspect rollout, what a sample of devices installed shortly before they went offline. For a
   * device that is still online, it lists what was installed shortly before the rollout stopped. The outer keys look
   * like `deployment/web`, and the inner keys are device names.
   */
  changesBeforeRolloutHolds: ReadonlyMap<string, FleetView["recentChanges"]> = new Map();

  /**
   * Findings about images and registries. They are cached, because computing them reads every deployment's status on
   * every device.
   */
  imageFindings: readonly Finding[] = [];

  readonly counts = new FleetCounts();
  readonly releaseCounts = new ReleaseCounts();
  /** Counts silent and online devices, to find what the silent ones have in common. */
  readonly silence = new Tally();
  /** Counts the devices whose application is down. The tally lists each as failed, with the reason from its status. */
  readonly down = new Tally();
  readonly #devices = new Map<string, Device>();
  readonly #affected = new Map<DeviceProblemCode, AffectedDevices>();
  readonly #upgradingSinceMs = new Map<string, number>();
  /** Device names, keyed by the time at which each device becomes overdue for a system upgrade. */
  readonly #behind = new Map<number, Set<string>>();
  /** The names of online devices, keyed by the time at which their credentials expire. */
  readonly #expiring = new Map<number, Set<string>>();
  /** The names of devices that have stopped sending heartbeats. The key is the time from which they count as silent. */
  readonly #silent = new Map<number, Set<string>>();

  get devices(): ReadonlyMap<string, Device> {
    return this.#devices;
  }

  /** Adds or replaces a device, and updates all counts. Null removes the device. */
  putDevice(name: string, device: Device | null): void {
    const before = this.#devices.get(name) ?? null;
    this.counts.replace(before, device);
    if (before !== null) this.#count(before, -1);
    if (device === null) this.#devices.delete(name);
    else {
      this.#devices.set(name, device);
      this.#count(device, 1);
    }
    this.releaseCounts.set(name, device ?? undefined);
  }

  affectedBy(code: DeviceProblemCode): AffectedDevices {
    const devices = this.#affected.get(code) ?? new AffectedDevices();
    this.#affected.set(code, devices);
    return devices;
  }

  /** Maps each upgrading device's name to the time when its current phase began. See {@link upgradingSinceMs}. */
  get upgradingSinceMs(): ReadonlyMap<string, number> {
    return this.#upgradingSinceMs;
  }

  /** The name of the online device whose credentials expire first. */
  get firstToExpire(): string | undefined {
    return this.#expiring.get(this.counts.credentialsExpireAtMs ?? NaN)?.values().next().value;
  }

  /** Lazily yields the devices that became silent between the two times, latest first. */
  *silentBetween(fromMs: number, toMs: number): Generator<Device> {
    const times = this.#silent.keys().filter((atMs) => atMs >= fromMs && atMs <= toMs).toArray();
    yield* this.#listedAt(this.#silent, times.sort((a, b) => b - a));
  }

  /** Lazily yields the devices that are behind with their patches, starting with the one that fell behind first. */
  *behindWithPatches(nowMs: number): Generator<Device> {
    const times = this.#behind.keys().filter((atMs) => atMs <= nowMs).toArray();
    yield* this.#listedAt(this.#behind, times.sort((a, b) => a - b));
  }

  *#listedAt(lists: ReadonlyMap<number, ReadonlySet<string>>, times: readonly number[]): Generator<Device> {
    for (const atMs of times) {
      for (const name of lists.get(atMs) ?? []) {
        const device = this.#devices.get(name);
        if (device !== undefined) yield device;
      }
    }
  }

  #count(device: Device, by: 1 | -1): void {
    const { metadata: { name }, spec, status } = device;
    const problems = deviceProblems(device);
    for (const problem of problems) this.affectedBy(problem.code).count(name, problem, by);
    this.silence.add(name, silenceStanding(device), by);
    const upgradingMs = upgradingSinceMs(device, problems);
    if (upgradingMs !== undefined && by > 0) this.#upgradingSinceMs.set(name, upgradingMs);
    else this.#upgradingSinceMs.delete(name);
    if (spec.retired === undefined) listBySecond(this.#behind, behindFromMs(device), name, by);
    if (status === undefined || spec.retired !== undefined) return;
    if (status.liveness === "Online" && status.credentialsExpireAt !== undefined) {
      listBySecond(this.#expiring, Date.parse(status.credentialsExpireAt), name, by);
    }
    const { fromMs, state } = timedState(device);
    if (fromMs === undefined) return;
    if (state === "silent") listBySecond(this.#silent, fromMs, name, by);
    else this.down.add(name, { outcome: { kind: "failed", atMs: fromMs, reason: status.applications?.reason } }, by);
  }
}

/**
 * Adds a device to the set that `lists` keeps for a timestamp, or removes it if `by` is -1. Timestamps are rounded down
 * to whole seconds as in `Timeline`, so that a time taken from a `Timeline` works as a key.
 */
function listBySecond(lists: Map<number, Set<string>>, exactMs: number, name: string, by: 1 | -1): void {
  const atMs = Math.floor(exactMs / 1_000) * 1_000;
  const names = lists.get(atMs) ?? new Set();
  names[by > 0 ? "add" : "delete"](name);
  if (names.size === 0) lists.delete(atMs);
  else lists.set(atMs, names);
}

/** The devices that share a problem. Finds the first few by name for a report, without sorting all of them. */
class AffectedDevices {
  readonly #problems = new Map<string, DeviceProblem>();
  readonly #starts = new Timeline();
  /** Caches the first few device names in sorted order. Undefined when the cache must be rebuilt. */
  #first: string[] | undefined;

  /**
   * Adds a device with its problem.
   *
   * @param by -1 reverses an earlier call with the same arguments
   */
  count(name: string, problem: DeviceProblem, by: 1 | -1): void {
    if (problem.since !== undefined) this.#starts.add(Date.parse(problem.since), by);
    if (by > 0) {
      this.#problems.set(name, problem);
      this.#first &&= withName(this.#first, name);
    } else {
      this.#problems.delete(name);
      if (this.#first?.includes(name)) this.#first = undefined;
    }
  }

  get size(): number {
    return this.#problems.size;
  }

  get sinceMs(): number | undefined {
    return this.#starts.firstMs;
  }

  /** The first few devices by name, each with its problem. */
  get first(): (DeviceProblem & { readonly name: string })[] {
    this.#first ??= this.#problems.keys().reduce<string[]>(withName, []);
    return this.#first.flatMap((name) => {
      const problem = this.#problems.get(name);
      return problem === undefined ? [] : { ...problem, name };
    });
  }

  has(name: string): boolean {
    return this.#problems.has(name);
  }

  /** The names of all affected devices, in no particular order. */
  names(): Iterable<string> {
    return this.#problems.keys();
  }
}

function withName(first: string[], name: string): string[] {
  return withFirstName(first, name, NAMED_DEVICES_MAX);
}
