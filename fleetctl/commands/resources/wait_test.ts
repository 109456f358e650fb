import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey, desiredEntryKey } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { OPERATOR_INFO_KEY } from "../../../contracts/resources/operator_info.ts";
import type { Condition } from "../../../contracts/resources/resource.ts";
import { alarmKey } from "../../../fleet/ports/alarms.ts";
import type { StagedKind } from "../../../fleet/ports/resource_store.ts";
import { offlineTargetsLeft, stalledCondition } from "../../../fleet/resources/conditions.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { addGoodRollout, heldRollout } from "../../../testing/fleetctl/troubled_fleet.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { release } from "../../../testing/samples/operator_samples.ts";
import { endedStatus, runSpec } from "../../../testing/samples/task_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { EXIT } from "../../errors.ts";

function ready(status: Condition["status"]): Condition[] {
  return [{ type: "Ready", status, reason: "Counted", message: "so far", lastTransitionTime: ago(0) }];
}

const DONE = sampleReleaseStatus({ targets: 2, current: 2, observedGeneration: 1, conditions: ready("True") });

async function sampleFleet(): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  await fleet.release("done", {}, DONE);
  await fleet.release("busy", {}, { ...DONE, current: 1, conditions: ready("False") });
  await fleet.release("outdated", {}, { ...DONE, observedGeneration: 0 });
  await fleet.device("d1", [], sampleDeviceStatus(), { site: "lab", "example.com/rack": "7" });
  await fleet.device("d2", [], sampleDeviceStatus({ liveness: "Stale" }));
  await fleet.deployment("web");
  return fleet;
}

Deno.test("wait --timeout 0 checks each form of goal once", async () => {
  const fleet = await sampleFleet();
  const cases: Record<string, number> = {
    "release/done --for condition=Ready": EXIT.ok,
    "release busy --for=condition=ready=false": EXIT.ok,
    "release done busy --for condition=Ready": EXIT.unfinished,
    "release/outdated --for condition=Ready": EXIT.unfinished,
    "release/outdated --for jsonpath={.status.current}=2": EXIT.unfinished,
    "release/outdated --for jsonpath={.spec.allowedGroups[0]}=edge": EXIT.ok,
    'release/done --for jsonpath={.status.conditions[?(@.type=="Ready")].reason}=Counted': EXIT.ok,
    "release/outdated --for jsonpath={$.status.current}=2": EXIT.unfinished,
    "release/done --for=jsonpath={.spec.allowedGroups[*]}='edge'": EXIT.ok,
    "agentrelease.fleet.nationtech.io/done --for=Create": EXIT.ok,
    "release/done --for jsonpath={.status.rollout}": EXIT.unfinished,
    "release/gone --for condition=Ready": EXIT.notFound,
    "release/gone --for create --for condition=Ready": EXIT.unfinished,
    "release/gone --for delete": EXIT.ok,
    "deployment/web --for condition=Ready": EXIT.unfinished,
    "device/d1 --for jsonpath={.metadata.labels.example\\.com/rack}=7": EXIT.ok,
    "devices -l site=lab --for jsonpath=.status.liveness=Online": EXIT.ok,
    "devices --all --for jsonpath={.status.liveness}=Online": EXIT.unfinished,
    "devices -l site=moon --for jsonpath={.status}": EXIT.notFound,
    "devices -l site=moon --for create": EXIT.unfinished,
    "tasks --all --for delete": EXIT.ok,
  };
  for (const [line, code] of Object.entries(cases)) {
    assertEquals((await runLine(fleet, `wait ${line} --timeout 0`)).code, code, line);
  }
});

Deno.test("wait returns when a later change meets the goal, or deletes the resource", async () => {
  const fleet = await sampleFleet();
  const { store } = fleet;
  const after = async (line: string, change: () => Promise<unknown>) => {
    const terminal = new MemoryTerminal();
    const waiting = runLine(fleet, `wait ${line}`, { terminal });
    await waitUntil("the wait to begin", () => terminal.stderr.includes("waiting for"));
    await change();
    return [(await waiting).code, terminal.stdout];
  };
  const version = (await store.get("AgentRelease", "busy"))?.metadata.resourceVersion ?? "";
  const finish = () => store.replaceStatus("AgentRelease", "busy", DONE, version);
  assertEquals(await after("rel/busy --for condition=Ready --timeout 14d", finish), [
    0,
    "agentrelease/busy condition met\n",
  ]);
  assertEquals(await after("dev/d3 --for create", () => fleet.device("d3", [])), [0, "device/d3 condition met\n"]);
  assertEquals(await after("dev/d3 --for delete", () => store.delete("Device", "d3")), [
    0,
    "device/d3 condition met\n",
  ]);
  assertEquals(await after("deployment/web --for condition=Ready", () => store.delete("FleetDeployment", "web")), [
    EXIT.notFound,
    "",
  ]);
});

Deno.test("wait gives up on a task that has failed, unless that is the goal", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.store.create("TaskRun", { name: "t", labels: {}, spec: runSpec() });
  await fleet.store.replaceStatus("TaskRun", "t", { ...endedStatus(0), phase: "Failed", reason: "CanaryFailed" }, "1");
  const { code, out } = await runLine(fleet, "wait task/t --for condition=Complete");
  assertEquals(code, EXIT.blocked);
  assertStringIncludes(out, "CanaryFailed");
  assertEquals((await runLine(fleet, "wait task/t --for jsonpath={.status.phase}=Failed")).code, EXIT.ok);
});

Deno.test("wait gives up on a held deployment, and keeps waiting for one whose devices retry", async () => {
  const fleet = await MemoryFleet.open();
  const status = { targets: 2, ready: 0, failed: 1, pending: 1, observedGeneration: 1, conditions: ready("False") };
  await fleet.deployment("retrying", {}, status);
  await fleet.deployment("held", {}, { ...status, rollout: heldRollout("DevicesSilent") });
  await addGoodRollout(fleet, "FleetDeployment", "held");
  assertEquals(
    (await runLine(fleet, "wait deployment/retrying --for condition=Ready --timeout 0")).code,
    EXIT.unfinished,
  );
  const { code, out } = await runLine(fleet, "wait deployment/held --for condition=Ready");
  assertEquals(code, EXIT.blocked);
  assertStringIncludes(out, "fleetctl deployment undo held");
});

const DEGRADED: Condition = {
  type: "Degraded",
  status: "True",
  reason: "DevicesFailed",
  message: "some failed",
  lastTransitionTime: ago(0),
};
const FAILURES = {
  atStart: {
    reason: "ContainerFailed",
    error: "app: rolled back to the previous container: exited with code 1",
    serving: "restored",
  },
  later: {
    reason: "RolledBack",
    error: "app: crashed 3 times; rolled back to the previous workload",
    serving: "restored",
  },
  pull: { reason: "ImageUnavailable", error: "app: manifest unknown", serving: "previous" },
  down: {
    reason: "StartFailed",
    error: "app: rolled back to the previous container: port in use; the previous container also failed to start: too",
    serving: "none",
  },
} as const;

/** A deployment without canaries, with one device for each failure. The last failure is the latest. */
async function failedOn(failures: readonly (keyof typeof FAILURES)[], changes = {}, spec = {}): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  const counts = { targets: failures.length, ready: 0, failed: failures.length, pending: 0 };
  const [device, { error, serving }] = [`d${failures.length}`, FAILURES[failures.at(-1) ?? "pull"]];
  const last = { lastError: `${device}: ${error}`, lastFailure: { device, serving } };
  const conditions = [...ready("False"), DEGRADED];
  await fleet.deployment("web", spec, { ...counts, ...last, conditions, observedGeneration: 1, ...changes });
  const { podmanV0 } = (await fleet.store.get("FleetDeployment", "web"))?.spec ?? {};
  const common = { schema: 1, deploymentId: await fleet.uidOf("web"), name: "web", generation: 1 };
  for (const [index, failure] of failures.entries()) {
    const deviceId = `d${index + 1}`;
    const times = { since: ago(0), updatedAt: ago(0) };
    const report = { ...common, ...times, deviceId, phase: "failed", containers: [], ...FAILURES[failure] };
    await fleet.reportAt(
      BUCKETS.desiredState,
      desiredEntryKey(deviceId, common.deploymentId),
      { ...common, podmanV0 },
      0,
    );
    await fleet.reportAt(BUCKETS.deploymentStatus, deploymentStatusKey(deviceId, common.deploymentId), report, 0);
  }
  return fleet;
}

Deno.test("wait gives up on a deployment once every device that is not ready has rolled back", async () => {
  const check = async (fleet: MemoryFleet, goal = "condition=Ready") =>
    (await runLine(fleet, `wait deployment/web --for ${goal} --timeout 0`)).code;
  const { code, err, out } = await runLine(await failedOn(["atStart"]), "wait deployment/web --for condition=Ready");
  assertEquals(code, EXIT.blocked);
  assertStringIncludes(err, `needs attention: Ready is False: so far; some failed (d1: ${FAILURES.atStart.error})`);
  assertStringIncludes(out, "DevicesFailed");
  assertEquals(await check(await failedOn(["atStart", "later"])), EXIT.blocked);
  assertEquals(await check(await failedOn(["pull", "later"])), EXIT.unfinished);
  assertEquals(await check(await failedOn(["down"])), EXIT.unfinished);
  assertEquals(await check(await failedOn(["later"], { targets: 2, pending: 1 })), EXIT.unfinished);
  assertEquals(await check(await failedOn(["later"], { observedGeneration: 0 })), EXIT.unfinished);
  assertEquals(await check(await failedOn(["later"]), "delete"), EXIT.unfinished);
});

Deno.test("wait names a failure that devices retry while it waits, and when it times out", async () => {
  const why = "fleetdeployment/web: Ready is False: so far; some failed (d1: app: manifest unknown)\n";
  const fleet = await failedOn(["pull"]);
  const { err } = await runLine(fleet, "wait deployment/web --for condition=Ready --timeout 0");
  assertEquals(err, `fleetctl: timed out waiting for ${why}`);
  const terminal = new MemoryTerminal();
  const waiting = runLine(fleet, "wait deployments --all --for condition=Ready", { terminal });
  await waitUntil("the failure", () => terminal.stderr.includes(`waiting for ${why}`));
  await fleet.store.delete("FleetDeployment", "web");
  await waiting;
});

Deno.test("wait names a release's failure, and gives up once no device is left to try it", async () => {
  const fleet = await MemoryFleet.open();
  const failed = {
    ...DONE,
    current: 0,
    rolledBack: 1,
    lastError: "d1: exited",
    conditions: [...ready("False"), DEGRADED],
  };
  await fleet.release("busy", {}, { ...failed, upgrading: 1 });
  await fleet.release("stuck", {}, { ...failed, targets: 1 });
  const { code, err } = await runLine(fleet, "wait release/busy --for condition=Ready --timeout 0");
  assertEquals(code, EXIT.unfinished);
  assertStringIncludes(err, "some failed (d1: exited)");
  assertEquals((await runLine(fleet, "wait release/stuck --for condition=Ready")).code, EXIT.blocked);
});

Deno.test("wait says what it timed out on", async () => {
  const { code, err } = await runLine(await sampleFleet(), "wait release/busy --for condition=Ready --timeout 1s");
  assertEquals(code, EXIT.unfinished);
  assertStringIncludes(err, "timed out waiting for agentrelease/busy: ");
});

Deno.test("wait rejects a goal that could never be met", async () => {
  const cases = {
    "release/a": "--for",
    "releases --for delete": "give either names",
    "release/a --all --for delete": "give either names",
    "release/a --for ready": "Expected condition=",
    "release/a --for condition=Redy": "did you mean Ready?",
    "release/a --for condition=Ready=yes": "True, False, Unknown",
    "release/a --for jsonpath={.spec.artifacts[x]}": "at [x]",
    "release/a --for create --for delete": "cannot be combined",
    "release/a --for create --timeout 1209601": "at most 14d",
    "release/a --for create --timeout soon": "like 90s",
  };
  for (const [line, message] of Object.entries(cases)) {
    const { kind, text } = await parseLine(`wait ${line}`);
    assertEquals(kind, "usage", line);
    assertStringIncludes(text, message);
  }
});

Deno.test("wait and status succeed without offline devices if the spec says so, and count those devices", async () => {
  const fleet = await MemoryFleet.open();
  const spec = { waitForOffline: false };
  const conditions = [{ ...offlineTargetsLeft("so far"), lastTransitionTime: ago(0) }];
  const status = { targets: 12, ready: 11, failed: 0, pending: 1, observedGeneration: 1, conditions };
  await fleet.deployment("web", spec, status);
  await fleet.deployment("edited", spec, { ...status, observedGeneration: 0 });
  await fleet.release("agent", spec, { ...DONE, targets: 5, conditions });
  const cases = [
    ["deployment", "web", EXIT.ok, "fleetdeployment/web has 1 device still to come (offline or on hold)"],
    ["release", "agent", EXIT.ok, "agentrelease/agent has 3 devices still to come (offline or on hold)"],
    ["deployment", "edited", EXIT.unfinished, undefined],
  ] as const;
  for (const [noun, name, ...expected] of cases) {
    for (const line of [`wait ${noun}/${name} --for condition=Ready --timeout 0`, `${noun} status ${name}`]) {
      const { code, err } = await runLine(fleet, line);
      assertEquals([code, /\S+ has .* to come.*/.exec(err)?.[0]], expected, line);
    }
  }
});

async function waitAndStatusCodes(fleet: MemoryFleet, noun: string, name: string): Promise<number[]> {
  const waited = await runLine(fleet, `wait ${noun}/${name} --for condition=Ready --timeout 0`);
  const checked = await runLine(fleet, `${noun} status ${name}`);
  return [waited.code, checked.code];
}

Deno.test("wait and status give up on a rolled-back deployment without offline devices if the spec says so", async () => {
  const cases = [
    [false, "Offline", 2, EXIT.blocked],
    [false, "OffAsUsual", 2, EXIT.blocked],
    [false, "OnHold", 2, EXIT.blocked],
    [false, "Offline", 1, EXIT.unfinished],
    [false, "Window", 2, EXIT.unfinished],
    [true, "Offline", 2, EXIT.unfinished],
  ] as const;
  for (const [waitForOffline, reason, devices, code] of cases) {
    const rollout = { ...heldRollout("WaveFailed"), hold: undefined, waitingFor: [{ reason, devices }] };
    const fleet = await failedOn(["atStart"], { targets: 3, pending: 2, rollout }, { waitForOffline });
    assertEquals(await waitAndStatusCodes(fleet, "deployment", "web"), [code, code], `${devices} ${reason}`);
  }
});

Deno.test("wait and status give up on a stalled release that offline devices have yet to try", async () => {
  const fleet = await MemoryFleet.open();
  const stalled = { ...stalledCondition("DevicesFailed", "some failed"), lastTransitionTime: ago(0) };
  const conditions = [...ready("False"), DEGRADED, stalled];
  await fleet.release("agent", { waitForOffline: false }, { ...DONE, current: 0, rolledBack: 1, conditions });
  assertEquals(await waitAndStatusCodes(fleet, "release", "agent"), [EXIT.blocked, EXIT.blocked]);
});

/** Starts a wait, edits the resource's spec, and then lets the edited resource become ready. */
async function waitDuring(fleet: MemoryFleet, kind: StagedKind, name: string, edit: object, goals = "") {
  const terminal = new MemoryTerminal();
  const waiting = runLine(fleet, `wait ${kind}/${name} --for condition=Ready ${goals} --timeout 1m`, { terminal });
  await waitUntil("the wait to begin", () => terminal.stderr.includes("waiting for"));
  await finishWith(fleet, kind, name, edit);
  return { code: (await waiting).code, err: terminal.stderr };
}

Deno.test("wait fails if its version or targets are replaced, and outlasts edits that only steer the rollout", async () => {
  const { artifacts } = release({ name: "busy" }).spec;
  const both = { paused: true, revision: 2, acknowledgedHold: "h", soakSeconds: 1, maxInFlight: 1 };
  const cases: [StagedKind, object, number][] = [
    ["AgentRelease", both, EXIT.ok],
    ["AgentRelease", { artifacts: artifacts.map((one) => ({ ...one, url: `${one.url}?renewed` })) }, EXIT.ok],
    ["AgentRelease", { artifacts: artifacts.map((one) => ({ ...one, sha256: "f".repeat(64) })) }, EXIT.conflict],
    ["AgentRelease", { version: "0.0.1" }, EXIT.conflict],
    ["FleetDeployment", both, EXIT.ok],
    ["FleetDeployment", { podmanV0: { containers: [{ name: "app", image: "registry.example/a:0" }] } }, EXIT.conflict],
    ["FleetDeployment", { targetSelector: { matchLabels: { site: "lab" } } }, EXIT.conflict],
  ];
  for (const [kind, edit, expected] of cases) {
    const name = kind === "AgentRelease" ? "busy" : "web";
    const { code, err } = await waitDuring(await sampleFleet(), kind, name, edit);
    assertEquals([code, err.includes("stopped waiting for")], [expected, expected !== EXIT.ok], JSON.stringify(edit));
  }
});

Deno.test("a wait that names a version in a goal waits for that version to arrive", async () => {
  const goal = "--for jsonpath={.spec.version}=9.0.0";
  assertEquals(
    (await waitDuring(await sampleFleet(), "AgentRelease", "busy", { version: "9.0.0" }, goal)).code,
    EXIT.ok,
  );
});

Deno.test("wait is not misled by a watch that lags behind an earlier write", async () => {
  const [fleet, replica] = [await sampleFleet(), await sampleFleet()];
  await finishWith(fleet, "AgentRelease", "done", { version: "9.0.0" }, false);
  fleet.store.watch = replica.store.watch.bind(replica.store);
  assertEquals((await runLine(fleet, "wait release/done --for condition=Ready --timeout 0")).code, EXIT.unfinished);
});

Deno.test("wait accepts no Ready of a release from before a label has given it another device", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.reportAt(BUCKETS.resources, OPERATOR_INFO_KEY, {
    version: "0.5.0",
    form: "script",
    groupSource: "device-spec",
  }, 0);
  await fleet.release("agent", { targetSelector: { matchLabels: { ring: "early" } } }, DONE);
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ desiredReason: "NoRelease" }));
  const wait = (timeout: string, terminal = new MemoryTerminal()) =>
    runLine(fleet, `wait release/agent --for condition=Ready --timeout ${timeout}`, { terminal });
  assertEquals((await wait("0")).code, EXIT.ok);
  await runLine(fleet, "label device d1 ring=early");
  const terminal = new MemoryTerminal();
  const waiting = wait("1m", terminal);
  await waitUntil("the wait to name the device", () => terminal.stderr.includes("d1 has yet to follow"));
  // The release's status is right again, so no event of the watch ends the wait.
  await runLine(fleet, "label device d1 ring-");
  assertEquals((await waiting).code, EXIT.ok);
});

Deno.test("wait lists the devices once for all its resources, and again if that listing times out", async () => {
  for (const timeouts of [0, 1]) {
    const fleet = await MemoryFleet.open();
    for (const name of ["a", "b", "c"]) await fleet.release(name, {}, DONE);
    const list = fleet.store.list.bind(fleet.store);
    let listings = 0;
    fleet.store.list = (kind) =>
      kind === "Device" && listings++ < timeouts
        ? Promise.reject(new FleetError("Cannot list: timeout", { code: "E_BUS_TIMEOUT", retry: "transient" }))
        : list(kind);
    const { code } = await runLine(fleet, "wait release a b c --for condition=Ready --timeout 1m");
    assertEquals([code, listings], [EXIT.ok, 1 + timeouts]);
  }
});

async function finishWith({ store }: MemoryFleet, kind: StagedKind, name: string, edit: object, isReady = true) {
  const stored = await store.get(kind, name);
  assert(stored !== null);
  const edited = await store.replace(
    kind,
    { name, labels: {}, spec: { ...stored.spec, ...edit } },
    stored.metadata.resourceVersion,
  );
  assert(edited.ok);
  const { generation, resourceVersion } = edited.resource.metadata;
  const status = { ...DONE, ready: 2, pending: 0, observedGeneration: generation };
  if (isReady) await store.replaceStatus(kind, name, status, resourceVersion);
}

Deno.test("under a restore hold, wait and status trust no status, and name the resume", async () => {
  const fleet = await sampleFleet();
  await fleet.reportAt(BUCKETS.deviceHeartbeat, alarmKey("hold"), { hold: "restored" }, 0);
  for (const name of ["release done", "deployment web"]) {
    const waited = await runLine(fleet, `wait ${name} --for condition=Ready --timeout 0`);
    assertEquals(waited.code, EXIT.unfinished);
    assertMatch(waited.err, /NATS was restored.*'fleetctl nats resume'/);
    const { code, out } = await runLine(fleet, name.replace(" ", " status "));
    assertEquals([code, out.includes("fleet-operator is running")], [EXIT.blocked, false]);
    assertMatch(out, /RestoreHold: .*fleetctl nats resume/s);
  }
  const terminal = new MemoryTerminal();
  const waiting = runLine(fleet, "wait release/done --for condition=Ready --timeout 1m", { terminal });
  await waitUntil("the wait to name the hold", () => terminal.stderr.includes("was restored"));
  await (await fleet.bus.bucket(BUCKETS.deviceHeartbeat)).delete(alarmKey("hold"));
  assertEquals((await waiting).code, EXIT.ok);
});

Deno.test("wait and status name the snapshot if a target refuses the server, and ignore other devices", async () => {
  const fleet = await sampleFleet();
  const refusing = sampleDeviceStatus({ blocked: "server-went-back: it has", blockedBy: ["server-went-back"] });
  const wait = (name: string) => runLine(fleet, `wait release/${name} --for condition=Ready --timeout 0`);
  await fleet.device("other", ["lab"], refusing);
  assertEquals((await wait("done")).code, EXIT.ok);
  assertEquals((await runLine(fleet, "release status busy")).code, EXIT.unfinished);
  await fleet.device("target", ["edge"], refusing);
  for (const name of ["done", "busy"]) {
    const { code, err } = await wait(name);
    assertEquals(code, EXIT.unfinished);
    assertMatch(err, /'fleetctl nats resume'.* snapshot, according to 1 device \(target\)/);
  }
  const { code, out } = await runLine(fleet, "release status busy");
  assertEquals(code, EXIT.blocked);
  assertMatch(out, /ServerWentBack: .*fleetctl nats resume/s);
});
