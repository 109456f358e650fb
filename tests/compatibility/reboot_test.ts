/** A reboot task through real programs and a real server, on the demo's simulated machines. */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { SimulatedMachines } from "../../demo/simulation/simulated_machines.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { testWithRelease } from "./kept_releases.ts";
import { MixedFleet, resource, until } from "./mixed_fleet.ts";

testWithRelease("a device reboots and stays unpatched, with today's agent and with its agent", async (release) => {
  const { programs, version } = release;
  await using folder = await tempFolder();
  const machines = await SimulatedMachines.start(folder.dir, ["today", "previous"]);
  await using stack = new AsyncDisposableStack();
  stack.use(machines);
  const devices = {
    "today": machines.setupOf("today"),
    "previous": { ...machines.setupOf("previous"), agent: { version, path: programs["fleet-agent"].path } },
  };
  const mixed = stack.use(await MixedFleet.start({ devices }));
  machines.attach(mixed.fleet.devices);
  const store = new EmbeddedStore(await mixed.fleet.bus.bucket(BUCKETS.resources));
  await mixed.apply(...Object.keys(devices).map((name) => resource("Device", name, { groups: ["edge"] })));
  const statusOf = async (name: string) => (await store.get("Device", name))?.status;
  for (const name of Object.keys(devices)) {
    await until(`${name} to report`, async () => {
      const status = await statusOf(name);
      return status?.liveness === "Online" && status.capabilities !== undefined;
    });
  }

  for (const name of Object.keys(devices)) {
    const task = (await mixed.run("device", "reboot", name)).split(" ")[0] ?? "";
    await mixed.run("wait", task, "--for", "condition=Complete", "--timeout", "2m");
    // A stalled agent may be stopped before it has reported that the reboot began.
    assertMatch(await mixed.run("describe", "device", name), /Reboots.*reboot-\S+ +succeeded +(Rebooted|BootedSince)/s);
    assertEquals((await statusOf(name))?.systemUpgradedAt, undefined);
    assertStringIncludes(await mixed.run("get", "devices", "--unpatched-for", "1d", "-o", "name"), `device/${name}`);
  }
  await until("a record", async () => (await mixed.run("task", "history")).includes("AllSucceeded"));
});
