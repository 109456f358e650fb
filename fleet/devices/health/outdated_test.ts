import { assertEquals, assertMatch } from "@std/assert";
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../../testing/fleetctl/memory_fleetctl.ts";
import { outdatedPrograms } from "./outdated.ts";

const { agentReleaseNumber: _agent, updaterReleaseNumber: _updater, ...UNNUMBERED } = sampleDeviceStatus();
const withSchema = (schema: number): DeviceStatus => ({
  ...UNNUMBERED,
  workloads: { enabled: false, schema },
  inventory: { addresses: [] },
});
const OF_0_5_0 = withSchema(6);

Deno.test("a device that may be of 0.5.0 is not outdated, whatever its version", () => {
  const { updaterVersion: _, ...withoutUpdater } = OF_0_5_0;
  const { agentVersion: _version, ...neverSeen } = UNNUMBERED;
  const statuses: DeviceStatus[] = [
    { ...OF_0_5_0, agentVersion: "0.0.1", updaterVersion: "0.0.1", capabilities: [] },
    { ...OF_0_5_0, step: "snapshot", inventory: {} },
    { ...withoutUpdater, inventory: {} },
    { ...withSchema(7), agentReleaseNumber: 6 },
    neverSeen,
  ];
  for (const status of statuses) assertEquals(outdatedPrograms(status, 6), [], JSON.stringify(status));
});

Deno.test("a program without a number is outdated if it reports what 0.5.0 cannot", () => {
  assertEquals(outdatedPrograms({ ...withSchema(5), agentVersion: "99.0.0" }, 6), ["agent"]);
  assertEquals(outdatedPrograms(UNNUMBERED, 6), ["agent"]);
  assertEquals(outdatedPrograms({ ...OF_0_5_0, inventory: { hostName: "till" } }, 6), ["updater"]);
});

Deno.test("later releases judge by the numbers, and by their absence", () => {
  const numbered = { ...withSchema(7), agentReleaseNumber: 7, updaterReleaseNumber: 6 };
  assertEquals([6, 7, 8, 9].map((own) => outdatedPrograms(numbered, own)), [[], [], ["updater"], ["agent", "updater"]]);
  assertEquals(outdatedPrograms(OF_0_5_0, 7), ["agent"]);
  assertEquals(outdatedPrograms({ ...withSchema(7), agentReleaseNumber: 6 }, 7), ["updater"]);
  assertEquals(outdatedPrograms(withSchema(7), 7), []);
});

Deno.test("status names an outdated device as a finding that can wait, and describe says what to upgrade", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("old", ["edge"], { ...withSchema(4), inventory: {} });
  await fleet.device("previous", ["edge"], OF_0_5_0);
  const { findings } = JSON.parse((await runLine(fleet, "status -o json")).out);
  assertEquals(findings.map(({ code, urgent, what, why }: Record<string, unknown>) => [code, urgent, what, why]), [[
    "DevicesOutdated",
    false,
    "Harmony Fleet is older than the previous release on 1 device: old",
    ["old: its agent and updater"],
  ]]);
  assertMatch((await runLine(fleet, "describe device old")).out, /upgrade its updater.*upgrade its agent/s);
});
