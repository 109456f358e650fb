/** A reboot task through real programs and a real server, on the demo's simulated machines. */
import { assertEquals, assertMatch, assertStringIncludes, assertThrows } from "@std/assert";
import { BUCKETS } from "../../contracts/buckets.ts";
import { OPERATOR_INFO_KEY } from "../../contracts/resources/operator_info.ts";
import { SimulatedMachines } from "../../demo/simulation/simulated_machines.ts";
import { EmbeddedStore } from "../../fleet/stores/embedded.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { fails } from "../../testing/fleetctl/run_command.ts";
import { tempFolder } from "../../testing/temp_files.ts";
import { OLDEST_RELEASES, testWithRelease, THIRD_RELEASE } from "./kept_releases.ts";
import { MixedFleet, resource, until } from "./mixed_fleet.ts";

testWithRelease("today's device reboots and stays unpatched, and earlier programs are too old", async (release) => {
  const { programs, version } = release;
  await using folder = await tempFolder();
  const machines = await SimulatedMachines.start(folder.dir, ["today", "old-agent"]);
  await using stack = new AsyncDisposableStack();
  stack.use(machines);
  const devices = {
    "today": machines.setupOf("today"),
    "old-agent": { ...machines.setupOf("old-agent"), agent: { version, path: programs["fleet-agent"].path } },
    "old-updater": { updater: [programs["fleet-updater"].path] },
  };
  const mixed = stack.use(await MixedFleet.start({ devices }));
  machines.attach([mixed.fleet.device("today")]);
  const store = new EmbeddedStore(await mixed.fleet.bus.bucket(BUCKETS.resources));
  await mixed.apply(...Object.keys(devices).map((name) => resource("Device", name, { groups: ["edge"] })));
  const statusOf = async (name: string) => (await store.get("Device", name))?.status;
  for (const name of Object.keys(devices)) {
    await until(`${name} to report`, async () => {
      const status = await statusOf(name);
      return status?.liveness === "Online" && status.capabilities !== undefined;
    });
  }

  const command = `--config ${mixed.fleetctl.configFile} device reboot`;
  await fails(`${command} old-agent`, 1, `its agent ${version} is too old`);
  await fails(`${command} old-updater`, 1, `its updater ${version} is too old`);

  const info = await (await mixed.fleet.bus.bucket(BUCKETS.resources)).get(OPERATOR_INFO_KEY);
  assertEquals(JSON.parse(new TextDecoder().decode(info?.value)).capabilities, [
    "RebootV1",
    "ChangeWindowV1",
    "EmptyGroupDelayV1",
    "EntrySchemaV6",
  ]);

  const task = (await mixed.run("device", "reboot", "today")).split(" ")[0] ?? "";
  await mixed.run("wait", task, "--for", "condition=Complete", "--timeout", "2m");
  // A stalled agent may be stopped before it has reported that the reboot began.
  assertMatch(
    await mixed.run("describe", "device", "today"),
    /Reboots.*reboot-today-\S+ +succeeded +(Rebooted|BootedSince)/s,
  );
  assertEquals((await statusOf("today"))?.systemUpgradedAt, undefined);
  await until("its record", async () => (await mixed.run("task", "history")).includes("AllSucceeded"));
  assertStringIncludes(await mixed.run("get", "devices", "--unpatched-for", "1d", "-o", "name"), "device/today");
}, { only: [THIRD_RELEASE] });

testWithRelease(
  "an earlier operator cannot read a reboot task, and so never takes it for an upgrade",
  async (release) => {
    const { taskRunSpec }: typeof import("../../contracts/tasks/task_run.ts") = await importFrom(
      release,
      "contracts/task_run.ts",
    );
    const spec = { allowedGroups: ["edge"], targetSelector: {}, deadlineSeconds: 900, rebootV1: {} };
    assertThrows(() => taskRunSpec(spec, ""), Error, "systemUpgradeV1: is missing");
  },
  { only: [...OLDEST_RELEASES, THIRD_RELEASE] },
);
