import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { ago, MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";
import { release } from "../../testing/samples/operator_samples.ts";

const signed = (signature: string) => `https://files.example/agent?X-Amz-Signature=${signature}`;

function apply(fleet: MemoryFleet, url: string, flags = "") {
  const { spec, ...rest } = release({ name: "agent" });
  const artifacts = spec.artifacts.map((artifact) => ({ ...artifact, url }));
  const manifest = JSON.stringify({ ...rest, metadata: { name: "agent" }, spec: { ...spec, artifacts } });
  return runLine(fleet, `apply -f - ${flags}`, { readInput: async () => new TextEncoder().encode(manifest) });
}

Deno.test("a URL's signature is hidden from people, but kept in machine-readable output", async () => {
  const fleet = await MemoryFleet.open();
  const created = await apply(fleet, signed("5ec1"), "--dry-run");
  await apply(fleet, signed("5ec1"));
  const renewed = await apply(fleet, signed("5ec2"), "--dry-run");
  await apply(fleet, signed("5ec2"));
  const history = await runLine(fleet, "release history agent");
  await fleet.device("d1", ["edge"], sampleDeviceStatus({ packageProblem: `Cannot fetch ${signed("5ec3")}: 403` }));
  const lines = ["describe release agent", "describe device d1", "status", "status -o json"];
  for (const { out } of [created, renewed, history, ...await Promise.all(lines.map((line) => runLine(fleet, line)))]) {
    assertStringIncludes(out, "https://files.example/agent?[redacted]");
    assert(!out.includes("Signature"), out);
  }
  assertStringIncludes(history.out, "(only the hidden part changed)");
  for (const format of ["json", "yaml", "jsonpath={..url}"]) {
    assertStringIncludes((await runLine(fleet, `get release agent -o ${format}`)).out, signed("5ec2"));
  }
  assertStringIncludes((await runLine(fleet, "export")).out, signed("5ec2"));
});

Deno.test("what a device reports stays out of a suggested command", async () => {
  const fleet = await MemoryFleet.open();
  await fleet.device("d1", ["edge"], sampleDeviceStatus({}));
  await fleet.report(BUCKETS.upgradeStatus, "d1", {
    schema: 1,
    attemptId: "00000000-0000-4000-8000-0000000000a1",
    deviceId: "d1",
    targetVersion: "1.1.0",
    phase: "preparing",
    detail: "",
    startedAt: ago(0),
    updatedAt: ago(0),
    transitions: [{ phase: "preparing", at: ago(0) }],
    journalUnit: "a; reboot",
    invocationId: "$(reboot)",
  }, 0);
  const { out } = await runLine(fleet, "describe device d1");
  assertStringIncludes(out, " fleetctl logs d1 --host agent\n");
  assertEquals(out.match(/reboot/g), null);
});
