import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { createLogger } from "../../../lib/log.ts";
import {
  app,
  desire,
  idOf,
  publish,
  reboot,
  runs,
  storyTest,
  until,
  view,
} from "../../../testing/agent/workload_stories.ts";
import { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { WORKLOAD_RESYNC_MS } from "../../config.ts";
import { engineError } from "../../podman/engine_error.ts";

const PORT = "/dev/ttyUSB0";
const devices = [{ source: PORT, target: "/dev/meter" }];

/** The stops and starts within three passes. */
async function restartsOf(world: WorkloadWorld): Promise<string[]> {
  const before = world.changes().length;
  await world.clock.advance(3 * WORKLOAD_RESYNC_MS);
  return world.changes().slice(before).filter((change) => /^(?:stop|start) /.test(change));
}

for (const hasNats of [true, false]) {
  const condition = hasNats ? "and that is no crash" : "also without NATS";
  storyTest(
    `a container runs on without its hardware, and restarts once when it is back, ${condition}`,
    async (world) => {
      if (!hasNats) {
        reboot(world);
        world.begin();
        await world.clock.advance(10_000);
      }
      const shown = [...world.life.shown];
      for (let times = 0; times < 3; times++) {
        world.engine.unplug(PORT);
        assertEquals(await restartsOf(world), []);
        world.engine.plug(PORT);
        assertEquals(await restartsOf(world), ["stop web-1.reader", "start web-1.reader"]);
      }
      assertEquals([runs(world), world.engine.all.length, world.life.shown], [["reader 1", "ui 2"], 2, shown]);
    },
    [app("reader", "1", undefined, { devices }), app("ui", "2")],
  );
}

storyTest("a job is not restarted for its hardware", async (world) => {
  world.engine.unplug(PORT);
  world.engine.plug(PORT);
  assertEquals(await restartsOf(world), []);
}, [app("flasher", "1", undefined, { devices, restartPolicy: "no" })]);

Deno.test("a job that another container waits for is not restarted for its hardware", () =>
  WorkloadWorld.use(async (world) => {
    publish(world);
    desire(world, [
      app("flasher", "1", undefined, { devices, restartPolicy: "on-failure" }),
      app("ui", "2", undefined, { dependsOn: [{ name: "flasher", condition: "completed" }] }),
    ]);
    world.begin();
    await world.until("the job", () => runs(world).length === 1);
    world.engine.unplug(PORT);
    world.engine.plug(PORT);
    assertEquals(await restartsOf(world), []);
  }));

storyTest("a container that resets its hardware at each start is restarted ever more rarely", async (world) => {
  const reset = () => {
    world.engine.unplug(PORT);
    world.engine.plug(PORT);
  };
  reset();
  world.engine.after = (_, what) => void (what.startsWith("start ") && reset());
  await world.clock.advance(2 * 3_600_000);
  assertEquals(world.changes().filter((change) => change.startsWith("stop ")).length, 7);
}, [app("modem", "1", undefined, { devices })]);

const MEDIA = "/mnt/media";
const volumes = [{ type: "bind" as const, source: MEDIA, target: "/media" }];
const PLAYER = app("player", "1", undefined, { volumes });
const PLAYER_RESTART = ["stop web-1.player", "start web-1.player"];

storyTest("a container restarts once for a disk that is mounted late, and that is no crash", async (world) => {
  const [id, shown] = [idOf(world, "player"), [...world.life.shown]];
  assertEquals(await restartsOf(world), []);
  world.engine.mountDisk(MEDIA);
  assertEquals(await restartsOf(world), PLAYER_RESTART);
  assertEquals([idOf(world, "player"), world.life.shown], [id, shown]);
}, [PLAYER, app("ui", "2")]);

storyTest("a late disk restarts no job, and no other container until the job has ended", async (world) => {
  world.engine.mountDisk(MEDIA);
  assertEquals(await restartsOf(world), []);
  world.engine.exit(idOf(world, "import"), 0);
  assertEquals(await restartsOf(world), PLAYER_RESTART);
}, [PLAYER, app("import", "2", undefined, { volumes, restartPolicy: "no" })]);

storyTest("a late disk restarts no container during the startup check of another", async (world) => {
  const healthCheck = { command: ["true"], startPeriodSeconds: 600 };
  desire(world, [PLAYER, app("ui", "1", undefined, { healthCheck })]);
  await world.until("the startup check", () => runs(world).includes("ui 1"));
  world.engine.mountDisk(MEDIA);
  assertEquals(await restartsOf(world), []);
}, [PLAYER, app("ui", "2")]);

storyTest("a mount table that cannot be read is logged once, and restarts nothing", async (world) => {
  const lines: string[] = [];
  world.log = createLogger({ sink: (line) => lines.push(line), format: "json" });
  const { desiredState } = world;
  reboot(world);
  world.desiredState = desiredState;
  world.begin();
  await world.clock.advance(WORKLOAD_RESYNC_MS);
  world.engine.hasMissedMount = () => Promise.reject(engineError("E_ENGINE_MOUNT_TABLE", "no findmnt"));
  assertEquals(await restartsOf(world), []);
  assertEquals(lines.filter((line) => line.includes("no findmnt")).length, 1);
}, [PLAYER]);

const DB = [app("db", "1", 5432, { devices })];

/** Boots with a Podman that fails to start the database with this message. */
function bootWith(world: WorkloadWorld, version: string, message: string): void {
  const { engine, desiredState } = world;
  engine.installedVersion = version;
  engine.broken.set("web-1.db", message);
  reboot(world);
  world.desiredState = desiredState;
  world.begin();
}

const creations = (world: WorkloadWorld) => world.changes().filter((change) => change === "create web-1.db").length;

storyTest("a container that a new Podman cannot start is created again, without a registry", async (world) => {
  const id = idOf(world, "db");
  world.engine.registry.clear();
  world.engine.after = (_, what) => void (what === "remove web-1.db" && world.engine.broken.clear());
  bootWith(world, "6.0.0", "slirp4netns support has been removed");
  await until(world, "StartFailed");
  await until(world, "ready", 170_000);
  assertNotEquals(idOf(world, "db"), id);
}, DB);

storyTest("a container that never starts under a new Podman is created again only once", async (world) => {
  for (const _ of ["first boot", "second boot"]) {
    bootWith(world, "6.0.0", "nftables is missing");
    await world.clock.advance(3_600_000);
    assertEquals([creations(world), view(world)?.reason], [2, "StartFailed"]);
  }
}, DB);

storyTest("a container whose start fails for less than a minute under a new Podman is kept", async (world) => {
  bootWith(world, "6.0.0", "the network is not there yet");
  await world.clock.advance(59_000);
  world.engine.broken.clear();
  await until(world, "ready", 170_000);
  assertEquals(creations(world), 1);
}, DB);

const NO_REASONS: Readonly<Record<string, (world: WorkloadWorld) => void>> = {
  "Podman is the same": (world) => bootWith(world, "4.3.1", "no such program"),
  "its port is taken": (world) => bootWith(world, "6.0.0", "bind: address already in use"),
  "its hardware is missing": (world) => {
    world.engine.unplug(PORT);
    bootWith(world, "6.0.0", "crun: cannot stat `/dev/ttyUSB0`: No such file or directory");
  },
};
for (const [condition, happen] of Object.entries(NO_REASONS)) {
  storyTest(`a container that does not start is kept if ${condition}`, async (world) => {
    happen(world);
    await world.clock.advance(3_600_000);
    assertEquals([creations(world), view(world)?.reason], [1, "StartFailed"]);
    assert(world.changes().filter((change) => change === "create web-1.db_next").length <= 20);
  }, DB);
}

storyTest("a container whose host-gateway no longer leads to the device is created again", async (world) => {
  const shown = [...world.life.shown];
  world.engine.networking.staleGateways.add(idOf(world, "db"));
  await world.clock.advance(5 * WORKLOAD_RESYNC_MS);
  assertEquals([creations(world), runs(world), world.life.shown], [2, ["db 1"], shown]);
}, [app("db", "1", undefined, { extraHosts: [{ name: "gateway", address: "host-gateway" }] })]);
