/** fleetctl against whole operators: what a preview says is what the devices then do. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import type { StatusReport } from "../../../fleet/status/report.ts";
import { MemoryFleet } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { ARTIFACT, digest } from "../../../testing/samples/operator_samples.ts";
import { fleetTest, type SimulatedFleet } from "../releases/simulated_fleet.ts";
import { containerTest, image } from "./container_fleet.ts";

/** Returns all that it printed. */
async function fleetctl({ broker, clock, store }: SimulatedFleet, line: string): Promise<string> {
  const openFleet = () => Promise.resolve(busFleet(broker.connect(), store, () => clock.nowMs()));
  const { err, out } = await runLine(await MemoryFleet.open(), line, { openFleet });
  return out + err;
}

containerTest("deployment undo takes a held and paused change back from the devices that it reached", async (world) => {
  await world.addMany(13);
  await world.deploy(image("a"));
  await world.operator();
  await world.untilCondition("Ready AllReady");
  await world.deploy(image("missing"));
  await world.untilCondition("Held WaveFailed");
  const held = await fleetctl(world, "deployment status web");
  assertStringIncludes(held, "0 of 13 ready, 0 changing, 3 waiting, 10 failed");
  assertStringIncludes(held, "soak: three heartbeats");
  assertStringIncludes(await fleetctl(world, "deployment proceed web --dry-run"), "in this wave: 3 devices");
  assertStringIncludes(await fleetctl(world, "deployment retry web --dry-run"), "first wave soaks: 10 devices");
  await fleetctl(world, "deployment pause web");
  assertStringIncludes(
    await fleetctl(world, "deployment undo web"),
    "at once: 10 devices that ran it successfully before\n",
  );
  await world.untilCondition("Ready AllReady");
  assertEquals(world.orders, { "a": 3, "a missing a": 10 });
  assertEquals(world.pasts, { a: 13 });
  assertStringIncludes(await fleetctl(world, "deployment undo web"), "no stable workload is left");
  assertEquals((await fleetctl(world, "deployment retry web --dry-run")).includes("at once"), false);
  const status = await fleetctl(world, "deployment status web");
  assertEquals([status.includes("run this successfully before"), status.includes("0 started")], [true, false]);
  await world.run(35);
  const rows = (await fleetctl(world, "deployment history web")).split("Rollouts:\n")[1]?.trim().split("\n") ?? [];
  const generationAndTag = (row: string) => `${parseInt(row)} ${row.split(":").at(-1)}`;
  assertEquals(rows.slice(1).map(generationAndTag), ["4 a", "2 missing", "1 a"]);
});

containerTest("status dates a pause by the command, however long nothing had been progressing", async (world) => {
  await world.addMany(2);
  await world.deploy(image("a"));
  await world.operator();
  await world.untilCondition("Ready AllReady");
  await world.run(30);
  const pausedAt = new Date(world.clock.nowMs()).toISOString();
  await fleetctl(world, "deployment pause web");
  await world.run(30);
  await world.deploy(image("b"));
  await world.run(5);
  const { findings }: StatusReport = JSON.parse(await fleetctl(world, "status -o json"));
  assertEquals(findings.map(({ code, since }) => [code, since]), [["DeploymentPaused", pausedAt]]);
});

containerTest("deployment status gives no advice while the first wave soaks", async (world) => {
  await world.addMany(13);
  await world.deploy({ ...image("a"), soakSeconds: 600 });
  await world.operator();
  await world.run(10);
  const status = await fleetctl(world, "deployment status web");
  assertStringIncludes(status, "10 soaking");
  assertEquals(status.includes("What to do next"), false);
});

containerTest("describe device says why a deployment has not reached it", async (world) => {
  await world.add("c0");
  await world.addMany(12);
  await world.deploy({ ...image("a"), soakSeconds: 5 });
  await world.operator();
  const advice = (id: string) => fleetctl(world, `describe device ${id}`);
  await world.run(3);
  assertStringIncludes(await advice("d1"), "WaitingForCanaries: Deployment web waits for its canaries");
  assertEquals((await advice("c0")).includes("Deployment web"), false);
  await world.untilCondition("Ready AllReady");
  await world.deploy(image("missing"));
  await world.untilCondition("Held CanaryFailed");
  assertStringIncludes(await advice("d1"), "DeploymentHeld: Deployment web is held");
  await world.deploy({ paused: true });
  assertStringIncludes(await advice("d1"), "resume it: fleetctl deployment resume web");
});

containerTest("describe device says that a deployment waits for an earlier wave", async (world) => {
  const devices = await world.addMany(11);
  await world.deploy({ ...image("a"), soakSeconds: 600 });
  await world.operator();
  await world.run(5);
  const last = devices.find(({ id }) => world.pastOf(id) === "");
  assertStringIncludes(await fleetctl(world, `describe device ${last?.id}`), "web waits for an earlier wave");
});

containerTest("reports on another spec are marked as such after a rollback, a retry and an undo", async (world) => {
  const devices = await world.addMany(11);
  await world.deploy(image("a"));
  await world.operator();
  await world.untilCondition("Ready AllReady");
  await world.deploy(image("flaky"));
  await world.untilCondition("Held BrakeApplied");
  await world.run(2);
  const rows = () => fleetctl(world, "deployment devices web");
  assertMatch(await rows(), /failed +failed +ContainerFailed .* rolled back/);
  assertMatch(await rows(), /pending +ready \(other spec\)/);
  assertMatch(await fleetctl(world, "get deployments"), /Held +0\/11 +1 +10 /);
  const away = devices.find(({ id }) => world.pastOf(id) === "a flaky a");
  assert(away !== undefined);
  away.isOnline = false;
  for (const verb of ["retry", "undo"]) {
    await fleetctl(world, `deployment ${verb} web`);
    await world.run(5);
    assertMatch(await rows(), /pending +failed \(other spec\) +ContainerFailed .* rolled back/);
  }
  assertMatch(await fleetctl(world, "get deployments"), /Pending +10\/11 +1 +0 +- /);
  assertEquals((await fleetctl(world, `describe device ${away.id}`)).includes("cannot run"), false);
});

containerTest("advice offers an undo only once a deployment has had a good workload", async (world) => {
  await world.addMany(11);
  await world.deploy(image("missing"));
  await world.operator();
  const offers = async (hold: string) => {
    await world.untilCondition(`Held ${hold}`);
    const lines = ["deployment status web", "describe deployment web", "status"];
    return await Promise.all(lines.map(async (line) => (await fleetctl(world, line)).includes("deployment undo")));
  };
  await world.deploy({ revision: 2 });
  assertEquals(await offers("WaveFailed"), [false, false, false]);
  await world.deploy(image("a"));
  await world.untilCondition("Ready AllReady");
  await world.deploy(image("flaky"));
  assertEquals(await offers("BrakeApplied"), [true, true, true]);
});

fleetTest("release undo goes back past a dead canary, and a second one does not flip back", async (world) => {
  const canary = await world.add("c0");
  const others = await world.addMany(11);
  await world.apply();
  await world.operator();
  await world.until("AllCurrent");
  await world.apply({ version: "1.2.0", artifacts: [{ ...ARTIFACT, sha256: digest("b") }] });
  await world.until("AllCurrent");
  canary.isOnline = false;
  await world.run(10);
  assertStringIncludes(
    await fleetctl(world, "release undo agent"),
    "at once: 11 devices that ran it successfully before\n  offline, so only when they reconnect: 1 device\n",
  );
  await world.run(4);
  assertEquals(new Set(others.map(({ version }) => version)), new Set(["1.1.0"]));
  assertStringIncludes(await fleetctl(world, "release undo agent"), "no stable version is left");
});

/** Cuts off every device, and follows `status` through the commands until the devices return. */
async function staysUrgent(world: SimulatedFleet, held: () => Promise<unknown>, lines: readonly string[]) {
  for (const device of world.devices) device.isOnline = false;
  await held();
  for (const line of lines) {
    const printed = await fleetctl(world, line);
    if (line.includes("undo")) {
      assertStringIncludes(printed, "offline, so only when they reconnect: 3 devices");
      assertEquals(printed.includes("at once"), false);
    }
    for (const seconds of [0, 1, 20]) {
      await world.run(seconds);
      assertEquals((await urgentCodes(world)).filter((code) => code.endsWith("Dying")).length, 1, `${line} ${seconds}`);
    }
  }
  assertStringIncludes(await fleetctl(world, "status"), "has left 3 devices down");
  for (const device of world.devices) device.isOnline = true;
  await world.run(5);
  assertEquals(await urgentCodes(world), []);
}

async function urgentCodes(world: SimulatedFleet): Promise<string[]> {
  const { findings }: StatusReport = JSON.parse(await fleetctl(world, "status -o json"));
  return findings.filter(({ urgent }) => urgent).map(({ code }) => code);
}

async function twoVersions(world: SimulatedFleet): Promise<void> {
  await world.addMany(3);
  await world.operator();
  for (const change of [{}, { version: "1.2.0", artifacts: [{ ...ARTIFACT, sha256: digest("b") }] }]) {
    await world.apply(change);
    await world.until("AllCurrent");
  }
}

fleetTest("status stays urgent over devices that a release silenced, after an undo and a deletion", async (world) => {
  await twoVersions(world);
  await staysUrgent(world, () => world.until("DevicesSilent"), ["release undo agent", "delete release agent --yes"]);
});

containerTest("status stays urgent over devices that a deployment silenced, whatever follows it", async (world) => {
  await world.addMany(3);
  await world.operator();
  for (const tag of ["a", "b"]) {
    await world.deploy(image(tag));
    await world.untilCondition("Ready AllReady");
  }
  const lines = ["deployment retry web", "deployment undo web", "delete deployment web --yes"];
  await staysUrgent(world, () => world.untilCondition("Held DevicesSilent"), lines);
});

fleetTest("deaths that a person has accepted do not turn urgent again with the next change", async (world) => {
  await twoVersions(world);
  for (const device of world.devices) device.isOnline = false;
  await world.until("DevicesSilent");
  await world.apply({ revision: 2 });
  await world.run(3);
  await world.proceed();
  await world.run(3);
  await fleetctl(world, "release undo agent");
  await world.run(3);
  assertEquals(await urgentCodes(world), []);
});

containerTest(
  "a replaced device stops its deployment, and a held successor starts it only after the hold",
  async (world) => {
    await world.add("old");
    await world.add("new");
    await world.edit("new", {}, []);
    await world.deploy(image("a", { volumes: [{ type: "named", source: "data", target: "/data" }] }));
    await world.operator();
    await world.untilCondition("Ready AllReady");

    await fleetctl(world, "device hold new --reason move");
    assertStringIncludes(await fleetctl(world, "device replace old new"), "the data of web does not move to new");
    await world.run(30);
    assertEquals([world.pastOf("old"), world.pastOf("new")], ["a -", ""]);
    // An export from a replaced device waits until this report is gone.
    const fleet = busFleet(world.broker.connect(), world.store, () => world.clock.nowMs());
    assertEquals((await fleet.deploymentStatuses(["old"])).found.get("old") ?? [], []);

    await fleetctl(world, "device unhold new");
    await world.run(10);
    assertEquals(world.pastOf("new"), "a");
  },
);
