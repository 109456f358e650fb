import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS, planChunkKey, runKey, systemUpgradeKey } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { SystemUpgradePhase, SystemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import type { TaskRunSpec, TaskRunStatus } from "../../../contracts/tasks/task_run.ts";
import { leftOutDocuments, planDocuments } from "../../../fleet/tasks/plan.ts";
import { assertGolden } from "../../../testing/assert/golden.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import {
  ago,
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleHeartbeat,
} from "../../../testing/fleetctl/memory_fleet.ts";
import { historyRecord } from "../../../testing/samples/task_documents.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../../testing/scripted/scripted_system.ts";
import { previewRun } from "../../changes/task_preview.ts";
import { applyCommand, readManifests } from "../resources/apply.ts";
import { describeCommand } from "../resources/describe.ts";
import { getCommand } from "../resources/get.ts";
import { taskDevicesCommand, taskHistoryCommand, taskRunCommand } from "./task.ts";

const CAPABLE = ["https", "AptFullUpgradeV1"];
const SPEC = runSpec({ targetSelector: { matchLabels: { site: "lab" } }, deadlineSeconds: 21_600 });

/** One device for each category of the preview. */
async function sampleFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const lab = { site: "lab" };
  const capable = (liveness: "Online" | "Stale" = "Online") => sampleDeviceStatus({ capabilities: CAPABLE, liveness });
  await fleet.device("device-1", ["edge"], capable(), { ...lab, canary: "true" });
  await fleet.device("device-2", ["edge"], capable(), lab);
  await fleet.device("device-3", ["edge"], capable("Stale"), lab);
  await fleet.device("device-4", ["edge"], sampleDeviceStatus(), lab);
  await fleet.device("device-5", ["core"], capable(), lab);
  await fleet.device("device-6", ["edge"], capable(), { site: "bern" });
  return fleet;
}

const STATUS: TaskRunStatus = {
  phase: "Failed",
  reason: "DeadlineExceeded",
  targets: 3,
  canaries: 1,
  released: 3,
  succeeded: 1,
  failed: 2,
  incapable: 1,
  startedAt: ago(7_200_000),
  expiresAt: ago(600_000),
  completedAt: ago(598_000),
  lastError: "device-2: DiskFull: /boot has 12 MiB free, 64 MiB are needed",
  conditions: [{
    type: "Complete",
    status: "False",
    reason: "DeadlineExceeded",
    message: "1 of 3 targets succeeded, 2 failed, 0 not released",
    lastTransitionTime: ago(598_000),
    observedGeneration: 1,
  }],
  observedGeneration: 1,
};

/** The same fleet, with a run that has ended: one device is done, one failed, and one was late. */
async function fleetAfterRun(): Promise<{ fleet: MemoryFleet; uid: string }> {
  const fleet = await sampleFleet();
  const created = await fleet.store.create("TaskRun", { name: "upgrade-lab", labels: {}, spec: SPEC });
  assert(created.ok);
  const { resourceVersion, uid } = created.resource.metadata;
  await fleet.store.replaceStatus("TaskRun", "upgrade-lab", STATUS, resourceVersion);
  const { chunks: [chunk], manifest } = planDocuments({
    run: created.resource,
    nonce: "8e3f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d",
    targets: { canaries: ["device-1"], others: ["device-2", "device-3"], incapable: 1 },
    createdAtMs: FLEET_NOW_MS - 7_200_000,
    expiresAtMs: FLEET_NOW_MS - 600_000,
  });
  assert(chunk !== undefined);
  const plans = await fleet.bus.bucket(BUCKETS.taskPlan);
  await plans.put(planChunkKey(uid, manifest.nonce, 0), chunk.bytes);
  await plans.put(runKey(uid), new TextEncoder().encode(JSON.stringify(manifest)));
  const say = async (
    id: string,
    phase: SystemUpgradePhase,
    agoMs: number,
    changes: Partial<SystemUpgradeStatus> = {},
  ) => {
    const status = systemStatus({ attemptId: uid, runId: uid, deviceId: id }, phase, {
      updatedAt: ago(agoMs),
      ...changes,
    });
    await fleet.reportAt(BUCKETS.systemUpgradeStatus, systemUpgradeKey(id, uid), status, agoMs);
  };
  const names = (count: number) => ({ count, names: [] });
  await say("device-1", "succeeded", 3_600_000, {
    firstHeartbeat: FIRST_HEARTBEAT,
    summary: { upgraded: names(41), removed: names(0), kept: names(2), bootIdBefore: "a", bootIdAfter: "b" },
  });
  await say("device-2", "failed", 5_400_000, { reason: "DiskFull", error: "/boot has 12 MiB free, 64 MiB are needed" });
  await say("device-3", "upgrading", 900_000, { summary: { bootRisk: "no fallback" } });
  await fleet.reportAt(BUCKETS.systemUpgradeIntent, systemUpgradeKey("device-3", uid), {}, 7_000_000);
  await fleet.report(BUCKETS.deviceHeartbeat, "device-1", sampleHeartbeat("device-1"), 12_000);
  return { fleet, uid };
}

async function run(fleet: MemoryFleet, changes: Record<string, unknown> = {}, answer: boolean | null = null) {
  const terminal = new MemoryTerminal();
  terminal.answer = answer;
  const invocation = {
    name: "upgrade-lab",
    spec: SPEC as TaskRunSpec,
    dryRun: false,
    yes: false,
    output: "table",
    ...changes,
  } as Parameters<typeof taskRunCommand>[0];
  const code = await taskRunCommand(invocation, { fleet: fleet.access, terminal });
  return { code, terminal };
}

Deno.test("task run --dry-run shows targets, canaries, and offline and left-out devices", async () => {
  const fleet = await sampleFleet();
  const { terminal } = await run(fleet, { dryRun: true });
  await assertGolden("fleetctl/task_run_dry_run.txt", terminal.stdout);
  assertEquals(await fleet.store.list("TaskRun"), []);
  const json = await run(fleet, { dryRun: true, output: "json" });
  const { canaries, created, incapable, offline, targets, unauthorized } = JSON.parse(json.terminal.stdout);
  assertEquals({ canaries, created, incapable, offline, targets, unauthorized }, {
    canaries: 1,
    created: false,
    incapable: 1,
    offline: 1,
    targets: 3,
    unauthorized: 1,
  });
});

Deno.test("task run warns when there are no canaries or no targets", async () => {
  const fleet = await sampleFleet();
  const without = await run(fleet, {
    dryRun: true,
    spec: runSpec({ targetSelector: { matchLabels: { site: "bern" } } }),
  });
  assert(without.terminal.stdout.includes("NONE: no target is labeled canary=true"));
  for (const count of ["Offline:     none\n", " 0 unable to run system upgrades", " 0 not in an allowed group"]) {
    assert(without.terminal.stdout.includes(count), without.terminal.stdout);
  }
  await fleet.device("old-canary", ["edge"], sampleDeviceStatus(), { site: "bern", canary: "true" });
  const old = await run(fleet, { dryRun: true, spec: runSpec({ targetSelector: { matchLabels: { site: "bern" } } }) });
  assert(old.terminal.stdout.includes("The task would fail with CanaryIncapable"), old.terminal.stdout);
  assert(!old.terminal.stdout.includes("Canaries:"), old.terminal.stdout);
  const asked = await run(
    fleet,
    { name: "old", spec: runSpec({ targetSelector: { matchLabels: { site: "bern" } } }) },
    true,
  );
  assertEquals(asked.terminal.questions, ["The task is expected to fail with CanaryIncapable. Start it anyway?"]);
  const none = await run(fleet, { dryRun: true, spec: runSpec({ allowedGroups: ["nobody"] }) });
  assert(none.terminal.stdout.includes("Targets:     none"));
  assert(none.terminal.stdout.includes("The task would fail with NoTargets"));
});

Deno.test("task run confirms for several devices, accepts --yes, and refuses if it cannot prompt", async () => {
  const fleet = await sampleFleet();
  assertEquals((await assertRejects(() => run(fleet, {}, false), FleetError)).code, "E_NOT_CONFIRMED");
  const alone = await assertRejects(() => run(fleet, {}, null), FleetError);
  assertEquals([alone.code, alone.message], [
    "E_USAGE",
    "Cannot start a task on 3 devices without confirmation: use a terminal, or pass --yes",
  ]);
  assertEquals(await fleet.store.list("TaskRun"), []);
  const asked = await run(fleet, {}, true);
  assertEquals(asked.terminal.questions, ["Upgrade and reboot 3 devices?"]);
  assert(asked.terminal.stdout.endsWith("taskrun/upgrade-lab created\n"));
  assertEquals((await fleet.store.get("TaskRun", "upgrade-lab"))?.spec, SPEC);
  const yes = await run(fleet, { name: "second", yes: true });
  assertEquals([yes.code, yes.terminal.questions], [0, []]);
  const one = await run(fleet, { name: "third", spec: runSpec({ targetSelector: { matchLabels: { site: "bern" } } }) });
  assertEquals(one.terminal.questions, []);
  const taken = await assertRejects(() => run(fleet, { yes: true }), FleetError);
  assertEquals(taken.code, "E_CONFLICT");
  assert(taken.message.includes("a task runs only once"));
});

const RUN_FILE = (name: string, spec: TaskRunSpec) =>
  JSON.stringify({ apiVersion: "fleet.nationtech.io/v1alpha1", kind: "TaskRun", metadata: { name }, spec });

async function apply(
  fleet: MemoryFleet,
  documents: readonly string[],
  { answer = null, ...changes }: { answer?: boolean | null; yes?: boolean; output?: "table" | "json" } = {},
) {
  const terminal = new MemoryTerminal();
  terminal.answer = answer;
  const bytes = new TextEncoder().encode(documents.join("\n---\n"));
  const inputs = await readManifests(["runs.yaml"], { terminal, readInput: () => Promise.resolve(bytes) });
  const files = ["runs.yaml"];
  const invocation = { files, dryRun: false, yes: false, output: "table", ...changes } as const;
  const code = await applyCommand({ ...invocation, inputs }, { fleet: fleet.access, terminal });
  return { code, terminal };
}

Deno.test("apply previews and confirms a new task before it applies anything", async () => {
  const fleet = await sampleFleet();
  // This comes first in the same file, and makes device-5 a target.
  const device = JSON.stringify({
    apiVersion: "fleet.nationtech.io/v1alpha1",
    kind: "Device",
    metadata: { name: "device-5", labels: { site: "lab" } },
    spec: { groups: ["edge"] },
  });
  const files = [device, RUN_FILE("upgrade-lab", SPEC)];
  assertEquals((await assertRejects(() => apply(fleet, files, { answer: false }), FleetError)).code, "E_NOT_CONFIRMED");
  const alone = await assertRejects(() => apply(fleet, files), FleetError);
  assertEquals([alone.code, alone.message], [
    "E_USAGE",
    "Cannot start a task on 4 devices without confirmation: use a terminal, or pass --yes",
  ]);
  assertEquals((await assertRejects(() => apply(fleet, files, { output: "json" }), FleetError)).code, "E_USAGE");
  assertEquals(await fleet.store.list("TaskRun"), []);
  assertEquals((await fleet.store.get("Device", "device-5"))?.spec.groups, ["core"]);
  const { terminal } = await apply(fleet, files, { answer: true });
  assertEquals(terminal.questions, ["Upgrade and reboot 4 devices?"]);
  assert(terminal.stdout.startsWith("taskrun/upgrade-lab\n  Targets:     4 devices (device-1,"), terminal.stdout);
  assert(terminal.stdout.endsWith("device/device-5 configured\ntaskrun/upgrade-lab created\n"), terminal.stdout);
  // The task exists now, so nothing would start.
  assertEquals((await apply(fleet, files)).terminal.stdout.split("\n")[0], "device/device-5 unchanged");
});

Deno.test("apply does not prompt with --yes or for one device, but counts two runs together", async () => {
  const fleet = await sampleFleet();
  const on = (id: string) => runSpec({ targetSelector: { matchLabels: { "device-id": id } } });
  const yes = await apply(fleet, [RUN_FILE("all", SPEC)], { yes: true });
  assertEquals([yes.code, yes.terminal.questions], [0, []]);
  assert(yes.terminal.stdout.includes("  Targets:     3 devices"), yes.terminal.stdout);
  const one = await apply(fleet, [RUN_FILE("one", on("device-1"))]);
  assertEquals(one.terminal.questions, []);
  assert(one.terminal.stdout.includes("  Targets:     1 device (device-1)"), one.terminal.stdout);
  const two = [RUN_FILE("again", on("device-1")), RUN_FILE("other", on("device-2"))];
  assertEquals((await apply(fleet, two, { answer: true })).terminal.questions, ["Upgrade and reboot 2 devices?"]);
  const none = await apply(fleet, [RUN_FILE("none", on("device-9"))], { answer: true });
  assertEquals(none.terminal.questions, ["The task is expected to fail with NoTargets. Start it anyway?"]);
});

Deno.test("previewRun() matches no device with matchExpressions", async () => {
  const fleet = await sampleFleet();
  const spec = runSpec({ targetSelector: { matchExpressions: [] } });
  const { targets, unauthorized } = previewRun(spec, await fleet.store.list("Device"));
  assertEquals([targets, unauthorized], [0, 0]);
});

Deno.test("describe shows that a selector that fails closed selects no device", async () => {
  const { fleet } = await fleetAfterRun();
  const spec = runSpec({ targetSelector: { matchExpressions: [] } });
  await fleet.store.create("TaskRun", { name: "expressions", labels: {}, spec });
  const terminal = new MemoryTerminal();
  const invocation = { kind: "TaskRun", names: ["expressions"], output: "table" } as const;
  await describeCommand(invocation, { fleet: fleet.access, terminal });
  assert(/Selector: +no device: matchExpressions is not supported/.test(terminal.stdout), terminal.stdout);
});

Deno.test("get and describe show a run's counts, error and next step", async () => {
  const { fleet } = await fleetAfterRun();
  const shown = new MemoryTerminal();
  const target = { kind: "TaskRun", names: [], selector: {}, output: "table" } as const;
  await getCommand({ ...target }, { fleet: fleet.access, terminal: shown });
  await assertGolden("fleetctl/get_tasks.txt", shown.stdout);
  const described = new MemoryTerminal();
  const invocation = { kind: "TaskRun", names: ["upgrade-lab"], output: "table" } as const;
  await describeCommand(invocation, { fleet: fleet.access, terminal: described });
  await assertGolden("fleetctl/describe_task.txt", described.stdout);
});

async function devices(fleet: MemoryFleet, phase: string, changes: Record<string, unknown> = {}) {
  const terminal = new MemoryTerminal();
  const invocation = { name: "upgrade-lab", phase, selector: {}, output: "name", ...changes };
  const code = await taskDevicesCommand(invocation as Parameters<typeof taskDevicesCommand>[0], {
    fleet: fleet.access,
    terminal,
  });
  return { code, out: terminal.stdout, err: terminal.stderr };
}

Deno.test("task devices lists the devices behind each count, and by reason", async () => {
  const { fleet } = await fleetAfterRun();
  const names = async (phase: string, changes = {}) =>
    (await devices(fleet, phase, changes)).out.replaceAll("device/device-", "").trim().split("\n").join();
  assertEquals(await names("canaries"), "1");
  assertEquals(await names("released"), "1,2,3");
  assertEquals(await names("succeeded"), "1");
  // After a missed deadline, unfinished devices count as failed.
  assertEquals(await names("failed"), "2,3");
  assertEquals(await names("failed", { reason: "DiskFull" }), "2");
  assertEquals(await names("running"), "3");
  assertEquals(await names("waiting"), "");
  assertEquals(await names("targets", { selector: { canary: "true" } }), "1");
  const { items } = JSON.parse((await devices(fleet, "running", { output: "json" })).out);
  assertEquals(items.map(({ device, hasIntent, state }: Record<string, unknown>) => [device, hasIntent, state]), [
    ["device-3", true, "running"],
  ]);
});

Deno.test("task devices lists left-out devices with their reasons, with or without a plan", async () => {
  const { fleet, uid } = await fleetAfterRun();
  // The operator that planned it wrote no list.
  assert((await devices(fleet, "targets", { output: "table" })).err.includes("1 device left out"));
  const plans = await fleet.bus.bucket(BUCKETS.taskPlan);
  const leaveOut = async (runId: string, isPlanned: boolean) => {
    const nonce = "8e3f4c1e-7d52-4a7e-9f5e-0d6f1a2b3c4d";
    const device = { id: "device-4", isCanary: false, reason: "UpdaterTooOld" };
    for (const { bytes, key } of leftOutDocuments({ runId, nonce, isPlanned }, [device])) await plans.put(key, bytes);
  };
  await leaveOut(uid, true);
  await assertGolden("fleetctl/task_devices.txt", (await devices(fleet, "targets", { output: "table" })).out);
  // Programs that ask for targets get them alone.
  assertEquals((await devices(fleet, "targets")).out, "device/device-1\ndevice/device-2\ndevice/device-3\n");
  assertEquals((await devices(fleet, "left-out")).out, "device/device-4\n");
  assertEquals((await devices(fleet, "left-out", { reason: "NoDeviceInfo" })).out, "");
  const { items } = JSON.parse((await devices(fleet, "left-out", { output: "json" })).out);
  const said = { reason: "UpdaterTooOld", hasIntent: false, status: null };
  assertEquals(items, [{ device: "device-4", canary: false, state: "left-out", ...said }]);

  const failed = await fleet.store.create("TaskRun", { name: "unplanned", labels: {}, spec: SPEC });
  assert(failed.ok);
  await leaveOut(failed.resource.metadata.uid, false);
  const { code, out } = await devices(fleet, "targets", { name: "unplanned", output: "table" });
  assert(code === 0 && /device-4 .* left-out .* UpdaterTooOld/.test(out), out);
});

async function history(fleet: MemoryFleet, names: string[] = [], output: "table" | "json" = "table") {
  const terminal = new MemoryTerminal();
  const code = await taskHistoryCommand({ names, output }, { fleet: fleet.access, terminal });
  return { code, out: terminal.stdout, err: terminal.stderr };
}

Deno.test("task history lists finished and deleted tasks, newest first", async () => {
  const fleet = await MemoryFleet.open();
  assertEquals(await history(fleet), { code: 0, out: "", err: "fleetctl: no task has finished yet\n" });
  const put = async (index: number, changes: Record<string, unknown>, agoMs: number) => {
    const runId = `00000000-0000-4000-8000-${String(index).padStart(12, "0")}`;
    const record = { ...historyRecord, ...changes, runId, completedAt: ago(agoMs) };
    await fleet.reportAt(BUCKETS.taskHistory, runKey(runId), record, agoMs);
  };
  await put(1, { name: "upgrade-may", lateSucceeded: 1 }, 30 * 86_400_000);
  const { lastError: _, ...well } = historyRecord;
  const done = { ...well, phase: "Complete", reason: "AllSucceeded", succeeded: 3, failed: 0, lastError: undefined };
  await put(2, { ...done, name: "upgrade-june" }, 7_200_000);
  const deleted = { phase: "Running", reason: "Deleted", succeeded: 1, failed: 0, lastError: undefined };
  await put(3, { ...deleted, name: "upgrade-july" }, 180_000);
  await assertGolden("fleetctl/task_history.txt", (await history(fleet)).out);
  const one = await history(fleet, ["upgrade-june", "upgrade-august"], "json");
  assertEquals([one.code, JSON.parse(one.out).items.map(({ name }: { name: string }) => name)], [3, ["upgrade-june"]]);
  assert(one.err.includes("no finished task is named upgrade-august"), one.err);
  await fleet.reportAt(BUCKETS.taskHistory, "broken", {}, 0);
  assert((await history(fleet)).err.includes("skipping unreadable record broken"));
  fleet.lose(BUCKETS.taskHistory);
  assertEquals((await history(fleet)).code, 1);
});

Deno.test("task devices handles a run without a plan, and a missing run", async () => {
  const fleet = await sampleFleet();
  assertEquals((await devices(fleet, "targets")).code, 3);
  await fleet.store.create("TaskRun", { name: "upgrade-lab", labels: {}, spec: SPEC });
  const { code, err } = await devices(fleet, "targets");
  assert(code === 0 && err.includes("has no plan"), err);
  fleet.lose(BUCKETS.taskPlan);
  assertEquals((await devices(fleet, "targets")).code, 1);
});

Deno.test("task run predicts NoTargets if no target's updater has reported", async () => {
  const fleet = await MemoryFleet.open();
  const preview = async () => (await run(fleet, { dryRun: true, spec: runSpec() })).terminal.stdout;
  await fleet.device("silent", ["edge"]);
  assert((await preview()).includes("The task fails with NoTargets unless an updater reports in time"));
  await fleet.device("old-canary", ["edge"], sampleDeviceStatus(), { canary: "true" });
  assert((await preview()).includes("The task would fail with NoTargets, or with CanaryIncapable if"));
});

Deno.test("a task's preview tells a canary on hold from a canary that cannot upgrade", async () => {
  const fleet = await MemoryFleet.open();
  const localHold = { until: ago(-3_600_000), reason: "repair" };
  const preview = async () => (await run(fleet, { dryRun: true, spec: runSpec() })).terminal.stdout;
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ capabilities: CAPABLE }));
  await fleet.device("held", ["edge"], sampleDeviceStatus({ capabilities: CAPABLE, localHold }), { canary: "true" });
  assertStringIncludes(await preview(), "CanaryIncapable: 1 device with canary=true is on hold.");
  await fleet.device("old", ["edge"], sampleDeviceStatus(), { canary: "true" });
  assertStringIncludes(await preview(), "is on hold, and 1 device with canary=true cannot upgrade.");
});
