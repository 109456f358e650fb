import { assertEquals, assertRejects } from "@std/assert";
import type { AccessRule } from "../../contracts/access/access_rule.ts";
import { BUCKETS } from "../../contracts/buckets.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import { restartKey, type RestartRecord } from "../../contracts/history/restart.ts";
import { silentLogger } from "../../lib/log.ts";
import { ago, MemoryFleet, sampleDeviceStatus, sampleHeartbeat } from "../../testing/fleetctl/memory_fleet.ts";
import { LiveFleet } from "../model/live_fleet.ts";
import { ScopedFleet } from "./scoped_fleet.ts";

const RULE: AccessRule = {
  schema: 1,
  name: "desk",
  holder: "person",
  role: "reader",
  selectors: [{ region: "north" }],
  state: "active",
  tokens: [],
  changedAt: ago(0),
  author: { command: "test" },
};

/** Three devices whose statuses say that they are online. The heartbeats of `dead` stopped an hour ago. */
async function openRegion() {
  const fleet = await MemoryFleet.open();
  const live = new LiveFleet(fleet.access, silentLogger);
  const devices = [["alive", "north", 0], ["dead", "north", 3_600_000], ["far", "south", 0]] as const;
  for (const [name, region, silentMs] of devices) {
    await fleet.device(name, ["edge"], sampleDeviceStatus({ livenessSince: ago(7_200_000) }), { region });
    await fleet.report(BUCKETS.deviceHeartbeat, name, sampleHeartbeat(name), silentMs);
    live.view.putDevice(name, await fleet.store.get("Device", name));
  }
  return { fleet, scoped: new ScopedFleet(live, RULE, new FleetError("Off", { code: "E_HELP_DESK_OFF" })) };
}

Deno.test("a scope judges liveness by heartbeats, and refuses to answer without them", async () => {
  const { fleet, scoped } = await openRegion();
  const { health, problems } = await scoped.device("dead").summary();
  assertEquals([health, problems.map(({ code, since }) => [code, since])], ["silent", [[
    "DevicesSilent",
    ago(3_600_000),
  ]]]);
  assertEquals([...await scoped.find({ hasProblems: true }, "name")], ["dead"]);
  fleet.lose(BUCKETS.deviceHeartbeat);
  await assertRejects(() => scoped.device("alive").summary(), FleetError, BUCKETS.deviceHeartbeat);
});

Deno.test("a scope reads only the documents of the covered devices that it is asked for", async () => {
  const { fleet, scoped } = await openRegion();
  const asked: string[] = [];
  const read = async (names: readonly string[]) => (asked.push(...names), { found: new Map() });
  Object.assign(fleet.access, { deploymentStatuses: read, heartbeatTimes: read });
  assertEquals([...await scoped.find({}, "site")], ["alive", "dead"]);
  assertEquals((await scoped.summaries(["alive", "far"])).map(({ name }) => name), ["alive"]);
  assertEquals(asked, ["alive", "alive"]);
  assertEquals(await scoped.device("alive").store.get("Device", "far"), null);
});

Deno.test("a scope shows neither the restarts of a name's earlier device, nor what a failed restart has quoted", async () => {
  const { fleet, scoped } = await openRegion();
  const createdAtMs = Date.parse((await fleet.store.get("Device", "alive"))?.metadata.creationTimestamp ?? "");
  for (const [deployment, afterMs] of [["of-earlier-device", -1], ["of-this-device", 0]] as const) {
    const record: RestartRecord = {
      schema: 1,
      id: crypto.randomUUID(),
      deviceId: "alive",
      deployment,
      at: instantAt(createdAtMs + afterMs),
      author: { command: "restart" },
      outcome: "Failed",
      message: "invalid variable SHOP_KEY=plain-value",
    };
    await fleet.reportAt(BUCKETS.taskHistory, restartKey(record), record, 0);
  }
  const shown = JSON.stringify((await scoped.device("alive").description()).sections);
  assertEquals(shown.match(/of-\w+-device|Failed|plain-value/g), ["of-this-device", "Failed"]);
});
