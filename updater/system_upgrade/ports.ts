/**
 * The interfaces that a system upgrade depends on: the package manager, the host and the boot fallback.
 *
 * @module
 */
import type { SkippedRepository, UpgradeFailure } from "../../contracts/updater/ledger.ts";
import type { GuardRecord } from "./guard_record.ts";
import type { Space } from "./space_rule.ts";
import type { PackageVersion, UpgradePlan } from "./upgrade_plan.ts";

/**
 * The result of one step of a system upgrade. The adapter that ran the step chooses the reason for a failure, because
 * only it reads the output of other programs.
 */
export type StepResult<T = unknown> =
  | { readonly ok: true; readonly value: T }
  | { readonly ok: false; readonly failure: UpgradeFailure };

export interface PackageState {
  /** Packages that an interrupted upgrade has left in an unfinished state. */
  readonly unfinished: readonly string[];
  /** Directories that an upgrade needs but cannot write to. */
  readonly readOnly: readonly string[];
}

/** The problems with the device's apt sources that a refresh of the package index has found. Empty if all is well. */
export interface SourceProblems {
  /** The name and problem of each skipped source. */
  readonly skippedSources?: readonly string[];
  /** Whether one of the skipped sources could not be reached. */
  readonly hasUnreachableSource?: boolean;
  /** Set if the fleet's repository is among the skipped sources. */
  readonly skippedRepository?: SkippedRepository;
  /** Whether the device has no source at all. */
  readonly withoutSources?: boolean;
}

export interface SimulatedUpgrade {
  readonly plan: UpgradePlan;
  /** Total size of the upgrade's package archives. */
  readonly archiveBytes: number;
  /** Size of the archives that are not downloaded yet. */
  readonly downloadBytes: number;
}

export interface UpgradeScope {
  /**
   * Whether an apt source was skipped. If so, the upgrade removes no packages: apt might plan a removal only because it
   * cannot see the skipped source's packages.
   */
  readonly isPartial?: boolean;
  /** Set if the refresh has skipped the fleet's repository. */
  readonly skippedRepository?: SkippedRepository;
  /** The upgrade attempt's id. If the attempt has taken a snapshot, the patches use the apt sources in that. */
  readonly attemptId?: string;
  /**
   * Limits the step to this version of the settings, and what it depends on. Without a version, the step covers the
   * patches: every package but the settings.
   */
  readonly settingsVersion?: string;
}

export interface KernelScope {
  /** Whether to remove the previous kernel too, which the package manager otherwise keeps as a spare. */
  readonly includesSpare?: boolean;
}

export interface PackageChange extends UpgradeScope {
  /** The upgrade attempt's id. It is part of the name of the systemd unit that changes the packages. */
  readonly attemptId: string;
  /** Whether packages may be removed. */
  readonly mayRemove: boolean;
}

export interface SettingsChange extends PackageChange {
  readonly settingsVersion: string;
}

/** The names of the packages that have changed. */
export type ChangedPackages = Readonly<Record<"upgraded" | "installed" | "removed", readonly string[]>>;

/** The operations that install the fleet's settings in a run of their own, so that their pins apply to the patches. */
export interface SettingsPackage {
  /** The version to install. Undefined if the device has it, if root holds the package, or if apt cannot tell. */
  wantedVersion(signal: AbortSignal, scope: UpgradeScope): Promise<string | undefined>;
  /** Whether this version is the latest that the fleet's repository offers. True if apt cannot tell. */
  mayOffer(version: string, signal: AbortSignal, scope: UpgradeScope): Promise<boolean>;
  /** Notes the apt sources and the installed packages, before the settings change. Only an attempt's first call counts. */
  takeSnapshot(attemptId: string, signal: AbortSignal): Promise<StepResult>;
  /** The packages that have changed since the attempt's snapshot. Undefined if there is none. */
  changes(attemptId: string, signal: AbortSignal): Promise<ChangedPackages | undefined>;
  /**
   * Installs the settings, with the guarantees of {@link PackageManager.upgrade}. If dpkg refuses them, the step
   * succeeds, and its value says why.
   */
  install(change: SettingsChange, signal: AbortSignal): Promise<StepResult<string | undefined>>;
}

/** The operations with which a task holds back the versions that the device has undone. */
export interface PackageVersions {
  /** The version of each package on the system, including unfinished packages. */
  installed(signal: AbortSignal): Promise<StepResult<readonly PackageVersion[]>>;
  /** Whether an interrupted upgrade has left a package without one of its dependencies. */
  hasUnmetDependencies(signal: AbortSignal): Promise<boolean>;
  /**
   * Keeps exactly these versions out of the attempt's patches, until the next call or boot. While any version is held
   * back, the patches remove no package. The settings' run is not affected.
   */
  holdBack(attemptId: string, versions: readonly PackageVersion[], signal: AbortSignal): Promise<StepResult>;
}

/**
 * The package operations of a system upgrade. Every step has its own timeout and runs outside the updater's unit, so
 * neither the updater's sandbox nor its exit affects the step.
 *
 * {@link configure} and {@link upgrade} change packages. Each starts at most once per attempt and boot, outlives the
 * updater and stores its result durably; a call after a restart waits for the change in progress. An aborted signal
 * rejects the call but never stops the change. All other steps can be repeated freely.
 */
export interface PackageManager {
  /** Absent on a system that cannot have a settings package. */
  readonly settings?: SettingsPackage;
  /** Absent on a system that cannot undo an upgrade. */
  readonly versions?: PackageVersions;
  /**
   * Reads the package state and changes nothing. With `waits`, it polls while packages are unfinished, up to the lock
   * timeout, because another package manager might still be installing them.
   */
  inspect(signal: AbortSignal, options?: { readonly waits?: boolean }): Promise<StepResult<PackageState>>;
  /**
   * Fetches the package index, and waits for its lock. Sources that are gone, refuse the device, cannot be trusted or
   * stay unreachable are skipped, and no later step uses their packages. Any other problem fails the step. So does the
   * loss of all sources, unless the only one is the fleet's repository, and that is gone or refuses the device.
   */
  refresh(signal: AbortSignal): Promise<StepResult<SourceProblems>>;
  /** Says what {@link upgrade} would do. */
  simulate(signal: AbortSignal, scope?: UpgradeScope): Promise<StepResult<SimulatedUpgrade>>;
  /** Fetches the archives. Those already downloaded are kept if they have the right size. */
  download(signal: AbortSignal, scope?: UpgradeScope): Promise<StepResult>;
  /** Configures packages that an interrupted upgrade left unpacked. {@link upgrade} retries any that fail. */
  configure(attemptId: string, signal: AbortSignal): Promise<StepResult>;
  /** Upgrades every package but the settings. */
  upgrade(change: PackageChange, signal: AbortSignal): Promise<StepResult>;
  /**
   * Says why the latest settings in the fleet's repository are not installed. Undefined if they are, if there are none,
   * or if root holds the package. A device that has skipped that repository may lack them, even the first.
   */
  missingSettings?(signal: AbortSignal, scope?: UpgradeScope): Promise<string | undefined>;
  /** Removes old kernels that the package manager marks as unused. Best effort; outlives the updater. */
  removeOldKernels(attemptId: string, signal: AbortSignal, scope?: KernelScope): Promise<void>;
  /** Removes downloaded archives and stored results. Best effort; never throws. */
  tidy(signal: AbortSignal): Promise<void>;
}

export interface UpgradeHost {
  /** Free space on the file systems that an upgrade fills. */
  spaces(): Promise<readonly Space[]>;
  /** Whether the system asks for a reboot. */
  isRebootDue(): Promise<boolean>;
  /**
   * Gives the agent a moment to report the reboot, and then reboots. Returns only if the reboot is refused for too long
   * or does not finish in time. Idempotent.
   */
  reboot(signal: AbortSignal): Promise<StepResult>;
}

export interface FallbackState {
  readonly active: boolean;
  /** Why there is no boot fallback (a copy of the boot files), on a device that needs one. */
  readonly risk?: string;
}

/**
 * Keeps the current kernel bootable while packages overwrite the boot files in place, as they do on a Raspberry Pi. It
 * does nothing on other devices.
 *
 * Every call can be interrupted and repeated. A call rejects with `E_FS_*` if the boot partition fails, and with
 * `E_FS_EINTR` if a shutdown stops it.
 */
export interface BootFallback {
  isActive(): Promise<boolean>;
  /** Lists the reasons why a power cut during this upgrade could leave the device unbootable despite the fallback. */
  risksOf(plan: UpgradePlan): Promise<readonly string[]>;
  /** Makes every boot from now on use a copy of the present boot files. An active fallback stays as it is. */
  activate(signal: AbortSignal): Promise<FallbackState>;
  /** Goes back to the packages' own boot files, after completing any that were left half written. */
  release(signal: AbortSignal): Promise<void>;
}

/** The guard that the settings package installs. It puts new settings on trial at boot, and undoes bad ones. */
export interface SettingsGuard {
  /** Reads the guard's record. Null if the device has no guard. Never rejects. */
  read(): Promise<GuardRecord | null>;
  /**
   * Puts undecided settings in place again, for a trial at the next boot. Does nothing for any other verdict, or
   * for held settings. If it fails, the verdict stays, or the guard completes the step at that boot.
   */
  retry(attemptId: string, signal: AbortSignal): Promise<void>;
}

export type CommandWords = readonly [program: string, ...args: string[]];

export interface CommandEnd {
  readonly command: string;
  readonly exitCode?: number;
  readonly signal?: string;
  readonly timedOut?: boolean;
  /** Whether the OOM killer hit the command or one of its children. */
  readonly outOfMemory?: boolean;
  /** False if systemd did not start the unit. */
  readonly begun?: boolean;
  readonly durationMs?: number;
  /** Output lines, each truncated, oldest first. */
  readonly lines: readonly string[];
}

export interface UnitCommandRun extends CommandEnd {
  readonly stdout: string;
  /** The command's stderr. Absent if the command could not be started. */
  readonly stderr?: string;
  readonly succeeded: boolean;
}

/** Runs a command in a transient systemd unit. Rejects only if the signal aborts. */
export type UnitCommand = (words: CommandWords, timeoutMs: number, signal: AbortSignal) => Promise<UnitCommandRun>;
