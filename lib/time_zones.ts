/**
 * Finds a time zone's rules. Governments change them every year. The machine's tzdata gets those changes with its
 * system upgrades, whereas the rules inside the runtime are as old as the program, so they are only the fallback.
 *
 * @module
 */
import { readFileSync } from "node:fs";
import { accepts } from "../contracts/core/codec.ts";
import { timeZoneName } from "../contracts/devices/inventory.ts";
import { parseTzif, type ZoneOffsets } from "./tzif.ts";

/** Where Linux and macOS install tzdata. */
export const TZDATA_DIRECTORY = "/usr/share/zoneinfo";

const MINUTE_MS = 60_000;

/** Loads a time zone's offsets. Null if neither tzdata nor the runtime knows the zone. */
export function loadTimeZone(name: string, directory = TZDATA_DIRECTORY): ZoneOffsets | null {
  const installed = readInstalledZone(name, directory);
  if (installed !== null) return installed;
  const format = builtInFormat(name);
  if (format === null) return null;
  // Look in tzdata again under the zone's canonical name. The runtime also accepts other spellings, and old names such
  // as Canada/Pacific, which Debian 13 no longer installs.
  return readInstalledZone(format.resolvedOptions().timeZone, directory) ?? ((atMs) => builtInOffsetMs(format, atMs));
}

/** Whether the runtime knows a time zone. This reads no file, so it needs no permission. */
export function isBuiltInTimeZone(name: string): boolean {
  return builtInFormat(name) !== null;
}

function readInstalledZone(name: string, directory: string): ZoneOffsets | null {
  // Validate the zone's name, which comes from a device. A valid name has no dot, so it cannot lead out of the
  // directory.
  if (!accepts(timeZoneName, name)) return null;
  let bytes: Uint8Array;
  try {
    bytes = readFileSync(`${directory}/${name}`);
  } catch {
    return null;
  }
  return parseTzif(bytes);
}

/**
 * Creates a formatter that shows a zone's offset, or returns null for an unknown zone. It uses `Intl`, because compiled
 * programs may run on a runtime without `Temporal`.
 */
function builtInFormat(timeZone: string): Intl.DateTimeFormat | null {
  try {
    return new Intl.DateTimeFormat("en-US", { timeZone, timeZoneName: "longOffset" });
  } catch (error) {
    if (!(error instanceof RangeError)) throw error;
    return null;
  }
}

function builtInOffsetMs(format: Intl.DateTimeFormat, atMs: number): number {
  const [, sign, hours = 0, minutes = 0] = /GMT([+-])(\d\d):(\d\d)/.exec(format.format(atMs)) ?? [];
  const offsetMs = (Number(hours) * 60 + Number(minutes)) * MINUTE_MS;
  return sign === "-" ? -offsetMs : offsetMs;
}
