/**
 * The {@link SettingsGuard} adapter for the guard that the settings package installs.
 *
 * @module
 */
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { parseGuardRecord } from "./guard_record.ts";
import type { SettingsGuard, UnitCommand } from "./ports.ts";

const GUARD_FOLDER = "/etc/harmony-fleet-settings";
/** Maximum size of the guard's record and of its problem, in bytes. Each has a few hundred. */
const FILE_MAX_BYTES = 16_384;
/** Timeout for putting settings in place, in ms. The guard copies each file three times, possibly on an SD card. */
const RETRY_TIMEOUT_MS = 20 * 60_000;

interface PackageGuardOptions {
  readonly fs: Pick<FileSystem, "readFile">;
  readonly log: Logger;
  readonly command: UnitCommand;
  /** The guard's folder. Default that of a device */
  readonly folder?: string;
}

export function packageGuard({ command, folder = GUARD_FOLDER, fs, log }: PackageGuardOptions): SettingsGuard {
  const readText = async (name: string) => {
    const bytes = await fs.readFile(`${folder}/${name}`, FILE_MAX_BYTES);
    return bytes === null ? undefined : new TextDecoder().decode(bytes);
  };
  const read = async () => {
    try {
      const record = await readText("record");
      return record === undefined ? null : parseGuardRecord(record, await readText("problem"));
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return parseGuardRecord(`cause=${errorText(error)}`);
    }
  };
  return {
    read,
    async retry(attemptId, signal) {
      if ((await read())?.verdict !== "undecided") return;
      const run = await command(["sh", `${folder}/guard.sh`, "retry", attemptId], RETRY_TIMEOUT_MS, signal);
      if (run.succeeded) log.info("undecided settings get another trial");
      else log.warn("undecided settings not put in place", { lines: run.lines.slice(-1) });
    },
  };
}
