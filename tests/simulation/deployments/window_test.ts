/** What a rollout waits for, and what `skip-window` lets through. A past such as `a+one` is an image and its values. */
import { assert, assertEquals, assertMatch } from "@std/assert";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { type ContainerFleet, containerTest, HEALTH_CHECK, image } from "./container_fleet.ts";

function workload(tag: string) {
  const deviceEnv = { TILL: { from: "label", label: "till", default: "" } } as const;
  const container = { name: "app", image: `registry.example/app:${tag}`, secrets: [{ name: "key" }], deviceEnv };
  return { podmanV0: { containers: [{ ...container, ...HEALTH_CHECK }] } };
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
  await world.add("c0");
  for (const id of ["d0", "d1", "d2"]) await world.add(id);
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
  world.setHealth("unhealthy");
  await world.run(10);
  world.setHealth("healthy");
  await world.run(10);
  assertEquals(world.pasts, { "a+one": 4 });
  await fleetctl(world, "deployment skip-window web");
  await settled(world);
  assertEquals(world.pasts, { "a+one b+one": 4 });
});

containerTest("describe device says that a deployment waits for its window, also on the canary", async (world) => {
  await running(world);
  await world.deploy(workload("b"));
  await world.run(5);
  for (const id of ["c0", "d0"]) {
    assertMatch(
      await fleetctl(world, `describe device ${id}`),
      /WaitingForWindow: Deployment web waits for its change/,
    );
  }
});

containerTest("a device that an unstable change has broken gets its fix outside the window", async (world) => {
  await running(world);
  await world.deploy(workload("typo"));
  await fleetctl(world, "deployment skip-window web");
  await world.untilCondition("Held CanaryFailed");
  await world.deploy(workload("b"));
  await world.run(20);
  assertEquals(world.pasts, { "a+one typo+one a+one b+one": 1, "a+one": 3 });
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

containerTest("apply, wait, the list and both statuses name the window that a change waits for", async (world) => {
  await running(world);
  const { apiVersion, kind, spec } = await world.deployment();
  const manifest = JSON.stringify({ apiVersion, kind, metadata: { name: "web" }, spec: { ...spec, ...workload("b") } });
  assertMatch(await fleetctl(world, "apply -f -", manifest), /web: it waits for the change window \(opens 20/);
  await world.run(5);
  const wait = "wait deployment/web --for condition=Ready --timeout 0";
  assertMatch(await fleetctl(world, wait), /targets are ready; it waits for the change window \(opens 20/);
  assertMatch(await fleetctl(world, "get deployments"), /AGE +WAITING FOR\n.* the change window\n/);
  assertMatch(await fleetctl(world, "deployment status web"), /Waiting for: +the change window \(opens 20/);
  assertMatch(await fleetctl(world, "status"), /deployment\/web .* - +the change window \(opens 20/);
  const preview = await fleetctl(world, "deployment skip-window web --dry-run");
  assertMatch(preview, /change containers on 4 devices[^]*canaries first: 1 device \(c0\)/);
});

containerTest(
  "previews say that a secret waits for the window, and whom skip-window would send it to",
  async (world) => {
    await running(world);
    assertMatch(await set(world, "two", "--group edge --dry-run"), /restarts app on 4 devices, in their change window/);
    await set(world, "two");
    await world.run(5);
    assertMatch(await fleetctl(world, "deployment status web"), /Waiting for: +the change window/);
    const preview = await fleetctl(world, "deployment skip-window web --dry-run");
    assertMatch(preview, /change containers on 4 devices[^]*canaries first: 1 device \(c0\)/);
  },
);

containerTest("a device on hold is named in the preview, and while the rollout waits for it alone", async (world) => {
  await running(world);
  await fleetctl(world, "device hold d1 --until 2h --reason repair");
  await world.deploy(workload("b"));
  await world.run(5);
  assertMatch(
    await fleetctl(world, "deployment skip-window web --dry-run"),
    /on hold, so only when that ends: 1 device/,
  );
  await fleetctl(world, "deployment skip-window web");
  await world.run(60);
  assertMatch(await fleetctl(world, "deployment status web"), /Waiting for: +1 device on hold \(d1\)/);
});

containerTest("the preview of a return knows with which secret the devices ran the workload", async (world) => {
  await running(world);
  await world.deploy({ podmanV0: { containers: [{ name: "app", image: "registry.example/app:b" }] } });
  await fleetctl(world, "deployment skip-window web");
  await settled(world);
  await set(world, "two");
  assertMatch(await fleetctl(world, "deployment undo web --dry-run"), /canaries first: 1 device \(c0\)/);
});

containerTest(
  "the preview of an undo does not promise the devices that a mistyped secret has broken",
  async (world) => {
    await running(world);
    await world.deploy(workload("b"));
    await fleetctl(world, "deployment skip-window web");
    await settled(world);
    await set(world, "typo");
    await fleetctl(world, "deployment skip-window web");
    await world.untilCondition("Held CanaryFailed");
    const preview = await fleetctl(world, "deployment undo web --dry-run");
    assertMatch(preview, /at once: 3 devices.*\n.*only once their secret or label is corrected: 1 device/);
  },
);

containerTest("the pause after a later wave is named, and the estimated end lies after it", async (world) => {
  await world.addMany(110);
  await world.deploy({ ...image("a"), soakSeconds: 40 });
  await world.operator();
  const awaited = async () => (await world.deployment()).status?.rollout?.waitingFor?.[0];
  const reasons = new Set<string | undefined>();
  for (let second = 0; second < 120 && !reasons.has("NextWave"); second++) {
    await world.run(1);
    reasons.add((await awaited())?.reason);
  }
  assertEquals([...reasons].filter(Boolean), ["Soak", "NextWave"]);
  const { underWay: [{ estimatedEnd }] } = JSON.parse(await fleetctl(world, "status -o json"));
  assert(estimatedEnd > ((await awaited())?.until ?? "never"), estimatedEnd);
});
