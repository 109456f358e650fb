/**
 * The {@link UpgradeGuard} adapter, which runs the guard's script and reads its files.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import type { Logger } from "../../../lib/log.ts";
import type { UnitCommand } from "../ports.ts";
import { parseBrought, parseUpgradeRecord, type UpgradeGuard, type UpgradeRecord } from "./upgrade_guard.ts";

/** The file that `install.sh --upgrade-trial` creates. */
const SWITCH = "/etc/harmony-fleet/upgrade-trial";
const GUARD_FOLDER = "/etc/harmony-fleet-upgrade";
/** Maximum size of one of the guard's files, in bytes. A list of every package of a full desktop has a tenth of it. */
const FILE_MAX_BYTES = 1_024 * 1_024;
/** Timeout for a command of the guard, in ms. It may wait for a check, and link all of `/usr` on an SD card. */
const COMMAND_TIMEOUT_MS = 20 * 60_000;

interface ScriptGuardOptions {
  readonly fs: FileSystem;
  readonly log: Logger;
  readonly command: UnitCommand;
  /** Returns the text of the guard's script. */
  readonly script: () => string;
  /** The folder that stands for the device's root directory. Default the real one */
  readonly root?: string;
}

export class ScriptGuard implements UpgradeGuard {
  readonly #options: ScriptGuardOptions;
  readonly #root: string;

  constructor(options: ScriptGuardOptions) {
    this.#options = options;
    this.#root = options.root ?? "";
  }

  async isTurnedOn(): Promise<boolean> {
    try {
      return await this.#options.fs.stat(`${this.#root}${SWITCH}`) !== null;
    } catch (error) {
      if (!isFleetError(error)) throw error;
      // A disk error must neither turn the trial on, nor make a device that has used it forget its rejections.
      return await this.read() !== null;
    }
  }

  async read(): Promise<UpgradeRecord | null> {
    try {
      const text = await this.#readText("record");
      if (text === undefined) return null;
      const record = parseUpgradeRecord(text);
      if (record.verdict !== "undecided") return record;
      return { ...record, brought: parseBrought(await this.#readText("brought") ?? "") };
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#options.log.state("upgrade-record", "upgrade guard's record not read", { error: errorText(error) }, "warn");
      // The task waits for a verdict that can be read, and fails if none comes.
      return parseUpgradeRecord("verdict=pending");
    }
  }

  keep(attemptId: string, signal: AbortSignal): Promise<string | undefined> {
    return this.#run(["keep", attemptId], signal);
  }

  async finish(signal: AbortSignal): Promise<void> {
    await this.#run(["finish"], signal);
  }

  async drop(signal: AbortSignal): Promise<void> {
    await this.#run(["drop"], signal);
  }

  async #readText(name: string): Promise<string | undefined> {
    const bytes = await this.#options.fs.readFile(`${this.#root}${GUARD_FOLDER}/${name}`, FILE_MAX_BYTES);
    return bytes === null ? undefined : new TextDecoder().decode(bytes);
  }

  /** Runs a command of the guard, and returns what went wrong. */
  async #run(args: readonly string[], signal: AbortSignal): Promise<string | undefined> {
    const { command, fs, log, script } = this.#options;
    const failed = (error: string) => {
      log.warn("upgrade guard failed", { command: args.join(" "), error });
      return error;
    };
    // The script lies in memory, so that the guard can drop a kept system from a full disk.
    const path = `${managedPaths(this.#root).runDirectory}/upgrade-guard.sh`;
    try {
      await replaceFile(fs, path, new TextEncoder().encode(script()), { mode: 0o600 });
    } catch (error) {
      if (!isFleetError(error)) throw error;
      return failed(errorText(error));
    }
    const run = await command(["sh", path, ...args], COMMAND_TIMEOUT_MS, signal);
    if (run.succeeded) return undefined;
    return failed(run.timedOut ? "the guard timed out" : run.lines.at(-1) ?? "the guard failed without a message");
  }
}
