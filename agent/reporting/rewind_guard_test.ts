import { assert, assertEquals, assertRejects } from "@std/assert";
import { BUCKET_SPECS, BUCKETS, desiredEntryKey, generationKey, SERVER_MOVE_KEY } from "../../contracts/buckets.ts";
import { decodeBytes } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { deviceInfo } from "../../contracts/devices/device.ts";
import type { BusEntry } from "../../lib/bus/port.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { silentLogger as log } from "../../lib/log.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { FakeClock } from "../../testing/fakes/fake_clock.ts";
import { MemoryBroker } from "../../testing/fakes/memory_bus.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { AcknowledgedFile } from "./acknowledged_file.ts";
import { DeviceInfoPublisher } from "./device_info.ts";
import { Blockers } from "./heartbeat.ts";
import { Rereads } from "./rereads.ts";
import { CLUSTER_SYNCED_MS, RewindGuard } from "./rewind_guard.ts";

const ID = "till";
const os = { name: "debian", version: "12", kernel: "6.1" };
const facts = { version: "1.0.0", form: "script", arch: "x86_64", os, bootId: "boot" } as const;

/** A server, and a device's disk. */
async function setUp(isClustered = false) {
  const clock = new FakeClock();
  const broker = new MemoryBroker(() => clock.nowMs());
  const bus = broker.connect();
  await bus.ensureBuckets(BUCKET_SPECS, 1, 1);
  const infos = await bus.bucket(BUCKETS.deviceInfo);
  const settings = await bus.bucket(BUCKETS.settings);
  const ending = new AbortController();
  const running: Promise<void>[] = [];
  const world = {
    clock,
    bus,
    infos,
    disk: new MemoryFileSystem() as FileSystem,
    /** How often the agent has borrowed disk space. */
    loans: 0,
    /** What a lagging replica answers to the next reads of the device info. */
    lagging: [] as (BusEntry | null)[],
    info: async () => decodeBytes(deviceInfo, (await infos.get(ID))?.value ?? new Uint8Array(), 65_536),
    resume: () => settings.put(SERVER_MOVE_KEY, bytesOf({ schema: 1, resumes: [crypto.randomUUID()] })),
    /** Returns a function that puts the device info and the mark back. */
    async snapshot() {
      const [info, mark] = [await infos.get(ID), await settings.get(SERVER_MOVE_KEY)];
      return async () => {
        await (info === null ? infos.delete(ID) : infos.put(ID, info.value));
        await (mark === null ? settings.delete(SERVER_MOVE_KEY) : settings.put(SERVER_MOVE_KEY, mark.value));
      };
    },
    async start(deviceId = ID) {
      const blockers = new Blockers();
      const replica = await bus.bucket(BUCKETS.deviceInfo);
      const get = replica.get.bind(replica);
      replica.get = async (key) => world.lagging.length > 0 ? world.lagging.shift() ?? null : await get(key);
      const engine = {
        isDiskFull: () => true,
        withRoom<T>(step: () => Promise<T>) {
          world.loans++;
          return step();
        },
      };
      const guard: RewindGuard = new RewindGuard({
        deviceId,
        bus: { bucket: (name) => bus.bucket(name), isClustered },
        file: new AcknowledgedFile({ deviceId, fileSystem: world.disk, path: "/count.json", engine, log }),
        onProblem: (problem) => blockers.set("server-went-back", problem),
        clock,
        log,
        publishInfo: () => publisher.publishAgain(),
        onFreed: () => agent.freed++,
      });
      const rereads = new Rereads({ intervalMs: 3_600_000, clock });
      const publisher = new DeviceInfoPublisher({ deviceId, facts, bucket: replica, clock, rereads, guard });
      const agent = {
        guard,
        blockers,
        freed: 0,
        beat: () => publisher.publish({ step: "ready" }),
        follows: async () => await guard.admit() !== null,
        accept: async (id: string = crypto.randomUUID()) => await (await guard.admit())?.accept({ id }),
        reconnect() {
          publisher.invalidate();
          guard.onConnectionChange();
        },
      };
      running.push(guard.run(ending.signal));
      await agent.beat();
      return agent;
    },
    async [Symbol.asyncDispose]() {
      ending.abort();
      await Promise.all(running);
    },
  };
  return world;
}

Deno.test("a device refuses a server that has gone back, also after a reboot, until a new resume", async () => {
  await using world = await setUp();
  const agent = await world.start();
  // The device has not looked at this resume before the snapshot.
  await world.resume();
  const goBack = await world.snapshot();
  await agent.accept();
  for (const round of [1, 2]) {
    await goBack();
    agent.reconnect();
    assertEquals([await agent.follows(), agent.blockers.causes()], [false, ["server-went-back"]]);
    assertEquals(await (await world.start()).follows(), false);
    const { accepted, serverWentBack } = await world.info();
    assertEquals([accepted, serverWentBack], [1, true]);

    await world.resume();
    await agent.beat();
    assertEquals([await agent.follows(), agent.blockers.causes(), agent.freed], [true, undefined, round]);
    assertEquals((await world.info()).serverWentBack, undefined);
  }
});

type World = Awaited<ReturnType<typeof setUp>>;

/** Starts a device that has accepted a desired state which is newer than the server's. */
async function startAhead(world: World) {
  const desired = await world.bus.bucket(BUCKETS.desiredState);
  await desired.put(generationKey(ID), bytesOf({}));
  const stored = await desired.get(generationKey(ID));
  assert(stored !== null);
  const agent = await world.start();
  const newest = { revision: stored.revision + 1, receivedAtMs: stored.receivedAtMs + 1 };
  await (await agent.guard.admit())?.accept({ entries: ["a".repeat(64)], newest });
  return agent;
}

Deno.test("a device refuses a snapshot from before its first connection, also after a reboot, until a resume", async () => {
  await using world = await setUp();
  await startAhead(world);
  // The count of a later order, after a restart, must not drop what the file says about the desired state.
  await (await world.start()).accept();
  await world.bus.space.clear(BUCKETS.deviceInfo);
  assertEquals(await (await world.start()).follows(), false);
  await (await world.bus.bucket(BUCKETS.desiredState)).put(generationKey(ID), bytesOf({}));
  const agent = await world.start();
  assertEquals([await agent.follows(), (await world.info()).serverWentBack], [false, true]);
  await world.resume();
  await agent.beat();
  assertEquals([await agent.follows(), agent.freed], [true, 1]);
});

Deno.test("a device refuses a snapshot from before its first connection, although the operator has added to it", async () => {
  await using world = await setUp();
  const desired = await world.bus.bucket(BUCKETS.desiredState);
  await desired.put(desiredEntryKey(ID, "till"), bytesOf({}));
  const old = await desired.get(desiredEntryKey(ID, "till"));
  assert(old !== null);
  const newest = { revision: old.revision + 10, receivedAtMs: old.receivedAtMs + 1 };
  await (await (await world.start()).guard.admit())?.accept({ entries: ["a".repeat(64)], newest });
  await world.bus.space.clear(BUCKETS.deviceInfo);
  await world.clock.advance(60_000);
  await desired.put(generationKey(ID), bytesOf({}));
  assertEquals(await (await world.start()).follows(), false);
});

Deno.test("a device without a device info follows a server that has not gone back", async (t) => {
  const lose = (world: World) => world.bus.space.clear(BUCKETS.deviceInfo);
  const stories: Record<string, (world: World) => Promise<unknown>> = {
    "with empty buckets": (world) => Promise.all([lose(world), world.bus.space.clear(BUCKETS.desiredState)]),
    "after a restore and its resume": (world) => Promise.all([lose(world), world.resume()]),
    "after the device's deletion, while a replica lags": (world) => world.infos.delete(ID),
    "while the replica of the device info lags too": async (world) => void world.lagging.push(null),
  };
  for (const [name, story] of Object.entries(stories)) {
    await t.step(name, async () => {
      await using world = await setUp();
      await startAhead(world);
      await story(world);
      assertEquals([await (await world.start()).follows(), (await world.info()).serverWentBack], [true, undefined]);
    });
  }
});

Deno.test("a device that was off during the resume follows the server at once", async () => {
  await using world = await setUp();
  const agent = await world.start();
  const goBack = await world.snapshot();
  await agent.accept();
  await goBack();
  await world.resume();
  assert(await (await world.start()).follows());
});

Deno.test("a device follows again when the server's newer data comes back", async () => {
  await using world = await setUp();
  const first = await world.start();
  const goBack = await world.snapshot();
  await first.accept();
  const goForward = await world.snapshot();
  await goBack();
  const agent = await world.start();
  await goForward();
  await agent.beat();
  assertEquals([await agent.follows(), agent.freed], [true, 1]);
});

Deno.test("an order is refused if the connection has changed, or the data has gone back, since the admission", async () => {
  await using world = await setUp();
  const agent = await world.start();
  const goBack = await world.snapshot();
  await agent.accept();
  for (const mishap of [agent.reconnect, goBack]) {
    const admission = await agent.guard.admit();
    assert(admission !== null);
    await mishap();
    await assertRejects(() => admission.accept({ id: crypto.randomUUID() }), FleetError, "Cannot follow the server");
  }
  assertEquals(await agent.follows(), false);
});

Deno.test("a lagging replica delays a device, and does not make it report anything", async () => {
  await using world = await setUp();
  const agent = await world.start();
  const old = await world.infos.get(ID);
  await agent.accept();
  world.lagging.push(old, old, old);
  agent.reconnect();
  await assertRejects(agent.follows, FleetError);
  assertEquals([await agent.follows(), agent.freed, (await world.info()).serverWentBack], [true, 0, undefined]);
});

Deno.test("a cluster's acknowledgement counts only once the connection has outlived the next sync", async () => {
  for (const [ageMs, isDead, follows] of [[-1, false, true], [0, true, true], [0, false, false]] as const) {
    await using world = await setUp(true);
    const agent = await world.start();
    await world.clock.advance(CLUSTER_SYNCED_MS);
    const goBack = await world.snapshot();
    await agent.accept();
    world.bus.silent = isDead;
    await world.clock.advance(CLUSTER_SYNCED_MS + ageMs);
    world.bus.silent = false;
    await goBack();
    agent.reconnect();
    await world.clock.advance(1);
    assertEquals(await agent.follows(), follows, `${ageMs} ms after the sync, on a ${isDead ? "dead" : "live"} link`);
  }
});

Deno.test("an idle device, a repeated order and a restart count nothing and write nothing to the disk", async () => {
  await using world = await setUp();
  const entries = ["a".repeat(64)];
  const agent = await world.start();
  await agent.accept("task");
  await (await agent.guard.admit())?.accept({ entries });
  const before = await world.infos.get(ID);
  const { disk } = world;
  disk.create = () => Promise.reject(new Error("a write"));
  agent.reconnect();
  await agent.accept("task");
  await agent.beat();
  await (await (await world.start()).guard.admit())?.accept({ entries });
  assertEquals(await world.infos.get(ID), before);
});

Deno.test("a full disk blocks no change, and the count is saved once there is room", async () => {
  await using world = await setUp();
  const agent = await world.start();
  const goBack = await world.snapshot();
  const { disk, disk: { create } } = world;
  disk.create = () => Promise.reject(new FleetError("Cannot write: the disk is full", { code: "E_FS_ENOSPC" }));
  await agent.accept();
  await goBack();
  agent.reconnect();
  assertEquals(await agent.follows(), false);
  await agent.beat();
  assertEquals(world.loans, 1);
  disk.create = create;
  await agent.beat();
  assertEquals(await (await world.start()).follows(), false);
});

Deno.test("a lost document, a new disk, a clone and a rolled-back agent do not stop a device", async () => {
  await using world = await setUp();
  const agent = await world.start();
  await agent.accept();
  await world.infos.delete(ID);
  agent.reconnect();
  assert(await agent.follows());

  const { accepted, ...ofOlderAgent } = await world.info();
  await world.infos.put(ID, bytesOf(ofOlderAgent));
  assert(await (await world.start()).follows());

  await world.infos.put("clone", bytesOf({ ...ofOlderAgent, deviceId: "clone", accepted: 1 }));
  assert(await (await world.start("clone")).follows());

  world.disk = new MemoryFileSystem();
  assert(await (await world.start()).follows());
  assertEquals([accepted, (await world.info()).accepted], [3, 4]);
});
