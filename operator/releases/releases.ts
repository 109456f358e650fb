/**
 * The release controller: watches releases, enqueues the devices that a change affects, and writes each release's
 * status. Attempts are written per device, by the device controller.
 *
 * @module
 */
import type { AgentRelease, AgentReleaseSpec, AgentReleaseStatus } from "../../contracts/agent_release.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { bounded } from "../../contracts/formats.ts";
import { RELEASE_REREAD_MS } from "../../contracts/limits.ts";
import { acceptedCondition, type ConditionInput, nextConditions } from "../../fleet/conditions.ts";
import type { LatestError } from "../../fleet/latest_errors.ts";
import type { TargetCounts } from "../../fleet/releases/release_counts.ts";
import { type StoreEntry, storeSource } from "../../fleet/stores/store_source.ts";
import { isSameSpec } from "../devices/fleet_cache.ts";
import type { OperatorContext, Queue } from "../runtime/context.ts";
import { RecentReads } from "../runtime/recent_reads.ts";
import { StatusWriter } from "../runtime/status_write.ts";
import type { ReleaseHistory } from "./history.ts";

/** Reconciles releases, by name. */
export class Releases {
  readonly #context: OperatorContext;
  readonly #enqueueDevice: (id: string) => void;
  readonly #history: ReleaseHistory | undefined;
  readonly #queue: Queue;
  readonly #status: StatusWriter<"AgentRelease">;
  readonly #stored: RecentReads<AgentRelease | null>;

  constructor(context: OperatorContext, enqueueDevice: (id: string) => void, history?: ReleaseHistory) {
    const { clock, fleet, inform, queue, store } = this.#context = context;
    this.#enqueueDevice = enqueueDevice;
    this.#history = history;
    this.#queue = queue("release", (name) => this.reconcile(name));
    this.#status = new StatusWriter("AgentRelease", context, (written) => fleet.putRelease(written));
    this.#stored = new RecentReads((name) => store.get("AgentRelease", name), RELEASE_REREAD_MS, clock);
    inform(storeSource(store, "AgentRelease"), {
      cachedKeys: () => fleet.releaseNames(),
      onPut: (entry) => this.#onChange(entry.key, entry),
      onDelete: (name) => this.#onChange(name, {}),
    });
  }

  enqueue(name: string): void {
    this.#queue.add(name);
    this.#history?.onCounts(name);
  }

  /** Checks the cached spec against the store, so that a lagging watch starts no attempt of a paused or deleted release. */
  async matchesStore(name: string): Promise<boolean> {
    const stored = await this.#stored.get(name);
    return isSameSpec(this.#context.fleet.release(name) ?? null, stored);
  }

  /** See {@link Reconcile}. */
  async reconcile(name: string): Promise<number | null> {
    const { fleet, time } = this.#context;
    const release = fleet.release(name);
    if (release === undefined) return null;
    const status = nextReleaseStatus(release.status, {
      nowMs: time.nowMs(),
      generation: release.metadata.generation,
      spec: release.spec,
      counts: fleet.counts.countsOf(name),
      ties: fleet.counts.tiesOf(name),
      latestError: fleet.counts.latestErrorOf(name),
    });
    return await this.#status.write(release, status);
  }

  #onChange(name: string, { resource, problem }: Partial<StoreEntry<"AgentRelease">>): void {
    const { fleet, foreignWriteSettleMs, malformed } = this.#context;
    if (problem === undefined) this.#history?.beforeChange(name, resource ?? null);
    const before = fleet.release(name);
    const wasUnreadable = fleet.unreadableReleases.has(name);
    if (resource === undefined) {
      malformed.report(BUCKETS.resources, name, problem);
      fleet.dropRelease(name, problem !== undefined);
    } else {
      const change = fleet.putRelease(resource);
      if (change === "status") this.#queue.addAfter(name, foreignWriteSettleMs);
      if (change !== "spec") return;
      this.#stored.forget(name);
      this.enqueue(name);
    }
    const groups = [...before?.spec.allowedGroups ?? [], ...resource?.spec.allowedGroups ?? []];
    for (const id of fleet.devicesIn(groups)) this.#enqueueDevice(id);
    if (wasUnreadable && problem === undefined) {
      // Its former groups are unknown, so search the fleet for the devices that were waiting for it.
      for (const id of fleet.idsWhere(({ device }) => device?.status?.desiredRelease === name)) this.#enqueueDevice(id);
    }
  }
}

/** The inputs of a release's status. */
export interface ReleaseStatusFacts {
  readonly nowMs: number;
  readonly generation: number;
  readonly spec: AgentReleaseSpec;
  readonly counts: TargetCounts;
  /** Devices for which the release is tied with another of the same priority. */
  readonly ties: number;
  readonly latestError: LatestError | null;
}

/** Counts, the latest error, and conditions that say in one line what is stuck. */
export function nextReleaseStatus(
  previous: AgentReleaseStatus | undefined,
  facts: ReleaseStatusFacts,
): AgentReleaseStatus {
  const { counts, latestError } = facts;
  return {
    targets: counts.targets,
    current: counts.current,
    upgrading: counts.upgrading,
    failed: counts.failed,
    rolledBack: counts.rolledBack,
    quarantined: counts.quarantined,
    lost: counts.lost,
    ineligible: counts.ineligible,
    ...(latestError === null ? {} : { lastError: bounded(`${latestError.deviceId}: ${latestError.error}`) }),
    conditions: nextConditions(previous?.conditions, releaseConditions(facts), facts.nowMs, facts.generation),
    observedGeneration: facts.generation,
  };
}

function releaseConditions(facts: ReleaseStatusFacts): ConditionInput[] {
  return [acceptedCondition(facts.spec, "release"), ready(facts), progressing(facts), degraded(facts), conflict(facts)];
}

function ready({ spec, counts }: ReleaseStatusFacts): ConditionInput {
  const done = counts.targets > 0 && counts.current === counts.targets;
  const reason = counts.targets === 0 ? "NoTargets" : done ? "AllCurrent" : "NotAllCurrent";
  const message = counts.targets === 0
    ? "the release decides for no device"
    : `${counts.current} of ${counts.targets} targets run ${spec.version}`;
  return { type: "Ready", status: done ? "True" : "False", reason, message };
}

function progressing({ spec, counts }: ReleaseStatusFacts): ConditionInput {
  const { upgrading, pending } = counts;
  const message = `${upgrading} upgrading, ${pending} waiting`;
  if (upgrading > 0) return { type: "Progressing", status: "True", reason: "Upgrading", message };
  if (spec.paused) return { type: "Progressing", status: "False", reason: "Paused", message };
  if (pending > 0) return { type: "Progressing", status: "True", reason: "Waiting", message };
  return { type: "Progressing", status: "False", reason: "NothingLeft", message };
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
