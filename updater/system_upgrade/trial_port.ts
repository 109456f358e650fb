/**
 * What a system upgrade needs from the trial of its packages. The folder `trial/` implements it.
 *
 * @module
 */
import type { TrialObstacleReason, UpgradeTrial } from "../../contracts/devices/upgrade_trial.ts";
import type { LedgerRun } from "../../contracts/updater/ledger.ts";
import type { HoldDelay } from "./guard_record.ts";
import type { TrialResult } from "./trial_result.ts";
import type { PackageVersion } from "./upgrade_plan.ts";

/** Why a task runs without a trial. */
export interface Obstacle {
  readonly reason: TrialObstacleReason;
  readonly detail: string;
}

/** What apt would install if no version were held back. */
export interface AptChoice {
  readonly planned: readonly PackageVersion[];
  readonly installed: readonly PackageVersion[];
  /** Whether the task has skipped an apt source. */
  readonly isPartial: boolean;
}

/** How holding back has changed apt's plan. */
export interface PlanDifference {
  readonly heldBack: readonly PackageVersion[];
  /** The versions that apt installs only because others are held back, such as an older one from another suite. */
  readonly substitutes: readonly PackageVersion[];
}

/** The trial's part in the steps of the current task. Every call can be repeated after a restart of the updater. */
export interface TrialSteps {
  /** Whether the trial was turned on when the task began, and the task has met no obstacle. */
  readonly hasTrial: boolean;
  /** Whether the device remembers a version that it has undone. */
  readonly hasUndoneVersions: boolean;
  /** The rejected versions. In a task without a trial, also the suspects. */
  readonly versionsToHold: readonly PackageVersion[];
  /** The undone versions that the device lacks, and that apt wanted when its choice last counted. */
  readonly lackingVersions: readonly PackageVersion[];
  /** The latest obstacle, of this task or an earlier one. It stays until a system is kept again. */
  readonly lastObstacle: Obstacle | undefined;
  /** The versions that a task with a trial installs only apart from other patches. Empty except on a Raspberry Pi. */
  readLoneVersions(): Promise<readonly PackageVersion[]>;
  /** Begins a task, and reads whether the trial is turned on. */
  begin(attemptId: string, signal: AbortSignal): Promise<void>;
  /** Whether a system is kept, for a trial that is under way or begins at the next boot. */
  isSystemKept(): Promise<boolean>;
  /** Keeps the system if the task has a trial. If the guard cannot, the task has no trial afterwards. */
  keep(signal: AbortSignal): Promise<void>;
  /** Notes that dpkg is about to run. If a system is kept, tells the guard, even if the trial is off by now. */
  beginInstall(signal: AbortSignal): Promise<void>;
  /** Drops any kept system, and lets the task go on without a trial. */
  giveUp(obstacle: Obstacle, signal: AbortSignal): Promise<void>;
  /** Notes that dpkg has completed the upgrade. If a system is kept, the downloads are removed once its trial passes. */
  noteUpgraded(): Promise<void>;
  /** Tells the guard that the task will not run apt again. */
  finish(signal: AbortSignal): Promise<void>;
  /** Lifts the rejections if apt's choice has changed. */
  reviewChoice(choice: AptChoice): Promise<void>;
  notePlan(difference: PlanDifference): Promise<void>;
  /**
   * Makes sure that all the above is on disk. The other calls survive a full disk, so that they can make room.
   *
   * @throws {FleetError} `E_FS_*` if the disk refuses
   */
  flush(): Promise<void>;
}

/** The trial's verdicts, as the last {@link refresh} has found them. */
export interface TrialVerdicts {
  /** Whether the guard is checking or undoing packages. */
  readonly isPending: boolean;
  readonly holdDelay: HoldDelay | undefined;
  /** Whether a system is kept for the long trial of a device that connects late. */
  readonly isLong: boolean;
  /** Undefined if the trial is turned off, or is only a default that this device can never use. */
  readonly report: UpgradeTrial | undefined;
  /** Reads the guard's record, and stores a new verdict. */
  refresh(): Promise<void>;
  /** Judges the latest task. */
  judge(run: LedgerRun, isOverdue: boolean): TrialResult;
  /** Notes that the latest task has ended without the guard's verdict. */
  noteOverdue(): Promise<void>;
}
