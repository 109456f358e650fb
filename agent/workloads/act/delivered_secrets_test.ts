import { assert, assertEquals, assertFalse } from "@std/assert";
import type { WorkloadContainer } from "../../../contracts/containers/podman_workload.ts";
import { valuesDigest } from "../../../contracts/containers/secrets.ts";
import { app, crash, desire, idOf, reboot, storyTest, until, view } from "../../../testing/agent/workload_stories.ts";
import type { WorkloadWorld } from "../../../testing/agent/workload_world.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { entryOf } from "../../../testing/samples/workload_samples.ts";
import { NOTHING_KEPT } from "../kept_workloads.ts";

const OLD = [app("api", "1"), app("db", "2")];
const USING = [
  app("api", "1"),
  app("db", "2", 0, { secrets: [{ name: "password", env: "PASSWORD" }, { name: "key" }] }),
];
const story = (title: string, body: (world: WorkloadWorld) => Promise<void>) => storyTest(title, body, OLD);

/** Names a version of the password, as the operator does: without a new generation. */
function rotate(
  world: WorkloadWorld,
  version: string,
  value: string | null = "s3cret",
  containers: WorkloadContainer[] = USING,
) {
  if (value !== null) world.delivered.set(version, bytesOf({ schema: 1, base64: btoa(value) }));
  const values = { secrets: { password: version } };
  desire(world, containers, { generation: 2, schema: 4, values });
  return valuesDigest(values);
}

async function rotated(world: WorkloadWorld, version: string): Promise<void> {
  const digest = rotate(world, version);
  await until(world, "ready");
  assertEquals(view(world)?.values, digest);
  await world.clock.advance(10_000);
}

/** The versions in Podman, and the names of the secrets that were made on the device. */
const stored = ({ engine }: WorkloadWorld) => [...engine.secrets].map((name) => name.split("-").at(-1)).sort();

story(
  "a new value replaces only its containers, and stays while a running or retained workload names it",
  async (world) => {
    const api = idOf(world, "api");
    const ids = new Set<string>();
    for (const version of ["a1", "a2", "a3"]) {
      await rotated(world, version);
      ids.add(idOf(world, "db"));
    }
    assertEquals([idOf(world, "api"), ids.size, stored(world)], [api, 3, ["a2", "a3", "key"]]);
    assertFalse(/s3cret|czNjcmV0/.test(JSON.stringify([world.kept, world.engine.all, world.life.views])));
  },
);

story("a value that is missing or cannot be a variable stops nothing", async (world) => {
  await rotated(world, "a1");
  const before = world.engine.all;
  rotate(world, "a2", null);
  await until(world, "SecretMissing");
  rotate(world, "a3", "s3cret\0");
  await until(world, "CreateFailed");
  assertEquals([world.engine.all, stored(world)], [before, ["a1", "key"]]);
});

story("a new deployment creates no container before it has every secret, and leaves none behind", async (world) => {
  const entries = [...world.desiredState.entries.values()];
  world.desire([...entries, { ...entryOf(2, USING), values: { secrets: { password: "a1" } } }]);
  await world.until("the failure", () => world.life.view("web-2")?.reason === "SecretMissing");
  assertEquals(world.running(), ["web-1.api", "web-1.db"]);
  world.delivered.set("a1", bytesOf({ schema: 1, base64: "eA==" }));
  await world.until("its start", () => world.life.view("web-2")?.phase === "ready");
  world.desire(entries);
  await world.until("the removal", () => `${stored(world)}` === "key");
});

story("a device without NATS goes back to the previous value when the new one keeps crashing", async (world) => {
  await rotated(world, "a1");
  await rotated(world, "a2");
  const db = idOf(world, "db");
  world.delivered.clear();
  reboot(world);
  world.begin();
  await world.clock.advance(60_000);
  await crash(world, "2", 5);
  assert(idOf(world, "db") !== db);
  assertEquals(world.kept.deployments?.[0]?.current?.containers[1]?.secrets?.[0]?.name.slice(-2), "a1");
  assertEquals(world.running(), ["web-1.api", "web-1.db"]);
});

story("neither lost buckets nor a lost record remove a value that a container needs", async (world) => {
  await rotated(world, "a1");
  await world.end();
  world.kept = NOTHING_KEPT;
  world.delivered.clear();
  world.desire([], { whole: false });
  world.begin();
  await world.clock.advance(5_000);
  rotate(world, "a2", null);
  await until(world, "SecretMissing");
  assertEquals(stored(world), ["a1", "key"]);
});

story("a new value is tried at once after a rollback, even if another container was blamed", async (world) => {
  const containers = [app("api", "3"), ...USING.slice(1)];
  world.engine.broken.set("web-1.api_next", "no database");
  rotate(world, "a1", "typo", containers);
  await until(world, "StartFailed");
  world.engine.broken.clear();
  rotate(world, "a2", "s3cret", containers);
  await until(world, "ready");
});

story("a new registry login retries a failed pull at once, and restarts nothing", async (world) => {
  const logIn = (version: string, password: string) => {
    world.delivered.set(version, bytesOf({ schema: 1, username: "fleet", password }));
    desire(world, [app("api", "3")], { generation: 2, logins: { "registry.example": version } });
  };
  world.engine.password = "right";
  logIn("b1", "wrong");
  await until(world, "ImageUnavailable");
  await world.clock.advance(70_000);
  logIn("b2", "right");
  await until(world, "ready", 15_000);
  const before = world.engine.all;
  logIn("b3", "next");
  await world.clock.advance(10_000);
  assertEquals([world.engine.all, stored(world)], [before, ["key"]]);
});
