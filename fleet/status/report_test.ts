import { assert, assertEquals, assertMatch } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { TaskScheduleStatus } from "../../contracts/tasks/task_schedule.ts";
import {
  ago,
  FLEET_NOW_MS,
  MemoryFleet,
  sampleDeviceStatus,
  sampleHeartbeat,
  sampleReleaseStatus,
} from "../../testing/fleetctl/memory_fleet.ts";
import { digest } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import {
  addDevices,
  addRun,
  conditionSince,
  MINUTE_MS,
  silentFor,
  target,
} from "../../testing/fleetctl/troubled_fleet.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { FleetView } from "./fleet_view.ts";
import { readFleetView } from "./read_view.ts";

const DAY_MS = 1_440 * MINUTE_MS;
type Group = readonly [count: number, status?: Partial<DeviceStatus>, labels?: Record<string, string>];

async function fleetOf(...groups: Group[]): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  for (const [index, group] of groups.entries()) await addDevices(fleet, `g${index}`, ...group);
  return fleet;
}

async function releasing(...groups: Group[]): Promise<MemoryFleet> {
  const fleet = await fleetOf(...groups);
  await fleet.release("agent", {}, sampleReleaseStatus());
  return fleet;
}

async function reportOf(fleet: MemoryFleet | Promise<MemoryFleet>) {
  return checkedReport((await readFleetView((await fleet).access)).view, FLEET_NOW_MS);
}

/** Urgent codes end in `!`. */
async function codes(fleet: MemoryFleet | Promise<MemoryFleet>): Promise<string> {
  return (await reportOf(fleet)).findings.map(({ code, urgent }) => urgent ? `${code}!` : code).join(" ");
}

const PENDING: Group = [1, target("Pending")];
const FAILED: Group = [3, target("RolledBack")];

Deno.test("an empty or healthy fleet has no findings", async () => {
  assertEquals([await codes(fleetOf()), await codes(releasing([3, target("UpToDate")]))], ["", ""]);
});

Deno.test("an updater package that did not take over is reported with its cause, and can wait", async () => {
  const fleet = await fleetOf([2, { packageProblem: "it crashed" }], [1]);
  assertEquals(await codes(fleet), "UpdaterPackageFailed");
  const { findings: [finding] } = await reportOf(fleet);
  assert(finding?.what.includes("on 2 devices") && finding.why[0]?.endsWith(": it crashed"));
});

Deno.test("undone settings are reported with version, cause and cure, and with what a canary blocks", async () => {
  const undoneSettings = { version: "7", verdict: "rejected", cause: "the boot ended in emergency mode" } as const;
  const fleet = await fleetOf([1, { undoneSettings }], [1]);
  await fleet.device("first", ["edge"], sampleDeviceStatus({ undoneSettings }), { canary: "true" });
  assertEquals(await codes(fleet), "CanarySettingsUndone SettingsUndone");
  const [canary, other] = (await reportOf(fleet)).findings;
  assertEquals(canary?.why, ["first: version 7 was undone (rejected), because the boot ended in emergency mode"]);
  assertMatch(canary?.next ?? "", /patches no other device.*new build/);
  assertMatch(other?.next ?? "", /block no other device.*new build/);
});

Deno.test("held settings are no finding, except on a canary whose undone version is still offered", async () => {
  const held = { version: "7", verdict: "rejected", cause: "the boot ended in emergency mode", held: true } as const;
  const fleet = await fleetOf([1, { undoneSettings: held }], [1]);
  const superseded = sampleDeviceStatus({ undoneSettings: { ...held, superseded: true } });
  await fleet.device("first", ["edge"], superseded, { canary: "true" });
  assertEquals(await codes(fleet), "");
  await fleet.device("second", ["edge"], sampleDeviceStatus({ undoneSettings: held }), { canary: "true" });
  assertEquals(await codes(fleet), "CanarySettingsUndone");
  assertMatch((await reportOf(fleet)).findings[0]?.why[0] ?? "", /^second: .*despite apt-mark hold/);
});

Deno.test("a grant that cannot be applied and a broken support.json are reported", async () => {
  for (const status of [{ settingsProblem: "it failed" }, { supportProblem: "it failed" }]) {
    const { findings: [finding] } = await reportOf(await fleetOf([1, status]));
    assertEquals([finding?.code, finding?.why[0]?.endsWith(": it failed")], ["SettingsNotApplied", true]);
  }
});

Deno.test("a damaged agent is reported although its device is up to date again", async () => {
  const damage = { type: "AgentDamaged", status: "True", reason: "FileDamaged", message: "it was damaged" } as const;
  const conditions = [{ ...damage, lastTransitionTime: "2026-06-01T11:00:00.000Z" }];
  const fleet = await releasing([1, { ...target("UpToDate"), conditions }]);
  assertEquals(await codes(fleet), "AgentsDamaged");
  assert((await reportOf(fleet)).findings[0]?.why[0]?.endsWith(": it was damaged"));
});

Deno.test("a failing release is urgent only while enough recent failures can still spread", async () => {
  assertEquals(await codes(releasing(FAILED, PENDING, [146, target("UpToDate")])), "ReleaseFailing!");
  assertEquals(await codes(releasing(FAILED, PENDING, [147, target("UpToDate")])), "ReleaseFailing");
  assertEquals(await codes(releasing([2, target("RolledBack")], PENDING)), "ReleaseFailing");
  assertEquals(await codes(releasing([3, target("RolledBack", 60)], PENDING)), "ReleaseFailing!");
  assertEquals(await codes(releasing([3, target("RolledBack", 61)], PENDING)), "ReleaseFailing");
  assertEquals(
    await codes(releasing(FAILED, [1, { ...target("Pending"), ...silentFor(1) }])),
    "ReleaseFailing DevicesSilent",
  );
  const paused = await fleetOf(FAILED, PENDING);
  await paused.release("agent", { paused: true }, sampleReleaseStatus({ targets: 4 }));
  assertEquals(await codes(paused), "ReleaseFailing ReleasePaused");
});

Deno.test("a pause is dated by its record in the history, and else not at all", async () => {
  const fleet = await fleetOf(PENDING);
  const conditions = [conditionSince("Progressing", "False", 90)];
  await fleet.release("agent", { paused: true }, sampleReleaseStatus({ targets: 1, conditions }));
  const since = async () => (await reportOf(fleet)).findings.map(({ since }) => since);
  assertEquals(await since(), [undefined]);
  const release = await fleet.store.get("AgentRelease", "agent");
  assert(release !== null);
  const { metadata: { name, uid }, spec } = release;
  const at = new Date(FLEET_NOW_MS - 60_000).toISOString();
  const previous = { ...spec, paused: false };
  await fleet.access.recordChange("AgentRelease", { schema: 1, name, uid, generation: 2, at, previous, spec });
  assertEquals(await since(), [at]);
});

Deno.test("a held release can wait, says why, and has no estimated end", async () => {
  const fleet = await fleetOf(FAILED, PENDING);
  const hold = { id: "1", reason: "BrakeApplied", message: "3 of 3 failed" };
  const rollout = {
    identity: digest("a"),
    rule: "AllAtOnce",
    startedAt: ago(DAY_MS),
    canaries: 0,
    canariesPassed: 0,
    hold,
  } as const;
  await fleet.release(
    "agent",
    {},
    sampleReleaseStatus({ targets: 4, rollout, conditions: [conditionSince("Held", "True", 9)] }),
  );
  const { findings: [held], underWay: [activity] } = await reportOf(fleet);
  assertEquals(await codes(fleet), "ReleaseHeld");
  assertEquals([held?.why[0], held?.since], ["BrakeApplied: 3 of 3 failed", ago(9 * MINUTE_MS)]);
  assertEquals([activity?.state, activity?.estimatedEnd], ["Held", undefined]);
  for (const targets of [0, 2]) {
    const settled = await fleetOf([targets, target("UpToDate")]);
    await settled.release("agent", {}, sampleReleaseStatus({ targets, current: targets, rollout }));
    assertEquals(await codes(settled), "", "a superseded or complete release holds nothing back");
  }
});

Deno.test("other obstacles to a release can wait", async () => {
  for (
    const [condition, expected] of [
      [conditionSince("Progressing", "True", 59), "DevicesIneligible"],
      [conditionSince("Progressing", "True", 60), "ReleaseStuck DevicesIneligible"],
      [conditionSince("Conflict", "True", 1), "DevicesIneligible Conflict"],
      [conditionSince("Accepted", "False", 1), "DevicesIneligible NotAccepted"],
    ] as const
  ) {
    const fleet = await fleetOf(PENDING, [1, target("NoArtifact")]);
    await fleet.release("agent", {}, sampleReleaseStatus({ targets: 2, conditions: [condition] }));
    assertEquals(await codes(fleet), expected);
  }
  const conditions = [conditionSince("GroupsKnown", "False", 1), conditionSince("UniqueId", "False", 1)];
  assertEquals(await codes(fleetOf([1, { sharedIdSince: ago(0), conditions }])), "SharedId GroupsUnknown");
});

Deno.test("a common trait is named only if it separates failures from enough successes", async () => {
  const trait = async (...groups: Group[]) =>
    (await reportOf(releasing(PENDING, ...groups))).underWay[0]?.commonTrait?.trait;
  const [bad, good] = [target("RolledBack"), target("UpToDate")];
  const os = { name: "Debian GNU/Linux", version: "12", kernel: "6.1.0-18" };
  assertEquals(await trait([3, { ...bad, arch: "aarch64" }], [10, good]), "architecture aarch64");
  assertEquals(await trait([3, { ...bad, os: { ...os, kernel: "5.10" } }], [10, good]), "kernel 5.10");
  assertEquals(await trait([3, { ...bad, os: { ...os, version: "11" } }], [10, good]), "system Debian GNU/Linux 11");
  const model = { model: "b" };
  assertEquals(await trait([4, bad, model], [1, bad], [7, good], [3, good, model]), "label model=b");
  assertEquals(await trait([3, bad, model], [1, bad], [10, good]), undefined);
  assertEquals(await trait([4, bad, model], [6, good], [4, good, model]), undefined);
  assertEquals(await trait([3, bad, model], [9, good]), undefined);
  assertEquals(await trait([2, bad, model], [10, good]), undefined);
});

Deno.test("two quarantines within an hour are urgent", async () => {
  assertEquals(await codes(releasing([2, target("Quarantined")])), "DevicesQuarantined!");
  assertEquals(
    await codes(releasing([1, target("Quarantined")], [1, target("Quarantined", 61)])),
    "DevicesQuarantined",
  );
});

Deno.test("a site is silent if most of it stopped together, and urgent from 10 minutes to 12 hours", async () => {
  const site = { site: "harbour" };
  for (const [minutes, mark] of [[9, ""], [10, "!"], [720, "!"], [721, ""]] as const) {
    assertEquals(await codes(fleetOf([3, silentFor(minutes), site], [2, {}, site])), `SiteSilent${mark}`);
  }
  assertEquals(await codes(fleetOf([3, silentFor(20), site], [3, {}, site], [60])), "DevicesSilent");
  assertEquals(
    await codes(fleetOf([2, silentFor(20), site], [1, silentFor(25), site], [1, {}, site], [60])),
    "SiteSilent!",
  );
  assertEquals(
    await codes(fleetOf([2, silentFor(20), site], [1, silentFor(26), site], [1, {}, site], [60])),
    "DevicesSilent",
  );
});

Deno.test("a sudden silence across the fleet is one urgent finding", async () => {
  assertEquals(await codes(fleetOf([3, silentFor(20)], [56])), "DevicesSilent!");
  assertEquals(await codes(fleetOf([3, silentFor(20)], [57])), "DevicesSilent");
  assertEquals(await codes(fleetOf([2, silentFor(20)], [2, silentFor(200)], [1])), "DevicesSilent");
  assertEquals(await codes(fleetOf([3, { ...silentFor(20), liveness: "Unknown" }])), "DevicesSilent!");
  assertEquals(
    await codes(fleetOf([3, silentFor(20), { site: "a" }], [3, silentFor(20), { site: "b" }])),
    "DevicesSilent!",
  );
});

Deno.test("credentials are reported two weeks ahead, and are urgent in the last two days", async () => {
  for (
    const [days, expected] of [[14, ""], [13, "CredentialsExpire"], [2, "CredentialsExpire"], [
      1,
      "CredentialsExpire!",
    ]] as const
  ) {
    assertEquals(await codes(fleetOf([1, { credentialsExpireAt: ago(-days * DAY_MS) }])), expected);
  }
  const { findings } = await reportOf(
    fleetOf([1, { credentialsExpireAt: ago(-DAY_MS) }], [1, { credentialsExpireAt: ago(123) }]),
  );
  assertEquals(findings[0]?.command, "fleetctl describe device g1-1");
});

Deno.test("a device that still connects with an expired certificate is said to need nats move, and no visit", async () => {
  const { findings: [finding] } = await reportOf(fleetOf([1, { credentialsExpireAt: ago(DAY_MS) }]));
  assertMatch(finding?.next ?? "", /'fleetctl nats move' .* without a visit/);
});

Deno.test("work left undone reveals a stopped operator", async () => {
  const fleet = await fleetOf([1]);
  for (const [minutes, expected] of [[1, ""], [5, "OperatorDown"], [15, "OperatorDown!"]] as const) {
    await fleet.report(BUCKETS.deviceHeartbeat, "g0-1", sampleHeartbeat("g0-1"), minutes * MINUTE_MS);
    assertEquals(await codes(fleet), expected);
  }
  const unhandled = await fleetOf();
  await unhandled.release("agent");
  assertEquals(await codes(unhandled), "OperatorDown!");
});

Deno.test("a deployment is urgent once over a tenth has failed for 15 minutes", async () => {
  for (
    const [failed, targets, minutes, mark] of [[3, 29, 15, "!"], [3, 30, 15, ""], [3, 3, 14, ""], [
      2,
      2,
      15,
      "",
    ]] as const
  ) {
    const fleet = await fleetOf();
    const conditions = [conditionSince("Degraded", "True", minutes)];
    await fleet.deployment("web", {}, {
      targets,
      failed,
      unhealthy: failed,
      ready: 0,
      pending: 0,
      conditions,
      observedGeneration: 1,
    });
    assertEquals(await codes(fleet), `DeploymentFailing${mark}`);
  }
});

Deno.test("a deployment's failures are reported while it is still being placed", async () => {
  const fleet = await fleetOf();
  const conditions = [conditionSince("Degraded", "True", 15), {
    ...conditionSince("Ready", "False", 15),
    reason: "Placing",
  }];
  await fleet.deployment("web", {}, {
    targets: 3,
    failed: 3,
    unhealthy: 3,
    ready: 0,
    pending: 0,
    conditions,
    observedGeneration: 1,
  });
  assertEquals(await codes(fleet), "DeploymentFailing!");
});

Deno.test("a bucket over 90% is urgent", () => {
  const view = new FleetView();
  view.buckets = new Map([[BUCKETS.taskPlan, { usedBytes: 90, maxBytes: 100 }], [BUCKETS.deviceInfo, {
    usedBytes: 91,
    maxBytes: 100,
  }]]);
  assertEquals(checkedReport(view, 0).findings.map(({ subject, urgent }) => [subject, urgent]), [[
    "bucket/device-info",
    true,
  ]]);
  assertEquals(checkedReport(view, 0).findings[0]?.command, "install.sh --control-plane --fleet-size N");
});

Deno.test("five overdue reboots are urgent", async () => {
  for (
    const [count, minutes, expected] of [[5, 20, ""], [4, 21, "RebootsOverdue"], [5, 21, "RebootsOverdue!"]] as const
  ) {
    const fleet = await fleetOf();
    await addRun(fleet, "os", Array(count).fill("rebooting"), minutes);
    assertEquals(await codes(fleet), expected);
  }
});

Deno.test("the silence of devices stays urgent although a reboot explains it", async () => {
  const fleet = await fleetOf([4, silentFor(15)]);
  await addDevices(fleet, "os", 5, silentFor(20));
  await addRun(fleet, "os", Array(5).fill("rebooting"), 21);
  assertEquals(await codes(fleet), "RebootsOverdue! DevicesSilent!");
});

Deno.test("a small fleet that is offline is excused while all of it is on hold", async () => {
  const held: Group = [1, { ...silentFor(20), conditions: [conditionSince("OnHold", "True", 30)] }];
  assertEquals(await codes(fleetOf(held)), "");
  assertEquals(await codes(fleetOf(held, [1, silentFor(20)])), "DevicesSilent!");
});

Deno.test("an active run has a curve, its canaries' time and an estimated end", async () => {
  const fleet = await fleetOf();
  await addRun(fleet, "os", ["succeeded", "succeeded", "failed", "upgrading"], 5);
  const { underWay: [run] } = await reportOf(fleet);
  assertEquals(run?.progress.at(-1), { at: ago(5 * MINUTE_MS), succeeded: 2, failed: 1 });
  assertEquals([run?.canariesDoneAt, run?.estimatedEnd], [ago(5 * MINUTE_MS), ago(-10 * MINUTE_MS)]);
  await addRun(fleet, "next", ["accepted"], 5, { phase: "Planning", reason: "WaitingForGroups" });
  assertEquals(await codes(fleet), "RunFailing RunBlocked");
});

Deno.test("a failed run is reported for three days, or until the same devices succeed", async () => {
  const fleet = await fleetOf();
  const failed = { phase: "Failed", reason: "CanaryFailed" } as const;
  await addRun(fleet, "old", ["failed"], 5, { ...failed, completedAt: ago(3 * DAY_MS + 1) });
  await addRun(fleet, "os", ["failed"], 5, { ...failed, completedAt: ago(3 * DAY_MS) });
  assertEquals(await codes(fleet), "RunFailed");
  await addRun(fleet, "again", ["succeeded"], 5, { phase: "Complete", reason: "AllSucceeded", completedAt: ago(0) });
  assertEquals(await codes(fleet), "");
});

Deno.test("late and skipped ticks can wait", async () => {
  const skipped = (reason: string) => ({
    nextTick: ago(-DAY_MS),
    lastSkipped: { dueAt: ago(DAY_MS), manual: false, reason, message: "why" },
  });
  const cases: [TaskScheduleStatus, string][] = [
    [{ nextTick: ago(15 * MINUTE_MS) }, ""],
    [{ nextTick: ago(16 * MINUTE_MS) }, "ScheduleLate"],
    [skipped("RunActive"), "TickSkipped"],
    [skipped("Suspended"), ""],
  ];
  for (const [status, expected] of cases) {
    const fleet = await fleetOf();
    const spec = { schedule: { daily: { at: "02:00" } }, template: runSpec() };
    const created = await fleet.store.create("TaskSchedule", { name: "nightly", labels: {}, spec });
    assert(created.ok);
    await fleet.store.replaceStatus("TaskSchedule", "nightly", status, created.resource.metadata.resourceVersion);
    assertEquals(await codes(fleet), expected);
  }
});

Deno.test("a view that followed every change reports the same as one read afresh", async () => {
  const fleet = await releasing([20]);
  const { view } = await readFleetView(fleet.access);
  const devices = [...view.devices];
  const states = ["Pending", "UpToDate", "RolledBack", "Quarantined", "NoArtifact", "UpToDate", "UpToDate"];
  for (let step = 0; step < 300; step++) {
    const [name, device] = devices[step * 13 % devices.length] ?? [];
    assert(name !== undefined && device !== undefined);
    const status = sampleDeviceStatus({
      ...target(states[step % 7] ?? "", step % 90),
      ...step % 17 < 9 ? silentFor(10 + step % 8) : {},
      credentialsExpireAt: ago(step * 37 % 301 * MINUTE_MS),
    });
    const metadata = { ...device.metadata, labels: { site: `s${step % 3}` } };
    view.putDevice(name, step % 11 === 0 ? null : { ...device, metadata, status });
    const fresh = new FleetView();
    for (const entry of view.releases) fresh.releases.set(...entry);
    for (const entry of view.devices) fresh.putDevice(...entry);
    assertEquals(checkedReport(view, FLEET_NOW_MS), checkedReport(fresh, FLEET_NOW_MS), `step ${step}`);
  }
});

Deno.test("held and retired devices need no attention", async () => {
  const fleet = await fleetOf([1, target("OnHold")], [1, { ...silentFor(20), quarantined: true }]);
  await fleet.release("agent", {}, sampleReleaseStatus({ targets: 1 }));
  const version = (await fleet.store.get("Device", "g1-1"))?.metadata.resourceVersion ?? "";
  await fleet.store.changeSpec("Device", "g1-1", { retired: { at: ago(0) } }, version);
  assertEquals(await codes(fleet), "");
});
