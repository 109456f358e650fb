/**
 * Reads the host name and time zone. The agent does this itself, so it can report them even if its updater is old.
 *
 * @module
 */
import { accepts } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { type Inventory, timeZoneName } from "../../contracts/devices/inventory.ts";
import { readSystemFile, shortLine } from "../../lib/system_files.ts";

/**
 * Reads the host name and the time zone. This is cheap enough for every heartbeat, so a change needs no restart.
 *
 * @param kernelHostName The kernel's host name when the agent started. The agent cannot see later changes, because its
 * systemd unit sets `ProtectHostname=`
 */
export function readHostSettings(root: string, kernelHostName = ""): Pick<Inventory, "hostName" | "timeZone"> {
  const configured = firstSetting(`${root}/etc/hostname`);
  const hostName = configured === "" || configured === "localhost" ? kernelHostName : configured;
  const timeZone = readTimeZone(root);
  return defined({ hostName: hostName || undefined, timeZone: accepts(timeZoneName, timeZone) ? timeZone : undefined });
}

function firstSetting(path: string): string {
  return readSystemFile(path).split("\n").map(shortLine).find((line) => line !== "" && !line.startsWith("#")) ?? "";
}

function readTimeZone(root: string): string | undefined {
  try {
    return /zoneinfo\/(?:posix\/|right\/)?(.+)$/.exec(Deno.readLinkSync(`${root}/etc/localtime`))?.[1];
  } catch (error) {
    // If `/etc/localtime` is missing, the system uses UTC. If it is a regular file, read Debian's `/etc/timezone`.
    return error instanceof Deno.errors.NotFound ? "UTC" : firstSetting(`${root}/etc/timezone`);
  }
}
