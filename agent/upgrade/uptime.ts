import { readSystemFile } from "../../lib/system_files.ts";

/**
 * The time since the device booted, in ms. Null for a container, whose kernel is its host's.
 *
 * @param root The device's root folder; empty on a real device
 */
export function readUptimeMs(root: string): number | null {
  const hasOwnKernel = readSystemFile(`${root}/run/systemd/container`) === "";
  return hasOwnKernel ? Deno.osUptime() * 1_000 : null;
}
