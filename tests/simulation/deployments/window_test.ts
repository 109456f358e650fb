/** What waits for a closed window, and what `skip-window` lets through. A past such as `a+one` is an image and its values. */
import { assertEquals } from "@std/assert";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { type ContainerFleet, containerTest } from "./container_fleet.ts";

const NEW_AGENT = { workloads: { schema: 4, enabled: true } };

function workload(tag: string) {
  const deviceEnv = { TILL: { from: "label", label: "till", default: "" } } as const;
  const container = { name: "app", image: `registry.example/app:${tag}`, secrets: [{ name: "key" }], deviceEnv };
  return { podmanV0: { containers: [container] } };
}

/** Returns all that it printed. @param input Its standard input */
async function fleetctl({ broker, clock, store }: ContainerFleet, line: string, input = ""): Promise<string> {
  const { err, out } = await runLine(await MemoryFleet.open(), line, {
    openFleet: () => Promise.resolve(busFleet(broker.connect(), store, () => clock.nowMs())),
    readInput: () => Promise.resolve(new TextEncoder().encode(input)),
  });
  return out + err;
}

const set = (world: ContainerFleet, value: string, scope = "--group edge") =>
  fleetctl(world, `secret set key ${scope}`, value);

/** Three devices and the canary `c0` run `a+one`, and their window opens in five hours or so. */
async function running(world: ContainerFleet): Promise<void> {
  await world.add("c0", NEW_AGENT);
  for (const id of ["d0", "d1", "d2"]) await world.add(id, NEW_AGENT);
  await set(world, "one");
  const hour = new Date(world.clock.nowMs() + 6 * 3_600_000).toISOString().slice(11, 13);
  await world.deploy({ ...workload("a"), window: { start: `${hour}:00`, end: `${hour}:30`, timeZone: "UTC" } });
  await world.operator();
  await settled(world);
}

async function settled(world: ContainerFleet): Promise<void> {
  await world.run(3);
  await world.untilCondition("Ready AllReady");
  await world.run(2);
}

containerTest("containers that fail on a stable version wait for the window, until it is skipped", async (world) => {
  await running(world);
  await world.deploy(workload("b"));
  world.failure = "ContainerUnhealthy";
  await world.run(10);
  world.failure = undefined;
  await world.run(10);
  assertEquals(world.pasts, { "a+one": 4 });
  await fleetctl(world, "deployment skip-window web");
  await settled(world);
  assertEquals(world.pasts, { "a+one b+one": 4 });
});

containerTest("a device that an unstable change has broken gets its fix outside the window", async (world) => {
  await running(world);
  await world.deploy(workload("typo"));
  await fleetctl(world, "deployment skip-window web");
  await world.untilCondition("Held CanaryFailed");
  await world.deploy(workload("b"));
  await world.run(20);
  assertEquals(world.pasts, { "a+one typo+one b+one": 1, "a+one": 3 });
});

containerTest("skip-window covers a secret that was set a moment before, and no later one", async (world) => {
  await running(world);
  await set(world, "two");
  await fleetctl(world, "deployment skip-window web");
  await world.run(1);
  // It would join the round that is under way.
  await set(world, "own", "--device d0");
  await world.run(40);
  assertEquals(world.pasts, { "a+one a+two": 3, "a+one": 1 });
  await set(world, "three");
  await world.run(20);
  assertEquals(world.pasts, { "a+one a+two": 3, "a+one": 1 });
});

containerTest("skip-window covers a label that waits, and no later edit of it", async (world) => {
  await running(world);
  await fleetctl(world, "label device d0 till=7");
  await world.run(10);
  assertEquals(world.pastOf("d0"), "a+one");
  await fleetctl(world, "deployment skip-window web");
  await settled(world);
  await fleetctl(world, "label device d0 till=8 --overwrite");
  await fleetctl(world, "label device d1 till=9");
  await world.run(20);
  assertEquals(world.pasts, { "a+one a+one+7": 1, "a+one": 3 });
  assertEquals((await world.deployment()).status?.window?.waiting, 2);
});
