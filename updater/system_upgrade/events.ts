/**
 * The events that move a system upgrade through the table in `transitions.ts`, and the effects that its states ask for.
 *
 * @module
 */
import type { UpgradeFailure } from "../../contracts/updater/ledger.ts";
import type {
  PackageGroup,
  SystemUpgradeAttempt,
  SystemUpgradeSummary,
} from "../../contracts/updater/system_upgrade.ts";
import type { FallbackState, PackageChange, SettingsChange, SourceProblems, UpgradeScope } from "./ports.ts";

/** The packages that an upgrade changes. */
export type PackageCounts = Readonly<Record<"upgraded" | "installed" | "removed", PackageGroup>>;

export type SystemEvent =
  | {
    readonly kind: "AttemptAccepted";
    readonly attempt: SystemUpgradeAttempt;
    readonly digest: string;
    readonly bootId: string;
    readonly kernel: string;
  }
  /**
   * The host is fit for an upgrade. `pending` is true if an earlier upgrade left packages unconfigured, or left the
   * boot fallback active.
   */
  | { readonly kind: "HostChecked"; readonly pending: boolean; readonly fallback?: FallbackState }
  | { readonly kind: "PendingConfigured" }
  | { readonly kind: "IndexRefreshed" } & SourceProblems
  /** New settings can be installed. The fields say what that would do. */
  | { readonly kind: "SettingsSimulated"; readonly version: string; readonly downloadBytes: number } & PackageCounts
  /** The settings' run of apt has ended. `missingSettings` says why it has failed, and `changed` what it has done. */
  | {
    readonly kind: "SettingsRunEnded";
    readonly missingSettings?: string | undefined;
    readonly changed?: PackageCounts | undefined;
    readonly fallback?: FallbackState;
  }
  /** The simulation succeeded, and removes no protected package. The fields say what the upgrade would do. */
  | {
    readonly kind: "UpgradeSimulated";
    readonly upgraded: PackageGroup;
    readonly installed: PackageGroup;
    readonly removed: PackageGroup;
    readonly kept: PackageGroup;
    readonly downloadBytes: number;
    /** Whether the system asks for a reboot, whatever this upgrade does. */
    readonly rebootDue: boolean;
    readonly bootRisks?: readonly string[];
    /** Why the fleet's latest settings are not installed. Known only if they were refused, or no package changes. */
    readonly missingSettings?: string | undefined;
    readonly heldSettings?: SystemUpgradeSummary["heldSettings"];
  }
  | { readonly kind: "PackagesDownloaded"; readonly fallback?: FallbackState }
  | { readonly kind: "PackagesUpgraded" }
  /**
   * No package is left half installed, and the boot fallback is released. If the upgrade has put settings in place,
   * `changed` counts the packages of both runs of apt.
   */
  | {
    readonly kind: "PackagesAudited";
    readonly missingSettings?: string | undefined;
    readonly changed?: PackageCounts | undefined;
  }
  | { readonly kind: "OldKernelsRemoved" }
  | {
    readonly kind: "StepFailed";
    readonly failure: UpgradeFailure;
    readonly fallback?: FallbackState;
    readonly changed?: PackageCounts | undefined;
    /** True if settings or packages await their trial, and the device can safely reboot. */
    readonly startsTrial?: boolean | undefined;
  };

export type SystemEffect =
  /** Check for writable file systems and unfinished packages, remove old kernels, then check free space. */
  | { readonly kind: "CheckHost"; readonly attemptId: string }
  /** Run `dpkg --configure -a` for the packages that an earlier upgrade left unconfigured. */
  | { readonly kind: "ConfigurePending"; readonly attemptId: string }
  | { readonly kind: "RefreshIndex" }
  /**
   * Plan the upgrade, and check that it is allowed and has room. If the boot partition is short of space, remove the
   * previous kernel, which is otherwise kept as a spare.
   *
   * Plan only the settings if there are new ones, unless they have had their run (`skipsSettings`). Put undecided
   * settings in place again before planning the patches.
   */
  | { readonly kind: "SimulateUpgrade"; readonly attemptId: string; readonly skipsSettings?: boolean } & UpgradeScope
  /** Fetch the archives, then activate the boot fallback. */
  | { readonly kind: "DownloadPackages" } & UpgradeScope
  | { readonly kind: "InstallSettings" } & SettingsChange
  | { readonly kind: "UpgradePackages" } & PackageChange
  | { readonly kind: "AuditPackages" } & UpgradeScope
  | { readonly kind: "Reboot" }
  /** The new kernel has booted, so those that apt marks as unused can be removed. */
  | { readonly kind: "RemoveOldKernels"; readonly attemptId: string };

export type SimulateEffect = Extract<SystemEffect, { kind: "SimulateUpgrade" }>;
