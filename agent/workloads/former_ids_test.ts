/** What becomes of containers, volumes and secrets when the device gets another ID. */
import { assertEquals, assertNotEquals } from "@std/assert";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { app, crash, deploy, desire, idOf, storyTest, until } from "../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../testing/agent/workload_world.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { MemoryFileSystem } from "../../testing/fakes/memory_file_system.ts";
import { silentLogger } from "../../lib/log.ts";
import { NO_DESIRED_STATE } from "./desired_state.ts";
import { FormerIds } from "./former_ids.ts";

const PLAIN = [app("api", "1"), app("db", "2")];
const USING = [app("api", "1"), app("db", "2", 0, { secrets: [{ name: "password" }, { name: "key" }] })];

/** Starts the next agent process under an ID. */
async function startAs(world: WorkloadWorld, deviceId: string, fileSystem: MemoryFileSystem, isOnlyAgent = false) {
  await world.end();
  world.deviceId = deviceId;
  world.formerIds = await FormerIds.open({ deviceId, isOnlyAgent, fileSystem, path: "/ids.json", log: silentLogger });
  world.desiredState = NO_DESIRED_STATE;
  world.begin();
  await world.clock.advance(1_000);
}

/** Lets an agent record the first ID, and returns the disk with that record. */
async function recorded(world: WorkloadWorld): Promise<MemoryFileSystem> {
  const disk = new MemoryFileSystem();
  await startAs(world, world.deviceId, disk);
  return disk;
}

async function deployWithSecret(world: WorkloadWorld, version: string, containers: WorkloadContainer[] = USING) {
  world.delivered.set(version, bytesOf({ schema: 1, base64: btoa("s3cret") }));
  await deploy(world, containers, { schema: 4, values: { secrets: { password: version } } });
  await world.clock.advance(10_000);
}

async function removeAll(world: WorkloadWorld): Promise<void> {
  world.desire([]);
  await world.until("the removal", () => world.engine.all.length === 0);
  await world.clock.advance(120_000);
}

const versions = ({ engine }: WorkloadWorld) => [...engine.secrets].map((name) => name.split("-").at(-1)).sort();

storyTest("a new id keeps the containers that it can, and removes every secret of the old id", async (world) => {
  for (const version of ["a1", "a2"]) await deployWithSecret(world, version);
  assertEquals(versions(world), ["a1", "a2", "key"]);
  const [api, db] = [idOf(world, "api"), idOf(world, "db")];
  await startAs(world, "second", await recorded(world));
  await deployWithSecret(world, "b1");
  assertEquals([idOf(world, "api"), versions(world)], [api, ["b1", "key"]]);
  assertNotEquals(idOf(world, "db"), db);
  // There is no way back to the old id's secrets.
  const replaced = idOf(world, "db");
  await crash(world, "2");
  assertEquals(idOf(world, "db"), replaced);
}, PLAIN);

storyTest("the old id's container and secret stay in service while the new id's secret is missing", async (world) => {
  await deployWithSecret(world, "a1");
  await startAs(world, "second", await recorded(world));
  desire(world, USING, { schema: 4, values: { secrets: { password: "b1" } } });
  await until(world, "failed");
  assertEquals([world.running(), versions(world)], [["web-1.api", "web-1.db"], ["a1", "key"]]);
}, PLAIN);

storyTest("a deployment that reaches the new id late finds its volumes, even after a restart", async (world) => {
  await deployWithSecret(world, "a1");
  const disk = await recorded(world);
  await startAs(world, "second", disk);
  await removeAll(world);
  assertEquals(versions(world), ["key"]);
  await startAs(world, "second", disk);
  await removeAll(world);
  await deploy(world, PLAIN);
}, PLAIN);

storyTest("an id that was never recorded is taken over only if no other agent can use that Podman", async (world) => {
  const before = world.engine.all.map(({ id }) => id);
  await startAs(world, "second", new MemoryFileSystem());
  desire(world, PLAIN);
  await until(world, "NameTaken");
  await startAs(world, "third", new MemoryFileSystem(), true);
  await deploy(world, PLAIN);
  assertEquals(world.engine.all.map(({ id }) => id), before);
}, PLAIN);
