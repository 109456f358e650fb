/**
 * A task controller that a test drives step by step: it refreshes its caches and reconciles
 * only on request.
 *
 * @module
 */
import { type BucketName, BUCKETS } from "../../../contracts/buckets.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { systemUpgrade } from "../../../fleet/tasks/system_upgrade.ts";
import { silentLogger } from "../../../lib/log.ts";
import { decodeDeviceDocument } from "../../../operator/cache/device_documents.ts";
import { FleetCache } from "../../../operator/cache/fleet_cache.ts";
import type { GroupAnswers } from "../../../operator/cache/group_source.ts";
import { Interner } from "../../../operator/runtime/documents.ts";
import { RECONCILE_RETRY_MAX_MS, RECONCILE_RETRY_MIN_MS } from "../../../operator/runtime/work_queue.ts";
import { IntentCache, RunCache } from "../../../operator/tasks/caches.ts";
import type { TaskContext } from "../../../operator/tasks/context.ts";
import { RunReconciler } from "../../../operator/tasks/reconciler.ts";
import { type FakeClock, settle } from "../../../testing/fakes/fake_clock.ts";
import type { MemoryBroker, MemoryBus } from "../../../testing/fakes/memory_bus.ts";
import { scriptedGroups } from "../../../testing/scripted/scripted_groups.ts";

/** How long an operator of a model waits for what may only not be there yet, in ms. */
export const SETTLE_MS = 1_000;

/** One life of an operator. */
export class ModelOperator {
  readonly bus: MemoryBus;
  readonly #store: EmbeddedStore;
  readonly #groups: GroupAnswers;
  /** Groups as it saw them last. */
  readonly #cachedGroups = new Map<string, readonly string[]>();
  readonly #fleet = new FleetCache();
  readonly #interner = new Interner();
  readonly #runs = new RunCache();
  readonly #intents = new IntentCache();
  readonly #reconciler: RunReconciler;
  #known = new Map<string, string>();
  /** Runs that it knows only by what is left of them, or that it has seen before. */
  readonly #unknown = new Set<string>();

  private constructor(bus: MemoryBus, store: EmbeddedStore, groups: GroupAnswers, clock: FakeClock) {
    this.bus = bus;
    this.#store = store;
    this.#groups = groups;
    const bucket = (name: BucketName) => bus.bucket(name);
    const context: TaskContext = {
      fleet: this.#fleet,
      runs: this.#runs,
      intents: this.#intents,
      store,
      bucket,
      groups: scriptedGroups(
        ({ metadata }) => Promise.resolve(this.#cachedGroups.get(metadata.name) ?? []),
        (device) => groups.groupsOf(device),
      ),
      time: { nowMs: () => clock.nowMs() },
      clock,
      log: silentLogger,
      retry: { minMs: RECONCILE_RETRY_MIN_MS, maxMs: RECONCILE_RETRY_MAX_MS },
      settleMs: SETTLE_MS,
      statusWriteIntervalMs: 0,
      enqueue: (runId) => this.#unknown.add(runId),
    };
    this.#reconciler = new RunReconciler(context);
  }

  /** A new life. */
  static async start(broker: MemoryBroker, groups: GroupAnswers, clock: FakeClock): Promise<ModelOperator> {
    const bus = broker.connect({ nowMs: () => clock.nowMs() });
    return new ModelOperator(bus, new EmbeddedStore(await bus.bucket(BUCKETS.resources)), groups, clock);
  }

  /** Looks at devices, runs and intents; without it, it goes on with what it saw last. */
  async look(): Promise<void> {
    await this.#lookAtDevices();
    const runs = await this.#store.list("TaskRun");
    const names = new Map(runs.map(({ metadata }) => [metadata.name, metadata.uid]));
    for (const name of this.#known.keys()) {
      if (names.has(name)) continue;
      for (const runId of this.#runs.delete(name, "deleted")) this.#unknown.add(runId);
    }
    for (const run of runs) this.#runs.put(run);
    this.#known = names;
    const handlers = this.#intents.handlers(
      systemUpgrade.intentBucket,
      (key) => this.#reconciler.onIntent(key),
      silentLogger,
    );
    const unlisted = new Set(handlers.cachedKeys?.());
    await (await this.bus.bucket(systemUpgrade.intentBucket)).snapshot("*.*", (entry) => {
      unlisted.delete(entry.key);
      if (entry.deleted) handlers.onDelete?.(entry.key, "deleted");
      else handlers.onPut(entry);
    });
    for (const key of unlisted) handlers.onDelete?.(key, "vanished");
    const plans = await this.bus.bucket(BUCKETS.taskPlan);
    await plans.snapshot("*", ({ key }) => this.#reconciler.onPlan(key));
  }

  async #lookAtDevices(): Promise<void> {
    const there = new Set<string>();
    for (const device of await this.#store.list("Device")) {
      const id = device.metadata.name;
      there.add(id);
      this.#fleet.putDevice(device);
      const version = Math.max(Number(this.#fleet.watchedVersion), Number(device.metadata.resourceVersion));
      this.#fleet.watchedVersion = String(version);
      // A failing source leaves the cache as it is.
      await this.#groups.groupsOf(device).then((groups) => this.#cachedGroups.set(id, groups), () => {});
    }
    for (const id of [...this.#fleet.deviceIds]) if (!there.has(id)) this.#fleet.dropDevice(id, null);
    await (await this.bus.bucket(BUCKETS.deviceInfo)).snapshot("*", (entry) => {
      const info = decodeDeviceDocument(BUCKETS.deviceInfo, entry, this.#interner);
      this.#fleet.putDocument(BUCKETS.deviceInfo, entry.key, info);
    });
  }

  /** Reconciles everything that it knows once. Errors are what an operator would try again. */
  async work(): Promise<void> {
    const runIds = new Set([...this.#runs.runIds, ...this.#intents.runIds, ...this.#unknown]);
    for (const runId of runIds) {
      try {
        await this.#reconciler.reconcile(runId);
      } catch (error) {
        if (!isFleetError(error)) throw error;
      }
      await settle();
    }
  }

  /** Ends this life, wherever it is. */
  async stop(): Promise<void> {
    await this.#reconciler.close();
    await this.bus.close();
  }
}
