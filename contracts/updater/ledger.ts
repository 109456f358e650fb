/**
 * The ledger, in which the updater records the current or last system upgrade, and every upgrade attempt that has not
 * expired. The ledger alone guarantees that an attempt runs at most once; nothing is inferred from dpkg's state. It has
 * its own reserve of disk space, so that an upgrade that fills the disk can still be recorded.
 *
 * @module
 */
import { decodeError, type Decoder, flag, integer, list, nullable, object, oneOf, optional } from "../core/codec.ts";
import { defined } from "../core/defined.ts";
import { FAILURE_CLASSES, type FailureClass } from "../core/errors.ts";
import { detail, instant, reason, sha256Hex, shortText, uuid } from "../core/formats.ts";
import { TRANSITIONS_MAX } from "../core/limits.ts";
import {
  APT_FULL_UPGRADE_V1,
  type CommandReport,
  commandReport,
  isTerminalSystemPhase,
  SYSTEM_UPGRADE_PHASES,
  SYSTEM_UPGRADE_REASONS,
  SYSTEM_UPGRADE_SCHEMA,
  type SystemUpgradeAttempt,
  systemUpgradeAttempt,
  type SystemUpgradePhase,
  type SystemUpgradeReason,
  type SystemUpgradeStatus,
  type SystemUpgradeSummary,
  systemUpgradeSummary,
  type SystemUpgradeTransition,
  systemUpgradeTransition,
} from "./system_upgrade.ts";

/** Maximum number of unexpired attempts in the ledger. More system upgrades than this in a week indicate a loop. */
export const LEDGER_ENTRIES_MAX = 128;
/** Maximum size of the ledger, in bytes: every entry at its longest, and one status. */
export const LEDGER_MAX_BYTES = 98_304;

/** Version of the ledger's body. A reader refuses a newer one. */
export const LEDGER_SCHEMA = 1;

/** Steps within a phase: `configuring` belongs to `checking`, and `auditing` to `upgrading`. */
const LEDGER_STEPS = ["none", "configuring", "auditing"] as const;

export type LedgerStep = (typeof LEDGER_STEPS)[number];

/** The failures that the updater detects, and their classes. A test compares this table with the docs. */
export const UPDATER_FAILURES = {
  ClockInsane: "environment",
  DiskFull: "environment",
  ReadOnlyFileSystem: "environment",
  LockTimeout: "environment",
  DpkgBroken: "environment",
  IndexRefreshFailed: "environment",
  SignatureInvalid: "policy",
  ReleaseNotYetValid: "environment",
  ReleaseExpired: "environment",
  ReleaseInfoChanged: "policy",
  SimulationFailed: "policy",
  ProtectedRemoval: "policy",
  DownloadFailed: "environment",
  HashMismatch: "policy",
  UpgradeFailed: "policy",
  UpgradeTimedOut: "policy",
  OutOfMemory: "environment",
  AuditFailed: "policy",
  RebootRefused: "environment",
  Interrupted: "environment",
  Internal: "internal",
} as const satisfies Partial<Record<SystemUpgradeReason, FailureClass>>;

export type FailureReason = keyof typeof UPDATER_FAILURES;

export interface UpgradeFailure {
  readonly reason: SystemUpgradeReason;
  readonly failureClass: FailureClass;
  readonly error: string;
  readonly failedCommand?: CommandReport;
}

export function upgradeFailure(reason: FailureReason, error: string, failedCommand?: CommandReport): UpgradeFailure {
  return defined({ reason, failureClass: UPDATER_FAILURES[reason], error, failedCommand });
}

/**
 * Returns the failure to record for a system upgrade that has skipped some apt sources and used the others. It is
 * stored as a failed refresh, because earlier updaters refuse a ledger with a reason that they do not know.
 * {@link reasonOfRun} tells it from a real failed refresh.
 */
export function skippedSourcesFailure(skippedSources: string): UpgradeFailure {
  return upgradeFailure("IndexRefreshFailed", `upgraded without ${skippedSources}`);
}

/**
 * Returns the reason to report for a system upgrade. Skipped apt sources are stored as a failed refresh, and are
 * reported here under their own reason. A run that has skipped sources is past its refresh, so that step cannot really
 * have failed.
 */
export function reasonOfRun(
  run: Pick<LedgerRun, "reason" | "skippedSources" | "hasUnreachableSource"> & {
    readonly finding?: UpgradeFailure | undefined;
  },
): SystemUpgradeReason | undefined {
  const { finding, reason, skippedSources, hasUnreachableSource } = run;
  if (finding === undefined) return reason;
  if (finding.reason !== "IndexRefreshFailed" || skippedSources === undefined) return finding.reason;
  return hasUnreachableSource ? "SourcesUnreachable" : "SourcesSkipped";
}

/** Why a system upgrade has skipped the fleet's own apt repository. */
export interface SkippedRepository {
  /** Whether the repository has refused access, as it does for a wrong login. */
  readonly isRefused: boolean;
}

export interface LedgerRun {
  readonly attempt: SystemUpgradeAttempt;
  /** SHA-256 over the canonical JSON of `attempt`, as the updater received it. */
  readonly digest: string;
  readonly phase: SystemUpgradePhase;
  readonly step: LedgerStep;
  /** The boot in which the attempt was accepted. */
  readonly bootId: string;
  readonly startedAt: string;
  readonly updatedAt: string;
  readonly transitions: readonly SystemUpgradeTransition[];
  /** Whether the upgrade may have changed packages. */
  readonly touched: boolean;
  /**
   * Whether the upgrade may remove packages. True only if its simulation, which the updater has checked, removed some.
   */
  readonly mayRemove: boolean;
  /** The apt sources that the upgrade skips, each with its problem. */
  readonly skippedSources?: string | undefined;
  /** True if one of the skipped sources could not be reached. */
  readonly hasUnreachableSource?: boolean | undefined;
  /** Set if the fleet's repository is among the skipped sources. */
  readonly skippedRepository?: SkippedRepository | undefined;
  /** Why the fleet's latest settings are not installed. It does not change `phase` or `reason` in the ledger. */
  readonly missingSettings?: string | undefined;
  /**
   * The run of apt that installs the settings. An upgrade goes through `simulating`, `downloading` and `upgrading` for
   * that run, and then once more for the patches.
   */
  readonly settingsRun?: { readonly version: string; readonly hasEnded: boolean } | undefined;
  readonly summary: SystemUpgradeSummary;
  /** Why the upgrade succeeded. */
  readonly reason?: SystemUpgradeReason;
  /** Why the upgrade failed. An upgrade that has it while `rebooting` reboots only for the trial of its settings. */
  readonly finding?: UpgradeFailure;
  readonly detail?: string;
}

/** The ledger's record of a finished system upgrade attempt, which never runs again. */
export interface LedgerEntry {
  /** The attempt's UUID. */
  readonly attemptId: string;
  /** SHA-256 over the canonical JSON of the attempt as received. */
  readonly attemptDigest: string;
  /** The phase in which it ended. */
  readonly phase: SystemUpgradePhase;
  /** Why it ended that way, as one word. */
  readonly reason: string;
  /** When the updater accepted it. */
  readonly startedAt: string;
  /** When it ended. */
  readonly at: string;
  /** When the attempt expires. After that, the updater may drop this entry. */
  readonly expiresAt: string;
}

export interface Ledger {
  /** The latest time at which an attempt was accepted, in ms since the epoch. It never decreases. */
  readonly clockMs: number;
  /**
   * When a repair last replaced the ledger with an empty one, in ms since the epoch. Attempts from before then may have
   * run already, so they are refused.
   */
  readonly lostUntilMs: number;
  /** The boot in which packages were changed. A reboot is due for as long as that boot lasts. */
  readonly rebootOwedBootId?: string;
  readonly run: LedgerRun | null;
  /** The finished attempts, oldest first. They include the last run once it has ended. */
  readonly entries: readonly LedgerEntry[];
}

/** The ledger of a device that has never upgraded, and so has no ledger file. */
export const EMPTY_LEDGER: Ledger = { clockMs: 0, lostUntilMs: 0, run: null, entries: [] };

const failure = object({
  reason: oneOf(SYSTEM_UPGRADE_REASONS),
  failureClass: oneOf(FAILURE_CLASSES),
  error: detail,
  failedCommand: optional(commandReport),
});

const run = object({
  attempt: systemUpgradeAttempt,
  digest: sha256Hex,
  phase: oneOf(SYSTEM_UPGRADE_PHASES),
  step: oneOf(LEDGER_STEPS),
  bootId: shortText,
  startedAt: instant,
  updatedAt: instant,
  transitions: list(systemUpgradeTransition, TRANSITIONS_MAX),
  touched: flag,
  mayRemove: flag,
  skippedSources: optional(detail),
  hasUnreachableSource: optional(flag),
  skippedRepository: optional(object({ isRefused: flag })),
  missingSettings: optional(detail),
  settingsRun: optional(object({ version: shortText, hasEnded: flag })),
  summary: systemUpgradeSummary,
  reason: optional(oneOf(SYSTEM_UPGRADE_REASONS)),
  finding: optional(failure),
  detail: optional(detail),
});

const entry = object({
  attemptId: uuid,
  attemptDigest: sha256Hex,
  phase: oneOf(SYSTEM_UPGRADE_PHASES),
  reason,
  startedAt: instant,
  at: instant,
  expiresAt: instant,
});

const shape = object({
  clockMs: integer(0),
  lostUntilMs: integer(0),
  rebootOwedBootId: optional(shortText),
  run: nullable(run),
  entries: list(entry, LEDGER_ENTRIES_MAX),
});

const STEP_PHASES: Readonly<Record<Exclude<LedgerStep, "none">, SystemUpgradePhase>> = {
  configuring: "checking",
  auditing: "upgrading",
};

/** Decodes a ledger and checks its invariants. */
export const ledgerDecoder: Decoder<Ledger> = (value, path) => {
  const ledger = shape(value, path);
  const now = ledger.run;
  if (now === null) return ledger;
  if (now.step !== "none" && STEP_PHASES[now.step] !== now.phase) {
    throw decodeError("run.step", `is ${now.step}, which ${now.phase} does not have`);
  }
  const outcome = ledger.entries.some(({ attemptId }) => attemptId === now.attempt.attemptId);
  // The ledger's entries record only finished upgrades. A finished upgrade may lack one, because entries expire, but an
  // upgrade in progress must not have one.
  if (outcome && !isTerminalSystemPhase(now.phase)) {
    throw decodeError("entries", "hold the outcome of the attempt that is still under way");
  }
  return ledger;
};

export function isUpgrading({ run }: Ledger): boolean {
  return run !== null && !isTerminalSystemPhase(run.phase);
}

/**
 * Returns the ledger entries that have not expired at `clockMs`. That time must never decrease, or a forgotten upgrade
 * attempt could run again.
 */
export function dropExpired(entries: readonly LedgerEntry[], clockMs: number): LedgerEntry[] {
  return entries.filter(({ expiresAt }) => Date.parse(expiresAt) > clockMs);
}

/**
 * Returns the name of the systemd unit in which a system upgrade changes packages. `attemptId` must be a validated
 * UUID.
 */
export function upgradeUnit(attemptId: string): string {
  return `fleet-system-upgrade-${attemptId}.service`;
}

export function statusOfRun(run: LedgerRun): SystemUpgradeStatus {
  const { attempt, finding: failure, phase } = run;
  return defined({
    schema: SYSTEM_UPGRADE_SCHEMA,
    attemptId: attempt.attemptId,
    runId: attempt.runId,
    deviceId: attempt.deviceId,
    attemptDigest: run.digest,
    operation: attempt.operation,
    phase,
    startedAt: run.startedAt,
    updatedAt: run.updatedAt,
    transitions: run.transitions.slice(),
    summary: run.summary,
    journalUnit: run.touched ? upgradeUnit(attempt.attemptId) : undefined,
    reason: reasonOfRun(run),
    detail: run.detail,
    failureClass: failure?.failureClass,
    error: failure?.error,
    failedCommand: failure?.failedCommand,
    completedAt: isTerminalSystemPhase(phase) ? run.updatedAt : undefined,
  });
}

/** Builds the status of an earlier system upgrade, of which only its entry in the ledger is left. */
export function statusOfEntry(entry: LedgerEntry, deviceId: string): SystemUpgradeStatus {
  const { attemptId, attemptDigest, phase, reason, startedAt, at } = entry;
  return {
    schema: SYSTEM_UPGRADE_SCHEMA,
    attemptId,
    runId: attemptId,
    deviceId,
    attemptDigest,
    operation: APT_FULL_UPGRADE_V1,
    phase,
    reason,
    detail: "a later attempt has run, so the details of this one are no longer kept",
    startedAt,
    updatedAt: at,
    completedAt: at,
    transitions: [{ phase, at, code: reason }],
  };
}
