/**
 * Package lists, as dpkg keeps them and as agents publish them.
 *
 * @module
 */
import { BUCKETS, deviceKey, packageListKey } from "../../contracts/buckets.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import type { Bus } from "../../lib/bus/port.ts";

/** One package of dpkg's status file. */
export function dpkgStanza(name: string, version: string, source?: string, state = "installed"): string {
  const sourceLine = source === undefined ? "" : `Source: ${source}\n`;
  return `Package: ${name}\nStatus: install ok ${state}\n${sourceLine}Version: ${version}\n\n`;
}

/** Replaces dpkg's status file below a device's root, by renaming as dpkg does. */
export async function writeDpkgStatus(root: string, status: string): Promise<void> {
  const folder = `${root}/var/lib/dpkg`;
  await Deno.mkdir(folder, { recursive: true });
  await Deno.writeTextFile(`${folder}/status-new`, status);
  await Deno.rename(`${folder}/status-new`, `${folder}/status`);
}

/** Stores a device's list of `NAME=VERSION` pairs, and the list's digest. */
export async function reportPackages(bus: Pick<Bus, "bucket">, deviceId: string, sources: string): Promise<void> {
  const encode = (fields: object) => new TextEncoder().encode(JSON.stringify({ schema: 1, ...fields }));
  const bucket = await bus.bucket(BUCKETS.devicePackages);
  const list = encode({ sources });
  await bucket.put(packageListKey(deviceId), list);
  await bucket.put(deviceKey(deviceId), encode({ sha256: sha256Hex(list) }));
}
