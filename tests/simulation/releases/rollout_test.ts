import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../../contracts/buckets.ts";
import { conditionOf } from "../../../fleet/resources/conditions.ts";
import { LATE_AFTER_MS } from "../../../fleet/rollout/attempt.ts";
import { changeFields } from "../../../fleetctl/changes/write.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { ARTIFACT, release } from "../../../testing/samples/operator_samples.ts";
import { fleetTest as test, NAME, type SimulatedFleet } from "./simulated_fleet.ts";

async function start(world: SimulatedFleet, spec: Parameters<SimulatedFleet["apply"]>[0] = {}) {
  await world.apply(spec);
  return await world.operator();
}

test("by default, the others follow ten minutes after the canary", async (world) => {
  const [canary, other] = [await world.add("c1"), await world.add("d1")];
  await world.store.create("AgentRelease", { name: NAME, labels: {}, spec: release({ name: NAME }).spec });
  await world.operator();
  await world.run(600);
  assertEquals(world.reached, ["c1"]);
  await world.until("AllCurrent");
  assert(other.startedAtMs - canary.startedAtMs > 600_000);
  const { rule, canaries, canariesPassed } = (await world.release()).status?.rollout ?? {};
  assertEquals([rule, canaries, canariesPassed], ["CanariesFirst", 1, 1]);
});

test("a longer soak takes no pass away, during a rollout or after it", async (world) => {
  const [, late] = [await world.add("c1"), await world.add("c2"), await world.add("d1")];
  await start(world, { soakSeconds: 20 });
  const passed = async () => (await world.release()).status?.rollout?.canariesPassed;
  await world.run(15);
  late.restart();
  await world.until("CanaryRestarted");
  await world.run(30);
  assertEquals(await passed(), 1);
  await world.apply({ soakSeconds: 600 });
  await world.run(5);
  assertEquals(await passed(), 1);

  await world.apply({ acknowledgedHold: (await world.release()).status?.rollout?.hold?.id ?? "" });
  await world.until("AllCurrent");
  await world.apply({ soakSeconds: 3_600 });
  await world.run(5);
  assertEquals(conditionOf(await world.release(), "Ready")?.status, "True");
});

test("an agent that dies after ten minutes holds the release, even if no operator was running", async (world) => {
  const canary = await world.add("c1");
  await world.add("d1");
  const { stop } = await start(world, { soakSeconds: 900 });
  await world.run(30);
  await stop();
  await world.run(570);
  canary.restart();
  await world.run(1_000);
  await world.operator();
  assertEquals(await world.until("CanaryRestarted"), "canary c1 restarted its agent after the upgrade");
  assertEquals(world.reached, ["c1"]);
  await world.apply({ revision: 2 });
  await world.until("AllCurrent");
});

test("an operator that has not yet heard of a canary's restart does not open the gate", async (world) => {
  const canary = await world.add("c1");
  await world.add("d1");
  await world.operator({ lagMs: (bucket) => bucket === BUCKETS.deviceInfo ? 20_000 : 0 });
  await world.run(25);
  await world.apply({ soakSeconds: 40 });
  await world.run(35);
  canary.restart();
  await world.until("CanaryRestarted");
  assertEquals(world.reached, ["c1"]);
});

test("membership is frozen: labels change nothing, and a canary that leaves holds the release", async (world) => {
  await world.add("c1");
  await world.add("d1");
  await start(world, { soakSeconds: 1_000 });
  await world.run(3);
  await world.edit("d1", { canary: "true" });
  await world.edit("c1", {}, []);
  assertEquals(await world.until("CanaryWithdrawn"), "canary c1 is no longer a target of this release");
  await world.edit("c1", {});
  await world.until("NotHeld");
  await world.run(10);
  assertEquals(world.reached, ["c1"]);
});

test("a canary that is restarted while on hold only delays the release", async (world) => {
  const canary = await world.add("c1");
  await world.add("d1");
  await start(world, { soakSeconds: 60 });
  await world.run(30);
  const hold = { reason: "new disk", until: "2999-01-01T00:00:00.000Z" };
  await changeFields("hold", world.store, "Device", "c1", () => ({ hold }));
  assertEquals(await world.until("CanaryWithdrawn"), "canary c1 is on hold");
  canary.restart();
  await world.run(100);
  assertEquals(world.reached, ["c1"]);
  await changeFields("unhold", world.store, "Device", "c1", () => ({ hold: undefined }));
  await world.until("AllCurrent");
});

test("a canary that keeps deferring holds the release, keeps its attempt, and carries on by itself", async (world) => {
  const canary = await world.add("c1", { defers: true });
  await world.add("d1");
  await start(world, { maxInFlight: 1 });
  const hold = async () => (await world.release()).status?.rollout?.hold;
  await world.run(LATE_AFTER_MS / 1_000 - 60);
  assertEquals(await hold(), undefined);
  assertEquals(await world.until("WaveStuck"), "canary c1 has made no progress for an hour: DiskLow");
  const first = await hold();
  await world.run(30);
  assertEquals([await hold(), canary.intent?.targetVersion, world.reached], [first, "1.1.0", []]);
  canary.defers = false;
  await world.until("AllCurrent");
});

test("a retired canary holds the release until a retry makes its successor go first", async (world) => {
  await world.add("c1");
  await world.add("d1");
  await start(world, { soakSeconds: 1_000 });
  await world.run(10);
  await world.add("c2");
  for (const [more, how] of [[{}, "retired"], [{ replacedBy: "c2" }, "replaced by c2"]] as const) {
    const retired = { at: new Date(world.clock.nowMs()).toISOString(), ...more };
    await changeFields("retire", world.store, "Device", "c1", () => ({ retired }));
    await world.run(3);
    assertEquals(await world.until("CanaryWithdrawn"), `canary c1 was ${how}`);
  }
  await world.apply({ revision: 2 });
  await world.until("NotHeld");
  await world.run(10);
  assertEquals(world.reached, ["c1", "c2"]);
});

test("a canary that was labeled just before the release counts, although the watch lags", async (world) => {
  await world.add("d1", { failure: "environment" });
  await world.add("d2");
  await world.operator({ lagMs: (_, filter) => filter === "device.>" ? 5_000 : 0 });
  await world.run(20);
  await world.edit("d1", { canary: "true" });
  await world.apply();
  assertEquals([await world.until("CanaryFailed"), world.reached], ["canary d1 failed: bad", ["d1"]]);
});

for (const way of ["a canary returns", "another device is labeled", "a person proceeds"]) {
  test(`with no canary online, the release is held until ${way}`, async (world) => {
    const canary = await world.add("c1", { isOnline: false });
    await world.add("c2", { isOnline: false });
    const other = await world.add("d1");
    await start(world);
    assertEquals([await world.until("NoCanaryOnline"), world.reached], [
      "every canary is offline or on hold (c1, c2)",
      [],
    ]);
    if (way === "a canary returns") canary.isOnline = true;
    else await (way === "a person proceeds" ? world.proceed() : world.edit("d1", { canary: "true" }));
    await world.run(40);
    assertEquals(other.version, "1.1.0");
  });
}

test("a canary on hold is not chosen", async (world) => {
  await world.add("c1");
  await world.add("c2");
  await world.add("d1");
  const hold = { reason: "site visit", until: "2027-01-01T00:00:00.000Z" };
  assert((await world.store.changeSpec("Device", "c1", { hold }, "1")).ok);
  await start(world, { maxInFlight: 1 });
  await world.run(30);
  assertEquals(world.reached, ["c2", "d1"]);
});

test("a canary without an artifact holds the release", async (world) => {
  await world.add("c1");
  await start(world, { artifacts: [{ ...ARTIFACT, arch: "aarch64" }] });
  assertEquals(await world.until("CanaryIncapable"), "canary c1 cannot be upgraded: NoArtifact");
});

test("proceeding excuses one problem: the other canaries must pass, and the next version is held again", async (world) => {
  await world.add("c1", { failure: "version" });
  const second = await world.add("c2");
  await world.add("d1");
  await start(world, { soakSeconds: 1_000 });
  await world.until("CanaryFailed");
  await world.proceed();
  second.isOnline = false;
  assertEquals(await world.until("CanarySilent"), "canary c2 has stopped sending heartbeats");
  await world.apply({ version: "1.2.0" });
  await world.until("CanaryFailed");
  await world.run(10);
  assertEquals(world.reached, ["c1", "c2"]);
});

test("the brake survives a pause, a new URL and a corrupt record, and applies again after a proceed", async (world) => {
  await world.addMany(8, { failure: "version" });
  await start(world, { maxInFlight: 1 });
  assertEquals(await world.until("BrakeApplied"), "3 of 3 finished upgrades failed because of version 1.1.0");
  await world.apply({ paused: true });
  await world.run(3);
  await world.apply({ paused: false, artifacts: [{ ...ARTIFACT, url: `${ARTIFACT.url}?renewed` }] });
  await world.run(5);
  world.broker.stream(BUCKETS.releaseRollout)?.write(NAME, bytesOf({}), null, false);
  await world.run(10);
  assertEquals(world.reached.length, 3);
  await world.proceed();
  await world.until("BrakeApplied");
  assertEquals(world.reached.length, 6);
});

test("the brake withdraws the intents of offline devices, and lifts once failures are only a tenth", async (world) => {
  const away = await world.add("away", { isOnline: false });
  await world.addMany(10);
  await start(world, { soakSeconds: 0 });
  await world.run(10);
  await world.addMany(3, { failure: "version", upgradeS: 5 });
  await world.addMany(17, { upgradeS: 30 });
  await world.run(3);
  const { intent } = away;
  assert(intent !== undefined);
  await world.until("BrakeApplied");
  await world.run(5);
  assertEquals(away.intent, undefined);
  await world.until("NotHeld");
  away.isOnline = true;
  await world.run(10);
  assertEquals(away.executed, [intent], "the attempt keeps its id");
});

test("a device that was reflashed gets a new attempt", async (world) => {
  const device = await world.add("d1");
  await start(world);
  await world.until("AllCurrent");
  device.version = "1.0.0";
  device.restart();
  await world.run(10);
  assertEquals([device.executed.length, device.version], [2, "1.1.0"]);
});

test("other failures do not brake, and silent or deferring devices hold no slot", async (world) => {
  const full = await world.add("a-full", { defers: true });
  const away = await world.add("away", { isOnline: false });
  await world.addMany(4, { failure: "environment" });
  await world.addMany(4, { failure: "policy" });
  await start(world, { maxInFlight: 1 });
  await world.run(80);
  assertEquals([world.reached.length, away.intent, full.intent?.targetVersion], [8, undefined, "1.1.0"]);
});

test("a release that an earlier operator began has no canaries and no brake, until its version changes", async (world) => {
  await world.add("c1", { failure: "version" });
  await world.addMany(4, { failure: "version" });
  await world.apply({ maxInFlight: 1 });
  const { resourceVersion } = (await world.release()).metadata;
  await world.store.replaceStatus(
    "AgentRelease",
    NAME,
    sampleReleaseStatus({ observedGeneration: 1 }),
    resourceVersion,
  );
  await world.operator();
  await world.until("NothingLeft");
  assertEquals([world.reached.length, (await world.release()).status?.rollout?.rule], [5, "Unguarded"]);
  await world.apply({ version: "1.2.0" });
  await world.until("CanaryFailed");
});

test("a release chooses its canaries only once it has a target and is not paused", async (world) => {
  await start(world);
  await world.until("NoTargets");
  await world.apply({ paused: true });
  await world.until("Paused");
  await world.add("d1");
  await world.run(5);
  await world.add("c1", { failure: "version" });
  await world.apply({ paused: false });
  await world.until("CanaryFailed");
  assertEquals(world.reached, ["c1"]);
});

test("a new version is never Ready on the old one's counts, and a deleted release leaves no record", async (world) => {
  const device = await world.add("d1", { upgradeS: 5 });
  await world.apply();
  await world.operator({ latencyMs: () => 1_500 });
  await world.until("AllCurrent");
  await world.apply({ version: "1.2.0" });
  await world.until("AllCurrent");
  assertEquals(device.version, "1.2.0");
  await world.store.delete("AgentRelease", NAME);
  await world.run(10);
  assertEquals(world.broker.stream(BUCKETS.releaseRollout)?.newest(NAME)?.deleted, true);
});
