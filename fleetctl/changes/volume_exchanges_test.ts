import { assertEquals, assertNotMatch, assertStringIncludes } from "@std/assert";
import { API_VERSION } from "../../contracts/resources/resource.ts";
import { MemoryFleet, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { runLine } from "../../testing/fleetctl/memory_fleetctl.ts";

const WARNING = "warning: the volume pilot_data replaces till_data on 1 device (a), and no data is copied; " +
  "both volumes are kept, so use the name of the one that has the data you need; if you have renamed a file or " +
  "folder that a Compose file mounts, rename it back";

function specOf(track: string, source: string, name = "db") {
  const volumes = [{ type: "named" as const, source, target: "/data" }];
  const containers = [{ name, image: "registry.example/db:1", volumes }];
  return { allowedGroups: ["edge"], targetSelector: { matchLabels: { track } }, podmanV0: { containers } };
}

/** Runs a command on a fleet whose only device runs `till`, and returns its standard error. */
async function notesOf(line: string, manifest = {}, pilot = specOf("pilot", "pilot_data")): Promise<string> {
  const fleet = await MemoryFleet.open();
  await fleet.device("a", ["edge"], sampleDeviceStatus(), { track: "stable" });
  await fleet.deployment("till", specOf("stable", "till_data"));
  await fleet.deployment("pilot", pilot);
  const bytes = new TextEncoder().encode(JSON.stringify({ apiVersion: API_VERSION, ...manifest }));
  const { code, err } = await runLine(fleet, line, { readInput: () => Promise.resolve(bytes) });
  assertEquals(code, 0, err);
  return err;
}

const RELABEL = "label device a track=pilot --overwrite";

Deno.test("label and apply warn when a device exchanges volumes, also in a dry run", async () => {
  const moved = { kind: "Device", metadata: { name: "a", labels: { track: "pilot" } }, spec: { groups: ["edge"] } };
  const renamed = { kind: "FleetDeployment", metadata: { name: "till" }, spec: specOf("stable", "pilot_data") };
  for (const flag of ["", "--dry-run"]) {
    assertStringIncludes(await notesOf(`${RELABEL} ${flag}`), WARNING);
    assertStringIncludes(await notesOf(`apply -f - ${flag}`, moved), WARNING);
    assertStringIncludes(await notesOf(`apply -f - ${flag}`, renamed), WARNING);
  }
});

Deno.test("apply warns of a new volume in a renamed container, but not in one that joins the old container", async () => {
  const spec = specOf("stable", "pilot_data", "store");
  const renamed = { kind: "FleetDeployment", metadata: { name: "till" }, spec };
  assertStringIncludes(await notesOf("apply -f -", renamed), WARNING);
  const containers = [...spec.podmanV0.containers, { name: "db", image: "registry.example/db:1" }];
  assertNotMatch(
    await notesOf("apply -f -", { ...renamed, spec: { ...spec, podmanV0: { containers } } }),
    /the volume/,
  );
});

Deno.test("nothing warns of volumes if the device keeps its volume, or moves to another application", async () => {
  assertNotMatch(await notesOf(RELABEL, {}, specOf("pilot", "till_data")), /the volume/);
  assertNotMatch(await notesOf(RELABEL, {}, specOf("pilot", "menu_data", "menu")), /the volume/);
});
