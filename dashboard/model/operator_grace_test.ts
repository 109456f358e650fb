import { assert, assertEquals } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { OPERATOR_HEARTBEAT_KEY } from "../../contracts/history/history_records.ts";
import { LIVENESS_OVERDUE_MS } from "../../fleet/liveness/liveness.ts";
import { fleetFindings } from "../../fleet/status/fleet_findings.ts";
import { FleetView } from "../../fleet/status/fleet_view.ts";
import { readOverdueWork, recheckOperatorHeartbeat } from "../../fleet/status/read_view.ts";
import {
  ago,
  MemoryFleet,
  sampleDeviceStatus,
  sampleHeartbeat,
  sampleReleaseStatus,
} from "../../testing/fleetctl/memory_fleet.ts";
import { deployment } from "../../testing/samples/operator_samples.ts";
import { OperatorGrace } from "./operator_grace.ts";

Deno.test("a page calls the operator behind only once a change has waited, or other work is overdue", () => {
  const [grace, view, web] = [new OperatorGrace(), new FleetView(), deployment({ name: "web" })];
  const isBehind = (generation: number, observedGeneration: number, nowMs: number) => {
    const status = { targets: 0, ready: 0, pending: 0, failed: 0, observedGeneration };
    view.deployments.set("web", { ...web, metadata: { ...web.metadata, generation }, status });
    return grace.filter(fleetFindings(view, nowMs), view, nowMs).length > 0;
  };
  const wait = LIVENESS_OVERDUE_MS;
  assertEquals([isBehind(2, 1, 0), isBehind(3, 1, wait - 1), isBehind(3, 1, wait)], [false, false, true]);
  assertEquals(isBehind(4, 3, 2 * wait), false);
  view.overdue = [{ kind: "heartbeat", what: "Its heartbeat is late", sinceMs: wait }];
  assertEquals(isBehind(4, 3, 2 * wait), true);
});

Deno.test("a reused check does not blame the operator for a change to a release that it has since acted on", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("agent");
  const stored = await fleet.store.get("AgentRelease", "agent");
  assert(stored);
  const { metadata: { generation, name, uid }, spec } = stored;
  await fleet.access.recordChange("AgentRelease", { schema: 1, name, uid, generation, at: ago(60_000), spec });
  const view = new FleetView();
  const observe = (observedGeneration: number) =>
    view.releases.set(name, { ...stored, status: sampleReleaseStatus({ observedGeneration }) });
  const nowMs = fleet.access.nowMs();
  observe(generation - 1);
  await readOverdueWork(view, fleet.access, nowMs);
  assertEquals(fleetFindings(view, nowMs).map(({ since }) => since), [ago(60_000)]);
  observe(generation);
  assertEquals(fleetFindings(view, nowMs), []);
});

Deno.test("a reused check stops calling the operator down once it has done its work and sent a heartbeat", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("till", ["edge"], sampleDeviceStatus());
  await fleet.report(BUCKETS.deviceHeartbeat, "till", sampleHeartbeat("till"), 1_800_000);
  const beat = (agoMs: number) => fleet.reportAt(BUCKETS.taskHistory, OPERATOR_HEARTBEAT_KEY, {}, agoMs);
  await beat(1_200_000);
  const [view, till, nowMs] = [new FleetView(), await fleet.store.get("Device", "till"), fleet.access.nowMs()];
  assert(till);
  view.putDevice("till", till);
  await readOverdueWork(view, fleet.access, nowMs);
  const signs = async () => {
    await recheckOperatorHeartbeat(view, fleet.access);
    return [view.overdue.length, fleetFindings(view, nowMs).some(({ code }) => code === "OperatorDown")];
  };
  assertEquals(await signs(), [2, true]);
  await beat(0);
  assertEquals(await signs(), [1, true]);
  view.putDevice("till", { ...till, status: sampleDeviceStatus({ liveness: "Stale", livenessSince: ago(0) }) });
  assertEquals(await signs(), [1, false]);
});
