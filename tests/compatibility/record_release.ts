/**
 * Records what a release stores, with its own programs, for the tests that today's programs open all of it:
 *
 *     ./dev deno run --allow-all tests/compatibility/record_release.ts COMMIT
 *
 * It is run before a schema is raised, with the newest commit that writes the schema as it was. The tests open every
 * folder under `fixtures/`; those of earlier releases stay as they are. `exports.txt` and `fleetctl.txt` are written
 * by hand, and only for the previous release.
 *
 * @module
 */
import { gzipSync } from "node:zlib";
import { BUCKETS, deviceKey, runKey, systemUpgradeFilter } from "../../contracts/buckets.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import { STABLE_VERSIONS_PREFIX } from "../../contracts/history/stable_versions.ts";
import { CANARY_LABEL, CANARY_VALUE } from "../../contracts/tasks/task_run.ts";
import { snapshotMap } from "../../lib/bus/snapshot_map.ts";
import { untilReported } from "../../testing/agent/reported_deployments.ts";
import { buildRelease } from "../../testing/builds/earlier_release.ts";
import { MixedFleet, resource, until } from "./mixed_fleet.ts";
import { recordJoinedFleet } from "./record_joined_fleet.ts";
import { type Modules, modulesOf, Recording } from "./recording.ts";
import { tempFolder } from "../../testing/temp_files.ts";

const [commit = ""] = Deno.args;
if (!/^[0-9a-f]{40}$/.test(commit)) {
  throw new TypeError("the argument must be a commit in full, as git rev-parse prints it");
}

/** A run that has ended, with a failure, and one that is under way. */
async function recordRuns(mixed: MixedFleet, { ScriptedDevice, ScriptedSystem }: Modules): Promise<void> {
  const { bus } = mixed.fleet;
  const ending = new AbortController();
  let isLast = false;
  const outcomes = { canary: "succeeded", broken: "failed", slow: "succeeded" } as const;
  const running = Object.entries(outcomes).flatMap(([id, outcome]) => [
    new ScriptedDevice(bus, id, { capabilities: ["https", "AptFullUpgradeV1"] }).run(ending.signal),
    new ScriptedSystem(bus, id, { outcome: () => isLast ? "hang" : outcome }).run(ending.signal),
  ]);
  await mixed.apply(
    ...Object.keys(outcomes).map((name) =>
      resource("Device", name, { groups: ["patched"] }, name === "canary" ? { [CANARY_LABEL]: CANARY_VALUE } : {})
    ),
  );
  const preview = ["task", "run", "first", "--group", "patched", "-o", "json", "--dry-run"];
  await until("all to be targets", async () => JSON.parse(await mixed.run(...preview)).targets === 3);
  const statuses = await bus.bucket(BUCKETS.systemUpgradeStatus);
  for (const name of ["first", "second"]) {
    isLast = name === "second";
    await mixed.run("task", "run", name, "--group", "patched", "--deadline", "60s", "--yes");
    const uid: string = JSON.parse(await mixed.run("get", "task", name, "-o", "json")).metadata.uid;
    if (isLast) await until("the canary to begin", () => statuses.get(`canary.${uid}`));
    else {
      const history = await bus.bucket(BUCKETS.taskHistory);
      await until("the first run to end", () => history.get(runKey(uid)));
    }
  }
  await recording.writeBuckets(bus);
  ending.abort();
  await Promise.all(running);
}

/** Also a deployment whose entries need schema 3. */
async function addScheduleAndHold(mixed: MixedFleet): Promise<void> {
  await mixed.apply(
    resource("TaskSchedule", "yearly", {
      schedule: { cron: "0 3 29 2 *" },
      template: { allowedGroups: ["nobody"], targetSelector: {}, deadlineSeconds: 3_600, systemUpgradeV1: {} },
    }),
    resource("FleetDeployment", "limited", {
      allowedGroups: ["edge"],
      targetSelector: {},
      podmanV0: {
        containers: [{
          name: "app",
          image: "localhost/app:1",
          limits: { memoryMiB: 64 },
          healthCheck: { command: ["true"], restart: true },
        }],
      },
    }),
  );
  await mixed.run("schedule", "run-now", "yearly", "--yes");
  await until("the tick", async () => (await mixed.run("schedule", "history", "yearly")).includes("NoTargets"));
  await mixed.run("device", "hold", "device-1", "--reason", "new disk", "--until", "1h");
}

async function untilStable({ fleet }: MixedFleet, key: string, count: number): Promise<void> {
  const rollouts = await fleet.bus.bucket(BUCKETS.releaseRollout);
  await until(`${count} versions in ${key}`, async () => {
    const entry = await rollouts.get(key);
    return entry !== null && JSON.parse(new TextDecoder().decode(entry.value)).versions.length === count;
  });
}

/** A deployment whose entries need schema 5, with two stable versions. */
async function addStableVersions(mixed: MixedFleet): Promise<void> {
  for (const edition of [1, 2]) {
    const container = {
      name: "app",
      image: "localhost/app:1",
      env: { EDITION: `${edition}` },
      volumes: [{ type: "named", source: "data", target: "/data", uid: 1_000, gid: 1_000 }],
      files: [{ target: "/etc/app.conf", gzip: gzipSync("port = 80\n").toString("base64") }],
    };
    await mixed.apply(resource("FleetDeployment", "owned", {
      allowedGroups: ["edge"],
      targetSelector: {},
      soakSeconds: 0,
      podmanV0: { containers: [container] },
    }));
    await untilStable(mixed, `${STABLE_VERSIONS_PREFIX.FleetDeployment}owned`, edition);
  }
}

/** A reboot that has succeeded, one whose device has not answered yet, and a schedule for more. */
async function addReboots(mixed: MixedFleet, { ScriptedDevice }: Modules, signal: AbortSignal): Promise<void> {
  const { bus } = mixed.fleet;
  await mixed.run("task", "run", "rebooted", "--group", "edge", "--reboot", "--yes");
  await mixed.run("wait", "task", "rebooted", "--for", "condition=Complete", "--timeout", "2m");
  void new ScriptedDevice(bus, "mute", { capabilities: [REBOOT_V1] }).run(signal);
  await mixed.apply(
    resource("Device", "mute", { groups: ["mute"] }),
    resource("TaskSchedule", "leap-reboot", {
      schedule: { cron: "0 4 29 2 *" },
      template: { allowedGroups: ["edge"], targetSelector: {}, deadlineSeconds: 900, rebootV1: {} },
    }),
  );
  const command = ["task", "run", "rebooting", "--group", "mute", "--reboot", "--deadline", "60s"];
  await until("a target", async () => JSON.parse(await mixed.run(...command, "-o", "json", "--dry-run")).targets === 1);
  await mixed.run(...command, "--yes");
  const intents = await bus.bucket(BUCKETS.systemUpgradeIntent);
  await until("the intent", async () => (await snapshotMap(intents, systemUpgradeFilter("mute"))).size > 0);
}

/** Ledgers of a machine that is about to boot again, and of one whose upgrade failed. */
async function recordLedgers(modules: Modules): Promise<void> {
  const { liveOnMachine, MACHINE_SCENARIOS, newDisk, newMachine, PATHS } = modules;
  for (
    const [file, ends] of [["ledger-rebooting.json", "succeeded Upgraded"], [
      "ledger-failed.json",
      "failed UpgradeFailed",
    ]]
  ) {
    const scenario = MACHINE_SCENARIOS.find((candidate) => candidate.ends === ends);
    if (file === undefined || scenario === undefined) throw new RangeError(`no scenario ends ${ends}`);
    const disk = await newDisk(scenario);
    await liveOnMachine({ disk, machine: newMachine(scenario), scenario, send: true });
    await recording.write(file, await disk.readFile(PATHS.ledger, 1_000_000) ?? "");
  }
}

const release = await buildRelease(commit);
const recording = new Recording(release.name);
const modules = await modulesOf(release);
await recordLedgers(modules);
const { programs } = release;
// The recorded upgrades lead to 0.2.0 and 0.3.0, so the device begins below them, whatever the release's own version.
await using folder = await tempFolder();
const agent = { version: "0.1.0", path: (await modules.buildAgent(folder.dir, { version: "0.1.0" })).path };
// The release's own updater, on a machine that it can reboot.
await using machines = await modules.SimulatedMachines.start(folder.dir, ["device-1"]);
await using mixed = await MixedFleet.start({
  devices: { "device-1": { agent, updater: machines.setupOf("device-1").updater } },
  operator: programs["fleet-operator"],
  fleetctl: programs.fleetctl,
});
const { bus, directory } = mixed.fleet;
const device = mixed.fleet.device("device-1");
machines.attach([device]);
const groups = new TextEncoder().encode(JSON.stringify({ schema: 1, groups: ["edge"] }));
await (await bus.bucket(BUCKETS.deviceGroups)).put(deviceKey(device.id), groups);
await mixed.place();
await mixed.apply(resource("FleetDeployment", "broken", {
  allowedGroups: ["edge"],
  targetSelector: {},
  podmanV0: { containers: [{ name: "app", image: "registry.example/none:1" }] },
}));
await untilReported(bus, ["broken 1 failed ImageUnavailable", "web 1 ready"], device.id);
await mixed.releaseProgram("0.2.0", await modules.buildAgent(directory, { version: "0.2.0" }), { soakSeconds: 0 });
await mixed.ends("0.2.0");
await untilStable(mixed, `${STABLE_VERSIONS_PREFIX.AgentRelease}agent`, 1);
await mixed.releaseProgram("0.3.0", await modules.buildAgent(directory, { version: "0.3.0", defect: "exits-1" }));
await mixed.ends("0.3.0");
await addStableVersions(mixed);
const ending = new AbortController();
await addReboots(mixed, modules, ending.signal);
await addScheduleAndHold(mixed);
await recordRuns(mixed, modules);
ending.abort();
await recording.write("journal.json", await Deno.readFile(device.paths.journal));
await recording.write("last-drain.json", await Deno.readFile(device.paths.lastDrain));
await recording.write("agent-process.json", await Deno.readFile(device.paths.processRecord));
await recording.writeBackupAndExport(release);
await recordJoinedFleet(release, modules);
