/**
 * In-memory caches of TaskRuns and their intents. An intent is a request in NATS for one device to run a task.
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

/** Caches TaskRuns. They are keyed by UID, because a deleted run's name can be reused. */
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

  /** Whether the TaskRun is known to have been deleted. False if it vanished without a deletion, as in a data loss. */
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
   * Adds or updates a TaskRun in the cache.
   *
   * @returns the run's UID, and the UID of an older run that had the same name. Both need reconciling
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

  /** Updates a TaskRun only if it is still cached, so that a late response cannot bring back a deleted run. */
  refresh(run: TaskRun): void {
    if (this.#byId.has(run.metadata.uid)) this.put(run);
  }

  putMalformed(name: string): void {
    this.#retire(name, false);
    this.#malformed.add(name);
  }

  /**
   * Removes a TaskRun from the cache. Its last state is set aside until the run has been cleaned up.
   *
   * @returns the UIDs of the runs that need reconciling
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

/**
 * Caches intents by task run and device. An intent is a request in NATS for one device to run a task. The device can
 * start the task until the request expires or is deleted.
 */
export class IntentCache {
  readonly #byRun = new Map<string, { readonly workload: TaskWorkload; readonly devices: Map<string, CachedIntent> }>();
  readonly #intern: (deviceId: string) => string;

  /**
   * Creates an empty cache.
   *
   * @param intern Returns a shared copy of a device ID, so that each ID is kept in memory only once
   */
  constructor(intern = (deviceId: string) => deviceId) {
    this.#intern = intern;
  }

  get runIds(): Iterable<string> {
    return this.#byRun.keys();
  }

  /** Returns the requests that a task run has sent to devices, keyed by device ID. */
  of(runId: string): ReadonlyMap<string, CachedIntent> {
    return this.#byRun.get(runId)?.devices ?? NO_INTENTS;
  }

  /**
   * Returns a run's type of task, such as a reboot. The type comes from the cached requests to devices, so it is known
   * even after the TaskRun is deleted. Undefined if the run has no such requests.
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

  /** Drops a run's expired intents from the cache. NATS removes them without notifying watchers. */
  forgetAged(runId: string, nowMs: number): void {
    const run = this.#byRun.get(runId);
    run?.devices.forEach(({ receivedAtMs }, deviceId) => {
      if (receivedAtMs + run.workload.intentMaxAgeMs < nowMs) this.remove({ deviceId, runId });
    });
  }

  /**
   * Returns the watch callbacks that keep this cache in sync with a NATS bucket of intents.
   *
   * @param onIntent Called for each intent, including those that this process wrote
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
        // Ignore an event that is older than the cached request. The operator caches its own writes before the watch
        // reports them.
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
