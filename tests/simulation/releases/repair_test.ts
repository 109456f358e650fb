import { assert, assertEquals } from "@std/assert";
import { NOT_RETRIED_MAX } from "../../../contracts/core/limits.ts";
import { ARTIFACT } from "../../../testing/samples/operator_samples.ts";
import { fleetTest as test, type ModelDevice, type SimulatedFleet } from "./simulated_fleet.ts";

/** Version 1.0.0 starts on the device, and does not get ready. */
function replaceAgent(device: ModelDevice): void {
  Object.assign(device, { version: "1.0.0", step: "podman" }).restart();
}

async function reasonOf(world: SimulatedFleet, { id }: ModelDevice): Promise<string | undefined> {
  return (await world.store.get("Device", id))?.status?.desiredReason;
}

test("a reflashed device that never gets ready gets its slot and its attempt after the wait", async (world) => {
  const device = await world.add("d1");
  await world.apply({ maxInFlight: 1 });
  await world.operator();
  await world.until("AllCurrent");
  await world.run(10);
  replaceAgent(device);
  await world.run(50);
  assertEquals(device.executed.length, 1);
  await world.run(20);
  assertEquals(device.executed.length, 2);
});

test("a canary whose agent was replaced does not pass for a version that it has never run", async (world) => {
  const [canary, other] = [await world.add("c1"), await world.add("d1")];
  await world.apply();
  await world.operator();
  await world.until("AllCurrent");
  replaceAgent(canary);
  await world.run(3);
  await world.apply({ version: "1.2.0", artifacts: [{ ...ARTIFACT, sha256: "2".repeat(64) }], soakSeconds: 0 });
  await world.run(30);
  assertEquals([canary.version, other.version], ["1.0.0", "1.1.0"]);
  canary.step = "ready";
  await world.until("AllCurrent");
});

for (const [what, groups] of [["in its group", ["edge"]], ["in no group", []]] as const) {
  test(`a repair lasts until the release is retried, if it is reported by a device ${what}`, async (world) => {
    const device = await world.add("d1", { version: "1.1.0" });
    await world.apply();
    await world.operator();
    await world.until("AllCurrent");
    await world.edit("d1", {}, [...groups]);
    replaceAgent(device);
    await world.run(3);
    device.reportRepair();
    Object.assign(device, { step: "ready" }).restart();
    await world.run(3);
    await world.edit("d1", {});
    await world.run(70);
    assertEquals([device.version, await reasonOf(world, device)], ["1.0.0", "RolledBack"]);
    await world.apply({ revision: 2 });
    await world.until("AllCurrent");
  });
}

test("a device whose list of failures fills up forgets only those that no release offers", async (world) => {
  const device = await world.add("d1", { failure: "version" });
  const { stop } = await world.operator();
  await world.run(3);
  await stop();
  const stored = await world.store.get("Device", "d1");
  assert(stored?.status !== undefined);
  const notRetried = Array.from({ length: NOT_RETRIED_MAX - 1 }, (_, index) => `${index}`.padStart(64, "0"));
  await world.store.replaceStatus("Device", "d1", { ...stored.status, notRetried }, stored.metadata.resourceVersion);
  await world.apply();
  await world.operator();
  const lengths = new Set<number | undefined>();
  for (let second = 0; second < 15; second++) {
    await world.run(1);
    lengths.add((await world.store.get("Device", "d1"))?.status?.notRetried?.length);
  }
  assertEquals([device.executed.length, [...lengths]], [1, [NOT_RETRIED_MAX - 1, 1]]);
});
