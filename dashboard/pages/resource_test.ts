import { assert, assertEquals, assertMatch, assertNotMatch } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { API_VERSION, type ResourceKind } from "../../contracts/resources/resource.ts";
import { Tally } from "../../fleet/rollout/tally.ts";
import { historyRecord, withOutcomes } from "../../fleet/tasks/run_record.ts";
import { STARTED_BY_ANNOTATION } from "../../contracts/tasks/task_run.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import { silentLogger } from "../../lib/log.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { addGoodRollout, addRun, heldRollout } from "../../testing/fleetctl/troubled_fleet.ts";
import { release } from "../../testing/samples/operator_samples.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { systemSucceeded } from "../../testing/samples/task_documents.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { waitUntil } from "../../testing/wait_until.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { Visit } from "../model/visit.ts";
import { h } from "../parts/markup.ts";
import { resourcePage } from "./resource.ts";
import { runsPage } from "./runs.ts";

Deno.test("a release's page has an Undo button only if there is a good version to go back to", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.store.create("AgentRelease", { name: "agent", labels: {}, spec: release({ name: "agent" }).spec });
  const first = await fleet.store.get("AgentRelease", "agent");
  assert(first !== null);
  const hasUndo = async () => {
    const live = new LiveFleet(fleet.access, silentLogger);
    live.view.releases.set("agent", { ...first, metadata: { ...first.metadata, generation: 2 } });
    const { body } = await resourcePage(new Visit(live, new URL("http://localhost/"), true), "AgentRelease", "agent");
    const page = String(await h`${body}`);
    assert(page.includes("Pause…"));
    return page.includes("Undo…");
  };
  assertEquals(await hasUndo(), false);
  await addGoodRollout(fleet, "AgentRelease", "agent");
  assertEquals(await hasUndo(), true);
});

async function pageText(live: LiveFleet, kind: ResourceKind, name: string): Promise<string> {
  const { body } = await resourcePage(new Visit(live, new URL("http://localhost/"), false), kind, name);
  return String(await h`${body}`).replaceAll(/(<[^>]*>|\s)+/g, " ");
}

Deno.test("a device's page has its host name and site under the heading", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("edge-77", ["edge"], sampleDeviceStatus({ inventory: { hostName: "till-7" } }), {
    site: "shop-12",
  });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice("edge-77", device);
  assertMatch(await pageText(live, "Device", "edge-77"), /edge-77 Device till-7 in shop-12 /);
});

Deno.test("a device's page offers its manifest, which has its groups, only to a login that can act", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("joined", [], sampleDeviceStatus());
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice("joined", device);
  for (const canAct of [true, false]) {
    const { body } = await resourcePage(new Visit(live, new URL("http://localhost/"), canAct), "Device", "joined");
    assertEquals(String(await h`${body}`).includes('from=device%2Fjoined">Edit manifest…'), canAct);
  }
});

Deno.test("a deployment's page names its image and its state once under the heading", async () => {
  const fleet = await MemoryFleet.open();
  const podmanV0 = { containers: [{ name: "app", image: "registry.example/shop/app:1.5" }] };
  await fleet.deployment("web", { podmanV0 }, { targets: 2, ready: 0, pending: 2, failed: 0, observedGeneration: 1 });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const one of await fleet.store.list("FleetDeployment")) live.view.deployments.set("web", one);
  const text = await pageText(live, "FleetDeployment", "web");
  assertMatch(text, /web Deployment of app:1\.5 · Pending Commands/);
  assertNotMatch(text, /State Pending/);
});

Deno.test("a deployment's page begins with its window only while devices wait for it", async () => {
  const fleet = await MemoryFleet.open();
  const spec = { window: { start: "02:00", end: "05:00" } };
  const counts = { targets: 2, ready: 0, pending: 2, failed: 0, observedGeneration: 1 };
  const openings = [{ timeZone: "UTC", devices: 2, opensAt: ago(-14 * 3_600_000), closesAt: ago(-17 * 3_600_000) }];
  await fleet.deployment("waits", spec, { ...counts, window: { waiting: 2, downloaded: 1, openings } });
  await fleet.deployment("goes", spec, counts);
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const one of await fleet.store.list("FleetDeployment")) live.view.deployments.set(one.metadata.name, one);
  assertMatch(
    await pageText(live, "FleetDeployment", "waits"),
    /Waiting for the change window .*2 devices from .*Details/,
  );
  assertNotMatch(await pageText(live, "FleetDeployment", "goes"), /Waiting for the change window/);
});

Deno.test("a held rollout's main button is Undo and never Proceed, and Delete stands apart", async () => {
  const fleet = await MemoryFleet.open();
  const counts = { targets: 2, ready: 0, pending: 1, waiting: 1, failed: 1, observedGeneration: 2 };
  await fleet.deployment("web", {}, { ...counts, rollout: heldRollout("CanaryFailed") });
  const held = await fleet.store.get("FleetDeployment", "web");
  assert(held !== null);
  const render = async (...undoable: string[]) => {
    const live = new LiveFleet(fleet.access, silentLogger);
    live.view.deployments.set("web", { ...held, metadata: { ...held.metadata, generation: 2 } });
    live.view.undoable = new Set(undoable);
    const visit = new Visit(live, new URL("http://localhost/deployments/web"), true);
    return String(await h`${(await resourcePage(visit, "FleetDeployment", "web")).body}`);
  };
  assertNotMatch(await render(), /primary/);
  await addGoodRollout(fleet, "FleetDeployment", "web");
  assertMatch(
    await render(held.metadata.uid),
    /"controls"><a class="button primary"[^>]*>Undo….*"button bad"[^>]*>Proceed….*"apart"><a[^>]*>Delete…/,
  );
});

/** A page does not wait for a slow read, so this asks until the page has the text. */
function shows(live: LiveFleet, kind: ResourceKind, name: string, text: RegExp): Promise<unknown> {
  return waitUntil(`${text}`, async () => text.test(await pageText(live, kind, name)));
}

Deno.test("a paused deployment says so although nothing is pending", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", { paused: true }, { targets: 2, ready: 2, pending: 0, failed: 0 });
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const one of await fleet.store.list("FleetDeployment")) live.view.deployments.set("web", one);
  await shows(live, "FleetDeployment", "web", / · Ready \(paused\) /);
});

Deno.test("a deployment's page says what it cannot read during an outage, and shows the rest", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", {}, { targets: 2, ready: 0, pending: 1, failed: 1, observedGeneration: 1 });
  const stableVersions = () => Promise.reject(new FleetError("Cannot read it", { code: "E_BUS_CLOSED" }));
  const live = new LiveFleet({ ...fleet.access, stableVersions }, silentLogger);
  for (const one of await fleet.store.list("FleetDeployment")) live.view.deployments.set("web", one);
  const visit = new Visit(live, new URL("http://localhost/"), false);
  assertMatch(String(await h`${(await resourcePage(visit, "FleetDeployment", "web")).body}`), /<h1>web</);
  assertEquals([...visit.notes], ["Part of this page is missing or old: Cannot read it"]);
});

Deno.test("a device's page says that the previous version still runs after a failed download", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus());
  const deploymentId = crypto.randomUUID();
  const failure = { reason: "ImageUnavailable" };
  const app = { name: "app", state: "failed", image: "r.example/a:1", nextImage: "r.example/a:2", startedAt: ago(0) };
  await fleet.reportAt(BUCKETS.deploymentStatus, `till.${deploymentId}`, {
    ...{ schema: 1, deviceId: "till", deploymentId, name: "web", since: ago(0), updatedAt: ago(0) },
    ...{ phase: "failed", ...failure, serving: "previous", healthy: true, containers: [{ ...app, ...failure }] },
  }, 0);
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice("till", device);
  await shows(
    live,
    "Device",
    "till",
    /up on the previous version.*\(ImageUnavailable\); the previous version still runs/,
  );
});

Deno.test("a task's page names who started it, and once it is deleted also the devices that failed", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus({ capabilities: [REBOOT_V1] }));
  const copied = { name: "copy", annotations: { [STARTED_BY_ANNOTATION]: "bob" } };
  const manifest = JSON.stringify({ apiVersion: API_VERSION, kind: "TaskRun", metadata: copied, spec: runSpec() });
  for (const line of ["task run os --group edge --yes", "device reboot till", "apply --yes -f -"]) {
    await runLine(fleet, line, {
      readInput: async () => new TextEncoder().encode(manifest),
      environment: (name) => name === "FLEETCTL_AUTHOR" ? "ada" : undefined,
    });
  }
  const runs = await fleet.store.list("TaskRun");
  assertEquals(runs.length, 3);
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const run of runs) {
    const { name, uid } = run.metadata;
    live.view.runs.set(name, run);
    await shows(live, "TaskRun", name, /started by ada/);
    const counts = { targets: 2, canaries: 0, released: 2, succeeded: 0, failed: 2, incapable: 0 };
    const ended = { phase: "Failed", reason: "DeadlineExceeded", completedAt: ago(0), expiresAt: ago(0) } as const;
    const record = historyRecord({ ...run, status: { ...counts, ...ended } });
    assert(record !== null);
    await fleet.reportAt(BUCKETS.taskHistory, uid, withOutcomes(record, new Tally(), ["till"]), 0);
  }
  await fleet.store.delete("TaskRun", "os");
  const later = new LiveFleet(fleet.access, silentLogger);
  await shows(later, "TaskRun", "os", /Failed devices till , and 1 more .*Started by ada/);
  const { body } = await runsPage(new Visit(later, new URL("http://localhost/runs"), false));
  assertMatch(String(await h`${body}`), /data-title="STARTED BY">ada</);
});

Deno.test("the pages of a task and of its device name the upgraded packages, and who started it", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("os-1", ["edge"], sampleDeviceStatus());
  await addRun(fleet, "os", ["succeeded"], 1);
  const run = await fleet.store.get("TaskRun", "os");
  assert(run !== null);
  const runId = run.metadata.uid;
  const status = { ...systemSucceeded, attemptId: runId, runId, deviceId: "os-1" };
  await fleet.reportAt(BUCKETS.systemUpgradeStatus, `os-1.${runId}`, status, 0);
  const live = new LiveFleet(fleet.access, silentLogger);
  for (const device of await fleet.store.list("Device")) live.view.putDevice("os-1", device);
  live.view.runs.set("os", { ...run, metadata: { ...run.metadata, annotations: { [STARTED_BY_ANNOTATION]: "ada" } } });
  await shows(live, "TaskRun", "os", /Upgraded packages On 1 device libc6:i386, libssl3, linux-image-amd64/);
  await shows(live, "TaskRun", "os", /Installed packages On 1 device linux-image-6\.12\.57-amd64 (?!Removed)/);
  await shows(live, "Device", "os-1", /Upgraded linux-image-amd64, libssl3, libc6:i386 .*STARTED BY os upgrade ada/);
});

Deno.test("a task that has just ended shows no device as running", async () => {
  const fleet = await MemoryFleet.open();
  await addRun(fleet, "os", ["upgrading"], 1);
  const run = await fleet.store.get("TaskRun", "os");
  assert(run?.status);
  const live = new LiveFleet(fleet.access, silentLogger);
  live.view.runs.set("os", run);
  await shows(live, "TaskRun", "os", / 1 running /);
  const runId = run.metadata.uid;
  const status = { ...systemSucceeded, attemptId: runId, runId, deviceId: "os-1" };
  await fleet.reportAt(BUCKETS.systemUpgradeStatus, `os-1.${runId}`, status, 0);
  live.view.runs.set("os", { ...run, status: { ...run.status, phase: "Complete", succeeded: 1, completedAt: ago(0) } });
  assertNotMatch(await pageText(live, "TaskRun", "os"), / 1 running /);
});
