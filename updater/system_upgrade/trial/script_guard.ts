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
import { successfulOutput, systemctl, type SystemTool } from "../../services/systemd/system_tool.ts";
import { AGENT_UNIT } from "../../services/systemd/systemd_service.ts";
import type { UnitCommand } from "../ports.ts";
import type { Obstacle } from "../trial_port.ts";
import {
  type AgentStart,
  parseBrought,
  parseUpgradeRecord,
  type TrialSetting,
  type UpgradeGuard,
  type UpgradeRecord,
} from "./upgrade_guard.ts";

/** The file that turns the trial on; see `deploy/installer/upgrade_trial.sh`. */
const MARK = "/etc/harmony-fleet/upgrade-trial";
const GUARD_FOLDER = "/etc/harmony-fleet-upgrade";
/** Maximum size of one of the guard's files, in bytes. A list of every package of a full desktop has a tenth of it. */
const FILE_MAX_BYTES = 1_024 * 1_024;
/** Timeout for a command of the guard, in ms. It may wait for a check, and link all of `/usr` on an SD card. */
const COMMAND_TIMEOUT_MS = 20 * 60_000;
/** Timeout for a question to systemd, in ms. The agent's request for the updater's status waits for the answer. */
const QUERY_TIMEOUT_MS = 5_000;

interface ScriptGuardOptions {
  readonly fs: FileSystem;
  readonly log: Logger;
  readonly command: UnitCommand;
  readonly tool: SystemTool;
  /** The id of the current boot, unless the system has none. */
  readonly bootId?: string | undefined;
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

  async readSetting(): Promise<TrialSetting> {
    try {
      const mark = await this.#readText(MARK);
      if (mark === undefined) return "off";
      if (mark.trim() !== "default") return "requested";
      return await this.isRaspberryPi() ? "off" : "default";
    } catch (error) {
      if (!isFleetError(error)) throw error;
      // A disk error must neither turn the trial on, nor make a device that has used it forget its rejections.
      return await this.read() === null ? "off" : "requested";
    }
  }

  async read(): Promise<UpgradeRecord | null> {
    try {
      const text = await this.#readText(`${GUARD_FOLDER}/record`);
      if (text === undefined) return null;
      const record = parseUpgradeRecord(text);
      if (record.verdict !== "undecided") return record;
      return { ...record, brought: parseBrought(await this.#readText(`${GUARD_FOLDER}/brought`) ?? "") };
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#options.log.state("upgrade-record", "upgrade guard's record not read", { error: errorText(error) }, "warn");
      // The task waits for a verdict that can be read, and fails if none comes.
      return parseUpgradeRecord("verdict=pending");
    }
  }

  /**
   * Asks systemd directly, because every status request may lead here. A command would end the step that a task is
   * running in the same unit, and on a slow device it would take longer than the agent waits for the status.
   */
  async readAgentStart(signal: AbortSignal): Promise<AgentStart | undefined> {
    const { bootId, tool } = this.#options;
    const show = async (property: string, ...unit: string[]) => {
      const args = ["show", "--value", `--property=${property}`, ...unit];
      return parseInt(successfulOutput(await systemctl(tool, args, signal, QUERY_TIMEOUT_MS)) ?? "");
    };
    const [systemdUs, agentUs] = await Promise.all([
      show("UserspaceTimestampMonotonic"),
      show("ActiveEnterTimestampMonotonic", AGENT_UNIT),
    ]);
    // systemd gives the time 0 to a unit that has not been active, and a question without an answer gives NaN.
    const isReady = agentUs > systemdUs;
    return isReady && bootId !== undefined ? { bootId, readySeconds: (agentUs - systemdUs) / 1e6 } : undefined;
  }

  async findLastingObstacle(signal: AbortSignal): Promise<Obstacle | undefined> {
    const { stdout = "" } = await this.#run(["obstacle"], signal);
    return parseUpgradeRecord(stdout).obstacle;
  }

  async keep(attemptId: string, signal: AbortSignal, isLong = false): Promise<string | undefined> {
    return (await this.#run(["keep", attemptId, ...isLong ? ["long"] : []], signal)).error;
  }

  async finish(signal: AbortSignal): Promise<void> {
    await this.#run(["finish"], signal);
  }

  async drop(signal: AbortSignal): Promise<void> {
    await this.#run(["drop"], signal);
  }

  /** Agrees with the guard's `is_raspberry_pi`. */
  async isRaspberryPi(): Promise<boolean> {
    const has = async (path: string) => await this.#options.fs.stat(`${this.#root}/boot/${path}`) !== null;
    return (await has("firmware/config.txt") || await has("config.txt")) && !await has("grub/grub.cfg");
  }

  async #readText(path: string): Promise<string | undefined> {
    const bytes = await this.#options.fs.readFile(`${this.#root}${path}`, FILE_MAX_BYTES);
    return bytes === null ? undefined : new TextDecoder().decode(bytes);
  }

  /** Runs a command of the guard, and returns its output or what went wrong. */
  async #run(args: readonly string[], signal: AbortSignal): Promise<{ stdout?: string; error?: string }> {
    const { command, fs, log, script } = this.#options;
    const failed = (error: string) => {
      log.warn("upgrade guard failed", { command: args.join(" "), error });
      return { error };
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
    if (run.succeeded) return { stdout: run.stdout };
    return failed(run.timedOut ? "the guard timed out" : run.lines.at(-1) ?? "the guard failed without a message");
  }
}
