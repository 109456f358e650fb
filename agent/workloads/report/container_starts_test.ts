import { assertEquals } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { app, deploy, desire, idOf, imageOf, reboot, withOld } from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import type { StartsVerdict } from "./container_starts.ts";

const SERVER = app("api", "1");
const READER = app("reader", "2", 0, { devices: [{ source: "/dev/ttyUSB0" }] });
const ARCHIVE = app("archive", "3", 0, { volumes: [{ type: "bind", source: "/mnt/disk", target: "/disk" }] });
const PLAYER = app("player", "5", 0, { volumes: [{ type: "bind", source: "/dev/snd", target: "/dev/snd" }] });

function breakRuntime({ engine }: WorkloadWorld): void {
  for (const { name } of engine.all) engine.broken.set(name, "crun: broken");
}

/** Reboots the device, and returns the verdict of the next agent after five minutes. */
async function verdictAfterBoot(world: WorkloadWorld, afterBoot = () => {}): Promise<StartsVerdict> {
  reboot(world);
  afterBoot();
  world.begin();
  await world.clock.advance(300_000);
  return world.life.startsVerdict;
}

function test(title: string, containers: WorkloadContainer[], story: (world: WorkloadWorld) => Promise<void>): void {
  Deno.test(title, () => withOld(story, containers));
}

test("the starts have failed if the runtime refuses every container, until one runs", [SERVER], async (world) => {
  assertEquals(world.life.startsVerdict, { kind: "started" });
  breakRuntime(world);
  const verdict = await verdictAfterBoot(world);
  assertEquals(verdict.kind === "failed" && /^web-1\.api: .*crun: broken$/.test(verdict.error), true);
  world.engine.broken.clear();
  await world.until("a start", () => world.life.startsVerdict.kind === "started");
});

test("the starts have failed if a refused container has its hardware", [READER], async (world) => {
  breakRuntime(world);
  assertEquals((await verdictAfterBoot(world)).kind, "failed");
  assertEquals(world.engine.all.map(({ name }) => name), ["web-1.reader"]);
});

test("the starts have failed if only one refused container lacks its hardware", [READER, SERVER], async (world) => {
  breakRuntime(world);
  world.engine.unplug("/dev/ttyUSB0");
  assertEquals((await verdictAfterBoot(world)).kind, "failed");
});

test("the starts stay failed once the containers are recreated for a new Podman", [SERVER], async (world) => {
  const id = idOf(world, "api");
  breakRuntime(world);
  world.engine.installedVersion = "9.0.0";
  assertEquals([(await verdictAfterBoot(world)).kind, idOf(world, "api") === id], ["failed", false]);
});

test("a container that Podman has started at boot outweighs a refused one", [SERVER, READER], async (world) => {
  world.engine.broken.set("web-1.reader", "crun: broken");
  assertEquals(await verdictAfterBoot(world), { kind: "started" });
});

test("a container has started even if no list shows it running", [SERVER, READER], async (world) => {
  const exit = () => world.engine.exit(idOf(world, "api"), 1);
  world.engine.broken.set("web-1.reader", "crun: broken");
  world.engine.after = (_, what) => void (what === "start web-1.api" && exit());
  assertEquals(await verdictAfterBoot(world, exit), { kind: "started" });
});

test("missing hardware and a missing disk are no failure of the starts", [READER, ARCHIVE], async (world) => {
  world.engine.unplug("/dev/ttyUSB0");
  world.engine.missingSources.add("/mnt/disk");
  breakRuntime(world);
  assertEquals(await verdictAfterBoot(world), { kind: "unknown" });
});

test("the agent cannot tell why a container that binds a path in /dev is refused", [PLAYER], async (world) => {
  breakRuntime(world);
  assertEquals(await verdictAfterBoot(world), { kind: "unknown" });
});

test("a finished job is no failure of the starts", [SERVER], async (world) => {
  await deploy(world, [app("api", "2", 0, { restartPolicy: "no" })]);
  world.engine.exit(idOf(world, "api"), 0);
  breakRuntime(world);
  assertEquals(await verdictAfterBoot(world), { kind: "unknown" });
});

test("a removed deployment, a missing image and a new bad command are no failure", [SERVER], async (world) => {
  breakRuntime(world);
  await verdictAfterBoot(world);
  world.desire([]);
  await world.until("the removal", () => world.life.startsVerdict.kind === "unknown");
  world.engine.broken.set("web-1.typo", "executable file not found");
  for (const container of [app("typo", "4"), app("lost", "4", 0, { image: imageOf("none") })]) {
    desire(world, [container]);
    await world.clock.advance(120_000);
    assertEquals([world.life.view("web-1")?.phase, world.life.startsVerdict.kind], ["failed", "unknown"]);
    world.desire([]);
    await world.until("the removal", () => world.engine.all.length === 0);
  }
  world.engine.broken.clear();
  await deploy(world, [SERVER]);
});
