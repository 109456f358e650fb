/**
 * The informers' caches of runs and of intents.
 *
 * @module
 */
import { type BucketName, meteringKey } from "../../contracts/buckets.ts";
import { accepts } from "../../contracts/core/codec.ts";
import { deviceId as deviceIdFormat, uuid } from "../../contracts/core/formats.ts";
import type { TaskRun } from "../../contracts/tasks/task_run.ts";
import { workloadOfIntent } from "../../fleet/tasks/registry.ts";
import { type AttemptKey, attemptKey, splitAttemptKey, type TaskWorkload } from "../../fleet/tasks/workload.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { Deletion, Handlers } from "../../lib/informer.ts";
import type { Logger } from "../../lib/log.ts";

/** Runs by uid, because a deleted run's name can be reused. */
export class RunCache {
  readonly #byId = new Map<string, TaskRun>();
  /** The uid of each run, by name. A malformed run keeps the uid it had when it was last readable. */
  readonly #idByName = new Map<string, string>();
  readonly #malformed = new Set<string>();
  /** The last known state of runs that were deleted, vanished or became malformed, until they are cleaned up. */
  readonly #gone = new Map<string, { readonly run: TaskRun; readonly isDeleted: boolean }>();

  run(runId: string): TaskRun | undefined {
    return this.#byId.get(runId);
  }

  get byId(): ReadonlyMap<string, TaskRun> {
    return this.#byId;
  }

  get runIds(): Iterable<string> {
    return this.#byId.keys();
  }

  /** Names of runs that exist but cannot be decoded. */
  get malformed(): ReadonlySet<string> {
    return this.#malformed;
  }

  names(): Set<string> {
    return new Set([...this.#idByName.keys(), ...this.#malformed]);
  }

  /** Whether the run's deletion was actually seen. */
  isDeleted(runId: string): boolean {
    return this.#gone.get(runId)?.isDeleted ?? false;
  }

  goneRun(runId: string): TaskRun | undefined {
    return this.#gone.get(runId)?.run;
  }

  forget(runId: string): void {
    this.#gone.delete(runId);
  }

  /**
   * Caches a run.
   *
   * @returns the runs to reconcile: this one, and any that had its name before
   */
  put(run: TaskRun): string[] {
    const { name, uid } = run.metadata;
    const replaced = this.#idByName.get(name) === uid ? [] : this.delete(name, "deleted");
    this.#malformed.delete(name);
    this.#byId.set(uid, run);
    this.#idByName.set(name, uid);
    this.#gone.delete(uid);
    return [...replaced, uid];
  }

  /** Caches the result of a read or write. It never revives a run, whose deletion may have been reported meanwhile. */
  refresh(run: TaskRun): void {
    if (this.#byId.has(run.metadata.uid)) this.put(run);
  }

  putMalformed(name: string): void {
    this.#retire(name, false);
    this.#malformed.add(name);
  }

  /**
   * Removes the run with this name, and keeps its last state for the cleanup.
   *
   * @returns the runs to reconcile
   */
  delete(name: string, how: Deletion): string[] {
    const retired = this.#retire(name, how === "deleted");
    this.#idByName.delete(name);
    this.#malformed.delete(name);
    return retired;
  }

  #retire(name: string, isDeleted: boolean): string[] {
    const runId = this.#idByName.get(name);
    if (runId === undefined) return [];
    const run = this.run(runId) ?? this.goneRun(runId);
    if (run === undefined) return [];
    this.#byId.delete(runId);
    this.#gone.set(runId, { run, isDeleted });
    return [runId];
  }
}

type CachedIntent = Pick<BusEntry, "revision" | "receivedAtMs">;

const NO_INTENTS: ReadonlyMap<string, CachedIntent> = new Map();

/** Intents by run and device. A device may still start any of them. */
export class IntentCache {
  readonly #byRun = new Map<string, { readonly workload: TaskWorkload; readonly devices: Map<string, CachedIntent> }>();
  readonly #intern: (deviceId: string) => string;

  /**
   * Creates an empty cache.
   *
   * @param intern Returns an equal string that is already in memory
   */
  constructor(intern = (deviceId: string) => deviceId) {
    this.#intern = intern;
  }

  get runIds(): Iterable<string> {
    return this.#byRun.keys();
  }

  /** A run's intents, by device. */
  of(runId: string): ReadonlyMap<string, CachedIntent> {
    return this.#byRun.get(runId)?.devices ?? NO_INTENTS;
  }

  /**
   * The kind of task that a run's intents ask for, which is known even when the run and its plan are gone. Undefined
   * for a run without intents.
   */
  workloadOf(runId: string): TaskWorkload | undefined {
    return this.#byRun.get(runId)?.workload;
  }

  put(workload: TaskWorkload, { deviceId, runId }: AttemptKey, intent: CachedIntent): void {
    let run = this.#byRun.get(runId);
    if (run === undefined) this.#byRun.set(runId, run = { workload, devices: new Map() });
    run.devices.set(this.#intern(deviceId), intent);
  }

  remove({ deviceId, runId }: AttemptKey): void {
    const devices = this.#byRun.get(runId)?.devices;
    devices?.delete(deviceId);
    if (devices?.size === 0) this.#byRun.delete(runId);
  }

  /** Drops intents that have aged out of the bucket, which no watch reports. */
  forgetAged(runId: string, nowMs: number): void {
    const run = this.#byRun.get(runId);
    run?.devices.forEach(({ receivedAtMs }, deviceId) => {
      if (receivedAtMs + run.workload.intentMaxAgeMs < nowMs) this.remove({ deviceId, runId });
    });
  }

  /**
   * Handlers for the informer of an intent bucket.
   *
   * @param onIntent Called for each intent, including this operator's own
   */
  handlers(bucket: BucketName, onIntent: (attempt: AttemptKey) => void, log: Logger): Handlers<BusEntry> {
    return {
      cachedKeys: () => new Set(this.#keys(bucket)),
      onPut: ({ key, receivedAtMs, revision, value }) => {
        const attempt = splitAttemptKey(key);
        if (attempt !== null && key === meteringKey(attempt.deviceId)) return;
        if (attempt === null || !accepts(deviceIdFormat, attempt.deviceId) || !accepts(uuid, attempt.runId)) {
          const fields = { bucket, key: key.slice(0, 128) };
          log.state(
            `malformed ${fields.bucket}/${fields.key}`,
            "ignoring a key that is not DEVICE.RUN",
            fields,
            "warn",
          );
          return;
        }
        // The watch can lag behind this operator's own write.
        if ((this.of(attempt.runId).get(attempt.deviceId)?.revision ?? 0) > revision) return;
        this.put(this.workloadOf(attempt.runId) ?? workloadOfIntent(value), attempt, { revision, receivedAtMs });
        onIntent(attempt);
      },
      onDelete: (key) => {
        const attempt = splitAttemptKey(key);
        if (attempt !== null) this.remove(attempt);
      },
    };
  }

  *#keys(bucket: BucketName): Generator<string> {
    for (const [runId, run] of this.#byRun) {
      if (run.workload.intentBucket === bucket) {
        yield* run.devices.keys().map((deviceId) => attemptKey(deviceId, runId));
      }
    }
  }
}
