/** What findings say about silent devices: their usual hours, and the changes that they installed shortly before. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS, deploymentStatusKey, desiredEntryKey } from "../../contracts/buckets.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { historyFilter } from "../../contracts/history/history_records.ts";
import type { HoldReason } from "../../contracts/rollouts/rollout_record.ts";
import { ago, FLEET_NOW_MS, MemoryFleet, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import {
  addDevices,
  addGoodRollout,
  heldRollout,
  MINUTE_MS,
  silentFor,
  target,
} from "../../testing/fleetctl/troubled_fleet.ts";
import { checkedReport } from "../../testing/fleetctl/checked_report.ts";
import { SAMPLED_DEVICES_MAX } from "./change_sample.ts";
import { readFleetView } from "./read_view.ts";

const DAY = 1_440;
const READY = { targets: 3, ready: 3, failed: 0, pending: 0, observedGeneration: 1 };

async function reportOn(fleet: MemoryFleet) {
  const report = checkedReport((await readFleetView(fleet.access)).view, FLEET_NOW_MS);
  return { ...report, codes: report.findings.map(({ code, urgent }) => urgent ? `${code}!` : code) };
}

/** Went off some minutes ago. On the two days before, it went off at the same time for ten hours. */
function closedFor(minutes: number): Partial<DeviceStatus> {
  const absences = [minutes + 2 * DAY, minutes + DAY].map((start) => (
    { from: ago(start * MINUTE_MS), until: ago((start - 600) * MINUTE_MS) }
  ));
  return { ...silentFor(minutes), absences };
}
/** How long such a device may stay off, in minutes. */
const USUAL = 690;

interface Installation {
  /** Default: that of the spec. */
  readonly version?: string;
  readonly values?: string;
  readonly ranWell?: string[];
  /** Default: `web`. */
  readonly name?: string;
  readonly failure?: { readonly reason: string; readonly error: string; readonly serving?: "restored" };
}

/** Lets the devices `<prefix>-1` and up report that they installed a workload of `web` some minutes ago. */
async function install(fleet: MemoryFleet, prefix: string, count: number, minutes: number, what: Installation = {}) {
  const { failure, name = "web" } = what;
  const stored = await fleet.store.get("FleetDeployment", name);
  assert(stored !== null);
  const { metadata: { uid }, spec: { podmanV0 } } = stored;
  const { ranWell, values, version = workloadVersion(podmanV0) } = what;
  const [common, at] = [{ schema: 1, deploymentId: uid, name, generation: 1 }, ago(minutes * MINUTE_MS)];
  for (let index = 1; index <= count; index++) {
    const deviceId = `${prefix}-${index}`;
    const entry = { ...common, podmanV0, ranWell };
    await fleet.reportAt(BUCKETS.desiredState, desiredEntryKey(deviceId, uid), entry, minutes * MINUTE_MS);
    const outcome = { phase: failure ? "failed" : "ready", ...failure };
    const status = { ...common, deviceId, version, values, ...outcome, containers: [], since: at, updatedAt: at };
    await fleet.reportAt(BUCKETS.deploymentStatus, deploymentStatusKey(deviceId, uid), status, minutes * MINUTE_MS);
  }
  return version;
}

async function fleetWith(
  count: number,
  device: Partial<DeviceStatus>,
  status: FleetDeploymentStatus = READY,
  labels = {},
) {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("web", {}, status);
  await addDevices(fleet, "d", count, device, labels);
  return fleet;
}

function changesIn({ why }: { readonly why: readonly string[] } = { why: [] }): string[] {
  return why.filter((line) => line.includes(" change: "));
}

Deno.test("a fleet that is off at its usual hours needs nobody, with or without sites", async () => {
  for (const labels of [{}, { site: "harbour" }]) {
    const fleet = await fleetWith(5, closedFor(60), READY, labels);
    await install(fleet, "d", 5, 70);
    assertEquals((await reportOn(fleet)).codes, []);
    const { code, out } = await runLine(fleet, "status");
    assertEquals([code, out], [0, "Nothing needs you now. 0 of 5 devices online, 5 off at their usual hours.\n"]);
    assertStringIncludes((await runLine(fleet, "describe device d-1")).out, "OffAsUsual");
  }
});

Deno.test("devices that are not back at their usual hour are urgent ten minutes later", async () => {
  for (const [late, mark] of [[-1, undefined], [0, ""], [9, ""], [10, "!"]] as const) {
    for (const [labels, code] of [[{}, "DevicesSilent"], [{ site: "harbour" }, "SiteSilent"]] as const) {
      const { codes } = await reportOn(await fleetWith(5, closedFor(USUAL + late), READY, labels));
      assertEquals(codes, mark === undefined ? [] : [code + mark], `${late} minutes late`);
    }
  }
});

Deno.test("devices that are off as usual neither hide an outage nor appear in its finding", async () => {
  const fleet = await fleetWith(20, closedFor(20));
  await addDevices(fleet, "gate", 1, silentFor(20));
  assertEquals((await reportOn(fleet)).findings.map(({ what }) => what), ["No heartbeat from 1 of 21 devices: gate-1"]);
  await addDevices(fleet, "sign", 2, silentFor(20));
  assertEquals((await reportOn(fleet)).codes, ["DevicesSilent!"]);
});

Deno.test("the finding about devices that are not back names their last change, however old it is", async () => {
  const fleet = await fleetWith(3, closedFor(USUAL + 20), READY, { site: "harbour" });
  const version = await install(fleet, "d", 3, USUAL + 20 + 300);
  const [finding] = (await reportOn(fleet)).findings;
  assertEquals(finding?.what, "3 of 3 devices are not back at their usual hour");
  assertEquals(changesIn(finding), [
    `Last change: app:1 (workload ${version}) of deployment/web, 5h before, on 3 of 3 devices checked`,
  ]);
});

Deno.test("silence names a workload that has been replaced since, if it came at most an hour before", async () => {
  for (const [minutes, lines] of [[79, 1], [80, 1], [81, 0]] as const) {
    const fleet = await fleetWith(3, silentFor(20));
    await install(fleet, "d", 3, minutes, { version: "0123456789ab" });
    const changes = changesIn((await reportOn(fleet)).findings[0]);
    assertEquals(changes.length, lines);
    for (const line of changes) assertStringIncludes(line, "workload 0123456789ab of deployment/web (since replaced)");
    const { out } = await runLine(fleet, "describe device d-1");
    assertEquals(/ChangedBeforeSilence:[^]*0123456789ab/.test(out), lines > 0);
  }
});

Deno.test("silence names a secret, and not the workload that has run for long", async () => {
  const fleet = await fleetWith(3, silentFor(20));
  const [version, uid] = [await install(fleet, "d", 3, 25), await fleet.uidOf("web")];
  await install(fleet, "d", 3, 25, { values: "new", ranWell: [`${version}.old`] });
  assertMatch(changesIn((await reportOn(fleet)).findings[0]).join(), /^Last change: a new secret or label in [^:]*$/);
  for (
    const [id, name, group, minutes] of [[1, "db", "edge", 26], [2, "old", "edge", DAY], [3, "far", "lab", 26]] as const
  ) {
    const edit = { schema: 1, name: "web", uid, generation: 1, valueChange: { type: "secret", name, group } };
    const key = historyFilter("deployment-values", "web").replace(">", `${uid}.${id}`);
    await fleet.reportAt(BUCKETS.taskHistory, key, { ...edit, at: ago(minutes * MINUTE_MS) }, 0);
  }
  assertEquals(changesIn((await reportOn(fleet)).findings[0]), [
    "Last change: the new secret db of group edge in deployment/web, 5m before, on 3 of 3 devices checked",
  ]);
});

Deno.test("two changes that are held for the same devices are both named, and the latest is undone first", async () => {
  for (const [agentMinutes, first, second] of [[22, "release", "deployment"], [28, "deployment", "release"]] as const) {
    const rollout = heldRollout("DevicesSilent");
    const fleet = await fleetWith(3, { ...target("UpToDate", agentMinutes), ...silentFor(20) }, { ...READY, rollout });
    await fleet.release("agent", { version: "1.1.0" }, sampleReleaseStatus({ targets: 3, current: 3, rollout }));
    await addGoodRollout(fleet, "AgentRelease", "agent");
    await addGoodRollout(fleet, "FleetDeployment", "web");
    await install(fleet, "d", 3, 25);
    const { findings } = await reportOn(fleet);
    assertMatch(findings.map(({ command }) => command).join(), RegExp(`^fleetctl ${first} undo .*${second} undo `));
    assertEquals(findings.length, 3);
    for (const finding of findings) {
      assertMatch(
        changesIn(finding).join("\n"),
        RegExp(`^Last change: .* of ${first}/.*\nEarlier change: .* of ${second}/.*$`),
      );
    }
  }
});

/** What the finding about `web` says about changes, on a device that has held `pos` two minutes before it held `web`. */
async function changesUnderSecondHold(failure: NonNullable<Installation["failure"]>): Promise<string> {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "d", 1, {});
  for (const [name, minutes] of [["pos", 5], ["web", 3]] as const) {
    const hold = { id: "1", reason: "CanaryFailed", device: "d-1", message: "the cause" } as const;
    const lastTransitionTime = ago(minutes * MINUTE_MS);
    const conditions = [
      { type: "Held", status: "True", reason: hold.reason, message: "", lastTransitionTime } as const,
    ];
    const counts = { ...READY, ready: 0, failed: 1, pending: 2, waiting: 2 };
    await fleet.deployment(name, {}, { ...counts, conditions, rollout: { ...heldRollout(hold.reason), hold } });
    await install(fleet, "d", 1, minutes, { name, failure });
  }
  const finding = (await reportOn(fleet)).findings.find(({ code, subject }) =>
    code === "DeploymentHeld" && subject === "deployment/web"
  );
  assert(finding !== undefined);
  return changesIn(finding).join("\n");
}

Deno.test("each hold counts the age of a device's changes from its own time", async () => {
  assertMatch(
    await changesUnderSecondHold({ reason: "ContainerRestarts", error: "app: exited with code 1" }),
    /^Last change: .* of deployment\/web, 0s before.*\nEarlier change: .* of deployment\/pos, 2m before.*$/,
  );
});

Deno.test("a failure to start names no change of another deployment", async () => {
  const error = "app: rolled back to the previous container: exited with code 1 right after starting";
  assertEquals(await changesUnderSecondHold({ reason: "ContainerFailed", error, serving: "restored" }), "");
});

Deno.test("a hold offers an undo only if its device has started the change", async () => {
  const offers = async (reason: HoldReason, version?: string) => {
    const rollout = { ...heldRollout(reason), hold: { id: "1", reason, device: "d-1", message: "the cause" } };
    const fleet = await fleetWith(3, {}, { ...READY, ready: 0, pending: 3, waiting: 2, rollout });
    await addGoodRollout(fleet, "FleetDeployment", "web");
    await install(fleet, "d", 1, 70, version === undefined ? {} : { version });
    const outputs = [await runLine(fleet, "status"), await runLine(fleet, "deployment status web")];
    return outputs.map(({ out }) => /deployment\s+undo/.test(out));
  };
  assertEquals(await offers("WaveStuck", "0123456789ab"), [false, false]);
  assertEquals(await offers("WaveStuck"), [true, true]);
});

Deno.test("status reads the changes of a bounded sample, however many devices and sites are silent", async () => {
  const fleet = await fleetWith(0, {});
  for (let site = 0; site < 8; site++) {
    await addDevices(fleet, `s${site}`, 15, silentFor(20 + site), { site: `s${site}` });
  }
  const { view } = await readFleetView(fleet.access);
  assertEquals(view.recentChanges.size, SAMPLED_DEVICES_MAX);
});
