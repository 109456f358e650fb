/** The invariants of a run, and its timers, through the whole controller. */
import { assert, assertEquals, assertMatch, assertNotEquals, assertObjectMatch } from "@std/assert";
import { BUCKETS, runKey, systemUpgradeKey } from "../../contracts/buckets.ts";
import { REBOOT_V1, UNKNOWN_BOOT } from "../../contracts/updater/reboot.ts";
import { APT_FULL_UPGRADE_V1 } from "../../contracts/updater/system_upgrade.ts";
import { REBOOT_OVERDUE_MS } from "../../fleet/liveness/ordered_reboot.ts";
import { bytesOf } from "../../testing/bytes.ts";
import { RUN_NAME, SETTLE_S, TaskWorld } from "../../testing/operator/task_world.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { scriptedGroups } from "../../testing/scripted/scripted_groups.ts";

const ONE_MINUTE_RUN = runSpec({ deadlineSeconds: 60 });
const REBOOT_RUN = { allowedGroups: ["edge"], targetSelector: {}, deadlineSeconds: 900, rebootV1: {} };

async function readIntent(world: TaskWorld, deviceId: string): Promise<Record<string, unknown>> {
  const entry = await (await world.bucket(BUCKETS.systemUpgradeIntent)).get(systemUpgradeKey(deviceId, world.runId));
  assert(entry !== null, `${deviceId} has no intent`);
  return JSON.parse(new TextDecoder().decode(entry.value));
}

function putOnHold(world: TaskWorld, deviceId: string, seconds: number): Promise<void> {
  const until = new Date(world.clock.nowMs() + seconds * 1_000).toISOString();
  return world.editDevice(deviceId, { hold: { reason: "new disk", until } });
}

Deno.test("invariant: a run's UID identifies one plan and one operation, although its name is used again", async () => {
  await using world = await TaskWorld.open(["c1", "d1"]);
  await world.createRun();
  const { runId } = world;
  const intent = await readIntent(world, "c1");
  const { expiresAt } = await world.status() ?? {};
  assertObjectMatch(intent, { attemptId: runId, runId, operation: APT_FULL_UPGRADE_V1, expiresAt });
  await world.addDevice("d2");
  await world.restart();
  await world.report("c1", "succeeded");
  assertEquals(await world.intents(), ["d1"]);
  assertEquals(await readIntent(world, "d1"), { ...intent, deviceId: "d1" });

  await world.deleteRun();
  await world.createRun(REBOOT_RUN);
  assertNotEquals(world.runId, runId);
  await world.assertStatus({ targets: 3, released: 1, succeeded: 0 });
  assertObjectMatch(await readIntent(world, "c1"), { attemptId: world.runId, operation: REBOOT_V1 });
});

for (const damage of ["malformed", "deleted"]) {
  Deno.test(`invariant: a run whose plan is ${damage} fails, and is never planned again`, async () => {
    await using world = await TaskWorld.open(["d1"]);
    await world.createRun();
    const plans = await world.bucket(BUCKETS.taskPlan);
    if (damage === "deleted") await plans.delete(runKey(world.runId));
    else await plans.put(runKey(world.runId), bytesOf({}));
    await world.restart();
    // The plan may only be missing from a replica that lags.
    await world.assertStatus({ phase: "Running" });
    await world.advanceS(SETTLE_S);
    await world.assertStatus({ phase: "Failed", reason: "PlanLost", targets: 1, released: 1 });
  });
}

Deno.test("invariant: the canaries are frozen with the plan, although labels change and the operator restarts", async () => {
  await using world = await TaskWorld.open(["c1", "c2", "d1"]);
  await world.createRun();
  await world.editDevice("c2", {}, {});
  await world.editDevice("d1", {}, { canary: "true" });
  await world.restart();
  await world.report("c1", "succeeded");
  assertEquals(await world.intents(), ["c2"]);
  await world.report("c2", "succeeded");
  assertEquals(await world.intents(), ["d1"]);
  await world.report("d1", "succeeded");
  await world.assertStatus({ phase: "Complete", targets: 3, canaries: 2 });
});

Deno.test("invariant: a device that is revoked before its release fails the run, and is not replaced", async () => {
  await using world = await TaskWorld.open(["c1", "d1", "d2"]);
  await world.createRun();
  await world.editDevice("d2", { groups: ["core"] });
  await world.addDevice("d3");
  await world.report("c1", "succeeded");
  const lastError = "d2: lost its authorization before it was sent the task";
  await world.assertStatus({ phase: "Failed", reason: "TargetRevoked", lastError });
  await world.assertStatus({ targets: 3, released: 1, succeeded: 1 });
  assertEquals(await world.intents(), []);
});

Deno.test("invariant: a device gets its attempt only once, even if its result is lost", async () => {
  await using world = await TaskWorld.open(["d1", "d2"]);
  await world.createRun();
  await world.report("d1", "succeeded");
  await (await world.bucket(BUCKETS.systemUpgradeStatus)).delete(systemUpgradeKey("d1", world.runId));
  await world.restart();
  assertEquals(await world.intents(), ["d2"]);
  await world.assertStatus({ phase: "Running", released: 2 });
});

Deno.test("invariant: a run that has ended never advances, although its late canary succeeds", async () => {
  await using world = await TaskWorld.open(["c1", "d1"]);
  await world.createRun(ONE_MINUTE_RUN);
  await world.report("c1", "rebooting");
  await world.advanceS(63);
  await world.assertStatus({ phase: "Failed", reason: "CanaryTimedOut", released: 1, failed: 1 });
  const ended = await world.store.get("TaskRun", RUN_NAME);
  assertMatch(ended?.status?.lastError ?? "", /1 of 1 canaries had not succeeded by the deadline: c1$/);
  await world.report("c1", "succeeded");
  await world.restart();
  assertEquals(await world.store.get("TaskRun", RUN_NAME), ended);
  assertEquals(await world.intents(), []);
});

Deno.test("invariant: a restart repeats no finished attempt, and counts the results that arrived meanwhile", async () => {
  await using world = await TaskWorld.open(["d1", "d2", "d3"]);
  await world.createRun();
  await world.report("d1", "succeeded");
  await world.stop();
  await world.report("d2", "failed");
  await world.restart();
  assertEquals(await world.intents(), ["d3"]);
  await world.assertStatus({ phase: "Running", released: 3, succeeded: 1, failed: 1 });
  await world.report("d3", "succeeded");
  await world.assertStatus({ phase: "Failed", reason: "DevicesFailed", succeeded: 2, failed: 1 });
});

Deno.test("invariant: a run's status does not grow with the fleet", async () => {
  async function statusLengths(targets: number): Promise<number[]> {
    const ids = Array.from({ length: targets }, (_, index) => `d${100 + index}`);
    await using world = await TaskWorld.open(ids);
    await world.createRun(ONE_MINUTE_RUN);
    for (const id of ids.slice(0, targets / 2)) await world.report(id, "failed");
    const running = await world.status();
    await world.advanceS(63);
    await world.assertStatus({ reason: "DeadlineExceeded", released: targets, failed: targets });
    // Only the digits of the counts may grow.
    return [running, await world.status()].map((status) => JSON.stringify(status).replaceAll(/\d/g, "").length);
  }
  assertEquals(await statusLengths(140), await statusLengths(30));
});

Deno.test("a result that names another run, attempt or device does not count", async () => {
  await using world = await TaskWorld.open(["d1"]);
  await world.createRun();
  const otherId = crypto.randomUUID();
  for (const mismatch of [{ runId: otherId }, { attemptId: otherId }, { deviceId: "d2" }]) {
    await world.report("d1", "succeeded", mismatch);
    await world.assertStatus({ phase: "Running", succeeded: 0 });
  }
});

Deno.test("a failing group source retries planning, and never gives NoTargets", async () => {
  let isAway = true;
  const groups = scriptedGroups(() =>
    isAway ? Promise.reject(new Error("the directory is away")) : Promise.resolve(["edge"])
  );
  await using world = await TaskWorld.open(["d1"], { groups });
  await world.createRun();
  const lastError = "Cannot determine the groups of d1: the directory is away";
  await world.assertStatus({ phase: "Planning", reason: "WaitingForGroups", lastError });
  isAway = false;
  await world.advanceS(1);
  assertEquals(await world.intents(), ["d1"]);
});

Deno.test("planning waits only a limited time for an updater that has not reported", async () => {
  await using world = await TaskWorld.open(["d1", "d2"]);
  await world.publishInfo("d2", { updater: undefined });
  await world.createRun();
  await world.advanceS(SETTLE_S - 1);
  await world.assertStatus({ phase: "Planning" });
  await world.advanceS(2);
  await world.assertStatus({ phase: "Running", targets: 1, incapable: 1 });
});

Deno.test("a run that is not planned before its deadline fails, and freezes nothing", async () => {
  await using world = await TaskWorld.open(["d1"]);
  await world.stop();
  await world.createRun(ONE_MINUTE_RUN);
  await world.advanceS(60);
  await world.restart();
  await world.assertStatus({ phase: "Failed", reason: "DeadlineExceeded" });
  assertEquals(await (await world.bucket(BUCKETS.taskPlan)).get(runKey(world.runId)), null);
});

Deno.test("a run that misses its deadline names the devices that were offline", async () => {
  await using world = await TaskWorld.open(["away", "d1"]);
  await world.createRun(ONE_MINUTE_RUN);
  await world.report("d1", "failed");
  await world.advanceS(63);
  await world.assertStatus({ phase: "Failed", reason: "DeadlineExceeded" });
  assertMatch((await world.status())?.lastError ?? "", /^1 offline at the deadline: away; d1: /);
});

Deno.test("a reboot's intent names the boot that the device is in at its release, if that is known", async () => {
  await using world = await TaskWorld.open(["c1", "d1", "d2"]);
  await world.createRun(REBOOT_RUN);
  const bootId = crypto.randomUUID();
  await world.publishInfo("d1", { bootId });
  await (await world.bucket(BUCKETS.deviceInfo)).delete("d2");
  await world.report("c1", "succeeded");
  assertObjectMatch(await readIntent(world, "d1"), { bootId });
  assertObjectMatch(await readIntent(world, "d2"), { bootId: UNKNOWN_BOOT });
});

Deno.test("a run that waits for a device on hold fails at its deadline, without any event", async () => {
  await using world = await TaskWorld.open(["c1", "d1"]);
  await world.createRun(ONE_MINUTE_RUN);
  await putOnHold(world, "d1", 3_600);
  await world.report("c1", "succeeded");
  await world.advanceS(59);
  await world.assertStatus({ phase: "Running", released: 1 });
  await world.advanceS(4);
  await world.assertStatus({ phase: "Failed", reason: "DeadlineExceeded", released: 1 });
});

Deno.test("each device on hold gets its intent when its own hold expires, without any event", async () => {
  await using world = await TaskWorld.open(["c1", "d1", "d2", "d3"]);
  await world.createRun();
  await putOnHold(world, "d1", 40);
  await putOnHold(world, "d2", 20);
  await world.report("c1", "succeeded");
  assertEquals(await world.intents(), ["d3"]);
  await world.advanceS(21);
  assertEquals(await world.intents(), ["d2", "d3"]);
  await world.advanceS(20);
  assertEquals(await world.intents(), ["d1", "d2", "d3"]);
});

Deno.test("a restarted operator withdraws the unaccepted intents of devices that are now retired or on hold", async () => {
  await using world = await TaskWorld.open(["d1", "d2", "d3", "d4"]);
  await world.createRun();
  await world.report("d3", "upgrading");
  await world.stop();
  await world.editDevice("d1", { retired: { at: new Date(world.clock.nowMs()).toISOString() } });
  for (const id of ["d2", "d3"]) await putOnHold(world, id, 60);
  await world.restart();
  assertEquals(await world.intents(), ["d3", "d4"]);
});

Deno.test("a resync ends a run whose deadline the clock has stepped over", async () => {
  await using world = await TaskWorld.open(["d1"]);
  await world.createRun();
  await world.advanceS(1);
  world.clock.setNowMs(world.clock.nowMs() + 2 * 3_600_000);
  world.tasks.resync();
  await world.advanceS(1);
  await world.assertStatus({ phase: "Failed", reason: "DeadlineExceeded" });
});

Deno.test("an offline canary counts as absent, but one that reboots only counts once it is overdue", async () => {
  await using world = await TaskWorld.open(["c1", "c2", "d1"]);
  await world.createRun();
  const nowMs = world.clock.nowMs();
  await world.report("c1", "rebooting");
  const { runId, tasks } = world;
  assertEquals(tasks.absentCanaries(runId, nowMs), 1);
  assertEquals(tasks.countOverdueReboots(runId, nowMs + REBOOT_OVERDUE_MS - 1_000), 0);
  assertEquals(tasks.countOverdueReboots(runId, nowMs + REBOOT_OVERDUE_MS + 1_000), 1);
});

Deno.test("a reboot that outlasts its run counts as overdue for 12 hours, or until the device is back", async () => {
  await using world = await TaskWorld.open(["d1", "d2"]);
  await world.createRun();
  const nowMs = world.clock.nowMs();
  for (const id of ["d1", "d2"]) await world.report(id, "rebooting");
  await world.advanceS(2 * 3_600);
  await world.assertStatus({ phase: "Failed", reason: "DeadlineExceeded" });
  const overdueAfter = (minutes: number) => world.tasks.countOverdueReboots(world.runId, nowMs + minutes * 60_000);
  assertEquals([19, 21, 719, 721].map(overdueAfter), [0, 2, 2, 0]);
  await world.report("d1", "succeeded");
  assertEquals(overdueAfter(121), 1);
});
