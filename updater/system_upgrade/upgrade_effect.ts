/**
 * What the runner of system upgrades is told to do, as data. Every effect may be done again after a restart of the updater:
 * those that change packages find what they had begun.
 *
 * @module
 */

/** What the runner is told to do. */
export type UpgradeEffect =
  /** Writable file systems, dpkg's state, and free space, once old kernels that nothing needs take none of it. */
  | { readonly kind: "CheckHost"; readonly attemptId: string }
  /** `dpkg --configure -a`, for what an earlier run left. */
  | { readonly kind: "ConfigurePending"; readonly attemptId: string }
  | { readonly kind: "RefreshIndex" }
  | { readonly kind: "SimulateUpgrade" }
  | { readonly kind: "DownloadPackages" }
  | { readonly kind: "UpgradePackages"; readonly attemptId: string; readonly mayRemove: boolean }
  | { readonly kind: "AuditPackages" }
  | { readonly kind: "Reboot" }
  /** After the attempt's success: the kernel that runs is proven, those that apt calls unused may go. */
  | { readonly kind: "RemoveOldKernels"; readonly attemptId: string };

/** Kinds of effects. */
export type UpgradeEffectKind = UpgradeEffect["kind"];
