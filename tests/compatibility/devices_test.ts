/** Devices as an earlier release has left them, under today's operator. */
import { assertEquals, assertGreater, assertObjectMatch } from "@std/assert";
import { buildScript } from "../../build/script_form.ts";
import { binaryPath } from "../../contracts/core/managed_paths.ts";
import { startChild } from "../../testing/child_process.ts";
import type { FleetDevice } from "../../testing/fleet/fleet_device.ts";
import { FIRST_RELEASE, LATER_RELEASES, PREVIOUS_RELEASE, testWithRelease } from "./kept_releases.ts";
import { MixedFleet, resource, untilShown } from "./mixed_fleet.ts";

/** What must outlive an exchange of the updater: the agent, and what is known of the last attempt. */
async function lasting(device: FleetDevice) {
  const { quarantined, transaction } = await device.waitForState("the updater", () => true);
  return { agent: await device.agentPid(), quarantined, attempt: transaction?.attemptId, phase: transaction?.phase };
}

testWithRelease("today's operator upgrades earlier agents, under earlier and today's updaters", async (release) => {
  const { programs, version } = release;
  const agent = { version, path: programs["fleet-agent"].path };
  await using mixed = await MixedFleet.start({
    devices: { "all-earlier": { agent, updater: [programs["fleet-updater"].path] }, "new-updater": { agent } },
  });
  await mixed.place();
  const containers = [...mixed.engines.values()].map(({ all }) => all);

  await mixed.release({ version: "1.1.0", defect: "exits-1" });
  assertEquals(await mixed.ends("1.1.0"), ["failed ExitedBeforeReady", "failed ExitedBeforeReady"]);
  assertEquals(await mixed.versions(), [version, version]);

  await mixed.release({ version: "1.2.0" });
  assertEquals(await mixed.ends("1.2.0"), ["complete", "complete"]);
  assertEquals(await mixed.versions(), ["1.2.0", "1.2.0"]);

  // Today's agent is the one that comes back now, and tells of it.
  await mixed.release({ version: "1.3.0", defect: "exits-1" });
  assertEquals(await mixed.ends("1.3.0"), ["failed ExitedBeforeReady", "failed ExitedBeforeReady"]);
  assertEquals(await mixed.versions(), ["1.2.0", "1.2.0"]);
  assertEquals([...mixed.engines.values()].map(({ all }) => all), containers);

  const { items } = JSON.parse(await mixed.run("get", "devices", "-o", "json"));
  assertEquals(items.length, 2);
  for (const { status } of items) assertObjectMatch(status, { liveness: "Online", agentVersion: "1.2.0" });

  // As install.sh does it, and takes it back when the new one does not hold.
  const device = mixed.fleet.device("all-earlier");
  const before = await lasting(device);
  await device.updater?.stop();
  const outPath = `${mixed.fleet.directory}/next-updater`;
  const next = await buildScript({ program: "fleet-updater", version: "1.2.0", outPath });
  const updater = startChild({ command: [next.path, "serve", "--root", device.root], logFile: device.updaterLog });
  try {
    assertEquals(await lasting(device), before);
  } finally {
    await updater.stop();
  }
  device.startUpdater();
  assertEquals(await lasting(device), before);

  // The earlier updater reads a journal with fields that it does not know.
  const newer = mixed.fleet.device("new-updater");
  assertGreater((await newer.state())?.transaction?.status.downloadedBytes ?? 0, 0);
  const written = await lasting(newer);
  await newer.updater?.stop();
  const command = [programs["fleet-updater"].path, "serve", "--root", newer.root];
  const earlier = startChild({ command, logFile: newer.updaterLog });
  try {
    assertEquals(await lasting(newer), written);
  } finally {
    await earlier.stop();
  }
}, { only: [FIRST_RELEASE, PREVIOUS_RELEASE] });

testWithRelease("an earlier agent and updater take today's agent, and its containers keep running", async (release) => {
  const { programs, version } = release;
  const agent = { version, path: programs["fleet-agent"].path };
  await using mixed = await MixedFleet.start({
    devices: { "device-1": { agent, updater: [programs["fleet-updater"].path] } },
  });
  await mixed.place();
  const [engine] = mixed.engines.values();
  const containers = engine?.all;
  await mixed.release({ version: "1.2.0" });
  assertEquals(await mixed.ends("1.2.0"), ["complete"]);
  assertEquals([await mixed.versions(), engine?.all], [["1.2.0"], containers]);
}, { only: LATER_RELEASES.filter((commit) => commit !== PREVIOUS_RELEASE) });

testWithRelease("its agent replaces a damaged one, and reports it", async ({ programs, version }) => {
  const agent = { version, path: programs["fleet-agent"].path };
  await using mixed = await MixedFleet.start({ devices: { "device-1": { agent } } });
  const device = mixed.fleet.device("device-1");
  const shows = (text: string, ...command: string[]) =>
    untilShown(text, async () => (await mixed.run(...command)).includes(text));
  await mixed.apply(resource("Device", device.id, { groups: ["edge"] }));
  await mixed.release({ version: "1.2.0" });
  assertEquals(await mixed.ends("1.2.0"), ["complete"]);
  await device.stop();
  await Deno.truncate(binaryPath(device.paths, "1.2.0"), 4_096);
  device.startUpdater();
  await shows("AgentDamaged", "describe", "device", device.id);
  await shows("UpToDate", "get", "devices");
  assertEquals([await mixed.ends("1.2.0"), await mixed.versions()], [["complete"], ["1.2.0"]]);
});
