/**
 * Reads the results that devices report for a run, and counts them.
 *
 * @module
 */
import { runFilter } from "../../contracts/buckets.ts";
import type { TaskPlan } from "../../fleet/ports/fleet_access.ts";
import { Tally } from "../../fleet/rollout/tally.ts";
import { Timeline } from "../../fleet/rollout/timeline.ts";
import type { Wave, WaveCounts } from "../../fleet/tasks/run_state.ts";
import {
  attemptKey,
  readAttempt,
  readResult,
  splitAttemptKey,
  type TaskEffects,
  type TaskResult,
  type TaskWorkload,
} from "../../fleet/tasks/workload.ts";
import { bucketSource } from "../../lib/bus/bucket_source.ts";
import type { BusEntry, KvBucket } from "../../lib/bus/port.ts";
import { Informer } from "../../lib/informer.ts";
import type { TaskContext } from "./context.ts";

type ValidResult = Exclude<TaskResult, { kind: "ignored" }>;

interface RunResultsOptions {
  readonly runId: string;
  readonly workload: TaskWorkload;
  readonly lateFromMs: number;
  /**
   * Receives each valid result, possibly more than once. Deleting a device's status from NATS causes no call, and does
   * not cancel a result that was already delivered.
   */
  readonly onResult: (deviceId: string, result: ValidResult, receivedAtMs: number, effects: TaskEffects) => void;
}

/** Reads and validates the results that devices report for one task run. */
export class RunResults {
  readonly #context: TaskContext;
  readonly #options: RunResultsOptions;
  readonly #stopping = new AbortController();
  #informer: Informer<BusEntry> | undefined;
  #watching: Promise<void> | undefined;

  constructor(context: TaskContext, options: RunResultsOptions) {
    this.#context = context;
    this.#options = options;
  }

  /**
   * Passes results to `onResult` until {@link stop}. It queues the run for reconciliation once the stored results have
   * been read, and again after each new result.
   */
  watch(): void {
    const { enqueue } = this.#context;
    const { runId } = this.#options;
    this.#informer = new Informer(bucketSource(`statuses of run ${runId}`, () => this.#bucket(), runFilter(runId)), {
      onPut: (entry) => {
        this.#report(entry);
        if (this.hasSynced) enqueue(runId);
      },
      onCurrent: () => enqueue(runId),
    }, this.#context);
    this.#watching = this.#informer.run(this.#stopping.signal);
  }

  get hasSynced(): boolean {
    return this.#informer?.hasSynced ?? false;
  }

  async stop(): Promise<void> {
    this.#stopping.abort();
    await this.#watching;
  }

  /** Reads the run's stored results directly from NATS, bypassing the watch, and passes valid ones to `onResult`. */
  async list(): Promise<void> {
    await (await this.#bucket()).snapshot(runFilter(this.#options.runId), (entry) => this.#report(entry));
  }

  /** Reads one device's result directly from NATS, without waiting for {@link watch} to deliver it. */
  async get(deviceId: string): Promise<TaskResult | null> {
    const { lateFromMs, runId, workload } = this.#options;
    const entry = await (await this.#bucket()).get(attemptKey(deviceId, runId));
    return entry === null ? null : readResult(workload, entry, { deviceId, runId }, lateFromMs);
  }

  #bucket(): Promise<KvBucket> {
    return this.#context.bucket(this.#options.workload.statusBucket);
  }

  #report(entry: BusEntry): void {
    const { lateFromMs, onResult, workload } = this.#options;
    const attempt = splitAttemptKey(entry.key);
    if (entry.deleted || attempt === null) return;
    const { effects, result } = readAttempt(workload, entry, attempt, lateFromMs);
    // After NATS is restored from a backup, a device sends its result again, perhaps weeks later. Cap the time at the
    // end of the run, so that an old upgrade does not look recent.
    const atMs = Math.min(entry.receivedAtMs, lateFromMs);
    this.#context.upgradeTimes?.recordAttempt(workload, attempt.deviceId, { effects, result }, atMs);
    if (result.kind !== "ignored") return onResult(attempt.deviceId, result, entry.receivedAtMs, effects);
    const fields = { bucket: workload.statusBucket, key: entry.key, problem: result.problem };
    this.#context.log.state(`malformed ${fields.bucket}/${entry.key}`, "a document cannot be read", fields, "warn");
  }
}

const TARGET_STATES = ["waiting", "released", "late", "succeeded", "failed", "failed"] as const;
const WAITING = 0;
const RELEASED = 1;
const LATE = 2;
const SUCCEEDED = 3;
const FAILED = 4;
const PARTIAL = 5;

type Counts = Record<keyof WaveCounts, number>;

/**
 * Tracks how far each device of a run has got: it waits, then it is sent the task ("released"), and then it has a
 * result. A device never goes back to an earlier state.
 *
 * Each state takes one byte, so that the largest fleet fits in memory. Each event takes constant time.
 */
export class RunProgress {
  /** The final results that arrived before the deadline. */
  readonly tally = new Tally();
  readonly #plan: TaskPlan;
  /** Each target's position in `#states`: the canaries first, then the others. */
  readonly #index = new Map<string, number>();
  readonly #states: Uint8Array;
  readonly #counts: Readonly<Record<Wave, Counts>>;
  /** Where to resume searching each wave's device list. All devices before this index have been sent the task. */
  readonly #cursor: Record<Wave, number>;
  readonly #rebootingSinceMs = new Map<string, number>();
  readonly #reboots = new Timeline();
  #lastResultMs = 0;

  constructor(plan: TaskPlan) {
    this.#plan = plan;
    for (const id of plan.canaries) this.#index.set(id, this.#index.size);
    for (const id of plan.others) this.#index.set(id, this.#index.size);
    this.#states = new Uint8Array(this.#index.size);
    const counts = (targets: number): Counts => ({ targets, released: 0, succeeded: 0, failed: 0, partial: 0 });
    this.#counts = { canaries: counts(plan.canaries.length), others: counts(plan.others.length) };
    this.#cursor = { canaries: 0, others: 0 };
  }

  get counts(): Record<Wave, WaveCounts> {
    return { canaries: { ...this.#counts.canaries }, others: { ...this.#counts.others } };
  }

  /** When NATS received the latest final result that met the deadline, in ms. 0 if there is none yet. */
  get lastResultMs(): number {
    return this.#lastResultMs;
  }

  /** How far a device has got with the task. Undefined if the run's plan does not list the device. */
  stateOf(deviceId: string): (typeof TARGET_STATES)[number] | undefined {
    const index = this.#index.get(deviceId);
    return index === undefined ? undefined : TARGET_STATES[this.#states[index] ?? WAITING];
  }

  /** Whether the device has reported a result, even a late one. */
  hasEnded(deviceId: string): boolean {
    const state = this.stateOf(deviceId);
    return state === "late" || state === "succeeded" || state === "failed";
  }

  release(deviceId: string): void {
    this.#move(deviceId, RELEASED);
  }

  recordResult(deviceId: string, result: TaskResult, receivedAtMs: number): void {
    if (result.kind === "ignored") return;
    this.#trackReboot(deviceId, result.kind === "accepted" && result.isRebooting ? receivedAtMs : undefined);
    if (!this.#move(deviceId, stateAfter(result)) || result.kind === "accepted" || result.isLate) return;
    this.#lastResultMs = Math.max(this.#lastResultMs, receivedAtMs);
    this.tally.add(deviceId, { outcome: { ...result, atMs: receivedAtMs } });
  }

  /** Yields the wave's devices that have not been sent the task yet, in the planned order. */
  *unreleased(wave: Wave): Generator<string> {
    const ids = this.#plan[wave];
    const offset = wave === "canaries" ? 0 : this.#plan.canaries.length;
    let isFirst = true;
    for (let index = this.#cursor[wave]; index < ids.length; index++) {
      if (this.#states[offset + index] !== WAITING) continue;
      if (isFirst) this.#cursor[wave] = index;
      isFirst = false;
      const id = ids[index];
      if (id !== undefined) yield id;
    }
    if (isFirst) this.#cursor[wave] = ids.length;
  }

  /**
   * The canaries that the run's other devices still wait for, in the planned order. The wait for a canary ends when it
   * succeeds, or when its only failure is a system upgrade that skipped some apt sources.
   */
  get missingCanaries(): string[] {
    return this.#plan.canaries.filter((_, index) =>
      this.#states[index] !== SUCCEEDED && this.#states[index] !== PARTIAL
    );
  }

  /** The devices that were sent the task but have not reported a result, in the planned order. */
  get unfinished(): string[] {
    return this.#index.keys().filter((_, index) => this.#states[index] === RELEASED).toArray();
  }

  /** The devices that were sent the task, and reported no result or a late one. */
  get withoutTimelyResult(): string[] {
    return [...this.unfinished, ...this.#index.keys().filter((id) => this.stateOf(id) === "late")];
  }

  isRebooting(deviceId: string): boolean {
    return this.#rebootingSinceMs.has(deviceId);
  }

  /** How many devices began to reboot before this time, and have not reported since. */
  rebootingBefore(atMs: number): number {
    return this.#reboots.size - this.#reboots.countFrom(atMs);
  }

  #trackReboot(deviceId: string, sinceMs: number | undefined): void {
    const beforeMs = this.#rebootingSinceMs.get(deviceId);
    if (beforeMs !== undefined) this.#reboots.add(beforeMs, -1);
    this.#rebootingSinceMs.delete(deviceId);
    if (sinceMs === undefined || !this.#index.has(deviceId) || this.hasEnded(deviceId)) return;
    this.#rebootingSinceMs.set(deviceId, sinceMs);
    this.#reboots.add(sinceMs, 1);
  }

  /** Advances a device to the state `to`. Returns false if its state did not change. */
  #move(deviceId: string, to: number): boolean {
    const index = this.#index.get(deviceId);
    if (index === undefined) return false;
    const from = this.#states[index] ?? WAITING;
    // A result is final, even a late one.
    if (from >= to || from >= LATE) return false;
    this.#states[index] = to;
    const counts = this.#counts[index < this.#plan.canaries.length ? "canaries" : "others"];
    if (from === WAITING) counts.released++;
    if (to === SUCCEEDED) counts.succeeded++;
    if (to === FAILED || to === PARTIAL) counts.failed++;
    if (to === PARTIAL) counts.partial++;
    return true;
  }
}

function stateAfter(result: ValidResult): number {
  if (result.kind === "accepted") return RELEASED;
  if (result.isLate) return LATE;
  if (result.kind === "succeeded") return SUCCEEDED;
  return result.isPartial ? PARTIAL : FAILED;
}
