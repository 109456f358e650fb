/**
 * The task controller alone, with its real informers and queue, on a broker in memory and a fake clock. The test plays
 * the devices. Every action returns once the controller has reacted to it.
 *
 * @module
 */
import { assert, assertEquals, assertObjectMatch } from "@std/assert";
import { BUCKET_SPECS, type BucketName, BUCKETS, runFilter, runKey } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import {
  type TaskHistoryRecord,
  taskHistoryRecord,
  type TaskRunSpec,
  type TaskRunStatus,
} from "../../contracts/tasks/task_run.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import {
  APT_FULL_UPGRADE_V1,
  type SystemUpgradePhase,
  type SystemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { attemptKey, splitAttemptKey } from "../../fleet/tasks/workload.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import { Informer } from "../../lib/informer.ts";
import { silentLogger } from "../../lib/log.ts";
import { decodeDeviceDocument } from "../../operator/cache/device_documents.ts";
import { FleetCache } from "../../operator/cache/fleet_cache.ts";
import { deviceSpecGroups } from "../../operator/cache/group_source.ts";
import { Interner } from "../../operator/runtime/documents.ts";
import { WorkQueue } from "../../operator/runtime/work_queue.ts";
import { Tasks, type TasksOptions } from "../../operator/tasks/tasks.ts";
import { bytesOf } from "../bytes.ts";
import { FakeClock, settle } from "../fakes/fake_clock.ts";
import { MemoryBroker } from "../fakes/memory_bus.ts";
import { info } from "../samples/fleet_documents.ts";
import { runSpec } from "../samples/task_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../scripted/scripted_system.ts";

/** How long the controller waits for a missing run, plan or capability, in s. */
export const SETTLE_S = 10;
/** The name of the one run that a test has at a time. */
export const RUN_NAME = "upgrade";
/** The least time between two status writes, in ms. At 0, a run that cannot be planned would wake itself forever. */
const WRITE_INTERVAL_MS = 2;
/** Far more reconciles than any test needs. Without a limit, a controller that loops would hang its test. */
const RECONCILES_MAX = 2_000;

interface Controller {
  readonly tasks: Tasks;
  readonly queue: WorkQueue;
  stop(): Promise<void>;
}

/** A task controller and everything that it reads and writes. */
export class TaskWorld implements AsyncDisposable {
  /** The UID of the latest run. */
  runId = "";
  readonly fleet = new FleetCache();
  readonly clock: FakeClock;
  readonly store: EmbeddedStore;
  readonly #bus: Bus;
  #controller: Controller | undefined;

  private constructor(clock: FakeClock, bus: Bus, store: EmbeddedStore) {
    this.clock = clock;
    this.#bus = bus;
    this.store = store;
  }

  /** Starts a controller over these devices. See {@link addDevice}. */
  static async open(deviceIds: readonly string[], options: Partial<TasksOptions> = {}): Promise<TaskWorld> {
    const clock = new FakeClock();
    const nowMs = () => clock.nowMs();
    const broker = new MemoryBroker(nowMs);
    for (const spec of BUCKET_SPECS) broker.createBucket(spec, 1_000);
    const bus = broker.connect({ nowMs });
    const world = new TaskWorld(clock, bus, new EmbeddedStore(await bus.bucket(BUCKETS.resources), { nowMs }));
    for (const id of deviceIds) await world.addDevice(id);
    await world.restart(options);
    return world;
  }

  get tasks(): Tasks {
    assert(this.#controller !== undefined, "the controller is stopped");
    return this.#controller.tasks;
  }

  readonly bucket = (name: BucketName): Promise<KvBucket> => this.#bus.bucket(name);

  /** Replaces the controller with one that knows only what is stored. */
  async restart(options: Partial<TasksOptions> = {}): Promise<void> {
    await this.stop();
    const { bucket, clock, fleet, store } = this;
    const pacing = { clock, log: silentLogger, retry: { minMs: 500, maxMs: 500 }, sliceMs: Infinity };
    const stopping = new AbortController();
    const running: Promise<void>[] = [];
    const queues: WorkQueue[] = [];
    const unexpectedErrors: unknown[] = [];
    const onError = (_runId: string, error: unknown) => {
      if (!isFleetError(error)) unexpectedErrors.push(error);
    };
    const tasks = new Tasks({
      ...pacing,
      bucket,
      fleet,
      store,
      groups: deviceSpecGroups,
      time: clock,
      settleMs: SETTLE_S * 1_000,
      statusWriteIntervalMs: WRITE_INTERVAL_MS,
      inform: (source, handlers) => running.push(new Informer(source, handlers, pacing).run(stopping.signal)),
      queue: (_what, reconcile) => {
        let reconciles = 0;
        const handle = (runId: string) => {
          assert(++reconciles <= RECONCILES_MAX, "the controller never comes to rest");
          return reconcile(runId);
        };
        return queues[0] = new WorkQueue({ ...pacing, concurrency: 1, handle, onError });
      },
      ...options,
    });
    const [queue] = queues;
    assert(queue !== undefined);
    // As in the operator, the informers list their sources before the queue starts.
    await settle();
    running.push(queue.run(stopping.signal));
    const stop = async () => {
      stopping.abort();
      await Promise.all(running);
      await tasks.close();
      assertEquals(unexpectedErrors, []);
    };
    this.#controller = { tasks, queue, stop };
    await this.advanceS(1);
  }

  async stop(): Promise<void> {
    await this.#controller?.stop();
    this.#controller = undefined;
  }

  /** Moves the clock forward a second at a time, and lets the controller finish its work in between. */
  async advanceS(seconds: number): Promise<void> {
    for (let second = 0; second < seconds; second++) {
      await this.#drainQueue();
      await this.clock.advance(1_000 - WRITE_INTERVAL_MS);
      await this.#untilIdle();
    }
  }

  /** Adds a device to the group `edge`, as a canary if its ID starts with `c`. It has no status, so it counts as offline. */
  async addDevice(name: string): Promise<void> {
    const labels: Record<string, string> = name.startsWith("c") ? { canary: "true" } : {};
    const created = await this.store.create("Device", { name, labels, spec: { groups: ["edge"] } });
    assert(created.ok);
    this.fleet.putDevice(created.resource);
    await this.publishInfo(name);
  }

  /** Publishes a device's info. By default its updater can run every task. */
  async publishInfo(deviceId: string, changes: object = {}): Promise<void> {
    const infos = await this.bucket(BUCKETS.deviceInfo);
    const updater = { ...info.updater, capabilities: [APT_FULL_UPGRADE_V1, REBOOT_V1] };
    await infos.put(deviceId, bytesOf({ ...info, deviceId, updater, ...changes }));
    const entry = await infos.get(deviceId);
    assert(entry !== null);
    this.fleet.putDocument(
      BUCKETS.deviceInfo,
      deviceId,
      decodeDeviceDocument(BUCKETS.deviceInfo, entry, new Interner()),
    );
  }

  /** Changes fields of a device's spec, and replaces its labels if any are given. */
  async editDevice(name: string, spec: Partial<Device["spec"]>, labels?: Record<string, string>): Promise<void> {
    const device = await this.store.get("Device", name);
    assert(device !== null);
    const input = { name, labels: labels ?? device.metadata.labels ?? {}, spec: { ...device.spec, ...spec } };
    const replaced = await this.store.replace("Device", input, device.metadata.resourceVersion);
    assert(replaced.ok);
    this.fleet.putDevice(replaced.resource);
    this.#controller?.tasks.onDevice(name);
    await this.#untilIdle();
  }

  async createRun(spec: TaskRunSpec = runSpec()): Promise<void> {
    const created = await this.store.create("TaskRun", { name: RUN_NAME, labels: {}, spec });
    assert(created.ok);
    this.runId = created.resource.metadata.uid;
    await this.#untilIdle();
  }

  async deleteRun(): Promise<void> {
    await this.store.delete("TaskRun", RUN_NAME);
    await this.#untilIdle();
  }

  /** Publishes a device's status for the run. A success includes the first heartbeat. */
  async report(deviceId: string, phase: SystemUpgradePhase, changes: Partial<SystemUpgradeStatus> = {}): Promise<void> {
    const { runId } = this;
    const heartbeat = phase === "succeeded" ? { firstHeartbeat: FIRST_HEARTBEAT } : {};
    const status = systemStatus({ attemptId: runId, runId, deviceId }, phase, { ...heartbeat, ...changes });
    await (await this.bucket(BUCKETS.systemUpgradeStatus)).put(attemptKey(deviceId, runId), bytesOf(status));
    await this.#untilIdle();
  }

  async status(): Promise<TaskRunStatus | undefined> {
    return (await this.store.get("TaskRun", RUN_NAME))?.status;
  }

  /** Asserts the given fields of the run's status. */
  async assertStatus(expected: Partial<TaskRunStatus>): Promise<void> {
    const status = await this.status();
    assertObjectMatch(status ?? {}, expected);
  }

  /** Lists the devices that have an intent for the run. */
  async intents(): Promise<string[]> {
    const deviceIds: string[] = [];
    await (await this.bucket(BUCKETS.systemUpgradeIntent)).snapshot(runFilter(this.runId), ({ deleted, key }) => {
      if (!deleted) deviceIds.push(splitAttemptKey(key)?.deviceId ?? key);
    });
    return deviceIds.sort();
  }

  /** Reads the run's record from the history. */
  async record(): Promise<TaskHistoryRecord> {
    const entry = await (await this.bucket(BUCKETS.taskHistory)).get(runKey(this.runId));
    assert(entry !== null, "the run has no record");
    return decodeBytes(taskHistoryRecord, entry.value, entry.value.length);
  }

  async [Symbol.asyncDispose](): Promise<void> {
    await this.stop();
    await this.#bus.close();
  }

  /** Lets the controller finish its work, including a write that it has throttled. */
  async #untilIdle(): Promise<void> {
    await this.#drainQueue();
    await this.clock.advance(WRITE_INTERVAL_MS);
    await this.#drainQueue();
  }

  async #drainQueue(): Promise<void> {
    do await this.clock.advance(0); while ((this.#controller?.queue.size ?? 0) > 0);
  }
}
