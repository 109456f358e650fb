import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { REBOOT_V1 } from "../../../contracts/updater/reboot.ts";
import type { SystemUpgradePhase, SystemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import { taskAdvice } from "../../../fleet/tasks/kind.ts";
import { bytesOf } from "../../../testing/bytes.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { BUILDS, specOf } from "./changes.ts";
import type { Machine } from "./machine.ts";
import { World } from "./world.ts";

/** A canary and one other device. */
async function shop({ hasDeployment = true } = {}): Promise<World & { canary: Machine }> {
  const world = new World(100);
  const traits = { build: BUILDS[0], installS: 10 };
  const canary = await world.add("canary", traits, { canary: "true" });
  await world.add("other", traits);
  await world.startOperator();
  await world.run(35);
  if (hasDeployment) {
    await world.setSecret("--group edge", "first");
    await world.command("apply -f -", await world.edited("deployment", specOf("deployment", 1)));
    await world.run(240);
  }
  return Object.assign(world, { canary });
}

async function latestTask(world: World) {
  const tasks = await world.store.list("TaskRun");
  const [task] = tasks.sort((a, b) => b.metadata.creationTimestamp.localeCompare(a.metadata.creationTimestamp));
  assert(task !== undefined, "no task has started");
  return task;
}

async function progress(world: World): Promise<string> {
  const { status } = await latestTask(world);
  return `${status?.reason}, ${status?.released} released`;
}

/** Lets the canary upgrade and reboot, after which its container fails. */
async function breakDuringReboot(world: World & { canary: Machine }): Promise<void> {
  await world.run(30);
  assert(world.canary.isRebooting);
  world.canary.isUnhealthy = true;
  await world.run(30);
}

async function restartOperator(world: World): Promise<void> {
  await world.stopOperators();
  await world.startOperator();
}

async function applySchedule(world: World, changes: object = {}): Promise<void> {
  const template = { allowedGroups: ["edge"], targetSelector: {}, deadlineSeconds: 300, systemUpgradeV1: {} };
  const spec = { schedule: { daily: { at: "12:00" } }, template, ...changes };
  await world.command("apply -f -", [{ kind: "TaskSchedule", metadata: { name: "noon" }, spec }]);
  await world.run(10);
}

/** Jumps to just after the schedule's next tick. @returns how many tasks exist then */
async function nextTick(world: World, days = 1): Promise<number> {
  const noonMs = new Date(world.nowMs()).setUTCHours(12, 0, 0, 0);
  const tickMs = noonMs + (noonMs > world.nowMs() ? days - 1 : days) * 86_400_000;
  await world.skip(tickMs - world.nowMs() - 60_000);
  await world.startOperator();
  await world.run(30);
  return (await world.store.list("TaskRun")).length;
}

async function isStopped(world: World): Promise<boolean> {
  return (await world.status()).findings.some(({ code }) => code === "ScheduleStopped");
}

Deno.test("a task fails 15 minutes after it has broken a canary's deployment, although the operator restarts", async () => {
  await using world = await shop();
  await world.command("task run patch --group edge --yes");
  await breakDuringReboot(world);
  await world.run(300);
  await restartOperator(world);
  await world.run(570);
  assertEquals(await progress(world), "CanariesReleased, 1 released");
  assertStringIncludes(await world.command("describe task patch"), "deployment web has yet to recover");

  await world.run(40);
  assertEquals(await progress(world), "CanaryFailed, 1 released");
  assertMatch((await world.status()).text, /canary: deployment web did not recover from the upgrade: .*health check/);
});

Deno.test("a task goes on once the canary's deployment has recovered, or has left the canary", async () => {
  for (const remedy of ["recovery", "deletion"]) {
    await using world = await shop();
    await world.command("task run patch --group edge --yes");
    await breakDuringReboot(world);
    await world.run(180);
    assertEquals(await progress(world), "CanariesReleased, 1 released");
    if (remedy === "recovery") world.canary.isUnhealthy = false;
    else await world.command("delete deployment web --yes");
    await world.run(420);
    assertEquals(await progress(world), "AllSucceeded, 2 released", remedy);
  }
});

Deno.test("a healthy canary passes within seconds of its result", async () => {
  await using world = await shop();
  await world.command("task run patch --group edge --yes");
  while (world.canary.bootedAtMs.length === 0) await world.tick();
  await world.run(5);
  assertEquals(await progress(world), "CanariesReleased, 1 released");
  await world.run(20);
  assertEquals(await progress(world), "AllReleased, 2 released");
});

Deno.test("a deployment that failed before a task does not hold it up", async () => {
  await using world = await shop();
  world.canary.isUnhealthy = true;
  await world.run(90);
  await world.command("task run patch --group edge --yes");
  await world.run(130);
  assertEquals(await progress(world), "AllSucceeded, 2 released");
});

Deno.test("a reboot that breaks a canary's deployment fails its task at the deadline, but stops no schedule", async () => {
  await using world = await shop();
  for (const { key, value } of world.broker.stream(BUCKETS.deviceInfo)?.matching("*") ?? []) {
    const info = JSON.parse(new TextDecoder().decode(value));
    info.updater.capabilities.push(REBOOT_V1);
    world.publish(BUCKETS.deviceInfo, key, bytesOf(info));
  }
  await applySchedule(world, {
    template: { allowedGroups: ["edge"], targetSelector: {}, deadlineSeconds: 300, rebootV1: {} },
  });
  await nextTick(world);
  await breakDuringReboot(world);
  await world.run(250);
  assertEquals([await progress(world), await isStopped(world)], ["CanaryFailed, 1 released", false]);
  assertStringIncludes((await world.status()).text, "deployment web did not recover from the reboot");
});

Deno.test("findings name a system upgrade after which applications fail, or devices fall silent", async () => {
  for (const harm of [{ isUnhealthy: true }, { hasNetwork: false }]) {
    await using world = await shop();
    await world.skip(86_400_000);
    await world.startOperator();
    await world.command("task run patch --group edge --yes");
    await world.run(180);
    for (const machine of world.machines.values()) Object.assign(machine, harm);
    await world.run(300);
    assertStringIncludes((await world.status()).text, "Last change: a system upgrade, ");
    await world.skip(8 * 3_600_000);
    await world.startOperator();
    await world.run(30);
    assertStringIncludes((await world.status()).text, "Last change: a system upgrade, ");
  }
});

Deno.test("a canary that fails stops its schedule until someone resumes it, whatever else is edited", async () => {
  await using world = await shop();
  await applySchedule(world);
  assertEquals(await nextTick(world), 1);
  await breakDuringReboot(world);
  await world.run(250);
  assertEquals(await progress(world), "CanaryFailed, 1 released");
  const failed = (await latestTask(world)).metadata.name;
  assertEquals((await world.store.get("TaskSchedule", "noon"))?.metadata.generation, 1);

  world.canary.isUnhealthy = false;
  const deletion = await world.fleetctl(`delete task ${failed} --yes`);
  assertEquals([deletion.code, deletion.err.includes("stops its schedule")], [0, false]);
  await applySchedule(world, { suspend: true });
  await applySchedule(world, { suspend: false, schedule: { cron: "0 12 * * 0-6" }, acknowledgedTask: "another" });
  assertEquals([await nextTick(world, 5), await isStopped(world)], [0, true]);
  assertMatch(await world.command("get schedules"), /noon .* stopped /);

  assertStringIncludes((await world.fleetctl("schedule run-now noon --yes")).err, "does not resume the schedule");
  await world.run(290);
  assertEquals([await progress(world), await isStopped(world)], ["AllSucceeded, 2 released", true]);

  assertStringIncludes(await world.command("schedule resume noon"), "resumed");
  await applySchedule(world);
  assertEquals((await world.store.get("TaskSchedule", "noon"))?.spec.acknowledgedTask, failed);
  assertEquals([await nextTick(world), await isStopped(world)], [2, false]);
});

Deno.test("deleting a task that has broken its canary stops the schedule, and a manifest resumes it for good", async () => {
  await using world = await shop();
  await applySchedule(world);
  await nextTick(world);
  await breakDuringReboot(world);
  const { name } = (await latestTask(world)).metadata;
  for (const option of ["--dry-run", "--yes"]) {
    const { err } = await world.fleetctl(`delete task ${name} ${option}`);
    assertStringIncludes(err, "stops its schedule until you run 'fleetctl schedule resume noon'");
  }
  await world.run(10);
  assert(await isStopped(world));
  await applySchedule(world, { acknowledgedTask: name });
  await applySchedule(world, { acknowledgedTask: "an-earlier-one" });
  assertEquals([await nextTick(world), await isStopped(world)], [1, false]);
});

type Ending = [
  title: string,
  phases: SystemUpgradePhase[],
  status: Partial<SystemUpgradeStatus>,
  task: string,
  stops: boolean,
];
const FAILED = "CanaryFailed, 1 released";
const TIMED_OUT = "CanaryTimedOut, 1 released";
const SKIPPED = { reason: "SourcesSkipped", firstHeartbeat: FIRST_HEARTBEAT };
const UNDECIDED = { reason: "SettingsUndecided", firstHeartbeat: FIRST_HEARTBEAT };
const REJECTED_PACKAGES = { reason: "PackagesRejected", firstHeartbeat: FIRST_HEARTBEAT };
const held = (offered: boolean) => ({
  reason: "NothingToDo",
  firstHeartbeat: FIRST_HEARTBEAT,
  summary: { heldSettings: { version: "7", offered } },
});
const REBOOTED: SystemUpgradePhase[] = ["upgrading", "rebooting", "failed"];
const ENDINGS: Ending[] = [
  ["was offline", [], {}, TIMED_OUT, false],
  ["went offline while downloading", ["downloading"], {}, TIMED_OUT, false],
  ["failed before installing", ["downloading", "failed"], { reason: "DownloadFailed" }, FAILED, false],
  ["skipped a source that is gone", ["upgrading", "failed"], SKIPPED, "DevicesFailed, 2 released", false],
  ["skipped an unreachable source", ["upgrading", "failed"], { reason: "SourcesUnreachable" }, FAILED, false],
  ["failed while installing", ["upgrading", "failed"], { reason: "UpgradeFailed" }, FAILED, true],
  ["rejected its settings", REBOOTED, { reason: "SettingsRejected" }, FAILED, true],
  ["is back with undecided settings", REBOOTED, UNDECIDED, FAILED, false],
  ["is back without the settings", REBOOTED, { ...UNDECIDED, reason: "SettingsNotInstalled" }, FAILED, false],
  ["has undecided settings, and no proof of a READY agent", REBOOTED, { reason: UNDECIDED.reason }, FAILED, true],
  ["holds undone settings that are still offered", ["succeeded"], held(true), FAILED, false],
  ["is back with undecided packages", REBOOTED, { ...UNDECIDED, reason: "PackagesUndecided" }, FAILED, false],
  ["is back with rejected packages", REBOOTED, REJECTED_PACKAGES, FAILED, false],
  ["had nothing to install but rejected packages", ["simulating", "failed"], REJECTED_PACKAGES, FAILED, false],
  ["held packages back for lack of a trial", REBOOTED, { ...UNDECIDED, reason: "PackagesHeldBack" }, FAILED, false],
  ["has rejected packages, and no proof of a READY agent", REBOOTED, { reason: "PackagesRejected" }, FAILED, true],
  ["never came back", ["upgrading", "rebooting"], {}, TIMED_OUT, true],
  ["came back without a READY agent", ["upgrading", "rebooting", "succeeded"], {}, TIMED_OUT, true],
];

async function reportForCanary(world: World, phases: SystemUpgradePhase[], changes: Partial<SystemUpgradeStatus>) {
  const runId = (await latestTask(world)).metadata.uid;
  const transitions = phases.map((phase) => ({ phase, at: new Date(world.nowMs()).toISOString() }));
  for (const phase of phases.slice(-1)) {
    const status = systemStatus({ attemptId: runId, runId, deviceId: "canary" }, phase, { transitions, ...changes });
    world.publish(BUCKETS.systemUpgradeStatus, systemUpgradeKey("canary", runId), bytesOf(status));
  }
}

for (const [title, phases, changes, task, stops] of ENDINGS) {
  Deno.test(`a canary that ${title} ${stops ? "stops" : "does not stop"} its schedule`, async () => {
    await using world = await shop({ hasDeployment: false });
    await applySchedule(world);
    world.canary.hasNetwork = false;
    await nextTick(world);
    await reportForCanary(world, phases, changes);
    await world.run(320);
    assertEquals([await progress(world), await isStopped(world)], [task, stops]);
    assertEquals(await nextTick(world), stops ? 1 : 2);
  });
}

Deno.test("a canary that passes with undone settings stops its task, although its older agent reports no hold", async () => {
  for (const isUndone of [true, false]) {
    await using world = await shop({ hasDeployment: false });
    await applySchedule(world);
    world.canary.hasNetwork = false;
    await nextTick(world);
    const infos = await world.broker.connect().bucket(BUCKETS.deviceInfo);
    const info = JSON.parse(new TextDecoder().decode((await infos.get("canary"))?.value));
    if (isUndone) info.updater.undoneSettings = { version: "7", verdict: "rejected", cause: "emergency mode" };
    world.publish(BUCKETS.deviceInfo, "canary", bytesOf(info));
    await world.run(5);
    await reportForCanary(world, ["succeeded"], { reason: "NothingToDo", firstHeartbeat: FIRST_HEARTBEAT });
    await world.run(320);
    assertEquals(await progress(world), isUndone ? FAILED : "AllSucceeded, 2 released");
  }
});

for (const result of [UNDECIDED, REJECTED_PACKAGES]) {
  Deno.test(`a canary with ${result.reason} spares its schedule only if its deployment recovers`, async () => {
    for (const recovers of [true, false]) {
      await using world = await shop();
      await applySchedule(world);
      await nextTick(world);
      while (!world.canary.isRebooting) await world.tick();
      await reportForCanary(world, REBOOTED, result);
      world.canary.isUnhealthy = true;
      await world.run(90);
      assertEquals(await progress(world), "CanariesReleased, 1 released");
      world.canary.isUnhealthy = !recovers;
      await world.run(240);
      assertEquals([await progress(world), await isStopped(world)], [FAILED, !recovers]);
    }
  });
}

Deno.test("a canary with rejected packages does not count as patched, and its next success patches all", async () => {
  await using world = await shop({ hasDeployment: false });
  const isPatched = async () => (await world.store.get("Device", "canary"))?.status?.systemUpgradedAt !== undefined;
  await applySchedule(world);
  world.canary.hasNetwork = false;
  await nextTick(world);
  await reportForCanary(world, REBOOTED, REJECTED_PACKAGES);
  await world.run(320);
  assertEquals([await progress(world), await isPatched()], [FAILED, false]);
  await nextTick(world);
  await reportForCanary(world, ["succeeded"], { reason: "NothingToDo", firstHeartbeat: FIRST_HEARTBEAT });
  await world.run(320);
  assertEquals([await progress(world), await isPatched()], ["AllSucceeded, 2 released", true]);
});

Deno.test("a held canary succeeds, but stops its task and says why while its undone version is offered", async () => {
  await using world = await shop({ hasDeployment: false });
  await applySchedule(world);
  world.canary.hasNetwork = false;
  await nextTick(world);
  await reportForCanary(world, ["succeeded"], held(true));
  await world.run(320);
  const stopped = await latestTask(world);
  assertEquals([stopped.status?.succeeded, stopped.status?.failed], [1, 0]);
  assertMatch(stopped.status?.lastError ?? "", /^canary: this canary has undone settings 7, and despite apt-mark hold/);
  assertMatch(taskAdvice(stopped)[0]?.problem ?? "", /has undone the settings that your repository offers/);
  await nextTick(world);
  await reportForCanary(world, ["succeeded"], held(false));
  await world.run(320);
  assertEquals(await progress(world), "AllSucceeded, 2 released");
});
