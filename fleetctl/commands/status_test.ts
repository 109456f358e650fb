import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { FINDING_CODES } from "../../fleet/status/finding.ts";
import { MemoryFleet, sampleReleaseStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { parseLine, runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { addDevices, addGoodRollout, addRun, silentFor, target } from "../../testing/fleetctl/troubled_fleet.ts";
import { assertGolden } from "../../testing/assert/golden.ts";
import { EXIT } from "../errors.ts";

Deno.test("status explains a bad night, and exits with its own code", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("agent", {}, sampleReleaseStatus({ targets: 60, current: 45, rolledBack: 4 }));
  await addGoodRollout(fleet, "AgentRelease", "agent");
  await addDevices(fleet, "till", 45, target("UpToDate"));
  await addDevices(fleet, "gate", 4, { ...target("RolledBack", 25), arch: "aarch64" });
  await addDevices(fleet, "door", 11, { ...target("Pending"), arch: "aarch64" });
  await addDevices(fleet, "crane", 6, silentFor(15), { site: "harbour" });
  await addRun(fleet, "depot", ["succeeded", "succeeded", "failed", "upgrading"], 5);
  const shown = await runLine(fleet, "status");
  assertEquals([shown.code, shown.err], [EXIT.urgent, ""]);
  await assertGolden("fleetctl/status.txt", shown.out);
  assertEquals(await runLine(fleet, "status --quiet"), shown);
  const { findings, sites, urgent } = JSON.parse((await runLine(fleet, "status -o json")).out);
  assertEquals([urgent, sites], [true, [{
    site: "harbour",
    devices: 6,
    states: { up: 0, down: 0, silent: 6, excused: 0 },
    silent: 6,
    offAsUsual: 0,
    failed: 0,
  }]]);
  for (const { command } of findings) assertEquals((await parseLine(command.replace("fleetctl", ""))).kind, "run");
});

Deno.test("status exits with 0 for what can wait, and escapes what a device wrote", async () => {
  const fleet = await MemoryFleet.open();
  await addDevices(fleet, "till", 1, {});
  const counts = { targets: 1, failed: 1, ready: 0, pending: 0 };
  await fleet.deployment("web", {}, { ...counts, lastError: "a: \u001b[2J\nNow:", observedGeneration: 1 });
  const { code, out } = await runLine(fleet, "status");
  assertEquals(code, EXIT.ok);
  assertStringIncludes(out, "Nothing is urgent. 1 thing can wait until morning.");
  assert(!out.includes("\u001b") && !out.includes("\nNow:"), out);
  assertEquals(await runLine(fleet, "status -q"), { code: EXIT.ok, out: "", err: "" });
});

Deno.test("status says what it could not read", async () => {
  const fleet = await MemoryFleet.open();
  fleet.lose(BUCKETS.deviceHeartbeat);
  const { err, out } = await runLine(fleet, "status");
  assertStringIncludes(err, "the report may be incomplete");
  assertStringIncludes(out, "Nothing urgent in what could be read.");
});

Deno.test("status gives the all-clear to a healthy fleet, and never to one with no device online", async () => {
  const firstLine = async (status: Partial<DeviceStatus>, count = 3) => {
    const fleet = await MemoryFleet.open();
    await addDevices(fleet, "till", count, status);
    return (await runLine(fleet, "status")).out.split("\n")[0];
  };
  assertEquals(
    await firstLine({}, 0),
    "The fleet has no devices. If the fleet had devices, its data is lost or this is the wrong NATS server.",
  );
  assertEquals(await firstLine({}), "Nothing needs you now. 3 of 3 devices online.");
  assertEquals(
    await firstLine(silentFor(9)),
    "No device is online. 1 thing can wait until morning. 0 of 3 devices online, 3 silent.",
  );
  assertEquals(await firstLine(silentFor(10), 1), "1 thing needs you now. 0 of 1 device online, 1 silent.");
  assertEquals(await firstLine(silentFor(10_000)), "1 thing needs you now. 0 of 3 devices online, 3 silent.");
});

Deno.test("status reports a resource that it cannot read", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.release("agent", {}, sampleReleaseStatus());
  const resources = await fleet.bus.bucket(BUCKETS.resources);
  const keys: string[] = [];
  await resources.snapshot(">", ({ key }) => void keys.push(key));
  for (const key of keys) await resources.put(key, new TextEncoder().encode("{}"));
  assertStringIncludes((await runLine(fleet, "status")).out, "Nothing urgent in what could be read. 1 thing can wait");
  const { findings: [{ code, command, what }] } = JSON.parse((await runLine(fleet, "status -o json")).out);
  assertEquals([code, what], ["Unreadable", "Cannot read 1 resource: agentrelease/agent"]);
  assertEquals((await parseLine(command.replace("fleetctl", ""))).kind, "run");
});

Deno.test("every finding is documented", async () => {
  const page = await Deno.readTextFile(new URL("../../docs/troubleshooting/status.md", import.meta.url));
  for (const code of FINDING_CODES) assertStringIncludes(page, `\`${code}\``);
});
