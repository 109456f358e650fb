/**
 * The {@link UpgradeHost} adapter for Linux and systemd.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { upgradeFailure } from "../../contracts/updater/ledger.ts";
import { loweredBound } from "../../lib/config/bounds.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { REBOOT_RETRY_MS, REBOOT_RETRY_WINDOW_MS, type UpdaterBounds } from "../config.ts";
import { PROCESS_POLL_MS } from "../services/processes.ts";
import { isSystemStopping, SYSTEM_TOOL_TIMEOUT_MS, type SystemTool } from "../services/systemd/system_tool.ts";
import { dpkgLockHolder } from "./dpkg_lock.ts";
import type { StepResult, UnitCommand, UpgradeHost } from "./ports.ts";
import { bootFilesOf, type Space, SPACE_PATHS } from "./space_rule.ts";

/** Timeout for a query of dpkg's state or the host, in ms. */
export const APT_LOOK_TIMEOUT_MS = 2 * 60_000;
/**
 * How long the agent gets to report a reboot before the shutdown stops it, in ms. Without that report, the operator
 * cannot tell a rebooting device from one that has fallen silent. The reboot never waits for NATS.
 */
export const REBOOT_REPORT_MS = 2_000;
/** How soon a requested reboot must be visible in the service manager, in ms. */
export const REBOOT_SHOWS_WITHIN_MS = 30_000;
/**
 * How long the updater waits for a shutdown in progress to terminate it, in ms. After that, the reboot counts as
 * failed. This outlasts the stops of the agent, the containers and their user's service manager.
 */
export const REBOOT_UNDER_WAY_MS = 20 * 60_000;

interface LinuxHostOptions {
  readonly fs: FileSystem;
  readonly clock: Clock;
  readonly log: Logger;
  readonly tool: SystemTool;
  readonly command: UnitCommand;
  /** The device number of a path's file system, or null if the path does not exist. */
  readonly deviceOf: (path: string) => Promise<number | null>;
  readonly bounds?: UpdaterBounds;
}

const REBOOT_REQUIRED = "/run/reboot-required";

/**
 * `-i` skips systemctl's own check, which refuses while anyone is logged in, as on a kiosk. Inhibitors are checked here
 * instead. The long form `--check-inhibitors=no` does not exist before systemd 248.
 */
const REBOOT = ["systemctl", "reboot", "--no-ask-password", "-i"] as const;

const LOGIND = ["org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager"] as const;

export class LinuxHost implements UpgradeHost {
  readonly #options: LinuxHostOptions;

  constructor(options: LinuxHostOptions) {
    this.#options = options;
  }

  async spaces(): Promise<Space[]> {
    const { deviceOf, fs } = this.#options;
    const spaces: Space[] = [];
    for (const path of SPACE_PATHS) {
      const device = await deviceOf(path);
      if (device === null) continue;
      const boot = path.startsWith("/boot") ? bootFilesOf(await this.#filesIn(path)) : undefined;
      spaces.push(defined({ path, device, freeBytes: await fs.freeBytes(path), boot }));
    }
    return spaces;
  }

  async #filesIn(folder: string): Promise<{ readonly name: string; readonly sizeBytes: number }[]> {
    const { fs } = this.#options;
    const names = await fs.list(folder);
    const infos = await Promise.all(names.map((name) => fs.stat(`${folder}/${name}`)));
    return names.map((name, index) => ({
      name,
      sizeBytes: infos[index]?.kind === "file" ? infos[index].sizeBytes : 0,
    }));
  }

  async isRebootDue(): Promise<boolean> {
    return await this.#options.fs.stat(REBOOT_REQUIRED) !== null;
  }

  async reboot(signal: AbortSignal): Promise<StepResult> {
    const { bounds, clock, command, log } = this.#options;
    await clock.sleep(REBOOT_REPORT_MS, signal);
    const endMs = clock.monotonicMs() + loweredBound(REBOOT_RETRY_WINDOW_MS, bounds?.rebootRetryWindowMs);
    for (;;) {
      if (await this.#isStopping(signal)) return await this.#waitToBeStopped(signal);
      let problem = await this.#findShutdownObstacle(signal);
      if (problem === undefined) {
        const run = await command(REBOOT, APT_LOOK_TIMEOUT_MS, signal);
        if (await this.#waitForShutdown(signal)) return await this.#waitToBeStopped(signal);
        problem = run.lines.at(-1) ?? (run.succeeded ? "the request was accepted but had no effect" : "no output");
      }
      log.state("reboot", "the reboot is refused", { error: problem }, "warn");
      if (clock.monotonicMs() >= endMs) {
        const error = bounded(`the device was not rebooted: ${problem}`);
        return { ok: false, failure: upgradeFailure("RebootRefused", error) };
      }
      await clock.sleep(loweredBound(REBOOT_RETRY_MS, bounds?.rebootRetryMs), signal);
    }
  }

  /**
   * Says why the device should not shut down now, if there is a reason: an inhibitor, or a process that holds dpkg's
   * lock.
   */
  async #findShutdownObstacle(signal: AbortSignal): Promise<string | undefined> {
    const [inhibitor] = parseInhibitors(await this.#askLogind("call", "ListInhibitors", signal));
    if (inhibitor !== undefined) return `inhibited by ${inhibitor}`;
    const holder = await dpkgLockHolder(this.#options.tool, signal);
    return holder === undefined ? undefined : `the package database is locked by ${holder}`;
  }

  /**
   * Waits for systemd to begin the shutdown, and returns whether it did. A delay inhibitor can postpone the shutdown
   * after the reboot request is accepted.
   */
  async #waitForShutdown(signal: AbortSignal): Promise<boolean> {
    const { clock } = this.#options;
    const endMs = clock.monotonicMs() + REBOOT_SHOWS_WITHIN_MS;
    for (;;) {
      if (await this.#isStopping(signal)) return true;
      if (clock.monotonicMs() >= endMs || !await this.#isPreparingForShutdown(signal)) return false;
      await clock.sleep(10 * PROCESS_POLL_MS, signal);
    }
  }

  async #isStopping(signal: AbortSignal): Promise<boolean> {
    const isStopping = await isSystemStopping(this.#options.tool, signal);
    signal.throwIfAborted();
    return isStopping;
  }

  /** Whether logind has accepted a shutdown. systemd does not show it yet while logind waits for delay inhibitors. */
  async #isPreparingForShutdown(signal: AbortSignal): Promise<boolean> {
    return await this.#askLogind("get-property", "PreparingForShutdown", signal) === "b true";
  }

  /** Queries logind with `busctl`, and returns the output. It is empty if logind is not running. */
  async #askLogind(verb: "call" | "get-property", member: string, signal: AbortSignal): Promise<string> {
    const run = await this.#options.tool("busctl", [verb, ...LOGIND, member], SYSTEM_TOOL_TIMEOUT_MS, signal);
    signal.throwIfAborted();
    return new TextDecoder().decode(run.stdout).trim();
  }

  /** Waits for the shutdown to end this process. If the shutdown hangs instead, returns a failure. */
  async #waitToBeStopped(signal: AbortSignal): Promise<StepResult> {
    const { clock, log } = this.#options;
    log.info("the reboot is under way");
    await clock.sleep(REBOOT_UNDER_WAY_MS, signal);
    const error = `the reboot started but did not finish within ${REBOOT_UNDER_WAY_MS} ms`;
    return { ok: false, failure: upgradeFailure("RebootRefused", error) };
  }
}

/** busctl prints the type signature and the count first. */
const HEADER_WORDS = 2;
/** busctl prints six fields for each inhibitor: what, who, why, mode, uid and pid. */
const INHIBITOR_WORDS = 6;

/**
 * Finds the end of the word, possibly quoted, that begins at `start` in busctl's output. It takes linear time, because
 * any program can register an inhibitor with text of any length.
 */
function endOfWord(output: string, start: number): number {
  let index = start;
  if (output[index] === '"') {
    for (index++; index < output.length && output[index] !== '"'; index++) if (output[index] === "\\") index++;
  }
  const space = output.indexOf(" ", index);
  return space < 0 ? output.length : space;
}

function wordsOf(output: string): string[] {
  const words: string[] = [];
  for (let start = 0; start < output.length;) {
    const end = endOfWord(output, start);
    words.push(output.slice(start, end));
    start = end + 1;
  }
  return words;
}

/** The inhibitors that block a shutdown, as `WHO (WHY)`, from the output of `busctl call … ListInhibitors`. */
export function parseInhibitors(output: string): string[] {
  const words = wordsOf(output);
  const found: string[] = [];
  for (let at = HEADER_WORDS; at + INHIBITOR_WORDS <= words.length; at += INHIBITOR_WORDS) {
    const [what = "", who = "", why = "", mode] = words.slice(at, at + INHIBITOR_WORDS);
    if (mode !== '"block"' || !what.slice(1, -1).split(":").includes("shutdown")) continue;
    found.push(`${who.slice(1, -1)} (${why.slice(1, -1)})`);
  }
  return found;
}
