/**
 * A device that has been set up, and what may be asked of it.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { firstInstall, type InstallSandbox, processFolder } from "./install_sandbox.ts";

export const AGENT_LINK = "/usr/local/bin/fleet-agent";
export const UPDATER_LINK = "/usr/local/sbin/fleet-updater";
export const JOURNAL = "/var/lib/harmony-fleet/updater/upgrade.json";
export const LIBRARY = "/usr/lib/harmony-fleet";

/** What the first plain install of this process left. */
let plainInstall: string | undefined;

/**
 * Sets an untouched device up at 1.0.0. Without options the result is always the same, so later tests get a copy.
 *
 * @param options More options of `install.sh`
 * @returns that release
 */
export async function setUp(world: InstallSandbox, ...options: string[]): Promise<string> {
  const release = await world.release("1.0.0");
  const isPlain = options.length === 0;
  if (isPlain && plainInstall !== undefined) {
    await copyDevice(plainInstall, world.directory);
    return release;
  }
  const { code, err } = await world.live([...firstInstall(world, release), ...options]);
  assertEquals([code, err], [0, ""]);
  if (isPlain) plainInstall = await copyDevice(world.directory, processFolder());
  return release;
}

async function copyDevice(from: string, to: string): Promise<string> {
  await runProgram("cp", ["-a", `${from}/root`, `${from}/state`, to]);
  return to;
}

/**
 * Sets the device up at 1.0.0, with an updater that has had an upgrade.
 *
 * @param options More options of `install.sh`
 * @returns the release 1.1.0
 */
export async function installed(world: InstallSandbox, ...options: string[]): Promise<string> {
  await setUp(world, ...options);
  await world.write(world.device(JOURNAL), "{}");
  await Deno.remove(world.path("state", "log"));
  return await world.release("1.1.0");
}

/** The orders that start, stop or restart something. */
export async function actions(world: InstallSandbox): Promise<string[]> {
  return (await world.orders()).filter((order) => / (?:start|stop|restart) /.test(order));
}

/** Where a link of the device leads. */
export function link(world: InstallSandbox, path: string): Promise<string> {
  return Deno.readLink(world.device(path));
}
