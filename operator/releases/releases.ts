/**
 * The release controller: watches releases, enqueues the devices that a change affects, advances each rollout and
 * writes the status. It does not tell individual devices to upgrade: the device controller does that.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import {
  STABLE_VERSIONS_MAX,
  STABLE_VERSIONS_PREFIX,
  type StableVersion,
} from "../../contracts/history/stable_versions.ts";
import { conditionOf } from "../../fleet/resources/conditions.ts";
import { releaseRolloutCounts } from "../../fleet/releases/release_history.ts";
import { targetState } from "../../fleet/releases/release_counts.ts";
import {
  type DeviceView,
  releaseChange,
  releaseVersion,
  rolloutTargetOf,
} from "../../fleet/releases/staged_release.ts";
import type { Target, Targets } from "../../fleet/rollout/target.ts";
import { stableFromHistory } from "../../fleet/rollout/migration.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { StatusWriter } from "../controller/status_write.ts";
import { adjustTargetForClockStep } from "../rollout/after_step.ts";
import { RolloutHistory } from "../rollout/rollout_recorder.ts";
import type { TakenChange } from "../../fleet/rollout/change.ts";
import { type RolloutContext, Rollouts } from "../rollout/rollouts.ts";
import { Standings } from "../rollout/standings.ts";
import { RecentReads, REREAD_MS } from "../runtime/recent_reads.ts";
import type { Priority } from "../runtime/work_queue.ts";
import { countAwaited, nextReleaseStatus } from "./release_status.ts";

/**
 * The part of the device controller that the release controller uses. `view` and `readView` return undefined if the
 * Device resource does not exist.
 */
export interface DeviceAccess {
  readonly heartbeatIntervalMs: number;
  /** Whether the groups of every device have been looked up, so that a release's targets are known. */
  readonly hasSeenAll: boolean;
  enqueue(id: string, priority?: Priority): void;
  view(id: string): DeviceView | undefined;
  /**
   * Like `view`, but never answers from a lagging cache.
   *
   * @throws {FleetError} if the device or its groups cannot be read
   */
  readView(id: string): Promise<DeviceView | undefined>;
}

/** Reconciles releases, by name. */
export class Releases {
  readonly rollouts: Rollouts<AgentRelease>;
  readonly #context: OperatorContext;
  readonly #history: RolloutHistory;
  readonly #standings: Standings<Target>;
  readonly #devices: () => DeviceAccess;
  readonly #queue: Queue;
  readonly #status: StatusWriter<"AgentRelease">;
  readonly #stored: RecentReads<AgentRelease | null>;

  constructor(context: OperatorContext, devices: () => DeviceAccess, workloadsOn = (_id: string): TakenChange[] => []) {
    const { clock, fleet, inform, queue, store } = this.#context = context;
    this.#devices = devices;
    this.#queue = queue("release", (name) => this.reconcile(name));
    this.#status = new StatusWriter("AgentRelease", context, {
      get: ({ name }) => fleet.release(name),
      put: (written) => fleet.putRelease(written),
    });
    this.#stored = new RecentReads((name) => store.get("AgentRelease", name), REREAD_MS, clock);
    inform(storeSource(store, "AgentRelease"), {
      cachedKeys: () => fleet.releaseNames(),
      onPut: (entry) => this.#onChange(entry.key, entry),
      onDelete: (name) => this.#onChange(name, {}),
    });
    this.#standings = new Standings(context);
    const rolloutContext: RolloutContext = {
      ...context,
      // This is a getter because the device controller does not exist yet when this constructor runs.
      get heartbeatIntervalMs() {
        return devices().heartbeatIntervalMs;
      },
      hasSeenAll: () => devices().hasSeenAll,
      enqueue: (name) => this.#queue.add(name),
      enqueueDevice: (id, priority) => devices().enqueue(id, priority),
    };
    this.rollouts = new Rollouts<AgentRelease>(rolloutContext, {
      keyPrefix: "",
      change: releaseChange,
      versions: {
        keyPrefix: STABLE_VERSIONS_PREFIX.AgentRelease,
        present: ({ metadata, spec }) => releaseVersion(spec, resourceIdentity(metadata).generation),
        rebuild: (release) => this.#rebuildStableVersions(release),
        onOutcome: (name, outcome) => this.#history.onOutcome(name, outcome),
      },
      targets: (release, polled) => this.#targets(release, polled),
      readTarget: async (release, id) => this.#target(release, id, await devices().readView(id)),
      workloadsOn,
    });
    this.#history = new RolloutHistory(context, {
      kind: "AgentRelease",
      names: () => fleet.releaseNames(),
      resource: (name) => fleet.unreadableReleases.has(name) ? "unreadable" : fleet.release(name),
      hasTargets: (name) => fleet.counts.of(name).count("targets") > 0,
      count: (names) => releaseRolloutCounts(names.flatMap((name) => fleet.release(name) ?? []), fleet.counts.devices),
    });
  }

  enqueue(name: string): void {
    this.#queue.add(name);
    this.#history.onCounts(name);
  }

  /**
   * Called when a device changes. Schedules a reconcile of each release that tracks the device.
   *
   * @param selected The name of a release that might now target the device. It is reconciled even if it does not track
   * the device yet
   */
  onDevice(id: string, selected?: string): void {
    for (const name of [...this.#standings.namesOf(id), ...selected === undefined ? [] : [selected]]) {
      this.#standings.touch(name, id);
      this.#queue.add(name);
    }
  }

  /**
   * Checks that the cached release and its rollout are still up to date. A stale cache could otherwise start an upgrade
   * for a release that has been paused, stopped or deleted.
   *
   * @param isStrict Forces a new read of the rollout from NATS. Otherwise a read from the last second is reused
   */
  async matchesStore(release: AgentRelease, isStrict: boolean): Promise<boolean> {
    const { name } = release.metadata;
    const rollout = this.rollouts.of(release);
    return isSameSpec(release, await this.#stored.get(name)) &&
      await this.rollouts.records.matchesBucket(name, isStrict) &&
      rollout === this.rollouts.of(release);
  }

  /**
   * Advances a release's rollout and writes its status, or cleans up after a deleted release.
   *
   * @returns the delay in ms after which to reconcile the release again, or null for no such repeat
   */
  async reconcile(name: string): Promise<number | null> {
    const { fleet } = this.#context;
    const release = fleet.release(name);
    // Write the status only after the rollout has advanced. Otherwise it could report a version as complete before that
    // version is recorded as stable.
    if (release !== undefined) return await this.rollouts.step(release, () => this.#writeStatus(name));
    if (fleet.unreadableReleases.has(name)) return null;
    this.#standings.forget(name);
    await this.rollouts.remove("AgentRelease", name);
    return null;
  }

  /**
   * Rebuilds a release's stable versions from its history. That is needed if the stored list was lost, or if the
   * release was rolled out by an older `fleet-operator`, which stored no such list.
   */
  async #rebuildStableVersions({ metadata, spec }: AgentRelease): Promise<StableVersion[]> {
    const own = (await this.#history.recordsOf(metadata.name)).filter(({ uid }) =>
      uid === resourceIdentity(metadata).uid
    );
    return stableFromHistory(own, spec.version)
      .flatMap(({ artifacts, ...record }) =>
        artifacts ? releaseVersion({ ...record, artifacts }, record.generation) : []
      )
      .slice(0, STABLE_VERSIONS_MAX);
  }

  #targets(release: AgentRelease, polled: Iterable<string>): Promise<Targets> {
    const { generation, name, uid } = release.metadata;
    const digests = this.rollouts.stableOf(release)?.map(({ digest }) => digest) ?? [];
    // Each device's state in the rollout is cached, and is recomputed when the cache key `basis` changes. The states
    // depend on the stable versions, so the key includes those. It omits the version being rolled out, because no
    // device's state changes when that version becomes stable.
    const earlier = digests.filter((digest) => digest !== releaseVersion(release.spec, generation).digest);
    return this.#standings.refresh(name, {
      basis: [uid, generation, earlier].join(),
      polled,
      reach: () => this.#context.fleet.targetsOf(release).map(({ metadata }) => metadata.name),
      standingOf: (id) => this.#target(release, id, this.#devices().view(id)),
    });
  }

  #target(release: AgentRelease, id: string, view: DeviceView | undefined): Target | undefined {
    const { fleet, time } = this.#context;
    const target = rolloutTargetOf(release, this.rollouts.stableOf(release) ?? [], view);
    return target && adjustTargetForClockStep(target, id, fleet, time.nowMs());
  }

  async #writeStatus(name: string): Promise<number | null> {
    const { fleet, statusWriteIntervalMs, time } = this.#context;
    const release = fleet.release(name);
    const rollout = release && this.rollouts.of(release);
    // Wait until the rollout of this spec exists before writing a status. If a status has no rollout, clients assume
    // that an old version of the control plane wrote it, and that the release has no canaries.
    if (release === undefined || rollout === undefined || !this.rollouts.isCurrent(release)) return null;
    const waitMs = this.#status.throttle.waitMs(release.metadata.uid);
    if (waitMs > 0) return waitMs;
    const isPlacing = this.#isPlacing(release);
    const tally = fleet.counts.of(name);
    const status = nextReleaseStatus(release.status, {
      nowMs: time.nowMs(),
      generation: release.metadata.generation,
      spec: release.spec,
      counts: fleet.counts.countsOf(name),
      due: tally.count("due"),
      awaitingUpdater: tally.count("awaitingUpdater"),
      updaters: fleet.counts.updatersOf(name),
      ties: tally.count("ties"),
      downloadedBytes: tally.count(`downloaded ${release.spec.version}`),
      lastError: tally.lastError,
      rollout: this.rollouts.summaryOf(release, rollout),
      isPlacing,
    });
    const retryMs = await this.#status.write(release, status);
    if (!isPlacing) return retryMs;
    // Start the delay between status writes even if nothing was written. Each try to write calls `#isPlacing`, which
    // can scan all targets, so the delay also limits those scans.
    this.#status.throttle.mark(release.metadata.uid);
    return statusWriteIntervalMs;
  }

  /**
   * Whether the release seems finished although some targets have not been reconciled for its current spec. Just after
   * a user sets a new version, for example, the devices still show as up to date. Without this check, a CI pipeline
   * would conclude that the new version has succeeded.
   */
  #isPlacing(release: AgentRelease): boolean {
    const { fleet } = this.#context;
    const { metadata: { generation, name }, spec, status } = release;
    const counts = fleet.counts.countsOf(name);
    const { targets } = counts;
    if (countAwaited({ spec, counts, due: fleet.counts.of(name).count("due") }) > 0) return false;
    const hadEnded = status?.conditions?.some(({ type, status }) =>
      type === "Stalled" || (status === "False" && (type === "Progressing" || type === "Reconciling"))
    );
    // Skip the costly scan of all targets below if the stored status is still valid. That status must say that this
    // spec's upgrades have ended or are `Soaking`, and the number of targets must not have grown since.
    //
    // A smaller number is accepted on purpose. When another release takes over the targets, the number falls in many
    // small steps. Each step writes the status, so requiring an equal number would cause one scan per step.
    const isRecounted = status?.observedGeneration === generation && status.targets >= targets;
    if (isRecounted && (hadEnded || conditionOf(release, "Progressing")?.reason === "Soaking")) return false;
    // Just after the operator starts, it does not know all of the release's targets yet.
    if (!this.#devices().hasSeenAll) return true;
    return fleet.targetsOf(release).some(({ metadata, status: stored }) => {
      if (stored?.desiredRelease !== name) return true;
      if (stored.desiredReason === "UpToDate") return stored.agentVersion !== spec.version;
      return targetState(this.#devices().view(metadata.name)?.status ?? stored) !== targetState(stored);
    });
  }

  #onChange(name: string, { resource, problem }: Partial<StoreEntry<"AgentRelease">>): void {
    const { fleet, foreignWriteSettleMs, malformed } = this.#context;
    if (problem === undefined) this.#history.beforeChange(name, fleet.release(name) ?? null, resource ?? null);
    const before = fleet.release(name);
    const wasUnreadable = fleet.unreadableReleases.has(name);
    if (resource === undefined) {
      malformed.report(BUCKETS.resources, name, problem);
      fleet.dropRelease(name, problem !== undefined);
      if (problem === undefined) this.#queue.add(name);
    } else {
      const change = fleet.putRelease(resource);
      if (change === "status") this.#queue.addAfter(name, foreignWriteSettleMs);
      if (change !== "spec") return;
      this.#stored.forget(name);
      this.enqueue(name);
    }
    const groups = [...before?.spec.allowedGroups ?? [], ...resource?.spec.allowedGroups ?? []];
    for (const id of fleet.devicesIn(groups)) this.#devices().enqueue(id, "low");
    if (wasUnreadable && problem === undefined) {
      // The release was unreadable until now, so we do not know which groups it targeted. Search the whole fleet for
      // the devices that were waiting for it.
      for (const id of fleet.idsWhere(({ device }) => device?.status?.desiredRelease === name)) {
        this.#devices().enqueue(id);
      }
    }
  }
}
