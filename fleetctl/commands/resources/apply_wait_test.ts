import { assertEquals, assertMatch, assertNotMatch, assertRejects, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey, desiredEntryKey } from "../../../contracts/buckets.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { FleetDeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { API_VERSION, type Condition } from "../../../contracts/resources/resource.ts";
import { offlineTargetsLeft } from "../../../fleet/resources/conditions.ts";
import { MemoryTerminal } from "../../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleReleaseStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { heldRollout } from "../../../testing/fleetctl/troubled_fleet.ts";
import { deployment, release } from "../../../testing/samples/operator_samples.ts";
import { endedStatus, runSpec } from "../../../testing/samples/task_samples.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { EXIT } from "../../errors.ts";
import type { FleetctlWorld } from "../../runner.ts";

const IMAGE = "registry.example/shop/app:1.4";
const podmanV0 = { containers: [{ name: "app", image: IMAGE }] };

function manifest(kind: string, name: string, spec: object) {
  return { apiVersion: API_VERSION, kind, metadata: { name }, spec };
}

const WEB = manifest("FleetDeployment", "web", deployment({ name: "web", podmanV0 }).spec);
const AGENT = manifest("AgentRelease", "agent", release({ name: "agent" }).spec);
const TASK = manifest("TaskRun", "patch", runSpec());
const DEVICE = manifest("Device", "d9", { groups: ["edge"] });

function apply(fleet: MemoryFleet, items: readonly object[], flags = "", changes: Partial<FleetctlWorld> = {}) {
  const bytes = new TextEncoder().encode(JSON.stringify({ kind: "List", items }));
  return runLine(fleet, `apply -f x --wait ${flags}`, { readInput: () => Promise.resolve(bytes), ...changes });
}

function readyCondition(isReady: boolean): Condition {
  const status = isReady ? "True" : "False";
  return { type: "Ready", status, reason: "Counted", message: "so far", lastTransitionTime: ago(0) };
}

function statusOf(ready: number, targets: number, changes = {}): FleetDeploymentStatus {
  const conditions = [readyCondition(ready > 0 && ready === targets)];
  return { targets, ready, failed: 0, pending: targets - ready, observedGeneration: 1, conditions, ...changes };
}

/** Stores the desired entry of a deployment for a device, and the device's report that the container runs. */
async function report(fleet: MemoryFleet, deviceId: string, name: string, changes = {}): Promise<void> {
  const deploymentId = await fleet.uidOf(name);
  const common = { schema: 1, deploymentId, name, generation: 1 };
  const containers = [{ name: "app", state: "running", image: IMAGE }];
  const status = { ...common, deviceId, phase: "ready", containers, since: ago(0), updatedAt: ago(0), ...changes };
  await fleet.reportAt(BUCKETS.desiredState, desiredEntryKey(deviceId, deploymentId), { ...common, podmanV0 }, 0);
  await fleet.reportAt(BUCKETS.deploymentStatus, deploymentStatusKey(deviceId, deploymentId), status, 0);
}

/** A fleet whose device `d1` runs the deployment `web`, which has this status. */
async function fleetWith(status: FleetDeploymentStatus, reported = {}): Promise<MemoryFleet> {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  await fleet.deployment("web", { podmanV0 }, status);
  await report(fleet, "d1", "web", reported);
  return fleet;
}

const PULL_FAILURE = { phase: "failed", reason: "ImageUnavailable", error: "app: manifest unknown", containers: [] };
const FAILED = { failed: 1, pending: 0, lastError: `d1: ${PULL_FAILURE.error}`, lastFailure: { device: "d1" } };
const CAUSE = /\nfleetdeployment\/web failed on d1: app: manifest unknown\n$/;

Deno.test("apply --wait ends with the containers of the applied deployment, once it is ready", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus());
  await fleet.deployment("other");
  await report(fleet, "d1", "other");
  const terminal = new MemoryTerminal();
  const applying = apply(fleet, [WEB], "--timeout 1h", { terminal });
  await waitUntil("the wait to begin", () => terminal.stderr.includes("waiting for"));
  await report(fleet, "d1", "web");
  const version = (await fleet.store.get("FleetDeployment", "web"))?.metadata.resourceVersion ?? "";
  await fleet.store.replaceStatus("FleetDeployment", "web", statusOf(1, 1), version);
  assertEquals((await applying).code, EXIT.ok);
  assertEquals(terminal.stdout.replaceAll(/ +/g, " ").split("\n"), [
    "fleetdeployment/web created",
    "fleetdeployment/web condition met",
    "DEVICE CONTAINER IMAGE DIGEST STATE UPTIME RESTARTS",
    `d1 web/app ${IMAGE} - running - 0`,
    "",
  ]);
});

Deno.test("apply --wait lists the containers of up to ten devices, and sums up more", async () => {
  const outputFor = async (targets: number) => (await apply(await fleetWith(statusOf(targets, targets)), [WEB])).out;
  assertMatch(await outputFor(9), /d1 +web\/app/);
  assertMatch(await outputFor(10), /d1 +web\/app/);
  assertEquals((await outputFor(11)).split("\n").slice(2), [
    `fleetdeployment/web is ready on 11 of 11 devices, with ${IMAGE}`,
    "",
  ]);
});

Deno.test("apply --wait ends with a device's error if a rollout is held, even for an unchanged manifest", async () => {
  const fleet = await fleetWith(statusOf(0, 2, { ...FAILED, rollout: heldRollout("CanaryFailed") }), PULL_FAILURE);
  const { code, out } = await apply(fleet, [WEB]);
  assertEquals(code, EXIT.blocked);
  assertStringIncludes(out, "fleetdeployment/web unchanged\n");
  assertEquals(out.match(/What to do next/g)?.length, 1);
  assertMatch(out, CAUSE);
});

Deno.test("apply --wait ends with a device's error if it times out while that device retries", async () => {
  const { code, out } = await apply(await fleetWith(statusOf(0, 1, FAILED), PULL_FAILURE), [WEB], "--timeout 0");
  assertEquals(code, EXIT.unfinished);
  assertStringIncludes(out, "d1 cannot run it because of ImageUnavailable");
  assertMatch(out, CAUSE);
});

Deno.test("apply --wait takes neither success nor failure from the status of the previous spec", async () => {
  const next = { ...WEB, spec: { ...WEB.spec, podmanV0: { containers: [{ name: "app", image: `${IMAGE}1` }] } } };
  for (const status of [statusOf(1, 1), statusOf(0, 2, { ...FAILED, rollout: heldRollout("CanaryFailed") })]) {
    const { code, out } = await apply(await fleetWith(status), [next], "--timeout 0");
    assertEquals(code, EXIT.unfinished);
    assertNotMatch(out, /manifest unknown/);
  }
});

Deno.test("apply --wait fails if its version is undone, even before the wait has begun", async () => {
  const fleet = await fleetWith(statusOf(1, 1));
  const next = { ...WEB, spec: { ...WEB.spec, podmanV0: { containers: [{ name: "app", image: `${IMAGE}1` }] } } };
  const terminal = new MemoryTerminal();
  const out = terminal.out.bind(terminal);
  terminal.out = async (text) => {
    await out(text);
    if (text.includes("configured")) await apply(fleet, [WEB], "--timeout 0");
  };
  assertEquals((await apply(fleet, [next], "--timeout 1m", { terminal })).code, EXIT.conflict);
  assertMatch(terminal.stderr, /stopped waiting for fleetdeployment\/web: app:1.41 .* was undone or replaced/);
});

Deno.test("apply --wait is not misled by a watch that lags behind its write", async () => {
  const next = { ...WEB, spec: { ...WEB.spec, podmanV0: { containers: [{ name: "app", image: `${IMAGE}1` }] } } };
  const histories = [() => fleetWith(statusOf(1, 1)), () => MemoryFleet.open()];
  for (const open of histories) {
    const [fleet, replica] = [await open(), await open()];
    fleet.store.watch = replica.store.watch.bind(replica.store);
    const { code, err } = await apply(fleet, [next], "--timeout 0");
    assertEquals(code, EXIT.unfinished);
    assertStringIncludes(err, "the operator has not processed this spec yet");
  }
});

Deno.test("apply --wait ends if somebody deletes the deployment", async () => {
  const fleet = await MemoryFleet.open();
  const terminal = new MemoryTerminal();
  const applying = apply(fleet, [WEB], "--timeout 1h", { terminal });
  await waitUntil("the wait to begin", () => terminal.stderr.includes("waiting for"));
  await fleet.store.delete("FleetDeployment", "web");
  assertEquals((await applying).code, EXIT.notFound);
});

Deno.test("apply --wait says on a timeout that no device matches", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", { podmanV0 }, statusOf(0, 0));
  const { code, out } = await apply(fleet, [WEB], "--timeout 0");
  assertEquals(code, EXIT.unfinished);
  assertStringIncludes(out, "No device matches its groups and labels");
});

Deno.test("apply --wait waits for offline devices, unless the deployment is done without them", async () => {
  const waiting = await apply(await fleetWith(statusOf(1, 2)), [WEB], "--timeout 0");
  assertEquals(waiting.code, EXIT.unfinished);
  assertStringIncludes(waiting.out, "fleetctl deployment devices web --phase pending");
  const conditions = [{ ...offlineTargetsLeft("so far"), lastTransitionTime: ago(0) }];
  const done = await apply(await fleetWith(statusOf(40, 42, { conditions })), [WEB]);
  assertEquals(done.code, EXIT.ok);
  assertStringIncludes(done.out, "is ready on 40 of 42 devices");
  assertStringIncludes(done.err, "2 devices still to come");
});

Deno.test("apply --wait waits for every kind in a file, and names all that have timed out", async () => {
  const fleet = await fleetWith(statusOf(1, 1));
  const late = await apply(fleet, [WEB, AGENT, TASK, DEVICE], "--yes --timeout 0");
  assertEquals(late.code, EXIT.unfinished);
  assertEquals(late.err.match(/(?<=timed out waiting for )[\w/]+/g)?.sort(), ["agentrelease/agent", "taskrun/patch"]);
  const version = (await fleet.store.get("AgentRelease", "agent"))?.metadata.resourceVersion ?? "";
  const status = sampleReleaseStatus({ targets: 1, current: 1, conditions: [readyCondition(true)] });
  await fleet.store.replaceStatus("AgentRelease", "agent", status, version);
  const done = await apply(fleet, [WEB, AGENT, DEVICE]);
  assertEquals(done.code, EXIT.ok);
  assertEquals(done.out.match(/\S+(?= condition met)/g)?.sort(), ["agentrelease/agent", "fleetdeployment/web"]);
});

Deno.test("apply --wait gives up on a failed task while a deployment is still under way", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.store.create("TaskRun", { name: "patch", labels: {}, spec: runSpec() });
  const failed = { ...endedStatus(0), phase: "Failed", reason: "CanaryFailed" } as const;
  await fleet.store.replaceStatus("TaskRun", "patch", failed, "1");
  const { code, err } = await apply(fleet, [WEB, TASK], "--timeout 1h");
  assertEquals(code, EXIT.blocked);
  assertNotMatch(err, /timed out/);
});

Deno.test("apply --wait returns at once for devices, schedules and a dry run", async () => {
  const fleet = await MemoryFleet.open();
  const schedule = manifest("TaskSchedule", "nightly", { schedule: { daily: { at: "03:00" } }, template: runSpec() });
  const { code, err } = await apply(fleet, [DEVICE, schedule]);
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "nothing to wait for");
  assertEquals((await apply(fleet, [WEB], "--dry-run")).code, EXIT.ok);
  assertEquals(await fleet.store.get("FleetDeployment", "web"), null);
});

Deno.test("apply --wait -o json prints only the JSON document on standard output", async () => {
  const ready = await apply(await fleetWith(statusOf(1, 1)), [WEB], "-o json");
  assertEquals(JSON.parse(ready.out).results[0].action, "unchanged");
  assertMatch(ready.err, /d1 +web\/app/);
  const failed = await apply(await fleetWith(statusOf(0, 1, FAILED)), [WEB], "-o json --timeout 0");
  assertEquals(JSON.parse(failed.out).dryRun, false);
  assertMatch(failed.err, CAUSE);
});

Deno.test("apply --wait succeeds for a role that may not read devices", async () => {
  const fleet = await fleetWith(statusOf(1, 1));
  const get = fleet.store.get.bind(fleet.store);
  const refusal = new FleetError("Cannot read devices", { code: "E_STORE_AUTH" });
  fleet.store.get = (kind, name) => kind === "Device" ? Promise.reject(refusal) : get(kind, name);
  const { code, err } = await apply(fleet, [WEB]);
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "warning: the details are not shown: Cannot read devices");
});

Deno.test("apply --wait says why it shows no containers if it cannot read the devices' reports", async () => {
  const fleet = await fleetWith(statusOf(1, 1));
  fleet.lose(BUCKETS.deploymentStatus);
  const { code, err } = await apply(fleet, [WEB]);
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "warning: the details are not shown: ");
});

Deno.test("apply --wait ends on an interrupt, and the resources stay applied", async () => {
  const fleet = await MemoryFleet.open();
  const terminal = new MemoryTerminal();
  const interrupt = new AbortController();
  const applying = apply(fleet, [WEB, AGENT], "--timeout 1h", { terminal, signal: interrupt.signal });
  await waitUntil("the wait to begin", () => terminal.stderr.includes("waiting for"));
  interrupt.abort(new Error("interrupted"));
  await assertRejects(() => applying, Error, "interrupted");
  assertEquals((await fleet.store.list("FleetDeployment")).length, 1);
});

Deno.test("apply takes a span of time as --timeout only with --wait", async () => {
  assertEquals((await parseLine("apply -f x --wait --timeout 2h")).kind, "run");
  assertEquals((await parseLine("apply -f x --wait --timeout soon")).kind, "usage");
  assertEquals((await parseLine("apply -f x --timeout 2h")).kind, "usage");
});
