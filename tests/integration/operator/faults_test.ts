import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { createLogger } from "../../../lib/log.ts";
import { BucketGroupSource, type GroupSource } from "../../../operator/cache/group_source.ts";
import { DEFAULT_BOUNDS } from "../../../operator/config.ts";
import { type Fault, FaultyBus } from "../../../testing/fakes/faulty_bus.ts";
import { MemoryBroker, type MemoryBus } from "../../../testing/fakes/memory_bus.ts";
import { withFleetInMemory } from "../../../testing/operator/brokers.ts";
import { startOperator } from "../../../testing/operator/start_operator.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

/** Groups that a test gives and takes away. */
class ScriptedGroups implements GroupSource {
  names: readonly string[] = ["edge"];
  fails = false;
  asked = 0;
  #tell: ((deviceId: string) => void) | undefined;

  groupsOf(): Promise<readonly string[]> {
    this.asked++;
    if (!this.fails) return Promise.resolve(this.names);
    const options = { code: "E_GROUPS", retry: "transient", failureClass: "environment" } as const;
    return Promise.reject(new FleetError("Cannot read the groups: the directory is away", options));
  }

  read(): Promise<this> {
    return Promise.resolve(this);
  }

  isMissing(): boolean {
    return false;
  }

  run(): Promise<void> {
    return Promise.resolve();
  }

  onChange(listener: (deviceId: string) => void): () => void {
    this.#tell = listener;
    return () => this.#tell = undefined;
  }

  change(deviceId: string): void {
    this.#tell?.(deviceId);
  }
}

Deno.test("a failing group source is retried, and removes no device from its release", () =>
  withFleetInMemory(async (world) => {
    const groups = new ScriptedGroups();
    await world.operator({ groups });
    const device = world.device("d1", { heartbeatMs: 50 });
    await world.release("stable");
    await world.untilRelease("stable", { targets: 1, current: 1 });
    groups.fails = true;
    groups.change("d1");
    await world.release("stable", { version: "1.2.0" });
    const { status } = await world.untilDevice(
      "d1",
      ({ conditions }) => conditions?.some(({ type }) => type === "GroupsKnown") === true,
    );
    assertEquals([status?.desiredRelease, status?.desiredReason], ["stable", "UpToDate"]);
    const asked = groups.asked;
    await world.rest(1_000);
    assert(groups.asked > asked, "asked again");
    assertEquals(device.executed.length, 1);
    // The rest of the device goes on being seen.
    await device.reflash("0.9.0");
    await world.untilDevice("d1", ({ agentVersion }) => agentVersion === "0.9.0");
    await world.untilRelease("stable", { targets: 1 });
    groups.fails = false;
    groups.change("d1");
    await world.untilDevice(
      "d1",
      ({ agentVersion, conditions }) => agentVersion === "1.2.0" && conditions === undefined,
    );
    groups.names = [];
    groups.change("d1");
    await world.untilDevice("d1", ({ desiredReason }) => desiredReason === "NoGroups");
    await world.untilRelease("stable", { targets: 0 });
  }));

/** One device that failed once, and a next release: few writes, and each of them matters. */
async function runWithFault(nth: number, fault: Fault): Promise<number> {
  let writes = 0;
  await withFleetInMemory(async (world, broker) => {
    await world.release("stable");
    const device = world.device("d1", {
      outcome: ({ targetVersion }) => targetVersion === "1.1.0" ? "failed" : "complete",
    });
    const bus = new FaultyBus(broker.connect(), nth, fault);
    const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
    const operator = { bus, store };
    await world.operator(operator);
    await world.groups("d1", ["edge"]);
    await world.untilRelease("stable", { targets: 1, failed: 1 });
    await world.release("next", { version: "1.2.0", priority: 1 });
    await world.untilRelease("next", { targets: 1, current: 1 });
    await world.untilRelease("stable", { targets: 0 });
    await world.rest(100);
    assertEquals(device.executed.map(({ targetVersion }) => targetVersion), ["1.1.0", "1.2.0"]);
    const [first] = device.executed;
    const final = await world.store.get("Device", "d1");
    assertEquals(final?.status?.failedIdentities, [first?.releaseIdentity]);
    writes = bus.writes;
  });
  return writes;
}

for (const fault of ["applied", "not-applied"] as const) {
  Deno.test(`each attempt is written once, with the same result, whichever write goes unanswered (${fault})`, async () => {
    let nth = 1;
    while (await runWithFault(nth, fault) >= nth) nth++;
    assert(nth > 8, `${nth - 1} writes`);
  });
}

/** A device that fails while no operator runs; then one comes whose n-th write gets no answer. */
async function failUnseen(nth: number, fault: Fault): Promise<number> {
  let writes = 0;
  await withFleetInMemory(async (world, broker) => {
    const stop = await world.operator();
    const prepared = Promise.withResolvers<void>();
    const device = world.device("d1", {
      prepared: prepared.promise,
      outcome: ({ targetVersion }) => targetVersion === "1.1.0" ? "failed" : "complete",
    });
    await world.groups("d1", ["edge"]);
    await world.release("stable");
    await world.untilDevice("d1", ({ upgrade }) => upgrade?.phase === "preparing");
    await stop();
    prepared.resolve();
    const statuses = await world.bus.bucket(BUCKETS.upgradeStatus);
    await waitUntil(
      "the failure",
      async () => new TextDecoder().decode((await statuses.get("d1"))?.value).includes('"phase":"failed"'),
    );
    await world.release("stable", { version: "1.2.0" });
    const bus = new FaultyBus(broker.connect(), nth, fault);
    const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
    await world.operator({ bus, store });
    const { status } = await world.untilDevice("d1", ({ desiredReason }) => desiredReason === "UpToDate");
    assertEquals(status?.failedIdentities, [device.executed[0]?.releaseIdentity], `write ${nth} ${fault}`);
    assertEquals(device.executed.length, 2);
    writes = bus.writes;
  });
  return writes;
}

Deno.test("an unobserved failure is recorded before it is overwritten, whichever write goes unanswered", async () => {
  let nth = 1;
  while (await failUnseen(nth, "not-applied") >= nth) nth++;
  assert(nth > 3, `${nth - 1} writes`);
});

Deno.test("an abandoned connection is replaced", async () => {
  const broker = new MemoryBroker();
  const made: MemoryBus[] = [];
  const operator = startOperator({
    config: { bounds: DEFAULT_BOUNDS, fleetSize: 10, replicas: 1, groups: { source: "device-spec" } },
    connect: () => {
      const bus = broker.connect();
      made.push(bus);
      return Promise.resolve(bus);
    },
  });
  const isRead = () => operator.lines.filter((line) => line.includes("caches are synced")).length;
  await waitUntil("the fleet", () => isRead() === 1);
  made[0]?.emit({ kind: "closed" });
  await waitUntil("the fleet again", () => isRead() === 2);
  assertEquals(made.map(({ connected }) => connected), [false, true]);
  const bus = broker.connect();
  await new ScriptedDevice(bus, "d1").publishInfo();
  const store = new EmbeddedStore(await bus.bucket(BUCKETS.resources));
  await waitUntil("the device", () => store.get("Device", "d1"));
  await operator[Symbol.asyncDispose]();
  assertEquals(made.map(({ connected }) => connected), [false, false]);
});

Deno.test("groups from the bucket replace the resource's, and an unreadable entry blocks its device", () =>
  withFleetInMemory(async (world, broker) => {
    const log = createLogger({ sink: (line) => world.lines.push(line), format: "json" });
    await world.operator({ groups: new BucketGroupSource({ bus: broker.connect(), log }) });
    const bucket = await world.bus.bucket(BUCKETS.deviceGroups);
    const put = (id: string, document: unknown) => bucket.put(id, new TextEncoder().encode(JSON.stringify(document)));
    const [d1, d2] = [world.device("d1", { heartbeatMs: 50 }), world.device("d2", { heartbeatMs: 50 })];
    await world.groups("d2", ["edge"]);
    await world.release("stable");
    await world.untilDevice("d1", ({ desiredReason }) => desiredReason === "NoGroups");
    await world.untilDevice("d2", ({ desiredReason }) => desiredReason === "NoGroups");
    await put("d1", { schema: 1, groups: ["edge"] });
    await world.untilRelease("stable", { targets: 1, current: 1 });
    await put("d1", { schema: 1, groups: ["edge"], until: "tomorrow" });
    const { status } = await world.untilDevice("d1", ({ conditions }) => conditions !== undefined);
    assertEquals(status?.conditions?.map(({ type, reason, message }) => ({ type, reason, message })), [{
      type: "GroupsKnown",
      reason: "GroupSourceFailed",
      message: "Cannot read device-groups/d1: until: is unknown, expected one of schema, groups",
    }]);
    await world.release("stable", { version: "1.2.0" });
    await put("d2", { schema: 1, groups: ["edge"] });
    await world.untilDevice("d2", ({ agentVersion }) => agentVersion === "1.2.0");
    assertEquals(d1.executed.map(({ targetVersion }) => targetVersion), ["1.1.0"]);
    assertEquals(d2.executed.map(({ targetVersion }) => targetVersion), ["1.2.0"]);
    await put("d1", { schema: 1, groups: ["edge"] });
    await world.untilRelease("stable", { targets: 2, current: 2 });
    await world.untilDevice("d1", ({ conditions }) => conditions === undefined);
    await bucket.delete("d1");
    await world.untilRelease("stable", { targets: 1, current: 1 });
  }));

Deno.test("a full bucket is logged once, as an error with its name and the remedy", () =>
  withFleetInMemory(async (world) => {
    const specs = BUCKET_SPECS.filter(({ name }) => name === BUCKETS.resources)
      .map((spec) => ({ ...spec, baseBytes: 0, bytesPerDevice: 1 }));
    await world.operator({ buckets: { specs, fleetSize: 1, replicas: 1 } });
    for (const id of ["d1", "d2"]) world.device(id);
    await waitUntil("both devices to fail", () => world.operators[0]?.figures.failing === 2);
    const logged = world.lines.filter((line) => line.includes("E_BUS_FULL")).map((line) => JSON.parse(line));
    assertEquals(logged.map(({ level, error }) => [level, error]), [
      ["error", "Cannot write fleet-resources: the bucket is full; raise the operator's fleetSize"],
    ]);
  }));
