/**
 * The {@link PackageManager} adapter for apt, dpkg and systemd.
 *
 * @module
 */
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { bounded } from "../../../contracts/core/formats.ts";
import { type UpgradeFailure, upgradeFailure, upgradeUnit } from "../../../contracts/updater/ledger.ts";
import { POST_MORTEM_LINE_MAX_CHARS, POST_MORTEM_LINES_MAX } from "../../../contracts/core/limits.ts";
import type { ManagedPaths } from "../../../contracts/core/managed_paths.ts";
import { loweredBound } from "../../../lib/config/bounds.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { makeDirectoryDurably } from "../../../lib/durable/fsync.ts";
import { FETCH_OUTAGE_MAX_MS } from "../../../lib/http/fetch_run.ts";
import type { Logger } from "../../../lib/log.ts";
import {
  APT_DOWNLOAD_TIMEOUT_MS,
  APT_FETCH_RETRY_MS,
  APT_LOCK_TIMEOUT_MS,
  APT_REFRESH_TIMEOUT_MS,
  APT_UPGRADE_TIMEOUT_MS,
  type UpdaterBounds,
} from "../../config.ts";
import { isSystemStopping, type SystemTool } from "../../services/systemd/system_tool.ts";
import { APT_LOOK_TIMEOUT_MS } from "../linux_host.ts";
import type {
  CommandWords,
  KernelScope,
  PackageChange,
  PackageManager,
  PackageState,
  SimulatedUpgrade,
  SourceProblems,
  StepResult,
  UnitCommand,
  UnitCommandRun,
  UpgradeScope,
} from "../ports.ts";
import { oldKernels, parseKernels, removableKernels, type UpgradePlan } from "../upgrade_plan.ts";
import {
  ARCHIVES,
  auditCommand,
  cleanCommand,
  configureCommand,
  dependencyCheckCommand,
  downloadCommand,
  FLEET_SOURCE,
  fleetIndexCommand,
  fleetPolicyCommand,
  indexFilesCommand,
  kernelsCommand,
  listArchivesCommand,
  LISTS,
  type PackageSelection,
  policyCommand,
  refreshCommand,
  removeCommand,
  removeIndexFilesCommand,
  settleCommand,
  showHoldCommand,
  simulateCommand,
  simulateUnphasedCommand,
  unusedCommand,
  upgradeCommand,
  writableCommand,
} from "./apt_commands.ts";
import { runChange } from "./change_unit.ts";
import { FetchProgress } from "./fetch_progress.ts";
import {
  type AptStep,
  type CommandFailure,
  failureOf,
  isWorthRepeating,
  mayBeOutage,
  mayBeUnusableSource,
  onlyHooksFailed,
} from "./judge_failure.ts";
import {
  type PackagePolicy,
  parseArchives,
  parseAudit,
  parsePolicies,
  parseRefusal,
  parseSimulation,
  parseUnmet,
  type PlannedArchive,
} from "./parse_output.ts";
import { hiddenFetchErrors, sourcesToSkip, unusableSources } from "./unusable_sources.ts";

/** Timeout for a simulation, in ms: the slowest devices need a minute. */
export const APT_SIMULATE_TIMEOUT_MS = 10 * 60_000;
/** Timeout for removing old kernels, in ms: each one regenerates the boot menu, possibly on an SD card. */
const KERNELS_TIMEOUT_MS = 20 * 60_000;
/**
 * Maximum number of consecutive fetches that make no progress. A syncing mirror is consistent again within a minute.
 */
export const APT_FETCH_TRIES_MAX = 4;

interface AptPackageManagerOptions {
  readonly fs: FileSystem;
  readonly paths: Pick<ManagedPaths, "systemUpgradeDirectory">;
  readonly clock: Clock;
  readonly log: Logger;
  readonly tool: SystemTool;
  readonly command: UnitCommand;
  readonly bounds?: UpdaterBounds;
}

const STATE_MODE = 0o700;
/** apt's exit code for an error that it has reported. */
const APT_FAILED = 100;
/** The package in which a team publishes its own settings (docs/guides/settings.md). */
const SETTINGS_PACKAGE = "harmony-fleet-settings";
/** The Deno runtime, on a device whose programs are script builds rather than compiled. */
const RUNTIME = "/usr/lib/harmony-fleet/deno";

function done<T>(value: T): StepResult<T> {
  return { ok: true, value };
}

function failedResult(failure: UpgradeFailure): StepResult<never> {
  return { ok: false, failure };
}

/** Joins a command's stdout and stderr. Unlike in `UnitCommandRun.lines`, long lines are not truncated. */
function wholeOutput({ stdout, stderr = "" }: UnitCommandRun): string {
  return `${stdout}\n${stderr}`;
}

export class AptPackageManager implements PackageManager {
  readonly #options: AptPackageManagerOptions;
  readonly #lockTimeoutMs: number;

  constructor(options: AptPackageManagerOptions) {
    this.#options = options;
    this.#lockTimeoutMs = loweredBound(APT_LOCK_TIMEOUT_MS, options.bounds?.aptLockTimeoutMs);
  }

  async inspect(signal: AbortSignal, { waits = false } = {}): Promise<StepResult<PackageState>> {
    const { bounds, clock } = this.#options;
    const endMs = clock.monotonicMs() + (waits ? this.#lockTimeoutMs : 0);
    for (;;) {
      const result = await this.#inspect(signal);
      const isOver = !result.ok || result.value.unfinished.length === 0 || clock.monotonicMs() >= endMs;
      if (isOver) return result;
      await clock.sleep(loweredBound(APT_FETCH_RETRY_MS, bounds?.aptFetchRetryMs), signal);
    }
  }

  async #inspect(signal: AbortSignal): Promise<StepResult<PackageState>> {
    const { command } = this.#options;
    const writable = await command(writableCommand(), APT_LOOK_TIMEOUT_MS, signal);
    if (!writable.succeeded) return this.#failStep("inspect", writable, signal);
    const readOnly = writable.stdout.split("\n").filter((line) => line.startsWith("/"));
    const audit = await command(auditCommand(), APT_LOOK_TIMEOUT_MS, signal);
    return audit.succeeded
      ? done({ readOnly, unfinished: parseAudit(audit.stdout) })
      : this.#failStep("inspect", audit, signal);
  }

  async refresh(signal: AbortSignal): Promise<StepResult<SourceProblems>> {
    const result = await this.#fetch("refresh", refreshCommand(), this.#refreshTimeoutMs, signal);
    if (!result.ok) return result;
    // Delete outdated package archives, so that those from unfinished upgrades do not pile up. Keep current ones for
    // reuse.
    await this.#clean("outdated", signal);
    const targets = await this.#options.command(indexFilesCommand(), APT_LOOK_TIMEOUT_MS, signal);
    return targets.succeeded && targets.stdout.trim() === "" ? done({ withoutSources: true }) : result;
  }

  /**
   * Removes the index files of the sources that made a refresh fail, and returns those sources' names and problems.
   * apt would go on using the files, although their packages may be gone, or their key revoked. The Release files stay,
   * so that apt still notices if a source returns with an older date or another origin.
   *
   * @returns null if the upgrade cannot go on. An unreachable source is skipped only after the last try
   */
  async #skipUnusableSources(
    run: UnitCommandRun,
    { isLastTry }: { readonly isLastTry: boolean },
    signal: AbortSignal,
  ): Promise<SourceProblems | null> {
    const { command, log } = this.#options;
    const problems = unusableSources(wholeOutput(run));
    const hasUnreachableSource = [...problems.values()].includes("unreachable");
    if (problems.size === 0 || hasUnreachableSource && !isLastTry) return null;
    const targets = await command(indexFilesCommand(), APT_LOOK_TIMEOUT_MS, signal);
    const skipped = targets.succeeded ? sourcesToSkip(problems, targets.stdout) : [];
    if (skipped.length === 0) return null;
    const paths = skipped.flatMap(({ indexFiles }) => indexFiles);
    const removal = await command(removeIndexFilesCommand(paths), APT_LOOK_TIMEOUT_MS, signal);
    if (!removal.succeeded) return null;
    const skippedSources = skipped.map(({ name, problem }) => `${name} (${problem})`);
    log.warn("apt sources skipped", { sources: skippedSources });
    return { skippedSources, hasUnreachableSource };
  }

  /**
   * Selects the fleet's own packages that the upgrade must also install. The installer cannot run apt in a disk image,
   * so it leaves them to the first system upgrade.
   */
  async #select(signal: AbortSignal, { isPartial = false }: UpgradeScope = {}): Promise<PackageSelection> {
    if (!await this.#isSubscribed()) return { isPartial, additions: [] };
    const programs = ["harmony-fleet-updater"];
    if (await this.#options.fs.stat(RUNTIME) !== null) programs.push("harmony-fleet-runtime");
    const policies = await this.#policies(policyCommand([...programs, SETTINGS_PACKAGE]), signal);
    const additions = programs.filter((name) => policies.has(name) && policies.get(name)?.installed === undefined);
    const settings = await this.#selectSettings(policies.get(SETTINGS_PACKAGE), { isPartial, additions }, signal);
    return { isPartial, additions: [...additions, ...settings] };
  }

  async #isSubscribed(): Promise<boolean> {
    return await this.#options.fs.stat(`/etc/apt/${FLEET_SOURCE}`) !== null;
  }

  /**
   * Selects the version of the settings package that the fleet's repository offers. Every fleet uses the same name, so
   * another source may have the settings of another fleet, under a higher version.
   *
   * @param overall What apt would choose from all sources
   * @param others The rest of the upgrade
   */
  async #selectSettings(
    overall: PackagePolicy | undefined,
    others: PackageSelection,
    signal: AbortSignal,
  ): Promise<string[]> {
    if (overall === undefined) return [];
    const own = (await this.#policies(fleetPolicyCommand(SETTINGS_PACKAGE), signal)).get(SETTINGS_PACKAGE);
    if (own === undefined) return [];
    if (own.installed !== undefined && own.candidate === overall.candidate) return [];
    // apt fails the whole upgrade if it is asked for a package that is held, or that it cannot install.
    if (await this.#areSettingsHeld(signal)) return [];
    if ((await this.#simulateSettings(own.candidate, others, signal)).succeeded) {
      return [`${SETTINGS_PACKAGE}=${own.candidate}`];
    }
    return own.installed === undefined ? [] : [`${SETTINGS_PACKAGE}=${own.installed}`];
  }

  async missingSettings(signal: AbortSignal, { isPartial = false }: UpgradeScope = {}): Promise<string | undefined> {
    if (!await this.#isSubscribed()) return undefined;
    const policies = await this.#policies(fleetPolicyCommand(SETTINGS_PACKAGE, { ignoresPins: true }), signal);
    const own = policies.get(SETTINGS_PACKAGE);
    if (own === undefined) return undefined;
    const looksCurrent = own.candidate === own.installed;
    const mayBeOutdated = looksCurrent && isPartial && await this.#lacksFleetIndex(signal);
    if (looksCurrent && !mayBeOutdated) return undefined;
    if (await this.#areSettingsHeld(signal)) return undefined;
    if (mayBeOutdated) return `settings ${own.installed} may be outdated: apt skipped the fleet's repository`;
    const run = await this.#simulateSettings(own.candidate, { isPartial: false, additions: [] }, signal);
    const cause = parseRefusal(wholeOutput(run)) || "apt kept them back, as it does for a pin or a skipped source";
    return bounded(`settings ${own.candidate} were not installed: ${cause}`);
  }

  async #lacksFleetIndex(signal: AbortSignal): Promise<boolean> {
    const run = await this.#options.command(fleetIndexCommand(), APT_LOOK_TIMEOUT_MS, signal);
    return run.succeeded && run.stdout.trim() === "";
  }

  async #areSettingsHeld(signal: AbortSignal): Promise<boolean> {
    const run = await this.#options.command(showHoldCommand(SETTINGS_PACKAGE), APT_SIMULATE_TIMEOUT_MS, signal);
    return run.stdout.split("\n").includes(SETTINGS_PACKAGE);
  }

  #simulateSettings(version: string, others: PackageSelection, signal: AbortSignal): Promise<UnitCommandRun> {
    const additions = [...others.additions, `${SETTINGS_PACKAGE}=${version}`];
    return this.#options.command(simulateCommand({ ...others, additions }), APT_SIMULATE_TIMEOUT_MS, signal);
  }

  async #policies(words: CommandWords, signal: AbortSignal): Promise<Map<string, PackagePolicy>> {
    const { command, log } = this.#options;
    const run = await command(words, APT_SIMULATE_TIMEOUT_MS, signal);
    if (run.succeeded) return parsePolicies(run.stdout);
    log.warn("the fleet's packages are left to the next upgrade", { command: run.command, lines: run.lines.slice(-1) });
    return new Map();
  }

  async simulate(signal: AbortSignal, scope?: UpgradeScope): Promise<StepResult<SimulatedUpgrade>> {
    const { command } = this.#options;
    const selection = await this.#select(signal, scope);
    const run = await command(simulateCommand(selection), APT_SIMULATE_TIMEOUT_MS, signal);
    if (!run.succeeded) return this.#failStep("simulate", run, signal);
    const plan = parseSimulation(run.stdout);
    if (plan === null) return this.#failStep("simulate", run, signal);
    const problem = await this.#checkBrokenRemovals(plan, signal);
    if (problem !== undefined) return problem;
    const archives = await command(listArchivesCommand(selection), APT_SIMULATE_TIMEOUT_MS, signal);
    if (!archives.succeeded) return this.#failStep("simulate", archives, signal);
    const sizes = await this.#sizesOf(parseArchives(archives.stdout));
    return done({ plan: await this.#withoutPhased(plan, selection, signal), ...sizes });
  }

  /**
   * Removes phased updates from the plan's kept-back packages, by simulating again with phasing disabled. The first
   * simulation cannot tell them apart: older versions of apt list phased updates as kept back, and newer ones still do
   * so for a package that depends on a phased update.
   */
  async #withoutPhased(plan: UpgradePlan, selection: PackageSelection, signal: AbortSignal): Promise<UpgradePlan> {
    if (plan.keptCount === 0) return plan;
    const run = await this.#options.command(simulateUnphasedCommand(selection), APT_SIMULATE_TIMEOUT_MS, signal);
    const { kept, keptCount } = parseSimulation(run.stdout) ?? plan;
    return { ...plan, kept, keptCount };
  }

  /**
   * Adds up the size of all package archives, and of those still to be downloaded. Cached archives need no download,
   * but still need space to unpack.
   */
  async #sizesOf(archives: readonly PlannedArchive[]): Promise<Omit<SimulatedUpgrade, "plan">> {
    let [archiveBytes, downloadBytes] = [0, 0];
    for (const { fileName, sizeBytes } of archives) {
      const cached = await this.#options.fs.stat(`${ARCHIVES}/${fileName}`);
      archiveBytes += sizeBytes;
      if (cached?.sizeBytes !== sizeBytes) downloadBytes += sizeBytes;
    }
    return { archiveBytes, downloadBytes };
  }

  /**
   * Fails if the plan removes a package that has an unmet dependency. For example, an interrupted upgrade installed a
   * new program but not its new library. If no source offers that library, apt removes the program. But the mirror
   * might just be syncing, and a later package index will have both.
   */
  async #checkBrokenRemovals({ removed }: UpgradePlan, signal: AbortSignal): Promise<StepResult<never> | undefined> {
    if (removed.length === 0) return undefined;
    const run = await this.#options.command(dependencyCheckCommand(), APT_SIMULATE_TIMEOUT_MS, signal);
    const unmet = parseUnmet(run.stdout);
    if (!run.succeeded && unmet.length === 0) return this.#failStep("simulate", run, signal);
    const name = removed.find((one) => unmet.includes(one.name))?.name;
    if (name === undefined) return undefined;
    const error = `apt would remove ${name}: an earlier upgrade left it with a dependency that no source provides`;
    return failedResult(upgradeFailure("SimulationFailed", error));
  }

  async download(signal: AbortSignal, scope?: UpgradeScope): Promise<StepResult> {
    const timeoutMs = loweredBound(APT_DOWNLOAD_TIMEOUT_MS, this.#options.bounds?.aptDownloadTimeoutMs);
    const words = downloadCommand(this.#lockTimeoutS, await this.#select(signal, scope));
    return await this.#fetch("download", words, timeoutMs + this.#lockTimeoutMs, signal);
  }

  async configure(attemptId: string, signal: AbortSignal): Promise<StepResult> {
    const unit = `fleet-system-upgrade-configure-${attemptId}.service`;
    const result = await this.#change("configure", attemptId, unit, configureCommand(this.#lockTimeoutS), signal);
    if (!result.ok) {
      await this.#options.command(settleCommand(), APT_LOOK_TIMEOUT_MS, signal);
      this.#options.log.warn("pending packages not configured; the upgrade will retry them", {
        unit,
        error: result.failure.error,
      });
    }
    return result;
  }

  async upgrade(change: PackageChange, signal: AbortSignal): Promise<StepResult> {
    const { attemptId, mayRemove } = change;
    const unit = upgradeUnit(attemptId);
    const words = upgradeCommand(this.#lockTimeoutS, mayRemove, await this.#select(signal, change));
    const result = await this.#change("upgrade", attemptId, unit, words, signal);
    // Delete the archives, which could fail the next upgrade's free-space check. Keep the unit's result file, because
    // the ledger has not recorded the result yet.
    if (!result.ok) await this.#clean("all", signal);
    return result;
  }

  async removeOldKernels(attemptId: string, signal: AbortSignal, scope?: KernelScope): Promise<void> {
    const { log } = this.#options;
    const unit = `fleet-system-upgrade-kernels-${attemptId}.service`;
    try {
      const names = await this.#unusedKernels(signal, scope);
      if (names.length === 0) return;
      const words = removeCommand(this.#lockTimeoutS, names);
      const result = await this.#change("upgrade", attemptId, unit, words, signal, KERNELS_TIMEOUT_MS);
      if (result.ok) log.info("old kernels removed", { packages: names, unit });
      else log.warn("old kernels not removed", { packages: names, unit, error: result.failure.error });
      // Delete the unit's stored result, so that old kernels can be removed again during the same upgrade.
      await this.#options.fs.remove(this.#statePath(unit));
    } catch (error) {
      signal.throwIfAborted();
      // Only log a failed removal. But rethrow a bug, or a fatal error, which leaves the state of the disk unknown.
      if (!isFleetError(error) || error.retry === "fatal") throw error;
      log.warn("old kernels not removed", { unit, error: errorText(error) });
    }
  }

  async #unusedKernels(signal: AbortSignal, scope?: KernelScope): Promise<string[]> {
    const { command, log } = this.#options;
    const kernels = parseKernels((await command(kernelsCommand(), APT_LOOK_TIMEOUT_MS, signal)).stdout);
    if (oldKernels(kernels).length === 0) return [];
    const unused = await command(unusedCommand(scope), APT_SIMULATE_TIMEOUT_MS, signal);
    const plan = unused.succeeded ? parseSimulation(unused.stdout) : null;
    const names = removableKernels(kernels, plan?.removed.map(({ name }) => name) ?? []);
    if (names.length === 0) return [];
    // Remove kernels only if the boot partition is mounted and writable. Otherwise their files would stay on it, and
    // the boot menu would still list them.
    const writable = await command(writableCommand(), APT_LOOK_TIMEOUT_MS, signal);
    if (writable.succeeded && writable.stdout.trim() === "") return names;
    const folders = writable.stdout.trim().replaceAll("\n", ", ");
    log.warn("old kernels not removed", { packages: names, error: bounded(`not writable: ${folders}`) });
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

  /**
   * Runs a refresh or a download, and retries until {@link APT_FETCH_TRIES_MAX} consecutive tries make no progress.
   *
   * apt resumes partial files, so a try that downloads new bytes resets the count, even if it timed out. For
   * {@link FETCH_OUTAGE_MAX_MS} after such a try, failures that look like a network outage are not counted.
   *
   * @returns the sources that a refresh has skipped
   */
  async #fetch(
    step: "refresh" | "download",
    words: CommandWords,
    timeoutMs: number,
    signal: AbortSignal,
  ): Promise<StepResult<SourceProblems>> {
    const { bounds, clock, command, log } = this.#options;
    const pauseMs = loweredBound(APT_FETCH_RETRY_MS, bounds?.aptFetchRetryMs);
    const progress = await FetchProgress.begin(command, step === "refresh" ? LISTS : ARCHIVES, signal);
    let lockEndMs: number | undefined;
    let outageEndMs = -Infinity;
    for (let fruitless = 0;;) {
      const run = await command(words, timeoutMs, signal);
      if (run.succeeded || this.#succeededExceptForHooks(run)) return done({});
      const failure = await this.#judgeFetch(step, run, signal);
      const maySkip = step === "refresh" && run.exitCode === APT_FAILED && mayBeUnusableSource(failure.reason);
      const skipped = maySkip ? await this.#skipUnusableSources(run, { isLastTry: false }, signal) : null;
      if (skipped !== null) return done(skipped);
      const isLocked = failure.reason === "LockTimeout";
      const isOutage = mayBeOutage(failure.reason, run.lines);
      if (isLocked) {
        // No option makes apt wait for the index lock or the archives lock.
        lockEndMs ??= clock.monotonicMs() + this.#lockTimeoutMs;
        if (clock.monotonicMs() >= lockEndMs) return failedResult(failure);
      } else if (!isWorthRepeating(failure.reason)) {
        return failedResult(failure);
      } else if (await progress.hasGrown(signal)) {
        fruitless = 0;
        lockEndMs = undefined;
        outageEndMs = clock.monotonicMs() + FETCH_OUTAGE_MAX_MS;
      } else if (!isOutage || clock.monotonicMs() >= outageEndMs) {
        fruitless++;
      }
      if (fruitless >= APT_FETCH_TRIES_MAX) {
        const unreachable = maySkip ? await this.#skipUnusableSources(run, { isLastTry: true }, signal) : null;
        return unreachable === null ? failedResult(failure) : done(unreachable);
      }
      log.state(`apt-${step}`, "packages cannot be fetched yet", { step, error: failure.error }, "warn");
      await clock.sleep(pauseMs, signal);
      // Refresh the package index before retrying, because the mirror may have replaced an archive since the last
      // refresh.
      if (step === "download" && !isLocked && !isOutage) {
        await command(refreshCommand(), this.#refreshTimeoutMs, signal);
      }
    }
  }

  #judgeFetch(step: AptStep, run: UnitCommandRun, signal: AbortSignal): Promise<UpgradeFailure> {
    const hidden = hiddenFetchErrors(wholeOutput(run));
    if (hidden.length === 0) return this.#judge(step, run, signal);
    const lines = hidden.map((line) => bounded(line, POST_MORTEM_LINE_MAX_CHARS));
    return this.#judge(step, { ...run, lines }, signal);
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
    // An upgrade may wait for two locks: the archives lock, then dpkg's.
    const change = { unit, statePath: this.#statePath(unit), words, timeoutMs: timeoutMs + 2 * this.#lockTimeoutMs };
    const end = await runChange({ fs, clock, tool }, change, signal);
    return end.succeeded || this.#succeededExceptForHooks(end) ? done(undefined) : this.#failStep(step, end, signal);
  }

  #statePath(unit: string): string {
    return `${this.#options.paths.systemUpgradeDirectory}/${unit.replace(/\.service$/, "")}`;
  }

  /** Removes the result files that other upgrade attempts have left. */
  async #forgetOthers(attemptId: string): Promise<void> {
    const { fs, paths: { systemUpgradeDirectory } } = this.#options;
    for (const name of await fs.list(systemUpgradeDirectory)) {
      if (!name.includes(attemptId)) await fs.remove(`${systemUpgradeDirectory}/${name}`);
    }
  }

  #succeededExceptForHooks({ command, exitCode, lines }: CommandFailure): boolean {
    if (exitCode !== APT_FAILED || !onlyHooksFailed(lines)) return false;
    this.#options.log.warn("apt succeeded, but a Post-Invoke hook failed", { command, error: lines.at(-2) ?? "" });
    return true;
  }

  async #failStep(step: AptStep, end: CommandFailure, signal: AbortSignal): Promise<StepResult<never>> {
    return failedResult(await this.#judge(step, end, signal));
  }

  async #judge(step: AptStep, end: CommandFailure, signal: AbortSignal): Promise<UpgradeFailure> {
    const systemStopping = await isSystemStopping(this.#options.tool, signal);
    signal.throwIfAborted();
    return failureOf(step, { ...end, systemStopping }, POST_MORTEM_LINES_MAX);
  }
}
