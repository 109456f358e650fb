/**
 * The adapter of {@link PackageManager} for apt, dpkg and systemd.
 *
 * @module
 */
import {
  APT_DOWNLOAD_TIMEOUT_MS,
  APT_FETCH_RETRY_MS,
  APT_FETCH_TRIES_MAX,
  APT_LOCK_TIMEOUT_MS,
  APT_LOOK_TIMEOUT_MS,
  APT_REFRESH_TIMEOUT_MS,
  APT_SIMULATE_TIMEOUT_MS,
  APT_UPGRADE_TIMEOUT_MS,
  KERNELS_TIMEOUT_MS,
  POST_MORTEM_LINES_MAX,
} from "../../../contracts/limits.ts";
import { errorText, isFleetError } from "../../../contracts/errors.ts";
import { bounded } from "../../../contracts/formats.ts";
import type { ManagedPaths } from "../../../contracts/managed_paths.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { makeDirectoryDurably } from "../../../lib/durable/fsync.ts";
import { loweredBound } from "../../../lib/config/bounds.ts";
import type { Logger } from "../../../lib/log.ts";
import { isSystemStopping, type SystemTool } from "../../services/systemd/system_tool.ts";
import { type UpgradeFinding, upgradeFinding } from "../ledger.ts";
import { configureUnit, kernelsUnit, upgradeUnit } from "../upgrade_status.ts";
import { oldKernels, parseKernels, removableKernels } from "../kernel_packages.ts";
import { parseAudit } from "../parse_audit.ts";
import {
  parseArchives,
  parseSimulation,
  parseUnmet,
  type PlannedArchive,
  type UpgradePlan,
} from "../parse_simulation.ts";
import type { PackageChange, PackageManager, PackageState, SimulatedUpgrade, StepResult } from "../ports.ts";
import {
  ARCHIVES,
  auditCommand,
  checkCommand,
  cleanCommand,
  type CommandWords,
  configureCommand,
  downloadCommand,
  kernelsCommand,
  listArchivesCommand,
  refreshCommand,
  removeCommand,
  settleCommand,
  simulateCommand,
  unusedCommand,
  upgradeCommand,
  writableCommand,
} from "./apt_commands.ts";
import { runChange } from "./change_unit.ts";
import { type CommandFailure, findingOf } from "./command_report.ts";
import { type AptStep, isWorthRepeating, onlyHooksFailed } from "./judge_failure.ts";
import type { UnitCommand } from "./unit_command.ts";

/** Bounds of apt, in ms; each can be lowered below its limit only. */
export interface AptBounds {
  readonly aptRefreshTimeoutMs?: number;
  readonly aptFetchRetryMs?: number;
  readonly aptDownloadTimeoutMs?: number;
  readonly aptUpgradeTimeoutMs?: number;
  readonly aptLockTimeoutMs?: number;
}

/** What the adapter is made of. */
export interface AptPackageManagerOptions {
  readonly fs: FileSystem;
  readonly paths: Pick<ManagedPaths, "systemUpgradeDirectory">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly tool: SystemTool;
  readonly command: UnitCommand;
  readonly bounds?: AptBounds;
}

const STATE_MODE = 0o700;
/** What apt exits with when it says why. */
const APT_FAILED = 100;

function done<T>(value: T): StepResult<T> {
  return { ok: true, value };
}

function lost(finding: UpgradeFinding): StepResult<never> {
  return { ok: false, finding };
}

class AptPackageManager implements PackageManager {
  readonly #options: AptPackageManagerOptions;
  readonly #lockTimeoutMs: number;

  constructor(options: AptPackageManagerOptions) {
    this.#options = options;
    this.#lockTimeoutMs = loweredBound(APT_LOCK_TIMEOUT_MS, options.bounds?.aptLockTimeoutMs);
  }

  async look(signal: AbortSignal, { waits = false } = {}): Promise<StepResult<PackageState>> {
    const { bounds, clock } = this.#options;
    const endMs = clock.monotonicMs() + (waits ? this.#lockTimeoutMs : 0);
    for (;;) {
      const result = await this.#look(signal);
      const isOver = !result.ok || result.value.unfinished.length === 0 || clock.monotonicMs() >= endMs;
      if (isOver) return result;
      await clock.sleep(loweredBound(APT_FETCH_RETRY_MS, bounds?.aptFetchRetryMs), signal);
    }
  }

  async #look(signal: AbortSignal): Promise<StepResult<PackageState>> {
    const { command } = this.#options;
    const writable = await command(writableCommand(), APT_LOOK_TIMEOUT_MS, signal);
    if (!writable.succeeded) return this.#failed("look", writable, signal);
    const readOnly = writable.stdout.split("\n").filter((line) => line.startsWith("/"));
    const audit = await command(auditCommand(), APT_LOOK_TIMEOUT_MS, signal);
    return audit.succeeded
      ? done({ readOnly, unfinished: parseAudit(audit.stdout) })
      : this.#failed("look", audit, signal);
  }

  async refresh(signal: AbortSignal): Promise<StepResult> {
    const result = await this.#fetch("refresh", refreshCommand(), this.#refreshTimeoutMs, signal);
    // What runs have fetched that never came to their end must not add up; what is still current need not come again.
    if (result.ok) await this.#clean("outdated", signal);
    return result;
  }

  async simulate(signal: AbortSignal): Promise<StepResult<SimulatedUpgrade>> {
    const { command } = this.#options;
    const run = await command(simulateCommand(), APT_SIMULATE_TIMEOUT_MS, signal);
    if (!run.succeeded) return this.#failed("simulate", run, signal);
    const plan = parseSimulation(run.stdout);
    if (plan === null) return this.#failed("simulate", run, signal);
    const problem = await this.#lostByMending(plan, signal);
    if (problem !== undefined) return problem;
    const archives = await command(listArchivesCommand(), APT_SIMULATE_TIMEOUT_MS, signal);
    if (!archives.succeeded) return this.#failed("simulate", archives, signal);
    return done({ plan, ...await this.#sizesOf(parseArchives(archives.stdout)) });
  }

  /** What an interrupted run has fetched need not come again, and is unpacked all the same. */
  async #sizesOf(archives: readonly PlannedArchive[]): Promise<Omit<SimulatedUpgrade, "plan">> {
    let [archiveBytes, downloadBytes] = [0, 0];
    for (const { fileName, sizeBytes } of archives) {
      const there = await this.#options.fs.stat(`${ARCHIVES}/${fileName}`);
      archiveBytes += sizeBytes;
      if (there?.sizeBytes !== sizeBytes) downloadBytes += sizeBytes;
    }
    return { archiveBytes, downloadBytes };
  }

  /**
   * Where the sources lack the other half of an interrupted upgrade, apt mends what is left of it by removing it. A mirror in
   * the middle of a sync must not cost a device its packages: a later index has both.
   */
  async #lostByMending({ removed }: UpgradePlan, signal: AbortSignal): Promise<StepResult<never> | undefined> {
    if (removed.length === 0) return undefined;
    const run = await this.#options.command(checkCommand(), APT_SIMULATE_TIMEOUT_MS, signal);
    const unmet = parseUnmet(run.stdout);
    if (!run.succeeded && unmet.length === 0) return this.#failed("simulate", run, signal);
    const name = removed.find((one) => unmet.includes(one.name))?.name;
    if (name === undefined) return undefined;
    const error =
      `${name} lacks what it needs since an earlier upgrade, no source has it, and apt would remove ${name}`;
    return lost(upgradeFinding("SimulationFailed", error));
  }

  download(signal: AbortSignal): Promise<StepResult> {
    const timeoutMs = loweredBound(APT_DOWNLOAD_TIMEOUT_MS, this.#options.bounds?.aptDownloadTimeoutMs);
    return this.#fetch("download", downloadCommand(this.#lockTimeoutS), timeoutMs + this.#lockTimeoutMs, signal);
  }

  async configure(attemptId: string, signal: AbortSignal): Promise<StepResult> {
    const unit = configureUnit(attemptId);
    const result = await this.#change("configure", attemptId, unit, configureCommand(this.#lockTimeoutS), signal);
    if (!result.ok) {
      await this.#options.command(settleCommand(), APT_LOOK_TIMEOUT_MS, signal);
      this.#options.log.warn("packages of an earlier run are left to the upgrade", {
        unit,
        error: result.finding.error,
      });
    }
    return result;
  }

  async upgrade({ attemptId, mayRemove }: PackageChange, signal: AbortSignal): Promise<StepResult> {
    const unit = upgradeUnit(attemptId);
    const words = upgradeCommand(this.#lockTimeoutS, mayRemove);
    const result = await this.#change("upgrade", attemptId, unit, words, signal);
    // Its archives could keep the next run from beginning. Its result stays: the ledger does not have it yet.
    if (!result.ok) await this.#clean("all", signal);
    return result;
  }

  async removeOldKernels(attemptId: string, signal: AbortSignal): Promise<void> {
    const { log } = this.#options;
    const unit = kernelsUnit(attemptId);
    try {
      const names = await this.#unusedKernels(signal);
      if (names.length === 0) return;
      const words = removeCommand(this.#lockTimeoutS, names);
      const result = await this.#change("upgrade", attemptId, unit, words, signal, KERNELS_TIMEOUT_MS);
      if (result.ok) log.info("old kernels removed", { packages: names, unit });
      else log.warn("old kernels not removed", { packages: names, unit, error: result.finding.error });
      // It has ended: whoever comes next looks anew.
      await this.#options.fs.remove(this.#statePath(unit));
    } catch (error) {
      signal.throwIfAborted();
      // Nothing may go on where the state of the disk is unknown.
      if (!isFleetError(error) || error.retry === "fatal") throw error;
      log.warn("old kernels not removed", { unit, error: errorText(error) });
    }
  }

  async #unusedKernels(signal: AbortSignal): Promise<string[]> {
    const { command, log } = this.#options;
    const kernels = parseKernels((await command(kernelsCommand(), APT_LOOK_TIMEOUT_MS, signal)).stdout);
    if (oldKernels(kernels).length === 0) return [];
    const unused = await command(unusedCommand(), APT_SIMULATE_TIMEOUT_MS, signal);
    const plan = unused.succeeded ? parseSimulation(unused.stdout) : null;
    const names = removableKernels(kernels, plan?.removed.map(({ name }) => name) ?? []);
    if (names.length === 0) return [];
    // A boot partition that is not mounted would keep the files, and a boot menu that lists them.
    const writable = await command(writableCommand(), APT_LOOK_TIMEOUT_MS, signal);
    if (writable.succeeded && writable.stdout.trim() === "") return names;
    const folders = writable.stdout.trim().replaceAll("\n", ", ");
    log.warn("old kernels not removed", { packages: names, error: bounded(`cannot be written to: ${folders}`) });
    return [];
  }

  async tidy(signal: AbortSignal): Promise<void> {
    const { fs, log, paths } = this.#options;
    try {
      await this.#clean("all", signal);
      for (const name of await fs.list(paths.systemUpgradeDirectory)) {
        await fs.remove(`${paths.systemUpgradeDirectory}/${name}`);
      }
    } catch (error) {
      if (!isFleetError(error)) throw error;
      log.warn("results of earlier upgrades not removed", { error: errorText(error) });
    }
  }

  async #clean(which: "all" | "outdated", signal: AbortSignal): Promise<void> {
    const run = await this.#options.command(cleanCommand(which), APT_LOOK_TIMEOUT_MS, signal);
    if (!run.succeeded) this.#options.log.warn("fetched archives not removed", { lines: run.lines.slice(-1) });
  }

  /** Fetches, again where that may help: what has come is kept by apt. */
  async #fetch(
    step: "refresh" | "download",
    words: CommandWords,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<StepResult> {
    const { bounds, clock, command, log } = this.#options;
    const pauseMs = loweredBound(APT_FETCH_RETRY_MS, bounds?.aptFetchRetryMs);
    let lockEndMs: number | undefined;
    for (let tries = 1;;) {
      const run = await command(words, timeoutMs, signal);
      if (run.succeeded || this.#isDone(run)) return done(undefined);
      const finding = await this.#finding(step, run, signal);
      if (finding.reason === "LockTimeout") {
        // apt waits neither for the lock of its index nor for that of its archives, whatever it is told.
        lockEndMs ??= clock.monotonicMs() + this.#lockTimeoutMs;
        if (clock.monotonicMs() >= lockEndMs) return lost(finding);
      } else if (!isWorthRepeating(finding.reason) || tries++ >= APT_FETCH_TRIES_MAX) return lost(finding);
      log.state(`apt-${step}`, "packages cannot be fetched yet", { step, error: finding.error }, "warn");
      await clock.sleep(pauseMs, signal);
      // What the mirror has replaced since its index was fetched is found by a newer one alone.
      if (step === "download" && finding.reason !== "LockTimeout") {
        await command(refreshCommand(), this.#refreshTimeoutMs, signal);
      }
    }
  }

  get #refreshTimeoutMs(): number {
    return loweredBound(APT_REFRESH_TIMEOUT_MS, this.#options.bounds?.aptRefreshTimeoutMs);
  }

  get #lockTimeoutS(): number {
    return Math.ceil(this.#lockTimeoutMs / 1_000);
  }

  async #change(
    step: AptStep,
    attemptId: string,
    unit: string,
    words: CommandWords,
    signal: AbortSignal,
    limitMs: number = APT_UPGRADE_TIMEOUT_MS,
  ): Promise<StepResult> {
    const { bounds, clock, fs, paths, tool } = this.#options;
    await makeDirectoryDurably(fs, paths.systemUpgradeDirectory, STATE_MODE);
    await this.#forgetOthers(attemptId);
    const timeoutMs = loweredBound(limitMs, bounds?.aptUpgradeTimeoutMs);
    // An upgrade waits for the archives, and then for dpkg.
    const change = { unit, statePath: this.#statePath(unit), words, timeoutMs: timeoutMs + 2 * this.#lockTimeoutMs };
    const end = await runChange({ fs, clock, tool }, change, signal);
    return end.succeeded || this.#isDone(end) ? done(undefined) : this.#failed(step, end, signal);
  }

  #statePath(unit: string): string {
    return `${this.#options.paths.systemUpgradeDirectory}/${unit.replace(/\.service$/, "")}`;
  }

  /** Results of attempts that ended without being tidied up after. */
  async #forgetOthers(attemptId: string): Promise<void> {
    const { fs, paths: { systemUpgradeDirectory } } = this.#options;
    for (const name of await fs.list(systemUpgradeDirectory)) {
      if (!name.includes(attemptId)) await fs.remove(`${systemUpgradeDirectory}/${name}`);
    }
  }

  #isDone({ command, exitCode, lines }: CommandFailure): boolean {
    if (exitCode !== APT_FAILED || !onlyHooksFailed(lines)) return false;
    this.#options.log.warn("scripts of the site that follow apt have failed", { command, error: lines.at(-2) ?? "" });
    return true;
  }

  async #failed(step: AptStep, end: CommandFailure, signal: AbortSignal): Promise<StepResult<never>> {
    return lost(await this.#finding(step, end, signal));
  }

  async #finding(step: AptStep, end: CommandFailure, signal: AbortSignal): Promise<UpgradeFinding> {
    const systemStopping = await isSystemStopping(this.#options.tool, signal);
    signal.throwIfAborted();
    return findingOf(step, { ...end, systemStopping }, POST_MORTEM_LINES_MAX);
  }
}

/**
 * The adapter for apt.
 *
 * @param options Files, clock, systemd's programs, bounds
 */
export function aptPackageManager(options: AptPackageManagerOptions): PackageManager {
  return new AptPackageManager(options);
}
