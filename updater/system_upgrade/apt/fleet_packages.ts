/**
 * Asks apt about the fleet's own packages: the updater, its runtime and the settings. The answers decide what each run
 * of apt covers.
 *
 * @module
 */
import { bounded } from "../../../contracts/core/formats.ts";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import type { Logger } from "../../../lib/log.ts";
import { APT_LOOK_TIMEOUT_MS } from "../linux_host.ts";
import type { CommandWords, UnitCommand, UnitCommandRun, UpgradeScope } from "../ports.ts";
import { notInstalledText } from "../settings_result.ts";
import {
  APT_SIMULATE_TIMEOUT_MS,
  auditCommand,
  dependencyCheckCommand,
  FLEET_SOURCE,
  fleetNameCommand,
  onlySource,
  type PackageSelection,
  policyCommand,
  showHoldCommand,
  simulateCommand,
  WITHOUT_INSTALLED,
  WITHOUT_PINS,
} from "./apt_commands.ts";
import {
  type PackagePolicy,
  parseAudit,
  parsePolicies,
  parseRefusal,
  parseUnmet,
  wholeOutput,
} from "./parse_output.ts";
import { pinOptions, pinsPath } from "./pins.ts";
import { releaseOptions, sourceOptions } from "./snapshot.ts";

/** The Deno runtime, on a device whose programs are script builds rather than compiled. */
const RUNTIME = "/usr/lib/harmony-fleet/deno";
/** Exists while the settings package is installed. */
const SETTINGS_FOLDER = `/usr/lib/${SETTINGS_PACKAGE}`;

interface FleetPackagesOptions {
  readonly fs: Pick<FileSystem, "stat">;
  readonly log: Logger;
  readonly command: UnitCommand;
  /** The folder of the snapshots. */
  readonly snapshots: string;
}

/** The apt sources that a task has refreshed. */
interface Sources {
  /** The options that make apt use all of them. */
  readonly all: readonly string[];
  /** Whether the fleet's repository is among them. */
  readonly isSubscribed: boolean;
  /**
   * The options that make apt use those from which the settings may come. Every fleet uses the same package name, so a
   * subscribed device trusts only its own repository: another source may have the settings of another fleet.
   */
  readonly ofSettings: readonly string[];
  /** False if the device has no settings, and no repository from which it takes its first. */
  readonly usesSettings: boolean;
}

/** What apt says about the settings package: its versions, nothing if it knows none, or why it has no answer. */
interface SettingsAnswer {
  readonly policy?: PackagePolicy | undefined;
  readonly error?: string;
}

export class FleetPackages {
  readonly #options: FleetPackagesOptions;

  constructor(options: FleetPackagesOptions) {
    this.#options = options;
  }

  /** Selects the packages of one run of apt: either the settings, or everything else. */
  async select(signal: AbortSignal, scope: UpgradeScope = {}): Promise<PackageSelection> {
    const { attemptId, isPartial = false, settingsVersion } = scope;
    if (settingsVersion !== undefined) return await this.#selectSettings(settingsVersion, isPartial, signal);
    const patches = await this.#selectPatches(signal, scope);
    const pins = attemptId && pinsPath(this.#options.snapshots, attemptId);
    if (!pins || !await this.#exists(pins)) return patches;
    // A full upgrade could remove a package that is held back, to make way for one that breaks its old version.
    return { ...patches, isPartial: true, options: [...patches.options ?? [], ...pinOptions(pins)] };
  }

  async #selectPatches(signal: AbortSignal, scope: UpgradeScope): Promise<PackageSelection> {
    const { isPartial = false } = scope;
    const { all, isSubscribed, usesSettings } = await this.#sources(signal, scope);
    if (!usesSettings) return { isPartial, additions: [], options: all };
    // The installer cannot run apt in a disk image, so it leaves the fleet's programs to the first system upgrade.
    const programs = isSubscribed ? await this.#programs() : [];
    const run = await this.#query(policyCommand([...programs, SETTINGS_PACKAGE], all), signal);
    const policies = parsePolicies(run.stdout);
    const additions = programs.filter((name) => policies.has(name) && policies.get(name)?.installed === undefined);
    // Asking for the installed version keeps out newer settings that were refused, or that belong to another fleet.
    const { installed, candidate } = policies.get(SETTINGS_PACKAGE) ?? {};
    const wouldChange = installed !== undefined && installed !== candidate && !await this.#areSettingsHeld(signal);
    if (wouldChange) additions.push(`${SETTINGS_PACKAGE}=${installed}`);
    return { isPartial, additions, options: all };
  }

  /**
   * If an interrupted upgrade has left unmet dependencies, apt refuses to install single packages. The settings then
   * come with the upgrade that repairs the system.
   */
  async #selectSettings(version: string, isPartial: boolean, signal: AbortSignal): Promise<PackageSelection> {
    const onlyAdditions = !await this.hasUnmetDependencies(signal);
    return { isPartial, additions: [`${SETTINGS_PACKAGE}=${version}`], onlyAdditions };
  }

  /** See `PackageVersions.hasUnmetDependencies`. */
  async hasUnmetDependencies(signal: AbortSignal): Promise<boolean> {
    const check = await this.#options.command(dependencyCheckCommand(), APT_SIMULATE_TIMEOUT_MS, signal);
    return parseUnmet(check.stdout).length > 0;
  }

  /** See `SettingsPackage.wantedVersion`. */
  async wantedSettings(signal: AbortSignal, scope: UpgradeScope): Promise<string | undefined> {
    const { ofSettings, usesSettings } = await this.#sources(signal, scope);
    if (!usesSettings) return undefined;
    const { policy } = await this.#askAboutSettings(ofSettings, signal);
    if (policy === undefined) return undefined;
    // apt lists a version as installed even if a power cut has interrupted its unpacking.
    if (policy.installed === policy.candidate && !await this.#areSettingsUnfinished(signal)) return undefined;
    return await this.#areSettingsHeld(signal) ? undefined : policy.candidate;
  }

  /** See `SettingsPackage.mayOffer`. */
  async mayOfferSettings(version: string, signal: AbortSignal, scope: UpgradeScope): Promise<boolean> {
    const sources = await this.#sources(signal, scope);
    const options = [...sources.ofSettings, ...WITHOUT_PINS, ...WITHOUT_INSTALLED];
    const { policy, error } = await this.#askAboutSettings(options, signal);
    if (policy !== undefined) return policy.candidate === version;
    return error !== undefined || scope.skippedRepository !== undefined;
  }

  /** The URI and suite of the fleet's repository. Undefined if the device is not subscribed, or apt cannot tell. */
  async repositoryName(signal: AbortSignal, scope: UpgradeScope = {}): Promise<string | undefined> {
    const { isSubscribed, ofSettings } = await this.#sources(signal, scope);
    if (!isSubscribed) return undefined;
    const { stdout } = await this.#options.command(fleetNameCommand(ofSettings), APT_LOOK_TIMEOUT_MS, signal);
    return stdout.split("\n")[0]?.trim() || undefined;
  }

  /** See `PackageManager.missingSettings`. */
  async missingSettings(signal: AbortSignal, scope: UpgradeScope = {}): Promise<string | undefined> {
    const sources = await this.#sources(signal, scope);
    if (!sources.usesSettings) return undefined;
    const problem = await this.#findSettingsProblem(sources, signal, scope);
    return problem === undefined || await this.#areSettingsHeld(signal) ? undefined : problem;
  }

  async #findSettingsProblem(sources: Sources, signal: AbortSignal, scope: UpgradeScope): Promise<string | undefined> {
    const { policy, error } = await this.#askAboutSettings([...sources.ofSettings, ...WITHOUT_PINS], signal);
    if (error !== undefined) return bounded(`apt could not look up the latest settings: ${error}`);
    if (policy === undefined || policy.candidate === policy.installed) {
      if (scope.skippedRepository === undefined) return undefined;
      const name = await this.repositoryName(signal, scope);
      const remedy = scope.skippedRepository.isRefused
        ? "give the device its login with install.sh --apt-login-file FILE"
        : "repair it";
      return bounded(
        `apt skipped the fleet's repository${name === undefined ? "" : ` ${name}`}; ` +
          `${remedy}, or unsubscribe the device with install.sh --apt-repository none`,
      );
    }
    const selection = { ...await this.#selectSettings(policy.candidate, false, signal), options: sources.all };
    const run = await this.#options.command(simulateCommand(selection), APT_SIMULATE_TIMEOUT_MS, signal);
    const cause = parseRefusal(wholeOutput(run)) || "apt kept them back, as it does for a pin or a skipped source";
    return notInstalledText(policy.candidate, cause);
  }

  async #sources(signal: AbortSignal, { attemptId }: UpgradeScope): Promise<Sources> {
    const snapshot = `${this.#options.snapshots}/${attemptId}`;
    const hasSnapshot = attemptId !== undefined && await this.#exists(snapshot);
    const all = hasSnapshot ? await this.#optionsOf(snapshot, signal) : [];
    const isSubscribed = await this.#exists(`${hasSnapshot ? snapshot : "/etc/apt"}/${FLEET_SOURCE}`);
    const fleetSource = hasSnapshot ? `${snapshot}/${FLEET_SOURCE}` : FLEET_SOURCE;
    return {
      all,
      isSubscribed,
      ofSettings: isSubscribed ? onlySource(fleetSource) : all,
      usesSettings: isSubscribed || await this.#exists(SETTINGS_FOLDER),
    };
  }

  /**
   * A new default release counts at once, like a pin. But apt refuses one that only the new sources have, so the
   * earlier default release then stays with the earlier sources.
   */
  async #optionsOf(snapshot: string, signal: AbortSignal): Promise<string[]> {
    const options = sourceOptions(snapshot);
    const run = await this.#options.command(
      policyCommand([SETTINGS_PACKAGE], options),
      APT_SIMULATE_TIMEOUT_MS,
      signal,
    );
    return run.succeeded ? options : [...options, ...releaseOptions(snapshot)];
  }

  async #programs(): Promise<string[]> {
    const runtime = await this.#exists(RUNTIME) ? ["harmony-fleet-runtime"] : [];
    return ["harmony-fleet-updater", ...runtime];
  }

  async #askAboutSettings(options: readonly string[], signal: AbortSignal): Promise<SettingsAnswer> {
    const run = await this.#query(policyCommand([SETTINGS_PACKAGE], options), signal);
    if (run.succeeded) return { policy: parsePolicies(run.stdout).get(SETTINGS_PACKAGE) };
    return { error: parseRefusal(wholeOutput(run)) || `${run.command} ${run.timedOut ? "timed out" : "failed"}` };
  }

  /** apt fails a whole run if it is asked for a held package. */
  async #areSettingsHeld(signal: AbortSignal): Promise<boolean> {
    const run = await this.#options.command(showHoldCommand(SETTINGS_PACKAGE), APT_SIMULATE_TIMEOUT_MS, signal);
    return run.stdout.split("\n").includes(SETTINGS_PACKAGE);
  }

  async #areSettingsUnfinished(signal: AbortSignal): Promise<boolean> {
    const run = await this.#options.command(auditCommand(), APT_LOOK_TIMEOUT_MS, signal);
    return parseAudit(run.stdout).includes(SETTINGS_PACKAGE);
  }

  async #query(words: CommandWords, signal: AbortSignal): Promise<UnitCommandRun> {
    const { command, log } = this.#options;
    const run = await command(words, APT_SIMULATE_TIMEOUT_MS, signal);
    if (!run.succeeded) {
      log.warn("the fleet's packages not looked up", { command: run.command, lines: run.lines.slice(-1) });
    }
    return run;
  }

  async #exists(path: string): Promise<boolean> {
    return await this.#options.fs.stat(path) !== null;
  }
}
