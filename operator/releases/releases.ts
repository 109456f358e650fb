/**
 * The release controller: watches releases, enqueues the devices that a change affects, advances each rollout and
 * writes the status. Attempts are written per device, by the device controller.
 *
 * @module
 */
import type { AgentRelease, AgentReleaseSpec, AgentReleaseStatus } from "../../contracts/agent_release.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { RolloutHold, RolloutStatus } from "../../contracts/rollout.ts";
import {
  acceptedCondition,
  type ConditionInput,
  conditionOf,
  nextConditions,
  offlineTargetsLeft,
  stalled,
} from "../../fleet/conditions.ts";
import { releaseSnapshots } from "../../fleet/releases/history.ts";
import { type TargetCounts, targetState, type UpdaterCounts } from "../../fleet/releases/release_counts.ts";
import { type DeviceView, entrantOf, releaseChange, targetOf } from "../../fleet/releases/rollout.ts";
import { heldCondition, holdInForce, stalledByHold, unproven, unprovenState } from "../../fleet/rollout/conditions.ts";
import { totalOf } from "../../fleet/rollout/brake.ts";
import { rolloutSummary } from "../../fleet/rollout/rollout.ts";
import { verdictOn } from "../../fleet/rollout/verdict.ts";
import { waveText } from "../../fleet/rollout/waves.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { soonest } from "../../lib/async.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { StatusWriter } from "../controller/status_write.ts";
import { RolloutHistory } from "../rollout/history.ts";
import { RELEASE_REREAD_MS, Rollouts } from "../rollout/rollouts.ts";
import { RecentReads } from "../runtime/recent_reads.ts";
import type { Priority } from "../runtime/work_queue.ts";

/** What releases need from the device controller. A view is undefined if the device has no resource. */
export interface DeviceAccess {
  readonly heartbeatIntervalMs: number;
  /** Whether the groups of every device have been looked up, so that a release's targets are known. */
  readonly hasSeenAll: boolean;
  enqueue(id: string, priority?: Priority): void;
  view(id: string): DeviceView | undefined;
  /** Never from a lagging cache. @throws {FleetError} if the device or its groups cannot be read */
  readView(id: string): Promise<DeviceView | undefined>;
}

/** Reconciles releases, by name. */
export class Releases {
  readonly rollouts: Rollouts<AgentRelease>;
  readonly #context: OperatorContext;
  readonly #history: RolloutHistory;
  readonly #devices: () => DeviceAccess;
  readonly #queue: Queue;
  readonly #status: StatusWriter<"AgentRelease">;
  readonly #stored: RecentReads<AgentRelease | null>;

  constructor(context: OperatorContext, devices: () => DeviceAccess) {
    const { clock, fleet, inform, queue, store, time } = this.#context = context;
    this.#devices = devices;
    this.#queue = queue("release", (name) => this.reconcile(name));
    this.#status = new StatusWriter("AgentRelease", context, (written) => fleet.putRelease(written));
    this.#stored = new RecentReads((name) => store.get("AgentRelease", name), RELEASE_REREAD_MS, clock);
    inform(storeSource(store, "AgentRelease"), {
      cachedKeys: () => fleet.releaseNames(),
      onPut: (entry) => this.#onChange(entry.key, entry),
      onDelete: (name) => this.#onChange(name, {}),
    });
    this.rollouts = new Rollouts(context, {
      bucket: BUCKETS.releaseRollout,
      index: fleet.rollouts,
      change: releaseChange,
      read: (name) => store.get("AgentRelease", name),
      hasTargets: (release) => !fleet.targetsOf(release).next().done,
      isReturn: (release) =>
        fleet.targetsOf(release).some(({ status = {} }) => entrantOf(release, status).hasRunBefore),
      reach: (name) => fleet.devicesIn(fleet.release(name)?.spec.allowedGroups ?? []),
      target: (name, id) => targetOf(fleet.release(name), devices().view(id)),
      readTarget: async (name, id) => targetOf(fleet.release(name), await devices().readView(id)),
      heartbeatIntervalMs: () => devices().heartbeatIntervalMs,
      enqueue: (name) => this.#queue.add(name),
      enqueueDevice: (id, priority) => devices().enqueue(id, priority),
    });
    this.#history = new RolloutHistory(context, {
      kind: "AgentRelease",
      names: () => fleet.releaseNames(),
      resource: (name) => fleet.unreadableReleases.has(name) ? "unreadable" : fleet.release(name),
      hasTargets: (name) => fleet.counts.of(name).count("targets") > 0,
      snapshots: (names) =>
        releaseSnapshots(names.flatMap((name) => fleet.release(name) ?? []), fleet.counts.devices, time.nowMs()),
    });
  }

  enqueue(name: string): void {
    this.#queue.add(name);
    this.#history.onCounts(name);
  }

  /**
   * Checks the spec and the rollout that a plan has just used, so that a lagging watch starts no attempt of a release
   * that is paused, held or deleted. See {@link Rollouts.matchesBucket}.
   */
  async matchesStore(release: AgentRelease, isStrict: boolean): Promise<boolean> {
    const { name } = release.metadata;
    const rollout = this.rollouts.of(release);
    return isSameSpec(release, await this.#stored.get(name)) && await this.rollouts.matchesBucket(name, isStrict) &&
      rollout === this.rollouts.of(release);
  }

  /** See {@link Reconcile}. */
  async reconcile(name: string): Promise<number | null> {
    const { fleet } = this.#context;
    const release = fleet.release(name);
    if (release !== undefined) return soonest(await this.rollouts.step(release), await this.#writeStatus(name));
    if (!fleet.unreadableReleases.has(name)) await this.rollouts.remove(name);
    return null;
  }

  async #writeStatus(name: string): Promise<number | null> {
    const { fleet, statusWriteIntervalMs, time } = this.#context;
    const release = fleet.release(name);
    const rollout = release && this.rollouts.of(release);
    // A status without a rollout would pass for that of an older operator, whose releases have no canaries.
    if (release === undefined || rollout === undefined || !this.rollouts.hasProcessed(release)) return null;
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
      downloadedBytes: tally.count("downloadedBytes"),
      lastError: tally.lastError,
      rollout: rolloutSummary(rollout),
      isPlacing,
    });
    this.#history.onDeaths(name, this.rollouts.deaths(release));
    if (!isPlacing) {
      this.#history.onVerdict(
        name,
        verdictOn(rollout, {
          succeeded: status.current,
          // The index forgets a rollback once the device has tried something else.
          blamed: Math.max(
            status.rolledBack,
            totalOf(fleet.rollouts.results(name, rollout.attempted, undefined)).failed,
          ),
          due: tally.count("due") + status.upgrading,
          isUnproven: unprovenState(status.rollout) !== undefined,
        }),
      );
    }
    const retryMs = await this.#status.write(release, status);
    if (!isPlacing) return retryMs;
    // Spaces out the scans even if the status stays the same.
    this.#status.throttle.mark(release.metadata.uid);
    return statusWriteIntervalMs;
  }

  /**
   * Whether the counts say that nothing is left to do only because devices have not been reconciled for this spec. A
   * pipeline would take the result of the previous version for that of the new one.
   */
  #isPlacing(release: AgentRelease): boolean {
    const { fleet } = this.#context;
    const { metadata: { generation, name }, spec, status } = release;
    const counts = fleet.counts.countsOf(name);
    const { targets } = counts;
    if (awaited({ spec, counts, due: fleet.counts.of(name).count("due") }) > 0) return false;
    const hadEnded = status?.conditions?.some(({ type, status }) =>
      type === "Stalled" || (status === "False" && (type === "Progressing" || type === "Reconciling"))
    );
    // Losing targets to another release needs no search, which would walk the fleet at every write until all have gone.
    const isRecounted = status?.observedGeneration === generation && status.targets >= targets;
    if (isRecounted && (hadEnded || conditionOf(release, "Progressing")?.reason === "Soaking")) return false;
    // Just after a start, devices have not been looked at yet.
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
      // Its former groups are unknown, so search the fleet for the devices that were waiting for it.
      for (const id of fleet.idsWhere(({ device }) => device?.status?.desiredRelease === name)) {
        this.#devices().enqueue(id);
      }
    }
  }
}

/** The inputs of a release's status. */
export interface ReleaseStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: AgentReleaseSpec;
  readonly counts: TargetCounts;
  /** Pending targets that are online and not on hold. Default all that are pending. */
  readonly due?: number;
  /** Ineligible targets whose updater has not answered yet. */
  readonly awaitingUpdater?: number;
  readonly updaters?: UpdaterCounts;
  /** Devices for which the release is tied with another of the same priority. */
  readonly ties: number;
  readonly lastError?: string | undefined;
  readonly rollout?: RolloutStatus;
  /** The counts are still those of an earlier spec. */
  readonly isPlacing?: boolean;
  readonly downloadedBytes?: number;
}

/** Counts, the latest error, and conditions that say in one line what is stuck. */
export function nextReleaseStatus(
  previous: AgentReleaseStatus | undefined,
  facts: ReleaseStatusFacts,
): AgentReleaseStatus {
  const { counts, lastError } = facts;
  return {
    targets: counts.targets,
    current: counts.current,
    upgrading: counts.upgrading,
    failed: counts.failed,
    rolledBack: counts.rolledBack,
    quarantined: counts.quarantined,
    lost: counts.lost,
    ineligible: counts.ineligible,
    ...facts.updaters,
    ...(facts.downloadedBytes ? { downloadedBytes: facts.downloadedBytes } : {}),
    ...(lastError === undefined ? {} : { lastError }),
    ...(facts.rollout === undefined ? {} : { rollout: facts.rollout }),
    conditions: nextConditions(previous?.conditions, releaseConditions(facts), facts.nowMs, facts.generation),
    observedGeneration: facts.generation,
  };
}

function releaseConditions(facts: ReleaseStatusFacts): ConditionInput[] {
  return [
    acceptedCondition(facts.spec, "release"),
    isOnlyOfflineLeft(facts) ? offlineTargetsLeft(ready(facts).message) : ready(facts),
    progressing(facts),
    degraded(facts),
    conflict(facts),
    heldCondition(holdOf(facts), "release"),
    ...obstacles(facts),
  ];
}

/** The targets on their way that Helm and Flux wait for. */
function awaited({ spec, counts, due = counts.pending }: Pick<ReleaseStatusFacts, "spec" | "counts" | "due">): number {
  return counts.upgrading + (spec.waitForOffline === false ? due : counts.pending);
}

/**
 * One target must run the version, or nothing would show that it works. A lost target is offline too: it stays lost
 * through every later release, and would make each of them time out.
 */
function isOnlyOfflineLeft(facts: ReleaseStatusFacts): boolean {
  const { counts: { current, lost, pending, targets }, isPlacing, rollout, spec, ties } = facts;
  if (spec.waitForOffline !== false) return false;
  if (isPlacing || ties > 0 || rollout?.hold !== undefined || awaited(facts) > 0) return false;
  if (unprovenState(rollout) !== undefined) return false;
  const hasOpened = rollout === undefined || rollout.openedAt !== undefined;
  return hasOpened && current > 0 && current < targets && current + pending + lost === targets;
}

/** Why Helm and Flux should fail, or wait although the release is ready. */
function obstacles(facts: ReleaseStatusFacts): ConditionInput[] {
  const { counts: { failed, ineligible, quarantined, rolledBack, upgrading }, isPlacing, ties } = facts;
  if (isPlacing) return [];
  const hold = holdOf(facts);
  const final = stalledByHold(hold, { failed: failed + rolledBack + quarantined, underWay: upgrading });
  if (final !== undefined) return [final];
  // A tool that replaces one release by another creates the new one first, so a tie is no failure.
  if (ties > 0) {
    return [{ type: "Reconciling", status: "True", reason: "PriorityTie", message: conflict(facts).message }];
  }
  if (hold !== undefined || awaited(facts) > 0) return [];
  // A lost device may come back.
  if (failed + rolledBack + quarantined > 0) return [stalled("DevicesFailed", degraded(facts).message)];
  return ineligible > (facts.awaitingUpdater ?? 0) ? [stalled("DevicesIneligible", degraded(facts).message)] : [];
}

const PLACING = { reason: "Placing", message: "the operator is still applying this spec to its targets" } as const;

function ready({ spec, counts, isPlacing, rollout }: ReleaseStatusFacts): ConditionInput {
  if (isPlacing) return { type: "Ready", status: "False", ...PLACING };
  const done = counts.targets > 0 && counts.current === counts.targets;
  const reason = counts.targets === 0 ? "NoTargets" : done ? "AllCurrent" : "NotAllCurrent";
  const message = counts.targets === 0
    ? "the release decides for no device"
    : `${counts.current} of ${counts.targets} targets run ${spec.version}`;
  if (!done) return { type: "Ready", status: "False", reason, message };
  return unproven(rollout) ?? { type: "Ready", status: "True", reason, message };
}

function progressing({ spec, counts, isPlacing, rollout }: ReleaseStatusFacts): ConditionInput {
  if (isPlacing) return { type: "Progressing", status: "True", ...PLACING };
  const { upgrading, pending } = counts;
  const waves = pending > 0 && rollout?.openedAt !== undefined ? rollout.waves ?? [] : [];
  const message = [`${upgrading} upgrading, ${pending} waiting`, ...waves.map(waveText)].join("; ");
  if (upgrading > 0) return { type: "Progressing", status: "True", reason: "Upgrading", message };
  if (spec.paused) return { type: "Progressing", status: "False", reason: "Paused", message };
  if (pending > 0 && rollout?.hold) return { type: "Progressing", status: "False", reason: "Held", message };
  if (pending > 0) return { type: "Progressing", status: "True", reason: "Waiting", message };
  if (counts.current > 0 && unprovenState(rollout) === "Soaking") {
    return { type: "Progressing", status: "True", reason: "Soaking", message };
  }
  return { type: "Progressing", status: "False", reason: "NothingLeft", message };
}

function holdOf({ counts, rollout }: ReleaseStatusFacts): RolloutHold | undefined {
  return holdInForce(rollout, counts.current, counts.targets);
}

function degraded({ counts }: ReleaseStatusFacts): ConditionInput {
  const { failed, rolledBack, quarantined, lost, ineligible } = counts;
  const parts = Object.entries({ failed, "rolled back": rolledBack, quarantined, lost, ineligible })
    .filter(([, count]) => count > 0).map(([what, count]) => `${count} ${what}`);
  const broken = failed + rolledBack + quarantined + lost > 0;
  const reason = broken ? "DevicesFailed" : ineligible > 0 ? "DevicesIneligible" : "NoFailures";
  const message = parts.length === 0 ? "no target has failed" : parts.join(", ");
  return { type: "Degraded", status: parts.length === 0 ? "False" : "True", reason, message };
}

function conflict({ spec, ties }: ReleaseStatusFacts): ConditionInput {
  if (ties === 0) {
    return { type: "Conflict", status: "False", reason: "NoConflict", message: "no release competes with it" };
  }
  const message =
    `on ${ties} ${ties === 1 ? "device" : "devices"} another release has priority ${spec.priority} too: ` +
    "neither decides";
  return { type: "Conflict", status: "True", reason: "PriorityTie", message };
}
