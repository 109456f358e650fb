import { assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { OPERATOR_HEARTBEAT_KEY } from "../../contracts/history/history_records.ts";
import { FLEET_NOW_MS, MemoryFleet } from "../../testing/fleetctl/memory_fleet.ts";
import { activateStore } from "../access/open_store.ts";
import { ALARM_VALID_MS, alarmKey, type AlarmOf, type AlarmTopic } from "../ports/alarms.ts";
import { CREDENTIALS_EXPIRY_WARNING_MS } from "../devices/advice/advice.ts";
import { kubernetesStore } from "../ports/resource_store.ts";
import { CREDENTIALS_EXPIRY_URGENT_MS } from "./control_plane_findings.ts";
import { readFleetView } from "./read_view.ts";
import { statusReport } from "./report.ts";

const since = new Date(FLEET_NOW_MS).toISOString();

/** The codes, with `!` after the urgent ones. */
async function findings(fleet: MemoryFleet): Promise<string[]> {
  const { view } = await readFleetView(fleet.access);
  return statusReport(view, FLEET_NOW_MS).findings.map(({ code, urgent }) => code + (urgent ? "!" : ""));
}

function raise<T extends AlarmTopic>(fleet: MemoryFleet, topic: T, alarm: AlarmOf[T], ageMs = 0) {
  return fleet.report(BUCKETS.deviceHeartbeat, alarmKey(topic), alarm, ageMs);
}

const stopOperator = (fleet: MemoryFleet) => fleet.report(BUCKETS.taskHistory, OPERATOR_HEARTBEAT_KEY, {}, 3_600_000);

for (
  const [topic, alarm, alone, whileDown] of [
    ["hold", { hold: "restored" }, "RestoreHold!", "RestoreHold!"],
    ["disk", { problem: "no space left on device", since }, "ServerDiskFull!", "ServerDiskFull!"],
    ["standby", { reason: "it differs", remedy: "Stop it", since }, "OperatorStandingBy", "OperatorStandingBy!"],
  ] as const
) {
  Deno.test(`the ${topic} alarm takes the place of OperatorDown until it expires`, async () => {
    const fleet = await MemoryFleet.open();
    await raise(fleet, topic, alarm, ALARM_VALID_MS - 1);
    assertEquals(await findings(fleet), [alone]);
    await stopOperator(fleet);
    assertEquals(await findings(fleet), [whileDown]);
    await raise(fleet, topic, alarm, ALARM_VALID_MS);
    assertEquals(await findings(fleet), ["OperatorDown!"]);
  });
}

Deno.test("a step back of the broker's clock hides no stopped operator, and keeps none of its alarms", async () => {
  const fleet = await MemoryFleet.open();
  await raise(fleet, "hold", { hold: "restored" }, -3_600_000);
  await fleet.report(BUCKETS.taskHistory, OPERATOR_HEARTBEAT_KEY, {}, -3_600_000);
  assertEquals(await findings(fleet), ["OperatorDown!"]);
});

Deno.test("the server's certificate is reported two weeks ahead, and is urgent in the last two days", async () => {
  const fleet = await MemoryFleet.open();
  for (
    const [leftMs, expected] of [
      [CREDENTIALS_EXPIRY_WARNING_MS, []],
      [CREDENTIALS_EXPIRY_WARNING_MS - 1, ["ServerCertificateExpires"]],
      [CREDENTIALS_EXPIRY_URGENT_MS, ["ServerCertificateExpires"]],
      [CREDENTIALS_EXPIRY_URGENT_MS - 1, ["ServerCertificateExpires!"]],
      [-1, ["ServerCertificateExpires!"]],
    ] satisfies [number, string[]][]
  ) {
    await raise(fleet, "certificate", { server: "tls://n1", expiresAt: new Date(FLEET_NOW_MS + leftMs).toISOString() });
    assertEquals(await findings(fleet), expected, `${leftMs} ms`);
  }
});

Deno.test("a store without the devices that NATS knows is lost, unless they are new or no operator runs", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.report(BUCKETS.deviceInfo, "d1", {}, 1_000);
  assertEquals(await findings(fleet), []);
  await fleet.report(BUCKETS.deviceInfo, "d1", {}, 60_000);
  assertEquals(await findings(fleet), ["StoreLost!"]);
  await stopOperator(fleet);
  assertEquals(await findings(fleet), ["OperatorDown!"]);
});

Deno.test("a wrong store suppresses other findings about its resources", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.deployment("left-over");
  await stopOperator(fleet);
  await activateStore(fleet.bus, kubernetesStore("production"));
  assertEquals(await findings(fleet), ["WrongStore!"]);
});

Deno.test("a callout's silence is urgent if it has reported before, unless a full disk explains it", async () => {
  const fleet = await MemoryFleet.open();
  await raise(fleet, "callout", {});
  assertEquals(await findings(fleet), ["CalloutDown"]);
  await raise(fleet, "callout", { lastSeenAt: since });
  assertEquals(await findings(fleet), ["CalloutDown!"]);
  await raise(fleet, "disk", { problem: "no space left on device", since });
  assertEquals(await findings(fleet), ["ServerDiskFull!"]);
});

Deno.test("an old backup and a cluster's heartbeats in memory can both wait", async () => {
  const fleet = await MemoryFleet.open();
  await raise(fleet, "backup", { since });
  await raise(fleet, "heartbeats", {});
  assertEquals((await findings(fleet)).sort(), ["BackupOld", "HeartbeatsInMemory"]);
});

Deno.test("statuses that Kubernetes refuses are reported with their cause, and are urgent after ten minutes", async () => {
  const fleet = await MemoryFleet.open();
  const problem = 'Cannot write device/d1: unknown field "status.applications"';
  for (const [forMs, urgent] of [[599_999, false], [600_000, true]] as const) {
    await raise(fleet, "statuses", { problem, since: new Date(FLEET_NOW_MS - forMs).toISOString() });
    const { view } = await readFleetView(fleet.access);
    const found = statusReport(view, FLEET_NOW_MS).findings.map(({ code, urgent, why }) => [code, urgent, why[0]]);
    assertEquals(found, [["OperatorDown", urgent, problem]]);
  }
});

Deno.test("OperatorDown points to systemd with the embedded store, and to the pods with a Kubernetes store", async () => {
  const fleet = await MemoryFleet.open();
  await stopOperator(fleet);
  const advice = async () => {
    const { view } = await readFleetView(fleet.access);
    return statusReport(view, FLEET_NOW_MS).findings.map(({ code, command, why }) => [code, command, why.slice(1)]);
  };
  assertEquals<unknown>(await advice(), [["OperatorDown", "systemctl status fleet-operator", []]]);

  Object.assign(fleet.store, { id: kubernetesStore("shops") });
  await activateStore(fleet.bus, fleet.store.id);
  assertEquals<unknown>(await advice(), [[
    "OperatorDown",
    "kubectl -n shops get pods -l app.kubernetes.io/name=fleet-operator",
    ["If the operator runs outside the cluster, run 'systemctl status fleet-operator' there"],
  ]]);
});
