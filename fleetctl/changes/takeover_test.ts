import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { valuesDigest } from "../../contracts/containers/secrets.ts";
import { workloadIdentity, workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { INITIAL_STATUSES } from "../../fleet/stores/kubernetes/objects.ts";
import { MemoryTerminal } from "../../testing/fakes/memory_terminal.ts";
import { ago, MemoryFleet, sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { uuidOf } from "../../testing/samples/agent_samples.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { runSpec } from "../../testing/samples/task_samples.ts";
import { containerOf } from "../../testing/samples/workload_samples.ts";
import { EXIT } from "../errors.ts";
import { containerEffects } from "./container_effects.ts";
import { deletedNames, previewTakeover } from "./takeover_review.ts";
import { changeFields } from "./write.ts";

const HOUR_MS = 3_600_000;
const HOLD = { until: ago(-HOUR_MS), reason: "repair" };

async function reports(fleet: MemoryFleet, deviceId: string, changes: Partial<DeviceInfo> = {}, agoMs = 0) {
  const info: DeviceInfo = {
    schema: 1,
    deviceId,
    agentVersion: "1.1.0",
    form: "script",
    arch: "x86_64",
    os: { name: "Debian", version: "12", kernel: "6.1" },
    updater: { version: "1.0.0", capabilities: ["https", "AptFullUpgradeV1"] },
    step: "ready",
    bootId: uuidOf(1),
    startedAt: ago(0),
    updatedAt: ago(0),
    ...changes,
  };
  await fleet.report(BUCKETS.deviceInfo, deviceId, info, agoMs);
  await fleet.report(BUCKETS.deviceHeartbeat, deviceId, sampleHeartbeat(deviceId), agoMs);
}

function runs(
  fleet: MemoryFleet,
  deviceId: string,
  name: string,
  deploymentId: string,
  generation = 1,
  more = {},
  agoMs = 0,
) {
  const status = { schema: 1, deviceId, deploymentId, name, generation, phase: "ready", containers: [] };
  const times = { since: ago(0), updatedAt: ago(0) };
  return fleet.reportAt(
    BUCKETS.deploymentStatus,
    `${deviceId}.${deploymentId}`,
    { ...status, ...times, ...more },
    agoMs,
  );
}

/** Devices that run release 1.1.0 and the deployment `web`, and an export of that. */
async function settled(ids = ["d1"]) {
  const fleet = await MemoryFleet.open();
  await fleet.release("stable");
  await fleet.deployment("web");
  for (const id of ids) {
    await fleet.device(id, ["edge"]);
    await reports(fleet, id);
    await runs(fleet, id, "web", await fleet.uidOf("web"));
  }
  const importing = async (options: string, answer: boolean | null = null, into = fleet) => {
    const terminal = Object.assign(new MemoryTerminal(), { answer });
    const readInput = () => Promise.resolve(new TextEncoder().encode(file));
    const { code } = await runLine(into, `import -f f ${options}`, { terminal, readInput });
    return { code, out: terminal.stdout, err: terminal.stderr, questions: terminal.questions };
  };
  const file = (await runLine(fleet, "export")).out;
  return { fleet, importing };
}

async function previewResume(fleet: MemoryFleet, deleted: string[] = []) {
  const after = (await Promise.all(RESOURCE_KINDS.map((kind) => fleet.store.list(kind)))).flat();
  const deletedDevices = await deletedNames(fleet.store, "Device", new AbortController().signal);
  const handover = { before: [], after, deleted: new Set(deleted), deletedDevices, restoredAt: ago(HOUR_MS) };
  return await previewTakeover(fleet.access, handover);
}

async function resuming(fleet: MemoryFleet, deleted: string[] = []) {
  return (await previewResume(fleet, deleted)).lines;
}

Deno.test("an import that changes no device shows nothing and asks nothing", async () => {
  const { code, err, questions } = await (await settled()).importing("", false);
  assertEquals([code, err, questions], [EXIT.ok, "", []]);
});

Deno.test("an old export shows its downgrades and container changes, and prompts only on a terminal", async () => {
  const { fleet, importing } = await settled(["d1", "held", "offline"]);
  await changeFields("", fleet.store, "AgentRelease", "stable", () => ({ version: "1.10.0" }));
  await changeFields(
    "",
    fleet.store,
    "FleetDeployment",
    "web",
    () => ({ podmanV0: { containers: [containerOf("x")] } }),
  );
  await fleet.deployment("newer");
  await reports(fleet, "d1", { agentVersion: "1.10.0" });
  await reports(fleet, "held", { agentVersion: "1.10.0", hold: HOLD });
  await reports(fleet, "offline", { agentVersion: "1.1.0-rc.1" }, HOUR_MS);
  const version = async () => (await fleet.store.get("AgentRelease", "stable"))?.spec.version;

  const declined = await importing("--prune", false);
  assertEquals(declined.err.split("\n").slice(1, 10), [
    "  downgrade the agent from 1.10.0 to 1.1.0 (release/stable) on 2 devices (d1, held)",
    "  remove the containers of deployment/newer on 3 devices (d1, held, offline)",
    "  replace the containers of deployment/web on 3 devices (d1, held, offline)",
    "  upgrade the agent from 1.1.0-rc.1 to 1.1.0 (release/stable) on 1 device (offline)",
    "  agentrelease/stable: no canaries, so the first wave soaks: 2 devices",
    "  fleetdeployment/web: no canaries, so the first wave soaks: 2 devices",
    "  fleetdeployment/web: on hold, so only when that ends: 1 device",
    "  on hold, and changed only when the hold ends: 1 device (held)",
    "  offline, and changed only when they reconnect: 1 device (offline)",
  ]);
  assertEquals([declined.code, declined.out, declined.questions], [EXIT.error, "", ["Import?"]]);
  assertEquals((await importing("--prune --dry-run", false)).questions, []);
  assertEquals(await version(), "1.10.0");

  const script = await importing("--prune");
  assertStringIncludes(script.err, "This would downgrade the agent on 2 devices and start an upgrade on 1 device");
  assertEquals([script.code, script.out.split("\n")[0]], [EXIT.ok, "fleetdeployment/newer deleted"]);
  assertEquals(await version(), "1.1.0");
});

Deno.test("an import into an empty store is compared with what the devices report", async () => {
  const { fleet, importing } = await settled(["d1", "d2"]);
  const empty = await MemoryFleet.open();
  await reports(empty, "d1");
  await runs(empty, "d1", "web", await fleet.uidOf("web"));
  await runs(empty, "d1", "unknown", uuidOf(8));
  await reports(empty, "d2", { agentVersion: "2.0.0" });
  await runs(empty, "d2", "web", uuidOf(9));
  const { code, err, questions } = await importing("--yes", false, empty);
  assertEquals([code, questions], [EXIT.ok, []]);
  assertEquals(err.split("\n").slice(1), [
    "  downgrade the agent from 2.0.0 to 1.1.0 (release/stable) on 1 device (d2)",
    "  replace the containers of deployment/web on 1 device (d2)",
    "  agentrelease/stable: no canaries, so the first wave soaks: 1 device",
    "  fleetdeployment/web: no canaries, so the first wave soaks: 2 devices",
    "",
  ]);
});

Deno.test("a failed preview does not stop a script, and still prompts on a terminal", async () => {
  const { fleet, importing } = await settled();
  fleet.lose(BUCKETS.deviceInfo);
  const { code, err } = await importing("");
  assertEquals(code, EXIT.ok);
  assertStringIncludes(err, "the effect on devices is unknown");
  assertEquals((await importing("", false)).questions, ["Import without a preview?"]);
});

Deno.test("the preview of a resume shows what has happened since the backup, and the runs that would start", async () => {
  const { fleet } = await settled(["d1", "silent"]);
  assertEquals(await resuming(fleet), []);
  await runs(fleet, "d1", "web", await fleet.uidOf("web"), 2);
  await runs(fleet, "d1", "unwanted", uuidOf(8));
  await reports(fleet, "enrolled");
  await runs(fleet, "enrolled", "web", await fleet.uidOf("web"));
  await reports(fleet, "silent", { hold: HOLD }, 2 * HOUR_MS);
  await runs(fleet, "silent", "web", await fleet.uidOf("web"), 1, {}, 2 * HOUR_MS);
  await fleet.store.create("TaskRun", { name: "open", labels: {}, spec: runSpec({ deadlineSeconds: 86_400 }) });
  await fleet.store.create("TaskRun", { name: "expired", labels: {}, spec: runSpec({ deadlineSeconds: 3_600 }) });
  const lost = await fleet.store.create("TaskRun", {
    name: "lost",
    labels: {},
    spec: runSpec({ deadlineSeconds: 86_400 }),
  });
  assert(lost.ok);
  const running = { ...INITIAL_STATUSES.TaskRun, phase: "Running" } as const;
  await fleet.store.replaceStatus("TaskRun", "lost", running, lost.resource.metadata.resourceVersion);
  for (const [name, at] of [["before-restore", "10:30"], ["due", "11:30"]] as const) {
    const spec = { schedule: { daily: { at } }, template: runSpec() };
    await fleet.store.create("TaskSchedule", { name, labels: {}, spec });
  }
  assertEquals(await resuming(fleet, ["unwanted"]), [
    "remove the containers of deployment/unwanted on 1 device (d1)",
    "replace the containers of deployment/web on 1 device (d1)",
    "start task/open: upgrade and reboot 1 device (d1)",
    "start the task of schedule/due that was due at 2026-06-01T11:30:00.000Z: upgrade and reboot 1 device (d1)",
    "in no group, so their containers run unmanaged: 1 device (enrolled)",
    "silent since the restore, so their state may differ from what the backup shows: 1 device (silent)",
  ]);
});

Deno.test("the preview of a resume shows that a deleted device loses its containers", async () => {
  const { fleet } = await settled();
  await fleet.store.delete("Device", "d1");
  assertEquals(await resuming(fleet), [
    "remove the containers of deployment/web on 1 device (d1)",
    "not among the resources, and so in no group: 1 device (d1)",
  ]);
});

Deno.test("the preview of a resume tells a silent device from one that is back with nothing new to report", async () => {
  const { fleet } = await settled();
  await reports(fleet, "d1", {}, 2 * HOUR_MS);
  await runs(fleet, "d1", "web", await fleet.uidOf("web"), 1, {}, 2 * HOUR_MS);
  assertStringIncludes((await resuming(fleet)).join(), "silent since the restore");
  await fleet.report(BUCKETS.deviceHeartbeat, "d1", sampleHeartbeat("d1"), 0);
  assertEquals((await resuming(fleet)).map((line) => line.split(";")[0]), [
    "back, with nothing new to report so far: 1 device",
  ]);
});

Deno.test("the preview of a resume promises no change only once the devices have reported", async () => {
  const { fleet } = await settled();
  await reports(fleet, "d1", {}, 2 * HOUR_MS);
  await runs(fleet, "d1", "web", await fleet.uidOf("web"), 1, {}, 2 * HOUR_MS);
  assertStringIncludes((await previewResume(fleet)).total, "have an unknown effect on 1 device");
  await fleet.report(BUCKETS.deviceHeartbeat, "d1", sampleHeartbeat("d1"), 0);
  assertStringIncludes((await previewResume(fleet)).total, "have an unknown effect on 1 device");
  await reports(fleet, "d1");
  assertStringIncludes((await previewResume(fleet)).total, "have an unknown effect on 1 device");
  await runs(fleet, "d1", "web", await fleet.uidOf("web"));
  assertEquals((await previewResume(fleet)).total, "start no upgrades and change no containers");
});

const till = (tag: number) => ({
  containers: [{ name: "app", image: `registry.example/till:${tag}`, secrets: [{ name: "key" }] }],
});

/** A fleet whose spec has `till:2` in generation 2, and whose secret has the backup's value. */
async function restored() {
  const { fleet } = await settled([]);
  await fleet.device("d1", ["edge"]);
  await reports(fleet, "d1", { workloads: { schema: 4, enabled: true } });
  await changeFields("", fleet.store, "FleetDeployment", "web", () => ({ podmanV0: till(2) }));
  const versionOf = (digit: string) => digit.repeat(16);
  const setSecret = async (digit: string, agoMs = 0) => {
    const { replace, secret } = await fleet.access.secrets.open({ type: "secret", name: "key", group: "edge" });
    await replace({
      ...secret,
      versions: [{ version: versionOf(digit), value: { base64: "eA==" }, setAt: ago(agoMs) }],
    });
  };
  await setSecret("a", 2 * HOUR_MS);
  const previewWith = async ({ agoMs = 0, generation = 2, secret = "a", tag = 2 }) => {
    const containers = [{ name: "app", state: "running", image: `registry.example/till:${tag}` }];
    const digests = {
      version: workloadVersion(till(tag)),
      values: valuesDigest({ secrets: { key: versionOf(secret) } }),
    };
    await runs(fleet, "d1", "web", await fleet.uidOf("web"), generation, { ...digests, containers }, agoMs);
    return await resuming(fleet);
  };
  return { previewWith, setSecret };
}

Deno.test("the preview of a resume compares workloads, whatever their generations are", async () => {
  const { previewWith } = await restored();
  assertEquals(await previewWith({ generation: 7 }), []);
  assertEquals(await previewWith({ tag: 3 }), [
    "replace the containers of deployment/web (from till:3 to till:2) on 1 device (d1)",
  ]);
});

Deno.test("the preview of a resume names a secret that would go back, until it is set again", async () => {
  const { previewWith, setSecret } = await restored();
  assertEquals(await previewWith({ secret: "b" }), [
    "revert the secret key of deployment/web to the backup's value on 1 device (d1)",
  ]);
  await setSecret("c");
  assertEquals(await previewWith({ secret: "b" }), [
    "replace the containers of deployment/web for a new value of the secret key on 1 device (d1)",
  ]);
  await setSecret("b");
  assertEquals(await previewWith({ secret: "b" }), []);
});

Deno.test("the preview of a resume announces no change on the strength of a report from the backup", async () => {
  const { previewWith } = await restored();
  assertEquals(await previewWith({ tag: 1, generation: 1, agoMs: 2 * HOUR_MS }), [
    "check deployment/web, and update it unless it is current, on 1 device (d1)",
    "back without a report on their containers, so their state may differ from what the backup shows: 1 device (d1)",
  ]);
});

Deno.test("a workload from the backup counts as a revert on a device that has a later one", () => {
  const web = deployment({ name: "web", podmanV0: till(1) });
  const wanted = { ...web, status: { rollout: { identity: workloadIdentity(web.spec) } } } as FleetDeployment;
  const running = {
    uid: web.metadata.uid,
    generation: 2,
    version: workloadVersion(till(2)),
    images: ["registry.example/till:2"],
  };
  assertEquals(
    containerEffects("web", running, wanted, { source: undefined, restoredAt: ago(0), isUnconfirmed: false }),
    [
      { verb: "revert", object: "deployment/web to the backup's older version (from till:2 to till:1)" },
    ],
  );
});
