/** Which devices a run targets while the operator's caches are stale. */
import { assert, assertEquals } from "@std/assert";
import { BUCKETS, deviceKey } from "../../../contracts/buckets.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import type { StoreEvent } from "../../../fleet/ports/resource_store.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import type { Bus, KvBucket } from "../../../lib/bus/port.ts";
import { silentLogger } from "../../../lib/log.ts";
import { BucketGroupSource } from "../../../operator/cache/group_source.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { CAPABLE, FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { info as deviceInfo } from "../../../testing/samples/fleet_documents.ts";

function testPlanning(name: string, body: (tasks: FleetTasks, delay: Delay) => Promise<void>): void {
  testOnNats(`tasks: ${name}`, async (world) => {
    const tasks = new FleetTasks(world);
    const delay = new Delay();
    try {
      await body(tasks, delay);
    } finally {
      delay.end();
      await tasks.close();
    }
  });
}

/** Holds back a watch's events. */
class Delay {
  #held: PromiseWithResolvers<void> | null = null;

  begin(): void {
    this.#held ??= Promise.withResolvers();
  }

  end(): void {
    this.#held?.resolve();
    this.#held = null;
  }

  async *late<T>(events: AsyncIterable<T>): AsyncGenerator<T, void, undefined> {
    for await (const event of events) {
      await this.#held?.promise;
      yield event;
    }
  }
}

/** A store whose watch of devices may lag. */
class LateStore extends EmbeddedStore {
  readonly #delay: Delay;

  constructor(bucket: KvBucket, delay: Delay) {
    super(bucket);
    this.#delay = delay;
  }

  override watch<K extends ResourceKind>(kind: K, signal: AbortSignal): AsyncIterable<StoreEvent<K>> {
    const events = super.watch(kind, signal);
    return kind === "Device" ? this.#delay.late(events) : events;
  }
}

/** A bus whose watches may lag. */
function lateBus(bus: Bus, delay: Delay): Pick<Bus, "bucket" | "onStatus"> {
  const late = (bucket: KvBucket): KvBucket => ({
    name: bucket.name,
    get: (key) => bucket.get(key),
    put: (key, value) => bucket.put(key, value),
    create: (key, value) => bucket.create(key, value),
    update: (key, value, revision) => bucket.update(key, value, revision),
    delete: (key, revision) => bucket.delete(key, revision),
    snapshot: (filter, onEntry, from) => bucket.snapshot(filter, onEntry, from),
    watch: (filter, signal, onLoss) => delay.late(bucket.watch(filter, signal, onLoss)),
  });
  return { bucket: async (name) => late(await bus.bucket(name)), onStatus: (listener) => bus.onStatus(listener) };
}

async function putGroups(bus: Bus, id: string, groups: string[]): Promise<void> {
  const bucket = await bus.bucket(BUCKETS.deviceGroups);
  await bucket.put(deviceKey(id), new TextEncoder().encode(JSON.stringify({ schema: 1, groups })));
}

testPlanning(
  "a canary labeled right before the run goes first, even if the watch lags",
  async (tasks, delay) => {
    const { world } = tasks;
    await world.operator({ store: new LateStore(await world.bus.bucket(BUCKETS.resources), delay) });
    await tasks.devices(["c1", "d1", "d2"]);
    delay.begin();
    await world.groups("c1", ["edge"], { canary: "true" });
    await tasks.create("upgrade");
    await tasks.until("upgrade", { phase: "Complete", targets: 3, canaries: 1 });
    assertEquals(tasks.written[0]?.deviceId, "c1");
  },
);

testPlanning(
  "with groups from a bucket, a revoked device gets no intent, even if the watch lags",
  async (tasks, delay) => {
    const { world } = tasks;
    for (const id of ["c1", "d1"]) await putGroups(world.bus, id, ["edge"]);
    await world.operator({ groups: new BucketGroupSource({ bus: lateBus(world.bus, delay), log: silentLogger }) });
    const gate = Promise.withResolvers<void>();
    await tasks.devices(["c1"], { gate: (phase) => phase === "succeeded" ? gate.promise : Promise.resolve() }, 1);
    await tasks.devices(["d1"]);
    await tasks.create("upgrade");
    await tasks.until("upgrade", { phase: "Running", released: 1 });
    delay.begin();
    await putGroups(world.bus, "d1", []);
    gate.resolve();
    const lastError = "Cannot determine the groups of d1: a recent change is still propagating";
    await tasks.until("upgrade", { phase: "Running", succeeded: 1, lastError });
    delay.end();
    const { status } = await tasks.until("upgrade", { phase: "Failed", reason: "TargetRevoked" });
    assertEquals(status?.lastError, "d1: lost its authorization before it was sent the task");
    assertEquals(tasks.written.map(({ deviceId }) => deviceId), ["c1"]);
  },
);

testPlanning("a device that joins a group while the watch lags gets its task afterwards", async (tasks, delay) => {
  const { world } = tasks;
  await putGroups(world.bus, "d1", ["edge"]);
  await world.operator({ groups: new BucketGroupSource({ bus: lateBus(world.bus, delay), log: silentLogger }) });
  await tasks.devices(["d1"]);
  delay.begin();
  await putGroups(world.bus, "d1", ["shop"]);
  await tasks.create("upgrade", { allowedGroups: ["shop"] });
  const lastError = "Cannot determine the groups of d1: a recent change is still propagating";
  await tasks.until("upgrade", { phase: "Running", released: 0, lastError });
  delay.end();
  const { status } = await tasks.until("upgrade", { phase: "Complete", succeeded: 1 });
  assertEquals(status?.lastError, undefined);
});

testPlanning("a device whose agent has just started is awaited and becomes a target", async (tasks) => {
  const { world } = tasks;
  await world.operator();
  await tasks.devices(["d1"]);
  const say = async (capabilities?: string[]) => {
    const { updater: _, ...info } = { ...deviceInfo, deviceId: "d2", step: "device-info" };
    const said = capabilities === undefined ? {} : { updater: { version: "1.0.0", capabilities } };
    const bytes = new TextEncoder().encode(JSON.stringify({ ...info, ...said }));
    await (await world.bus.bucket(BUCKETS.deviceInfo)).put("d2", bytes);
  };
  await say();
  tasks.system("d2");
  await world.groups("d2", ["edge"]);
  await tasks.create("upgrade");
  const { status } = await world.until(
    "TaskRun",
    "upgrade",
    ({ status }) => status?.conditions?.some(({ reason }) => reason === "WaitingForUpdaters") ?? false,
  );
  assertEquals([status?.phase, status?.reason, status?.lastError], ["Planning", undefined, undefined]);
  assert(status?.conditions?.some(({ message }) => message.endsWith("report their capabilities: d2")));
  await say(CAPABLE);
  await tasks.until("upgrade", { phase: "Complete", targets: 2, incapable: 0 });
});
