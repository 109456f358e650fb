/**
 * The {@link SettingsGuard} adapter for the guard that the settings package installs.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { SETTINGS_PACKAGE } from "../../contracts/devices/settings.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { isUndone, needsRetry, parseGuardRecord } from "./guard_record.ts";
import type { SettingsGuard, UnitCommand } from "./ports.ts";

const GUARD_FOLDER = "/etc/harmony-fleet-settings";
/** Maximum size of the guard's record and of its problem, in bytes. Each has a few hundred. */
const FILE_MAX_BYTES = 16_384;
const DPKG_STATUS = "/var/lib/dpkg/status";
/** Maximum size of dpkg's status file, in bytes. That of a full desktop has 4 MiB. */
const DPKG_STATUS_MAX_BYTES = 32 * 1_024 * 1_024;
/** Timeout for putting settings in place, in ms. The guard copies each file three times, possibly on an SD card. */
const RETRY_TIMEOUT_MS = 20 * 60_000;

interface PackageGuardOptions {
  readonly fs: Pick<FileSystem, "readFile">;
  readonly log: Logger;
  readonly command: UnitCommand;
  /** The guard's folder. Default that of a device */
  readonly folder?: string;
  /** dpkg's status file. Default that of a device */
  readonly dpkgStatus?: string;
}

/** Whether dpkg's status file says that the settings package is on hold. Only the package's own entry is decoded. */
function listsHold(status: Uint8Array): boolean {
  const bytes = Buffer.from(status.buffer, status.byteOffset, status.byteLength);
  const start = bytes.indexOf(`Package: ${SETTINGS_PACKAGE}\n`);
  if (start < 0) return false;
  const end = bytes.indexOf("\n\n", start);
  return bytes.toString("latin1", start, end < 0 ? undefined : end).includes("\nStatus: hold ");
}

export function packageGuard(options: PackageGuardOptions): SettingsGuard {
  const { command, dpkgStatus = DPKG_STATUS, folder = GUARD_FOLDER, fs, log } = options;
  const readText = async (name: string) => {
    const bytes = await fs.readFile(`${folder}/${name}`, FILE_MAX_BYTES);
    return bytes === null ? undefined : new TextDecoder().decode(bytes);
  };
  // The updater reads the record for every status request, and cannot run apt-mark then: a task may be using the unit.
  const isHeld = async () => {
    try {
      const status = await fs.readFile(dpkgStatus, DPKG_STATUS_MAX_BYTES);
      return status !== null && listsHold(status);
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return false;
    }
  };
  const read = async () => {
    try {
      const text = await readText("record");
      if (text === undefined) return null;
      const record = parseGuardRecord(text, await readText("problem"));
      return isUndone(record) && await isHeld() ? { ...record, isHeld: true } : record;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return parseGuardRecord(`cause=${errorText(error)}`);
    }
  };
  return {
    read,
    async retry(attemptId, signal) {
      if (!needsRetry(await read())) return;
      const run = await command(["sh", `${folder}/guard.sh`, "retry", attemptId], RETRY_TIMEOUT_MS, signal);
      if (run.succeeded) log.info("undecided settings get another trial");
      else log.warn("undecided settings not put in place", { lines: run.lines.slice(-1) });
    },
  };
}
