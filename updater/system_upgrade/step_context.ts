/**
 * The adapters with which the steps of a system upgrade work.
 *
 * @module
 */
import type { BootFallback, PackageManager, SettingsGuard, UpgradeHost } from "./ports.ts";
import type { TrialSteps, TrialVerdicts } from "./trial_port.ts";

export interface StepContext {
  readonly packages: PackageManager;
  readonly host: UpgradeHost;
  readonly fallback: BootFallback;
  /** Absent on a system that cannot have a settings package. */
  readonly settings?: SettingsGuard;
  /** Absent on a system that cannot undo an upgrade. */
  readonly trial?: TrialSteps & TrialVerdicts;
}
