/**
 * Writes the history of releases: how far each rollout got, and the changes that no client has recorded. It has a queue
 * of its own, so a full or slow history never delays a release.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { BUCKETS, documentMaxBytes } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import {
  historyFilter,
  releaseChangeKey,
  type ReleaseChangeRecord,
  rolloutHistoryKey,
  type RolloutHistoryRecord,
  rolloutHistoryRecord,
} from "../../contracts/history.ts";
import { changeRecords } from "../../fleet/releases/history.ts";
import { isBehind, nextRollouts, RolloutSnapshot } from "../../fleet/rollout/history.ts";
import { sameJson } from "../../fleet/same_json.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import type { OperatorContext, Queue } from "../controller/context.ts";
import { compareAndSet, documentBytes, tryDecode } from "../runtime/documents.ts";
import { wasObserved } from "../runtime/observe.ts";
import { LOST_RACE_PAUSE_MS } from "../runtime/work_queue.ts";

/** Status write intervals between two updates of a rollout's record, 30 s by default. Each update walks the fleet. */
const ROLLOUT_RECORD_INTERVALS = 30;
/** Interval between checks that an unchanged rollout's record has not expired, in ms: a day. */
const ROLLOUT_RECHECK_MS = 24 * 60 * 60_000;

// Keys of the queue, beside the names of releases.
const CHECK_ALL = "(all)";
const TAKE_SNAPSHOTS = "(snapshots)";

interface Unwritten {
  readonly changes: Set<ReleaseChangeRecord>;
  /** One for each UID and generation, oldest first. */
  readonly snapshots: Map<string, RolloutSnapshot>;
}

export class ReleaseHistory {
  readonly #context: OperatorContext;
  readonly #queue: Queue;
  /** Releases whose counts have changed since their last snapshot. */
  readonly #stale = new Set<string>();
  readonly #unwritten = new Map<string, Unwritten>();

  constructor(context: OperatorContext) {
    this.#context = context;
    this.#queue = context.queue("history", (key) => {
      if (key !== TAKE_SNAPSHOTS) return key === CHECK_ALL ? this.#checkAll() : this.#reconcile(key);
      this.#takeSnapshots();
      return Promise.resolve(null);
    });
    this.#queue.add(CHECK_ALL);
  }

  onCounts(name: string): void {
    if (this.#stale.has(name)) return;
    this.#stale.add(name);
    this.#queue.addAfter(TAKE_SNAPSHOTS, ROLLOUT_RECORD_INTERVALS * this.#context.statusWriteIntervalMs);
  }

  /** Call it before the cache changes: any change of a spec may take devices away from any release. */
  beforeChange(name: string, after: AgentRelease | null): void {
    const { fleet, time } = this.#context;
    const before = fleet.release(name) ?? null;
    if (after !== null && isSameSpec(before, after)) return;
    this.#takeSnapshots();
    // A starting operator sees every release for the first time, but only an unhandled spec is a change.
    if (before !== null || after?.status?.observedGeneration !== after?.metadata.generation) {
      for (const record of changeRecords(before, after, time.nowMs())) this.#unwrittenOf(name).changes.add(record);
    }
    this.#queue.add(name);
  }

  /** Counts all stale releases in one walk over the fleet. */
  #takeSnapshots(): void {
    const { fleet, time } = this.#context;
    const taken = new Map<string | undefined, RolloutSnapshot>();
    for (const name of this.#stale) {
      const release = fleet.release(name);
      if (release && fleet.counts.countsOf(name).targets > 0) {
        taken.set(name, new RolloutSnapshot(release, time.nowMs()));
      }
      this.#queue.add(name);
    }
    this.#stale.clear();
    if (taken.size === 0) return;
    for (const id of fleet.deviceIds) {
      const status = fleet.device(id)?.device?.status;
      if (status !== undefined) taken.get(status.desiredRelease)?.add(id, status);
    }
    for (const snapshot of taken.values()) {
      const { generation, name, uid } = snapshot.release.metadata;
      const { snapshots } = this.#unwrittenOf(name);
      const key = `${uid} ${generation}`;
      if (!isBehind(snapshot.counts, (snapshots.get(key) ?? snapshot).counts)) snapshots.set(key, snapshot);
    }
  }

  /** Finds releases that were deleted while no operator ran, and rollouts that have outlived their records. */
  async #checkAll(): Promise<number> {
    for (const { metadata } of this.#context.fleet.releases) this.#stale.add(metadata.name);
    this.#takeSnapshots();
    for (const { record } of (await this.#read()).values()) {
      if (record !== undefined && record.end === undefined) this.#queue.add(record.name);
    }
    return ROLLOUT_RECHECK_MS;
  }

  async #reconcile(name: string): Promise<number | null> {
    const { bucket, fleet, time } = this.#context;
    const history = await bucket(BUCKETS.taskHistory);
    const { changes, snapshots } = this.#unwrittenOf(name);
    for (const record of changes) {
      // A conflict means that its author, or another operator, has recorded it.
      await history.create(releaseChangeKey(record), documentBytes(record));
      changes.delete(record);
    }
    const stored = await this.#read(name);
    if (fleet.unreadableReleases.has(name)) return null;
    const taken = new Map(snapshots);
    const records = nextRollouts([...stored.values()].flatMap(({ record }) => record ?? []), {
      nowMs: time.nowMs(),
      release: fleet.release(name),
      hasTargets: fleet.counts.countsOf(name).targets > 0,
      snapshots: [...taken.values()],
    });
    for (const record of records) {
      const key = rolloutHistoryKey(record);
      const known = stored.get(key);
      // An unreadable record may be a newer operator's.
      if (known !== undefined && (known.record === undefined || sameJson(known.record, record))) continue;
      const written = await compareAndSet(history, key, documentBytes(record), known?.revision ?? null);
      if (!written.ok && !wasObserved(written)) return LOST_RACE_PAUSE_MS;
    }
    for (const [key, snapshot] of taken) if (snapshots.get(key) === snapshot) snapshots.delete(key);
    if (changes.size + snapshots.size === 0) this.#unwritten.delete(name);
    return null;
  }

  #unwrittenOf(name: string): Unwritten {
    const unwritten = this.#unwritten.get(name) ?? { changes: new Set(), snapshots: new Map() };
    this.#unwritten.set(name, unwritten);
    return unwritten;
  }

  async #read(name?: string): Promise<Map<string, { revision: number; record: RolloutHistoryRecord | undefined }>> {
    const { bucket, malformed } = this.#context;
    const entries = await snapshotMap(await bucket(BUCKETS.taskHistory), historyFilter("rollout", name));
    return new Map(Array.from(entries, ([key, { revision, value }]) => {
      const decoded = tryDecode(() => decodeBytes(rolloutHistoryRecord, value, documentMaxBytes(BUCKETS.taskHistory)));
      malformed.report(BUCKETS.taskHistory, key, decoded.problem);
      return [key, { revision, record: decoded.value }];
    }));
  }
}
