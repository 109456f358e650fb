/**
 * A device that has been set up, and what may be asked of it.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { firstInstall, type InstallSandbox } from "./install_sandbox.ts";

export const AGENT_LINK = "/usr/local/bin/fleet-agent";
export const UPDATER_LINK = "/usr/local/sbin/fleet-updater";
export const JOURNAL = "/var/lib/harmony-fleet/updater/upgrade.json";
export const LIBRARY = "/usr/lib/harmony-fleet";

/**
 * Sets the device up at 1.0.0, with an updater that has had an upgrade.
 *
 * @param options More options of `install.sh`
 * @returns the release 1.1.0
 */
export async function installed(world: InstallSandbox, ...options: string[]): Promise<string> {
  const { code, err } = await world.live([...firstInstall(world, await world.release("1.0.0")), ...options]);
  assertEquals([code, err], [0, ""]);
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
