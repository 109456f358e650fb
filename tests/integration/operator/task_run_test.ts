import { assert, assertEquals } from "@std/assert";
import { taskAdvice } from "../../../fleet/tasks/kind.ts";
import { BUCKETS } from "../../../contracts/buckets.ts";
import type { SystemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import { SkippingClock } from "../../../testing/fakes/skipping_clock.ts";
import { testOnNats } from "../../../testing/operator/brokers.ts";
import { FleetTasks } from "../../../testing/operator/fleet_tasks.ts";
import { FIRST_HEARTBEAT, type SystemScript, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

function testTasks(name: string, body: (tasks: FleetTasks) => Promise<void>): void {
  testOnNats(`tasks: ${name}`, async (world) => {
    const tasks = new FleetTasks(world);
    try {
      await body(tasks);
    } finally {
      await tasks.close();
    }
  });
}

const passed = Promise.resolve();
/** Holds a device back before its success. */
const before = (gate: Promise<void>) => ({ gate: (phase: string) => phase === "succeeded" ? gate : passed });

/** Waits until a device has said that it has accepted its attempt. */
async function accepted({ world }: FleetTasks, deviceId: string, runId: string): Promise<void> {
  const statuses = await world.bus.bucket(BUCKETS.systemUpgradeStatus);
  await waitUntil(`${deviceId} to accept`, async () => await statuses.get(`${deviceId}.${runId}`) !== null);
}

testTasks("a run on three devices is complete when each has sent its heartbeat", async (tasks) => {
  await tasks.world.operator();
  await tasks.devices(["d1", "d2", "d3"]);
  const { metadata: { uid } } = await tasks.create("upgrade");
  const { status } = await tasks.until("upgrade", { phase: "Complete" });
  assert(status !== undefined);
  const { canaries, failed, reason, released, succeeded, targets } = status;
  assertEquals([reason, targets, canaries, released, succeeded, failed], ["AllSucceeded", 3, 0, 3, 3, 0]);
  assert(status.startedAt !== undefined && status.completedAt !== undefined && status.expiresAt !== undefined);
  assertEquals(status.conditions?.map(({ type, status }) => `${type}=${status}`), ["Accepted=True", "Complete=True"]);
  await tasks.untilIntents(uid, []);
  const record = await tasks.history(uid);
  assertEquals([record.name, record.phase, record.succeeded, record.lateFailed], ["upgrade", "Complete", 3, 0]);
  assertEquals(tasks.written.map(({ deviceId }) => deviceId).sort(), ["d1", "d2", "d3"]);
});

testTasks("canaries go first, and the others only when every canary has sent its heartbeat", async (tasks) => {
  await tasks.world.operator();
  const gate = Promise.withResolvers<void>();
  await tasks.devices(["c1", "c2", "d1", "d2"], before(gate.promise), 2);
  const { metadata: { uid } } = await tasks.create("upgrade");
  await tasks.until("upgrade", { phase: "Running", reason: "CanariesReleased", released: 2, targets: 4, canaries: 2 });
  await tasks.untilIntents(uid, ["c1", "c2"]);
  gate.resolve();
  await tasks.until("upgrade", { phase: "Complete", succeeded: 4, released: 4 });
  const order = tasks.written.map(({ deviceId }) => deviceId);
  assertEquals([order.slice(0, 2).sort(), order.slice(2).sort()], [["c1", "c2"], ["d1", "d2"]]);
});

testTasks("a failed canary fails the run at once, and unaccepted intents are withdrawn", async (tasks) => {
  await tasks.world.operator();
  const gate = Promise.withResolvers<void>();
  const failing: SystemScript = {
    outcome: () => "failed",
    gate: (phase) => phase === "failed" ? gate.promise : passed,
  };
  await tasks.devices(["c1"], failing, 1);
  await tasks.devices(["c2"], { outcome: () => "ignored" }, 1);
  await tasks.devices(["c3"], { outcome: () => "hang" }, 1);
  await tasks.devices(["d1"]);
  const { metadata: { uid } } = await tasks.create("upgrade");
  await accepted(tasks, "c3", uid);
  gate.resolve();
  const { status } = await tasks.until("upgrade", { phase: "Failed", reason: "CanaryFailed" });
  assertEquals(status?.lastError, "c1: IndexRefreshFailed: the mirror is away");
  await tasks.untilIntents(uid, ["c3"]);
  assert(!tasks.written.some(({ deviceId }) => deviceId === "d1"));
  // Its end comes too late: it is removed, recorded, and changes nothing.
  const attempt = { attemptId: uid, runId: uid, deviceId: "c3" };
  await tasks.systems.get("c3")?.publish(systemStatus(attempt, "succeeded", { firstHeartbeat: FIRST_HEARTBEAT }));
  await tasks.untilIntents(uid, []);
  const record = await tasks.history(uid, ({ lateSucceeded }) => lateSucceeded === 1);
  assertEquals([record.phase, record.reason, record.succeeded, record.failed], ["Failed", "CanaryFailed", 0, 1]);
  const after = await tasks.world.store.get("TaskRun", "upgrade");
  assertEquals([after?.status?.phase, after?.status?.succeeded], ["Failed", 0]);
});

/** Starts a run, whose canary reports that it has upgraded without one of its sources. */
async function runWithSkippedSource(tasks: FleetTasks, proof: Partial<SystemUpgradeStatus>): Promise<void> {
  await tasks.world.operator();
  await tasks.devices(["c1"], { outcome: () => "hang" }, 1);
  await tasks.devices(["d1"]);
  const { metadata: { uid } } = await tasks.create("upgrade");
  await accepted(tasks, "c1", uid);
  const end = { reason: "SourcesSkipped", error: "upgraded without http://deb.example old (gone)", ...proof };
  await tasks.systems.get("c1")?.publish(systemStatus({ attemptId: uid, runId: uid, deviceId: "c1" }, "failed", end));
}

testTasks(
  "a canary that has skipped a source lets the others start, but fails the run and is not patched",
  async (tasks) => {
    await runWithSkippedSource(tasks, { firstHeartbeat: FIRST_HEARTBEAT });
    const { status } = await tasks.until("upgrade", { phase: "Failed" });
    assertEquals([status?.reason, status?.succeeded, status?.failed], ["DevicesFailed", 1, 1]);
    assertEquals(status?.lastError, "c1: SourcesSkipped: upgraded without http://deb.example old (gone)");
    const patchedAt = async (id: string) => (await tasks.world.store.get("Device", id))?.status?.systemUpgradedAt;
    await waitUntil("the other device to count as patched", async () => await patchedAt("d1") !== undefined);
    assertEquals(await patchedAt("c1"), undefined);
  },
);

testTasks(
  "a canary that has skipped a source stops the run if its agent is too old to add a heartbeat",
  async (tasks) => {
    await runWithSkippedSource(tasks, {});
    const { status } = await tasks.until("upgrade", { phase: "Failed" });
    assertEquals([status?.reason, status?.released], ["CanaryFailed", 1]);
  },
);

testTasks("a run with no capable device fails as NoTargets, with the number that matched", async (tasks) => {
  await tasks.world.operator();
  tasks.world.device("d1", { capabilities: ["https"] });
  await tasks.world.groups("d1", ["edge"]);
  await tasks.create("upgrade");
  const { status } = await tasks.until("upgrade", { phase: "Failed", reason: "NoTargets" });
  assertEquals([status?.targets, status?.incapable], [0, 1]);
  assertEquals(
    status?.lastError,
    "no matching device had the capability AptFullUpgradeV1; left out: d1 (CannotUpgradeSystem)",
  );
  await tasks.create("elsewhere", { allowedGroups: ["core"] });
  const elsewhere = await tasks.until("elsewhere", { phase: "Failed", reason: "NoTargets" });
  assertEquals(elsewhere.status?.lastError, "no device matches allowedGroups and targetSelector");
  assertEquals(taskAdvice(elsewhere).map(({ problem }) => problem), [
    "When the task was planned, no device matched it",
  ]);
  await tasks.create("expressions", { targetSelector: { matchExpressions: [] } });
  const expressions = await tasks.until("expressions", { phase: "Failed", reason: "NoTargets" });
  assertEquals(expressions.status?.conditions?.[0]?.reason, "MatchExpressionsUnsupported");
});

testTasks("a run stops before any release if one of two canaries has an incapable updater", async (tasks) => {
  await tasks.world.operator();
  await tasks.devices(["c1", "d1"], {}, 1);
  tasks.world.device("old", { capabilities: ["https"] });
  await tasks.world.groups("old", ["edge"], { canary: "true" });
  await tasks.world.untilDevice("old", ({ capabilities }) => capabilities !== undefined);
  const { metadata: { uid } } = await tasks.create("upgrade");
  const { status } = await tasks.until("upgrade", { phase: "Failed", reason: "CanaryIncapable" });
  assertEquals([status?.released, status?.incapable, await tasks.intents(uid)], [0, 1, []]);
  assertEquals(status?.lastError, "canaries that cannot be upgraded: old (CannotUpgradeSystem)");
});

testTasks("late and missing devices fail at the deadline, as does one without a heartbeat", async (tasks) => {
  await tasks.world.operator();
  await tasks.devices(["d1"]);
  await tasks.devices(["d2"], { outcome: () => "hang" });
  await tasks.devices(["d3"], { outcome: () => "silent" });
  await tasks.devices(["d4"], { outcome: () => "ignored" });
  // A result is late by the server's clock, which cannot skip.
  const { metadata: { uid } } = await tasks.create("upgrade", { deadlineSeconds: 60 }, 40_000);
  await tasks.until("upgrade", { phase: "Running", released: 4, succeeded: 1 });
  const { status } = await tasks.until("upgrade", { phase: "Failed", reason: "DeadlineExceeded" }, 40_000);
  assertEquals([status?.succeeded, status?.failed, status?.lastError], [1, 3, "3 of 4 targets were late or missing"]);
  assert(Date.parse(status?.completedAt ?? "") >= Date.parse(status?.expiresAt ?? ""));
  // Those that have accepted it keep their intents to the end, which comes too late for the run.
  await tasks.untilIntents(uid, ["d2", "d3"]);
  const attempt = { attemptId: uid, runId: uid, deviceId: "d3" };
  await tasks.systems.get("d3")?.publish(systemStatus(attempt, "succeeded", { firstHeartbeat: FIRST_HEARTBEAT }));
  await tasks.systems.get("d2")?.publish(systemStatus({ ...attempt, deviceId: "d2" }, "failed"));
  await tasks.untilIntents(uid, []);
  const record = await tasks.history(uid, ({ lateFailed, lateSucceeded }) => lateFailed + lateSucceeded === 2);
  assertEquals([record.lateSucceeded, record.lateFailed, record.failed], [1, 1, 3]);
  assertEquals(record.reasons, [{ reason: "NoResultInTime", devices: 3 }]);
  assertEquals(record.failedDevices, ["d2", "d3", "d4"]);
  assertEquals((await tasks.world.store.get("TaskRun", "upgrade"))?.status, status);
});

testTasks("a canary that is late fails the run, and the others are never released", async (tasks) => {
  const clock = new SkippingClock();
  await tasks.world.operator({ clock });
  await tasks.devices(["c1"], { outcome: () => "silent" }, 1);
  await tasks.devices(["d1"]);
  const { metadata: { uid } } = await tasks.create("upgrade", { deadlineSeconds: 60 });
  await tasks.until("upgrade", { phase: "Running", released: 1 });
  await accepted(tasks, "c1", uid);
  clock.skip(60_000);
  const { status } = await tasks.until("upgrade", { phase: "Failed", reason: "CanaryTimedOut" }, 40_000);
  assertEquals([status?.released, status?.failed, status?.lastError], [
    1,
    1,
    "1 of 1 canaries had not succeeded by the deadline: c1",
  ]);
  assertEquals(tasks.written.map(({ deviceId }) => deviceId), ["c1"]);
});

testTasks("a deleted run is withdrawn from devices that have not accepted it", async (tasks) => {
  await tasks.world.operator();
  await tasks.devices(["d1"], { outcome: () => "hang" });
  await tasks.devices(["d2"], { outcome: () => "ignored" });
  const { metadata: { uid } } = await tasks.create("upgrade");
  await tasks.until("upgrade", { phase: "Running", released: 2 });
  await accepted(tasks, "d1", uid);
  await tasks.world.store.delete("TaskRun", "upgrade");
  await tasks.untilIntents(uid, ["d1"]);
  await tasks.systems.get("d1")?.publish(systemStatus({ attemptId: uid, runId: uid, deviceId: "d1" }, "failed"));
  await tasks.untilIntents(uid, []);
  const { failed, lateFailed } = await tasks.history(uid, (record) => record.lateFailed > 0);
  assertEquals([failed, lateFailed], [0, 1]);
});
