/**
 * Times the built `fleetctl nats backup` and `nats restore` on the shipped server, with the configuration that
 * `fleetctl nats init` writes. A compressed copy of the server's folder is the comparison, although it needs a stopped
 * server.
 *
 * @module
 */
import { buildScript } from "../../build/script_form.ts";
import { runProgram } from "../../testing/run_program.ts";
import { type ControlPlane, startControlPlane } from "../../testing/servers/nats/control_plane.ts";
import { findShippedServer } from "../../testing/servers/nats/find_nats_server.ts";
import { startShippedServer } from "../../testing/servers/nats/nats_server.ts";
import { FleetctlProgram } from "../../testing/fleetctl/fleetctl_program.ts";
import { nowS } from "./meters.ts";
import { deployToAll, type FleetRun, loginOf, releaseToAll } from "./processes.ts";
import type { Readings } from "./report.ts";
import { startScriptedFleet } from "./scripted_fleet.ts";

async function timeS(program: string, ...args: string[]): Promise<number> {
  const startedS = nowS();
  await runProgram(program, args);
  return nowS() - startedS;
}

/** Saves a backup of a fleet that has had one release and one deployment. Its server does not sync, to fill it sooner. */
async function saveFleet(run: FleetRun, fleetctl: string, path: string): Promise<void> {
  await using stack = new AsyncDisposableStack();
  const { broker, devices, operator, signal } = await startScriptedFleet(stack, run, {}, await findShippedServer());
  await Promise.all([devices.upgrade(signal), releaseToAll(operator, run.size)]);
  await Promise.all([devices.deploy(signal), deployToAll(operator, run.size)]);
  const { configFile } = await FleetctlProgram.create({ ...loginOf(broker), program: fleetctl });
  await runProgram(fleetctl, ["--config", configFile, "nats", "backup", path]);
}

/** Starts a server that does not sync each write. The control plane then writes its files anew, so a restart syncs again. */
const startUnsynced: typeof startShippedServer = async (options = {}) => {
  const path = `${options.directory}/nats-1/nats.conf`;
  const config = await Deno.readTextFile(path);
  if (!config.includes('"always"')) throw new Error(`Cannot turn off syncing: ${path} does not turn it on`);
  await Deno.writeTextFile(path, config.replace('"always"', '"2m"'));
  return await startShippedServer(options);
};

export async function measureBackups(run: FleetRun): Promise<Readings> {
  const { directory, report, size } = run;
  const outPath = `${directory}/backups-fleetctl`;
  const { path: fleetctl } = await buildScript({ program: "fleetctl", version: "1.0.0", outPath });
  const saved = `${directory}/backup-${size}`;
  await saveFleet(run, fleetctl, saved);
  const startPlane = (start: typeof startShippedServer) =>
    startControlPlane({ fleetSize: size, parent: directory, start });
  const timeNats = ({ dir }: ControlPlane, ...args: string[]) =>
    timeS(fleetctl, "--config", `${dir}/admins/admin/fleetctl.json`, "nats", ...args);

  async function measureBackup(): Promise<Readings> {
    report("backing up");
    await using plane = await startPlane(startUnsynced);
    await timeNats(plane, "restore", saved, "--with-intents");
    await plane.server.restart();
    await runProgram("sync", ["-f", plane.dir]);
    const backupS = await timeNats(plane, "backup", `${saved}-again`);
    const copy = `${directory}/data-${size}.tgz`;
    const tarS = await timeS("tar", "-czf", copy, "-C", plane.dir, "data") + await timeS("sync", copy);
    const sizeMib = Number.parseInt(await runProgram("du", ["-sk", saved])) / 1_024;
    return { "backup, MiB": sizeMib, "backup, s": backupS, "backup against tar -cz": backupS / tarS };
  }

  async function timeRestore(start: typeof startShippedServer): Promise<number> {
    report("restoring");
    await using plane = await startPlane(start);
    return await timeNats(plane, "restore", saved) + await timeS("sync", "-f", plane.dir);
  }

  return {
    ...await measureBackup(),
    "restore that syncs once, as the installer's, s": await timeRestore(startUnsynced),
    "restore that syncs each entry, s": await timeRestore(startShippedServer),
    "one sync, ms": await syncMs(`${directory}/sync-${size}`),
  };
}

/** Measures the average time to append a few bytes to a file and sync it. */
async function syncMs(path: string): Promise<number> {
  const rounds = 500;
  using file = await Deno.open(path, { create: true, append: true });
  const startedS = nowS();
  for (let round = 0; round < rounds; round++) {
    file.writeSync(new Uint8Array(500));
    file.syncSync();
  }
  return (nowS() - startedS) * 1_000 / rounds;
}
