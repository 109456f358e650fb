/**
 * Breaks a fleet on a real NATS server in one way for each alert, and gives the operator's metrics to promtool. Nobody
 * waits for an hour: the broken fleet is scraped as it would be at each of the following minutes.
 *
 * @module
 */
import { assert, assertEquals } from "@std/assert";
import { BUCKET_SPECS, BUCKETS } from "../../../contracts/buckets.ts";
import type { AlarmOf, AlarmTopic } from "../../../fleet/ports/alarms.ts";
import { readFleetView } from "../../../fleet/status/read_view.ts";
import { statusReport } from "../../../fleet/status/report.ts";
import { EmbeddedStore } from "../../../fleet/stores/embedded.ts";
import { busFleet } from "../../../fleet/access/bus_fleet.ts";
import { readRollouts } from "../../../fleet/access/read_buckets.ts";
import { resourceKey } from "../../../fleet/stores/resource_document.ts";
import { ScriptedDevice } from "../../../testing/scripted/scripted_device.ts";
import { scriptedGroups } from "../../../testing/scripted/scripted_groups.ts";
import { runSpec } from "../../../testing/samples/task_samples.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { CAPABLE } from "../../../testing/operator/fleet_tasks.ts";
import { assertFiring, RULES, runTool } from "../../../testing/servers/prometheus/promtool.ts";
import { ScrapedFleet } from "../../../testing/operator/scraped_fleet.ts";
import { sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { waitUntil } from "../../../testing/wait_until.ts";

const MINUTE_MS = 60_000;
const DAY_MS = 86_400_000;
const IMPATIENT = { bounds: { heartbeatIntervalMs: 10, staleAfterMs: 100, lostAfterMs: 100 } };
/** `fleetctl status` cannot look inside an operator, and learns of unreadable resources from its connection. */
const WITHOUT_FINDING = ["OperatorDown", "NatsDown", "OperatorNotReady", "ReconcileFailing", "Unreadable"];
const tested = new Set<string>();

/** @param code The finding, if the alert has another name */
function fires(
  alert: string,
  minutes: number,
  when: string,
  breakFleet: (fleet: ScrapedFleet) => Promise<void>,
  code = alert,
): void {
  tested.add(alert);
  testWith("promtool", `${alert} fires when ${when}`, async (promtool) => {
    await using fleet = await ScrapedFleet.open();
    await breakFleet(fleet);
    const startMs = Date.now();
    await assertFiring(promtool, startMs, await fleet.scrapeEachMinute(minutes), [alert]);
    if (WITHOUT_FINDING.includes(alert)) return;
    const { bus, store } = fleet.world;
    const { view } = await readFleetView(busFleet(bus, store, Date.now, bus.space));
    const finding = statusReport(view, startMs + minutes * MINUTE_MS).findings.find((finding) =>
      code.startsWith(finding.code)
    );
    assertEquals(finding?.urgent, RULES.get(alert)?.labels.severity === "page", "fleetctl status must agree");
  });
}

fires("OperatorDown", 10, "the operator no longer answers", async (fleet) => {
  await fleet.startOperator();
  await fleet.stopListening();
});

fires("NatsDown", 5, "the server is killed", async (fleet) => {
  await fleet.startOperator();
  await fleet.until({ operator_ready: 1 });
  await fleet.server.kill9();
  await fleet.until({ nats_connected: 0 });
});

fires("OperatorNotReady", 10, "the store cannot be watched", async (fleet) => {
  await fleet.startOperator({ store: await storeWithout("watch", fleet) });
  await fleet.until({ nats_connected: 1 });
});

fires("RestoreHold", 10, "the operator is on hold, and so not ready", async (fleet) => {
  await fleet.startOperator({ store: await storeWithout("watch", fleet) });
  await fleet.until({ nats_connected: 1 });
  await fleet.raise("hold", { hold: "restored" });
});

const inDays = (days: number) => new Date(new Date().setUTCMilliseconds(0) + days * DAY_MS).toISOString();
const REPLICA = { name: "n1", bucket: "desired-state", buckets: 1, since: inDays(0) };
const [NONE, ONE] = [{ count: 0, names: [] }, { count: 1, names: ["d1"] }];
const JOINS = { waiting: NONE, returning: NONE, unconfirmedTokens: 0 };
for (
  const [alert, minutes, topic, alarm, code] of [
    ["OperatorStandingBy", 15, "standby", { reason: "it differs", remedy: "Stop it", since: inDays(0) }],
    ["StoreLost", 2, "lost", { devices: { count: 1, names: ["d1"] }, deployments: { count: 0, names: [] } }],
    ["ServerDiskFull", 2, "disk", { problem: "no space left on device", since: inDays(0) }],
    ["CalloutDown", 2, "callout", { lastSeenAt: inDays(0) }],
    ["ServerCertificateExpires", 2, "certificate", { server: "tls://n1", expiresAt: inDays(1.5) }],
    ["ServerCertificateExpiresSoon", 60, "certificate", { server: "tls://n1", expiresAt: inDays(10) }],
    ["ServerCertificateRejected", 2, "handshake", { server: "tls://n1", problem: "UnknownIssuer" }],
    ["BackupOld", 15, "backup", { since: inDays(-4) }],
    ["ReplicaBehind", 5, "replicas", { servers: [{ ...REPLICA, isOffline: false }] }],
    ["ReplicaOffline", 15, "replicas", { servers: [{ ...REPLICA, isOffline: true }] }],
    ["StatusesRefused", 10, "statuses", { problem: "unknown field", since: inDays(0) }, "OperatorDown"],
    ["RevocationPending", 2, "joins", { ...JOINS, notEvicted: ONE }],
    ["DevicesForgotten", 2, "joins", { ...JOINS, returning: ONE }],
    ["ControlPlaneUnhealthy", 60, "joins", { ...JOINS, waiting: ONE }, "DevicesWaiting"],
  ] satisfies [string, number, AlarmTopic, AlarmOf[AlarmTopic], string?][]
) {
  fires(alert, minutes, `an operator raises the ${topic} alarm`, async (fleet) => {
    await fleet.startOperator();
    await fleet.until({ operator_ready: 1 });
    await fleet.raise(topic, alarm);
  }, code);
}

fires("DevicesSilent", 11, "devices everywhere stop sending heartbeats", async (fleet) => {
  await fleet.addIdleDevices(3);
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'devices{liveness="stale"}': 3 });
});

fires("DevicesSilent", 11, "the only device does", async (fleet) => {
  await fleet.addIdleDevices(1);
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'devices{liveness="stale"}': 1 });
});

fires("SiteSilent", 11, "the devices of one site do", async (fleet) => {
  await fleet.addIdleDevices(3, { site: "harbour" });
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'devices{liveness="stale"}': 3 });
});

testWith("promtool", "no alert fires while the whole fleet is off at its usual hours", async (promtool) => {
  await using fleet = await ScrapedFleet.open();
  const devices = await fleet.addIdleDevices(3, { site: "harbour" });
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'devices{liveness="stale"}': 3 });
  const absences = [-2, -1].map((day) => ({ from: inDays(day), until: inDays(day + 0.5) }));
  const { store } = fleet.world;
  for (const { id } of devices) {
    const { metadata, status } = await store.get("Device", id) ?? {};
    assert(metadata !== undefined && status !== undefined);
    assert((await store.replaceStatus("Device", id, { ...status, absences }, metadata.resourceVersion)).ok);
  }
  await fleet.until({ off_as_usual_devices: 3 });
  await assertFiring(promtool, Date.now(), await fleet.scrapeEachMinute(61), []);
});

for (const [alert, minutes, days] of [["DevicesUnhealthy", 60, 1], ["IntermittentDevicesSilent", 0, 4]] as const) {
  fires(alert, minutes, `all vehicles have been away for ${24 * days} hours, beside another device`, async (fleet) => {
    const { store } = fleet.world;
    const status = sampleDeviceStatus({ liveness: "Unknown", livenessSince: inDays(-days) });
    for (const name of ["van-1", "van-2", "van-3"]) {
      const created = await store.create("Device", {
        name,
        labels: { intermittent: "true" },
        spec: { groups: ["edge"] },
      });
      assert(created.ok);
      await store.replaceStatus("Device", name, status, created.resource.metadata.resourceVersion);
      await new ScriptedDevice(fleet.world.bus, name, { capabilities: CAPABLE }).publishInfo();
    }
    await fleet.addIdleDevices(1);
    await fleet.startOperator();
    await fleet.until({ 'unhealthy_devices{finding="DevicesSilent"}': 3, 'devices{liveness="online"}': 1 });
  }, "DevicesSilent");
}

fires("DevicesUnrecovered", 5, "devices stay silent after the release that they took is deleted", async (fleet) => {
  await silenceWithRelease(fleet);
  await waitUntil("the history", async () => (await readRollouts(fleet.world.bus, "stable")).found[0]?.died);
  await fleet.world.store.delete("AgentRelease", "stable");
  await fleet.until({ 'unrecovered_devices{resource="release/stable"}': 3 });
  // An operator that starts later knows it from the history.
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'unrecovered_devices{resource="release/stable"}': 3 });
}, "ReleaseDying");

fires("ReleaseDying", 0, "devices fall silent after they took a release", silenceWithRelease);

async function silenceWithRelease(fleet: ScrapedFleet): Promise<void> {
  await fleet.addDevices(3);
  await fleet.world.release("stable", { soakSeconds: 0 });
  const stop = await fleet.startOperator();
  await fleet.world.untilRelease("stable", { current: 3 });
  await stop();
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'release_held{release="stable",reason="DevicesSilent"}': 1 });
}

fires("DeploymentDying", 5, "devices fall silent after they took a deployment", async (fleet) => {
  for (const { id } of await fleet.addIdleDevices(3)) fleet.world.workloads(id);
  await fleet.world.deployment("web", { soakSeconds: 0 });
  const stop = await fleet.startOperator();
  await fleet.world.untilDeployment("web", { ready: 3 });
  await stop();
  await fleet.startOperator(IMPATIENT);
  await fleet.until({ 'deployment_held{deployment="web",reason="DevicesSilent"}': 1 });
});

fires("DeploymentHeld", 61, "a canary fails", async (fleet) => {
  for (const { id } of await fleet.addIdleDevices(1, { canary: "true" })) {
    fleet.world.workloads(id, { outcome: () => "failed" });
  }
  await fleet.addIdleDevices(1);
  await fleet.world.deployment("web");
  await fleet.startOperator();
  await fleet.until({ 'deployment_held{deployment="web",reason="CanaryFailed"}': 1 });
});

fires("ReleaseFailing", 2, "too few devices fail for the brake, and more are waiting", async (fleet) => {
  await fleet.addDevices(30);
  await fleet.addIdleDevices(1);
  await fleet.world.release("stable", { soakSeconds: 0 });
  // A second wave waits while the first one's heartbeats are overdue, and these devices send only one.
  await fleet.startOperator({
    bounds: { heartbeatIntervalMs: 600_000, staleAfterMs: 1_200_000, lostAfterMs: 1_800_000 },
  });
  await fleet.world.untilRelease("stable", { current: 30 });
  await fleet.addDevices(3, "rolled-back");
  await fleet.until({ 'release_devices{release="stable",state="rolled_back"}': 3 });
});

fires("DevicesQuarantined", 0, "rollbacks fail", async (fleet) => {
  await fleet.addDevices(2, "rollback-failed");
  await fleet.world.release("stable");
  await fleet.startOperator();
  await fleet.until({ 'newly_quarantined_devices{release="stable"}': 2 });
});

fires("ReleaseHeld", 61, "a canary fails", async (fleet) => {
  await fleet.addDevices(1, "rolled-back", { canary: "true" });
  await fleet.addDevices(1);
  await fleet.world.release("stable");
  await fleet.startOperator();
  await fleet.until({ 'release_held{release="stable",reason="CanaryFailed"}': 1 });
});

fires("ReleaseHeld", 5, "the brake applies", async (fleet) => {
  await fleet.addDevices(3, "rolled-back");
  await fleet.addIdleDevices(1);
  await fleet.world.release("stable");
  await fleet.startOperator();
  await fleet.until({ 'release_held{release="stable",reason="BrakeApplied"}': 1 });
});

fires("ReleaseStuck", 61, "an online device never starts", async (fleet) => {
  await fleet.addIdleDevices(1);
  await fleet.world.release("stable");
  await fleet.startOperator();
  await fleet.world.until(
    "AgentRelease",
    "stable",
    ({ status }) => status?.targets === 1 && !!status.rollout?.openedAt,
  );
  await fleet.until({
    'release_devices{release="stable",state="pending"}': 1,
    'release_awaiting_canaries{release="stable"}': 0,
  });
});

fires("SiteDown", 16, "containers fail on the devices of one site, which are a tenth of the fleet", async (fleet) => {
  for (const { id } of await fleet.addIdleDevices(27)) fleet.world.workloads(id);
  await fleet.world.deployment("web", { soakSeconds: 0 });
  await fleet.startOperator({
    bounds: { heartbeatIntervalMs: 600_000, staleAfterMs: 1_200_000, lostAfterMs: 1_800_000 },
  });
  await fleet.world.untilDeployment("web", { ready: 27 });
  for (const { id } of await fleet.addIdleDevices(3, { site: "harbour" })) {
    fleet.world.workloads(id, { outcome: () => "failed" });
  }
  await fleet.until({ 'device_states{state="down"}': 3, 'device_states{state="up"}': 27 });
});

fires("DeploymentFailing", 16, "containers do not start", async (fleet) => {
  // One device runs them, because a first wave that fails everywhere is held, which has an alert of its own.
  for (const [index, { id }] of (await fleet.addIdleDevices(4)).entries()) {
    fleet.world.workloads(id, index === 0 ? {} : { outcome: () => "failed" });
  }
  await fleet.world.deployment("web");
  await fleet.startOperator();
  await fleet.world.untilDeployment("web", { ready: 1, failed: 3, unhealthy: 3 });
});

fires("RemovalPending", 2, "a misspelt group leaves a running deployment without targets", async (fleet) => {
  for (const { id } of await fleet.addIdleDevices(1)) fleet.world.workloads(id);
  await fleet.world.deployment("web");
  await fleet.startOperator();
  await fleet.world.untilDeployment("web", { ready: 1 });
  await fleet.world.deployment("web", { allowedGroups: ["Edge"] });
  await fleet.until({ 'unhealthy_resource{resource="deployment/web",finding="RemovalPending"}': 1 });
});

fires("RebootsOverdue", 21, "devices do not come back", async (fleet) => {
  const devices = await fleet.addIdleDevices(6);
  await fleet.startOperator();
  const report = await fleet.startRun("patch", 6);
  for (const { id } of devices) await report(id, "rebooting");
  await report("device-0", "succeeded");
  await fleet.until({ 'run_devices{run="patch",state="succeeded"}': 1 });
  await fleet.until({ 'run_devices{run="patch",state="not_back"}': 0 }, 15);
  await fleet.until({ 'run_devices{run="patch",state="not_back"}': 5 }, 21);
});

fires("RunFailed", 0, "a run failed before the operator restarted", async (fleet) => {
  await fleet.addIdleDevices(1);
  const stop = await fleet.startOperator();
  await (await fleet.startRun("patch", 1))("device-0", "failed");
  await fleet.world.until("TaskRun", "patch", ({ status }) => status?.phase === "Failed");
  await stop();
  await fleet.startOperator();
  await fleet.until({ 'run_failed{run="patch",reason="DevicesFailed"}': 1 });
});

fires("CanaryUnavailable", 2, "a run's canary has never sent a heartbeat", async (fleet) => {
  const { bus, store } = fleet.world;
  await store.create("Device", { name: "first", labels: { canary: "true" }, spec: { groups: ["edge"] } });
  await new ScriptedDevice(bus, "first", { capabilities: CAPABLE }).publishInfo();
  await fleet.addIdleDevices(1);
  await fleet.startOperator();
  await fleet.startRun("patch", 1);
  await fleet.until({ 'run_unavailable_canaries{run="patch"}': 1 });
});

fires("ServerWentBack", 2, "a device reports that the server has gone back", async (fleet) => {
  const [device] = await fleet.addIdleDevices(2);
  await device?.heartbeat({ blocked: "server-went-back: it has", blockedBy: ["server-went-back"] });
  await fleet.startOperator();
  await fleet.until({ 'unhealthy_devices{finding="ServerWentBack"}': 1, 'devices{liveness="online"}': 2 });
});

fires("DevicesUnhealthy", 60, "a disk is full", async (fleet) => {
  const [device] = await fleet.addIdleDevices(2);
  await device?.heartbeat({ vitals: { freeBytes: { "/var": 0 } } });
  await fleet.startOperator();
  await fleet.until({ 'unhealthy_devices{finding="DisksFull"}': 1, 'devices{liveness="online"}': 2 });
}, "DisksFull");

fires("DevicesUnhealthy", 60, "a system upgrade keeps packages back", async (fleet) => {
  await fleet.addIdleDevices(1);
  await fleet.startOperator();
  const report = await fleet.startRun("patch", 1);
  await report("device-0", "succeeded", { summary: { kept: { count: 1, names: ["openssl"] } } });
  await fleet.world.until("TaskRun", "patch", ({ status }) => status?.phase === "Complete");
  await fleet.until({ 'unhealthy_devices{finding="DevicesUnpatched"}': 1 });
}, "DevicesUnpatched");

fires("ResourceUnhealthy", 60, "a run leaves out a device with an old updater", async (fleet) => {
  const [, old] = await fleet.addIdleDevices(2);
  await old?.publishInfo({ updater: { version: "0.0.1", capabilities: ["https"] } });
  await fleet.startOperator();
  await (await fleet.startRun("patch", 1))("device-0", "succeeded");
  await fleet.world.until("TaskRun", "patch", ({ status }) => status?.phase === "Complete");
  await fleet.until({ 'unhealthy_resource{resource="task/patch",finding="RunLeftOut"}': 1 });
}, "RunLeftOut");

fires("Unreadable", 15, "a stored schedule is damaged", async (fleet) => {
  const resources = await fleet.world.bus.bucket(BUCKETS.resources);
  for (const name of ["kept", "deleted"]) await resources.put(resourceKey("TaskSchedule", name), new Uint8Array([1]));
  await fleet.startOperator();
  await fleet.until({ unreadable_resources: 2 });
  await fleet.world.store.delete("TaskSchedule", "deleted");
  await fleet.until({ unreadable_resources: 1 });
});

fires("BucketFull", 15, "a bucket is too small", async (fleet) => {
  const { bus } = fleet.world;
  const specs = BUCKET_SPECS.map((spec) =>
    spec.name === BUCKETS.deviceGroups ? { ...spec, baseBytes: 0, bytesPerDevice: 20 } : spec
  );
  await bus.ensureBuckets(specs, 1_000, 1);
  const groups = await bus.bucket(BUCKETS.deviceGroups);
  for (let index = 0; (await bus.space.usage(groups.name)).usedBytes <= 18_000; index++) {
    await groups.put(`device-${index}`, new Uint8Array(500));
  }
  await fleet.startOperator({ buckets: { specs, fleetSize: 1_000, replicas: 1 } });
  await fleet.until({ 'bucket_limit_bytes{bucket="device-groups"}': 20_000 });
});

for (const [alert, days] of [["CredentialsExpire", 1.5], ["CredentialsExpireSoon", 10]] as const) {
  fires(alert, 60, `a device has ${days} days left`, async (fleet) => {
    const [device] = await fleet.addIdleDevices(2);
    const atMs = new Date().setUTCMilliseconds(0) + days * DAY_MS;
    await device?.heartbeat({ vitals: { freeBytes: {}, credentialsExpireAt: new Date(atMs).toISOString() } });
    await fleet.startOperator();
    await fleet.until({ credentials_expire_timestamp_seconds: atMs / 1_000 });
  });
}

fires("ScheduleLate", 22, "the store refuses the operator's writes", async (fleet) => {
  await addSchedule(fleet, { tickInMs: 5 * MINUTE_MS, ageMs: 0 });
  const stop = await fleet.startOperator();
  await fleet.world.until("TaskSchedule", "nightly", ({ status }) => status?.nextTick !== undefined);
  await stop();
  await fleet.startOperator({ store: await storeWithout("replaceStatus", fleet) });
  await fleet.until({ operator_ready: 1 });
});

fires("TickSkipped", 0, "no operator ran at the tick", async (fleet) => {
  await addSchedule(fleet, { tickInMs: -DAY_MS / 2, ageMs: DAY_MS });
  await fleet.startOperator();
  await fleet.until({ 'schedule_skipped{schedule="nightly",reason="TooLate"}': 1 });
});

fires("ReconcileFailing", 30, "the group source is down", async (fleet) => {
  await fleet.addIdleDevices(1);
  await fleet.startOperator({ groups: scriptedGroups(() => Promise.reject(new Error("the directory is down"))) });
  await fleet.until({ 'reconcile_failing{queue="device"}': 1 });
});

Deno.test("every alert has a fleet that fires it", () => {
  assertEquals([...tested].sort(), [...RULES.keys()].sort());
});

testWith("promtool", "a healthy fleet with a held device fires nothing, and passes the lint", async (promtool) => {
  await using fleet = await ScrapedFleet.open();
  await fleet.addDevices(3);
  const hold = { reason: "trade fair", until: new Date(Date.now() + DAY_MS).toISOString() };
  await fleet.world.store.create("Device", { name: "held", labels: {}, spec: { groups: ["edge"], hold } });
  fleet.world.device("held", { heartbeatMs: DAY_MS });
  await fleet.world.release("stable");
  await addSchedule(fleet, { tickInMs: DAY_MS / 2, ageMs: 0 });
  await fleet.startOperator();
  await fleet.world.untilRelease("stable", { current: 3 });
  await fleet.until({ 'release_devices{release="stable",state="pending_held"}': 1 });
  await assertFiring(promtool, Date.now(), await fleet.scrapeEachMinute(61), []);
  await runTool(promtool, ["check", "metrics"], await fleet.scrape());
});

async function storeWithout(method: "replaceStatus" | "watch", { world }: ScrapedFleet): Promise<EmbeddedStore> {
  const store = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources));
  store[method] = () => {
    throw new Error("permission denied");
  };
  return store;
}

async function addSchedule(
  { world }: ScrapedFleet,
  { ageMs, tickInMs }: Record<"ageMs" | "tickInMs", number>,
): Promise<void> {
  const store = new EmbeddedStore(await world.bus.bucket(BUCKETS.resources), { nowMs: () => Date.now() - ageMs });
  const at = new Date(Date.now() + tickInMs).toISOString().slice(11, 16);
  const spec = { schedule: { daily: { at } }, template: runSpec() };
  assert((await store.create("TaskSchedule", { name: "nightly", labels: {}, spec })).ok);
}
