/**
 * Keeps the history of rollouts. It has queues of its own, so a full or slow history never delays a rollout.
 *
 * @module
 */
import { BUCKETS } from "../../contracts/buckets.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import {
  deploymentRolloutRecord,
  historyFilter,
  rolloutHistoryKey,
  type RolloutHistoryRecord,
  rolloutHistoryRecord,
} from "../../contracts/history/history_records.ts";
import type { StagedKind, StagedResource } from "../../fleet/ports/resource_store.ts";
import { changeRecords, storedChange } from "../../fleet/history/changes.ts";
import { withoutWorkload } from "../../fleet/history/workloads.ts";
import {
  nextHeldBy,
  nextRollouts,
  type RolloutCount,
  type RolloutOutcome,
  type RolloutSnapshot,
  shouldReplaceCounts,
  type Versioned,
} from "../../fleet/rollout/rollout_history.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { createRecorder, decodeRecord, type Recorder, writeRecord } from "../history/records.ts";
import { createWorkloadWriter, type WorkloadWriter } from "../history/workloads.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";

/**
 * The time between updates of a rollout's history record, as a multiple of `statusWriteIntervalMs` (1 s by default). It
 * is long because each update scans the whole fleet.
 */
const ROLLOUT_RECORD_INTERVALS = 30;
/** Interval between checks that an unchanged rollout's record has not expired, in ms: a day. */
const ROLLOUT_RECHECK_MS = 24 * 60 * 60_000;

/** Gives `RolloutHistory` access to the resources of one kind: agent releases or deployments. */
export interface HistorySource {
  readonly kind: StagedKind;
  names(): Iterable<string>;
  /** The resource with this name, or undefined if there is none. */
  resource(name: string): Versioned | "unreadable" | undefined;
  hasTargets(name: string): boolean;
  /** Counts the targets of each named resource. Called only for resources that have targets. */
  count(names: readonly string[]): RolloutCount[];
}

/** For each resource kind: the prefix of its history keys and queue names, and the decoder of its history records. */
const KINDS = {
  AgentRelease: { prefix: "", decoder: rolloutHistoryRecord },
  FleetDeployment: { prefix: "deployment-", decoder: deploymentRolloutRecord },
} as const;

// Special keys of the queue. All other keys are names of resources.
const CHECK_ALL = "(all)";
const TAKE_SNAPSHOTS = "(snapshots)";

/**
 * Keeps the history of either agent releases or deployments. It records how far each rollout got, and the changes that
 * `fleetctl` has not recorded itself.
 */
export class RolloutHistory {
  readonly #context: OperatorContext;
  readonly #source: HistorySource;
  readonly #queue: Queue;
  /** Adds a change that `fleetctl` does not record itself to the history, such as an edit with kubectl. */
  readonly record: Recorder;
  /** Stores the workloads that records refer to. Undefined for releases, which have no workloads. */
  readonly #writeWorkload: WorkloadWriter | undefined;
  /** The outcome of the rollout of each resource's current spec, by name. */
  readonly #outcomes = new Map<string, RolloutOutcome>();
  /** The names of resources whose rollout progress has changed since it was last captured for the history. */
  readonly #stale = new Set<string>();
  /**
   * The snapshots of rollout progress that have yet to be written to the history. They are keyed by resource name, then
   * by UID and generation, oldest first.
   */
  readonly #unwritten = new Map<string, Map<string, RolloutSnapshot>>();

  constructor(context: OperatorContext, source: HistorySource) {
    this.#context = context;
    this.#source = source;
    this.#queue = context.queue(`${KINDS[source.kind].prefix}history`, (key) => {
      if (key !== TAKE_SNAPSHOTS) return key === CHECK_ALL ? this.#checkAll() : this.#reconcile(key);
      this.#takeSnapshots();
      return Promise.resolve(null);
    });
    this.#queue.add(CHECK_ALL);
    this.record = createRecorder(context, `${KINDS[source.kind].prefix}change`);
    if (source.kind === "FleetDeployment") this.#writeWorkload = createWorkloadWriter(context, "workload-history");
  }

  onCounts(name: string): void {
    if (this.#stale.has(name)) return;
    this.#stale.add(name);
    this.#queue.addAfter(TAKE_SNAPSHOTS, ROLLOUT_RECORD_INTERVALS * this.#context.statusWriteIntervalMs);
  }

  /**
   * Notes how a rollout is going, after each of its steps. If `outcome` omits `verdict` (whether the change proved good
   * or bad) or `died` (the devices that crashed or went silent), that field keeps its previous value.
   */
  onOutcome(name: string, outcome: RolloutOutcome): void {
    const known = this.#outcomes.get(name);
    const next = {
      ...outcome,
      verdict: outcome.verdict ?? known?.verdict,
      died: outcome.died ?? known?.died,
      // A canary can be put on hold before its failure has been written to the history.
      heldBy: nextHeldBy(known?.heldBy, outcome.heldBy),
    };
    if (sameJson(next, known)) return;
    this.#outcomes.set(name, next);
    this.#stale.add(name);
    this.#queue.addAfter(TAKE_SNAPSHOTS, this.#context.statusWriteIntervalMs);
  }

  /**
   * Records a change to a resource in the history. Also records how many devices the rollouts have reached so far.
   *
   * Call this before updating the cache. The new spec can take devices away from any rollout, which would alter the
   * counts.
   */
  beforeChange(name: string, before: StagedResource | null, after: StagedResource | null): void {
    if (after !== null && isSameSpec(before, after)) return;
    this.#takeSnapshots();
    this.#outcomes.delete(name);
    this.#queue.add(name);
    // At startup every resource looks new. Record no change if its status shows that this spec was already handled.
    if (before === null && after?.status?.observedGeneration === after?.metadata.generation) return;
    for (const change of changeRecords(before, after, this.#context.time.nowMs())) {
      const { key, record, workloads } = storedChange(this.#source.kind, change);
      this.record(key, record, () => {
        for (const workload of workloads) this.#writeWorkload?.(workloadVersion(workload), workload);
      });
    }
  }

  #takeSnapshots(): void {
    const counted = [...this.#stale].filter((name) => this.#outcomes.has(name) && this.#source.hasTargets(name));
    for (const count of counted.length === 0 ? [] : this.#source.count(counted)) {
      const { generation, name, uid } = count.resource.metadata;
      const outcome = this.#outcomes.get(name) as RolloutOutcome;
      const snapshots = this.#unwritten.get(name) ?? new Map<string, RolloutSnapshot>();
      const known = snapshots.get(`${uid} ${generation}`);
      const furthest = known === undefined || shouldReplaceCounts(count, known) ? count : known;
      snapshots.set(`${uid} ${generation}`, { ...furthest, ...outcome });
      this.#unwritten.set(name, snapshots);
    }
    for (const name of this.#stale) this.#queue.add(name);
    this.#stale.clear();
  }

  /**
   * Enqueues the history records that no event would update. There are two cases: a resource was deleted while no
   * operator ran, or a record has expired although its resource still exists.
   */
  async #checkAll(): Promise<number> {
    for (const name of this.#source.names()) this.#stale.add(name);
    this.#takeSnapshots();
    for (const { value } of (await this.#read()).values()) {
      if (value !== undefined && value.end === undefined) this.#queue.add(value.name);
    }
    return ROLLOUT_RECHECK_MS;
  }

  async #reconcile(name: string): Promise<number | null> {
    const stored = await this.#read(name);
    const resource = this.#source.resource(name);
    if (resource === "unreadable") return null;
    const taken = new Map(this.#unwritten.get(name));
    const records = nextRollouts([...stored.values()].flatMap(({ value }) => value ?? []), {
      nowMs: this.#context.time.nowMs(),
      resource,
      hasTargets: this.#source.hasTargets(name),
      snapshots: [...taken.values()],
    });
    for (const record of records) {
      const key = rolloutHistoryKey(record, `${KINDS[this.#source.kind].prefix}rollout`);
      const known = stored.get(key);
      const next = withoutWorkload(record);
      if (known?.value !== undefined && sameJson(withoutWorkload(known.value), next)) continue;
      // Store the record's workload even if `writeRecord` throws. NATS might have stored the record and lost only the
      // reply. The record would then refer to a missing workload.
      const isWritten = await writeRecord(this.#context, key, next, known)
        .finally(() => this.#writeWorkload?.(record.version, record.podmanV0));
      if (!isWritten) return LOST_RACE_PAUSE_MS;
      this.#cacheIfHarmful(key, next);
    }
    // Forget only the snapshots that this call has handled (`taken`). A newer snapshot can arrive during the writes
    // above, and still has to be written.
    const unwritten = this.#unwritten.get(name);
    for (const [key, snapshot] of taken) if (unwritten?.get(key) === snapshot) unwritten.delete(key);
    if (unwritten?.size === 0) this.#unwritten.delete(name);
    return null;
  }

  /** Reads the history records of the named resource's rollouts. */
  async recordsOf(name: string): Promise<RolloutHistoryRecord[]> {
    return [...(await this.#read(name)).values()].flatMap(({ value }) => value ?? []);
  }

  async #read(name?: string) {
    const { bucket, malformed } = this.#context;
    const { decoder, prefix } = KINDS[this.#source.kind];
    const entries = await snapshotMap(await bucket(BUCKETS.taskHistory), historyFilter(`${prefix}rollout`, name));
    return new Map(Array.from(entries, ([key, entry]) => {
      const stored = decodeRecord(decoder, entry);
      malformed.report(BUCKETS.taskHistory, key, stored.problem);
      this.#cacheIfHarmful(key, stored.value);
      return [key, stored];
    }));
  }

  /** Keeps the records from which the metrics count the devices that have not recovered from a rollout. */
  #cacheIfHarmful(key: string, record: RolloutHistoryRecord | undefined): void {
    const { harmfulRollouts } = this.#context.fleet;
    if (record?.died === undefined) harmfulRollouts.delete(key);
    else harmfulRollouts.set(key, { kind: this.#source.kind, record });
  }
}
