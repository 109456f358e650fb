/**
 * The {@link PackageManager} adapter for apt, dpkg and systemd.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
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
  ChangedPackages,
  CommandWords,
  KernelScope,
  PackageChange,
  PackageManager,
  PackageState,
  PackageVersions,
  SettingsChange,
  SettingsPackage,
  SimulatedUpgrade,
  SourceProblems,
  StepResult,
  UnitCommand,
  UnitCommandRun,
  UpgradeScope,
} from "../ports.ts";
import { oldKernels, parseKernels, removableKernels, type UpgradePlan } from "../upgrade_plan.ts";
import {
  APT_SIMULATE_TIMEOUT_MS,
  ARCHIVES,
  auditCommand,
  cleanCommand,
  configureCommand,
  dependencyCheckCommand,
  downloadCommand,
  indexFilesCommand,
  kernelsCommand,
  listArchivesCommand,
  LISTS,
  type PackageSelection,
  refreshCommand,
  removeCommand,
  removeIndexFilesCommand,
  settleCommand,
  simulateCommand,
  simulateUnphasedCommand,
  unusedCommand,
  upgradeCommand,
  writableCommand,
} from "./apt_commands.ts";
import { type ChangeEnd, runChange, type UnitChange } from "./change_unit.ts";
import { FetchProgress } from "./fetch_progress.ts";
import { FleetPackages } from "./fleet_packages.ts";
import {
  type AptStep,
  type CommandFailure,
  failureOf,
  isRefusal,
  isWorthRepeating,
  mayBeOutage,
  mayBeUnusableSource,
  onlyHooksFailed,
} from "./judge_failure.ts";
import {
  parseArchives,
  parseAudit,
  parseDpkgRefusal,
  parseRefusal,
  parseSimulation,
  parseUnmet,
  type PlannedArchive,
  wholeOutput,
} from "./parse_output.ts";
import { pinsPath, writePinsCommand } from "./pins.ts";
import {
  changesCommand,
  installedCommand,
  parseChanges,
  parseInstalled,
  snapshotCommand,
  SNAPSHOTS,
} from "./snapshot.ts";
import { hiddenFetchErrors, sourcesToSkip, unusableSources } from "./unusable_sources.ts";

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
  /** The folder of the snapshots. Default that of a device */
  readonly snapshots?: string;
}

/** A command that changes packages. `limitMs` is its timeout, without the time that it waits for locks. */
type UnitRun = Omit<UnitChange, "timeoutMs"> & { readonly attemptId: string; readonly limitMs?: number | undefined };

const STATE_MODE = 0o700;
/** apt's exit code for an error that it has reported. */
const APT_FAILED = 100;

function done<T>(value: T): StepResult<T> {
  return { ok: true, value };
}

function failedResult(failure: UpgradeFailure): StepResult<never> {
  return { ok: false, failure };
}

export class AptPackageManager implements PackageManager {
  readonly #options: AptPackageManagerOptions;
  readonly #lockTimeoutMs: number;
  readonly #snapshots: string;
  readonly #fleet: FleetPackages;
  readonly settings: SettingsPackage = {
    wantedVersion: (signal, scope) => this.#fleet.wantedSettings(signal, scope),
    mayOffer: (version, signal, scope) => this.#fleet.mayOfferSettings(version, signal, scope),
    takeSnapshot: (attemptId, signal) => this.#runBriefly(snapshotCommand(this.#snapshots, attemptId), signal),
    changes: (attemptId, signal) => this.#changes(attemptId, signal),
    install: (change, signal) => this.#installSettings(change, signal),
  };
  readonly versions: PackageVersions = {
    installed: async (signal) => {
      const list = await this.#runBriefly(installedCommand(), signal);
      return list.ok ? done(parseInstalled(list.value)) : list;
    },
    hasUnmetDependencies: (signal) => this.#fleet.hasUnmetDependencies(signal),
    holdBack: (attemptId, versions, signal) =>
      this.#runBriefly(writePinsCommand(pinsPath(this.#snapshots, attemptId), versions), signal),
  };

  constructor(options: AptPackageManagerOptions) {
    this.#options = options;
    this.#lockTimeoutMs = loweredBound(APT_LOCK_TIMEOUT_MS, options.bounds?.aptLockTimeoutMs);
    this.#snapshots = options.snapshots ?? SNAPSHOTS;
    this.#fleet = new FleetPackages({ ...options, snapshots: this.#snapshots });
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
    const repository = await this.#fleet.repositoryName(signal);
    const skipped = targets.succeeded ? sourcesToSkip(problems, targets.stdout, repository) : [];
    if (skipped.length === 0) return null;
    const paths = skipped.flatMap(({ indexFiles }) => indexFiles);
    const removal = await command(removeIndexFilesCommand(paths), APT_LOOK_TIMEOUT_MS, signal);
    if (!removal.succeeded) return null;
    const skippedSources = skipped.map(({ name, problem }) => `${name} (${problem})`);
    log.warn("apt sources skipped", { sources: skippedSources });
    const own = skipped.find(({ name }) => name === repository);
    const skippedRepository = own && { isRefused: own.problem === "access refused" };
    return defined({ skippedSources, hasUnreachableSource, skippedRepository });
  }

  missingSettings(signal: AbortSignal, scope?: UpgradeScope): Promise<string | undefined> {
    return this.#fleet.missingSettings(signal, scope);
  }

  /** Runs a short command that changes no package, and returns its output. */
  async #runBriefly(words: CommandWords, signal: AbortSignal): Promise<StepResult<string>> {
    const run = await this.#options.command(words, APT_LOOK_TIMEOUT_MS, signal);
    return run.succeeded ? done(run.stdout) : this.#failStep("begin", run, signal);
  }

  async #changes(attemptId: string, signal: AbortSignal): Promise<ChangedPackages | undefined> {
    const { command, fs } = this.#options;
    const snapshot = `${this.#snapshots}/${attemptId}`;
    if (await fs.stat(snapshot) === null) return undefined;
    const run = await command(changesCommand(snapshot), APT_LOOK_TIMEOUT_MS, signal);
    return run.succeeded ? parseChanges(run.stdout) : undefined;
  }

  async #installSettings(change: SettingsChange, signal: AbortSignal): Promise<StepResult<string | undefined>> {
    const { attemptId, mayRemove } = change;
    // The guard tells a task from root by the name of this unit.
    const unit = upgradeUnit(attemptId);
    const words = upgradeCommand(this.#lockTimeoutS, mayRemove, await this.#fleet.select(signal, change));
    const end = await this.#runUnit({ attemptId, unit, words, statePath: `${this.#statePath(unit)}-settings` }, signal);
    if (end.succeeded || this.#succeededExceptForHooks(end)) return done(undefined);
    const failure = await this.#judge("upgrade", end, signal);
    if (!isRefusal(failure.reason)) return failedResult(failure);
    return done(parseDpkgRefusal(end.lines) ?? failure.error);
  }

  async simulate(signal: AbortSignal, scope?: UpgradeScope): Promise<StepResult<SimulatedUpgrade>> {
    const { command } = this.#options;
    const selection = await this.#fleet.select(signal, scope);
    const run = await command(simulateCommand(selection), APT_SIMULATE_TIMEOUT_MS, signal);
    if (!run.succeeded) {
      const failure = await this.#judge("simulate", run, signal);
      // apt's error line does not name the dependency that the settings lack.
      const refusal = scope?.settingsVersion === undefined ? "" : parseRefusal(wholeOutput(run));
      return failedResult({ ...failure, error: bounded(refusal || failure.error) });
    }
    const plan = parseSimulation(run.stdout);
    if (plan === null) return this.#failStep("simulate", run, signal);
    const problem = await this.#checkBrokenRemovals(plan, selection, signal);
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
    if (plan.keptCount === 0 || selection.onlyAdditions) return plan;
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
  async #checkBrokenRemovals(
    { removed }: UpgradePlan,
    selection: PackageSelection,
    signal: AbortSignal,
  ): Promise<StepResult<never> | undefined> {
    if (removed.length === 0) return undefined;
    const run = await this.#options.command(dependencyCheckCommand(selection), APT_SIMULATE_TIMEOUT_MS, signal);
    const unmet = parseUnmet(run.stdout);
    if (!run.succeeded && unmet.length === 0) return this.#failStep("simulate", run, signal);
    const name = removed.find((one) => unmet.includes(one.name))?.name;
    if (name === undefined) return undefined;
    const error = `apt would remove ${name}: an earlier upgrade left it with a dependency that no source provides`;
    return failedResult(upgradeFailure("SimulationFailed", error));
  }

  async download(signal: AbortSignal, scope?: UpgradeScope): Promise<StepResult> {
    const timeoutMs = loweredBound(APT_DOWNLOAD_TIMEOUT_MS, this.#options.bounds?.aptDownloadTimeoutMs);
    const selection = await this.#fleet.select(signal, scope);
    const words = downloadCommand(this.#lockTimeoutS, selection);
    return await this.#fetch("download", words, timeoutMs + this.#lockTimeoutMs, signal, selection.options);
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
    const words = upgradeCommand(this.#lockTimeoutS, mayRemove, await this.#fleet.select(signal, change));
    const result = await this.#change("upgrade", attemptId, unit, words, signal);
    // Delete the archives, even if a trial follows. apt checks only the size of a cached archive, so a damaged one would
    // fail every later task. Keep the unit's result file, because the ledger has not recorded the result yet.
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
   * @param sourceOptions The options that choose the sources of a download
   * @returns the sources that a refresh has skipped
   */
  async #fetch(
    step: "refresh" | "download",
    words: CommandWords,
    timeoutMs: number,
    signal: AbortSignal,
    sourceOptions: readonly string[] = [],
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
        await command([...refreshCommand(), ...sourceOptions], this.#refreshTimeoutMs, signal);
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
    limitMs?: number,
  ): Promise<StepResult> {
    const end = await this.#runUnit({ attemptId, unit, words, statePath: this.#statePath(unit), limitMs }, signal);
    return end.succeeded || this.#succeededExceptForHooks(end) ? done(undefined) : this.#failStep(step, end, signal);
  }

  async #runUnit(
    { attemptId, limitMs = APT_UPGRADE_TIMEOUT_MS, ...change }: UnitRun,
    signal: AbortSignal,
  ): Promise<ChangeEnd> {
    const { bounds, clock, fs, paths, tool } = this.#options;
    await makeDirectoryDurably(fs, paths.systemUpgradeDirectory, STATE_MODE);
    await this.#forgetOthers(attemptId);
    // An upgrade may wait for two locks: the archives lock, then dpkg's.
    const timeoutMs = loweredBound(limitMs, bounds?.aptUpgradeTimeoutMs) + 2 * this.#lockTimeoutMs;
    return await runChange({ fs, clock, tool }, { ...change, timeoutMs }, signal);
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
