/**
 * The transition table of a system upgrade. The code is pure. A state ignores any event for which it has no row. Each
 * state has one effect, which runs on entry and again after the updater restarts.
 *
 * The table is rendered to `tests/golden/system_upgrade_transitions.txt`, so that a change of behaviour shows in
 * review.
 *
 * Packages that an earlier run left unconfigured are configured before the package index is refreshed. A run therefore
 * repairs even a device that cannot reach its mirror.
 *
 * New settings are simulated, downloaded and installed first, and the patches then go through the same three phases.
 * The patches can be planned only then, because a pin in the settings may forbid one of them.
 *
 * The settings may also change apt's sources, for which the task has no package lists. So the patches use a copy of the
 * earlier sources, and new sources take effect only in the next task.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  dropExpired,
  isUpgrading,
  type Ledger,
  LEDGER_ENTRIES_MAX,
  type LedgerEntry,
  type LedgerRun,
  reasonOfRun,
  skippedSourcesFailure,
  type UpgradeFailure,
  upgradeFailure,
} from "../../contracts/updater/ledger.ts";
import { SHORT_TEXT_MAX_CHARS, TRANSITIONS_MAX } from "../../contracts/core/limits.ts";
import {
  isTerminalSystemPhase,
  type SystemUpgradePhase,
  type SystemUpgradeReason,
  type SystemUpgradeSummary,
} from "../../contracts/updater/system_upgrade.ts";
import { applyRow, type Rows, type Timed, type TransitionResult } from "../machine/durable_machine.ts";
import type { SystemEffect, SystemEvent } from "./events.ts";
import type { FallbackState } from "./ports.ts";

export type SystemOutcome = TransitionResult<Ledger, SystemEffect>;

export interface BootFacts {
  readonly bootId: string;
  /** Release of the running kernel. */
  readonly kernel: string;
}

/** The next state of a system upgrade, and the fields that change with it. */
export interface RunMove extends
  Partial<
    Pick<LedgerRun, "step" | "reason" | "touched" | "mayRemove" | "skippedSources" | "settingsRun" | "summary">
  > {
  readonly phase: SystemUpgradePhase;
  readonly hasUnreachableSource?: boolean | undefined;
  readonly skippedRepository?: LedgerRun["skippedRepository"];
  readonly missingSettings?: string | undefined;
  readonly failure?: UpgradeFailure;
}

type LedgerWithRun = Ledger & { readonly run: LedgerRun };
type State = Rows<LedgerWithRun, SystemEvent, RunMove>;

const CHECKING: State = {
  // Mark the system as changed (`touched`) before configuring pending packages, because their maintainer scripts can
  // change it.
  HostChecked: ({ run }, { pending, fallback }) =>
    pending
      ? { phase: "checking", step: "configuring", touched: true, summary: withFallback(run.summary, fallback) }
      : { phase: "refreshing" },
  StepFailed: fail,
};

const CONFIGURING: State = {
  PendingConfigured: () => ({ phase: "refreshing" }),
  // Continue despite the failure. A package that cannot be configured may need the rest of its interrupted upgrade, or
  // a newer version, and the next steps install those.
  StepFailed: () => ({ phase: "refreshing" }),
};

const REFRESHING: State = {
  IndexRefreshed: ({ run }, { skippedSources = [], hasUnreachableSource, skippedRepository, withoutSources }) => ({
    phase: "simulating",
    skippedSources: skippedSources.length === 0 ? undefined : bounded(skippedSources.join(", ")),
    hasUnreachableSource,
    skippedRepository,
    summary: defined({ ...run.summary, withoutSources }),
  }),
  StepFailed: fail,
};

const SIMULATING: State = {
  SettingsSimulated: ({ run }, { version, upgraded, installed, removed, downloadBytes }) => ({
    phase: "downloading",
    settingsRun: { version: bounded(version, SHORT_TEXT_MAX_CHARS), hasEnded: false },
    mayRemove: removed.count > 0,
    summary: { ...run.summary, upgraded, installed, removed, downloadedBytes: downloadBytes },
  }),
  UpgradeSimulated: ({ run, rebootOwedBootId }, event) => {
    const { upgraded, installed, removed, kept, heldSettings, rebootDue, bootRisks = [] } = event;
    const downloadedBytes = (run.summary.downloadedBytes ?? 0) + event.downloadBytes;
    const summary = defined({ ...run.summary, upgraded, installed, removed, kept, downloadedBytes, heldSettings });
    const missingSettings = run.missingSettings ?? event.missingSettings;
    const plan = { summary, mayRemove: removed.count > 0, missingSettings };
    // Here, `run.touched` means that an earlier upgrade was found unfinished, or that the settings have had their run.
    // Continue in those cases too, because apt's counts omit packages that were left unconfigured.
    if (changesPackages(summary) || run.touched) {
      // `withRisks` overwrites any earlier reason why there is no boot fallback. That reason is obsolete, because the
      // download step tries again to activate the fallback.
      return { ...plan, phase: "downloading", summary: withRisks(summary, bootRisks) };
    }
    if (rebootDue || rebootOwedBootId === run.bootId) return { ...plan, phase: "rebooting" };
    return { ...plan, ...finish(run, "NothingToDo") };
  },
  StepFailed: fail,
};

const DOWNLOADING: State = {
  PackagesDownloaded: ({ run }, { fallback }) => ({
    phase: "upgrading",
    touched: true,
    summary: withFallback(run.summary, fallback),
  }),
  // The summary has the plan's counts, but dpkg has not run for that plan.
  StepFailed: (ledger, event) => {
    const summary = withoutPlan(ledger.run.summary);
    return fail({ ...ledger, run: { ...ledger.run, summary } }, event);
  },
};

const INSTALLING_SETTINGS: State = {
  SettingsRunEnded: ({ run }, { missingSettings, changed, fallback }) => ({
    phase: "simulating",
    settingsRun: run.settingsRun && { ...run.settingsRun, hasEnded: true },
    missingSettings,
    summary: withFallback({ ...run.summary, ...changed }, fallback),
  }),
  StepFailed: fail,
};

const UPGRADING: State = {
  PackagesUpgraded: () => ({ phase: "upgrading", step: "auditing" }),
  StepFailed: fail,
};

const AUDITING: State = {
  // Record `rebooting` before the reboot. Otherwise the updater would treat the upgrade as interrupted in the next
  // boot.
  PackagesAudited: ({ run }, { missingSettings, changed }) => ({
    phase: "rebooting",
    // The audit knows whether the settings are missing, but an earlier refusal says best why.
    missingSettings: missingSettings && (run.missingSettings ?? missingSettings),
    summary: withFallback({ ...run.summary, ...changed }, { active: false }),
  }),
  StepFailed: fail,
};

const REBOOTING: State = {
  StepFailed: ({ run }, { failure }) => ({ phase: "failed", failure: run.finding ?? failure }),
};

const AT_REST: State = {};

function stateOf(
  { attempt: { attemptId }, phase, step, mayRemove, skippedSources, skippedRepository, settingsRun }: LedgerRun,
): { rows: State; effect?: SystemEffect } {
  const scope = skippedSources === undefined
    ? { attemptId }
    : defined({ attemptId, isPartial: true, skippedRepository });
  const settings = settingsRun?.hasEnded === false ? { settingsVersion: settingsRun.version } : undefined;
  switch (step === "none" ? phase : step) {
    case "accepted":
    case "checking":
      return { rows: CHECKING, effect: { kind: "CheckHost", attemptId } };
    case "configuring":
      return { rows: CONFIGURING, effect: { kind: "ConfigurePending", attemptId } };
    case "refreshing":
      return { rows: REFRESHING, effect: { kind: "RefreshIndex" } };
    case "simulating":
      return {
        rows: SIMULATING,
        effect: { kind: "SimulateUpgrade", ...scope, skipsSettings: settingsRun !== undefined },
      };
    case "downloading":
      return { rows: DOWNLOADING, effect: { kind: "DownloadPackages", ...scope, ...settings } };
    case "upgrading":
      return settings === undefined
        ? { rows: UPGRADING, effect: { kind: "UpgradePackages", mayRemove, ...scope } }
        : { rows: INSTALLING_SETTINGS, effect: { kind: "InstallSettings", mayRemove, ...scope, ...settings } };
    case "auditing":
      return { rows: AUDITING, effect: { kind: "AuditPackages", ...scope } };
    case "rebooting":
      return { rows: REBOOTING, effect: { kind: "Reboot" } };
    case "succeeded":
    case "failed":
      return { rows: AT_REST };
  }
}

export function upgradeTransition(ledger: Ledger, event: Timed<SystemEvent>): SystemOutcome {
  const { run, entries } = ledger;
  if (event.kind === "AttemptAccepted") {
    // The updater has already checked that the attempt is new and that no system upgrade is running. Check again, so
    // that the table does not depend on that.
    const { attemptId } = event.attempt;
    const hasRun = run?.attempt.attemptId === attemptId || entries.some((entry) => entry.attemptId === attemptId);
    return hasRun || isUpgrading(ledger) ? { record: ledger } : enter(beginRun(ledger, event));
  }
  if (run === null) return { record: ledger };
  const move = applyRow<LedgerWithRun, SystemEvent, RunMove>(stateOf(run).rows, { ...ledger, run }, event);
  return move === undefined ? { record: ledger } : enter(moveRun(ledger, run, event.atMs, move));
}

/**
 * Decides what a starting updater does with the system upgrade in the ledger. In the same boot, the upgrade resumes. In
 * a later boot, it has finished if it reached `rebooting`, and was interrupted otherwise.
 */
export function recoverRun(ledger: Ledger, { bootId, kernel }: BootFacts, atMs: number): SystemOutcome {
  const { run } = ledger;
  if (run === null || !isUpgrading(ledger) || run.bootId === bootId) return enter(clearOwedReboot(ledger, bootId));
  const summary = { ...run.summary, bootIdAfter: bootId, kernelAfter: kernel };
  const end = (move: RunMove) => clearOwedReboot(moveRun(ledger, run, atMs, { ...move, summary }), bootId);
  if (run.phase !== "rebooting") {
    const error = `the device went down while it was ${run.phase}, before the upgrade was recorded as done`;
    return { record: end({ phase: "failed", failure: upgradeFailure("Interrupted", error) }) };
  }
  if (run.finding !== undefined) return { record: end({ phase: "failed", failure: run.finding }) };
  return {
    record: end(finish(run, changesPackages(summary) ? "Upgraded" : "Rebooted")),
    effect: { kind: "RemoveOldKernels", attemptId: run.attempt.attemptId },
  };
}

function enter(record: Ledger): SystemOutcome {
  return record.run === null ? { record } : { record, effect: stateOf(record.run).effect };
}

/**
 * Ends a system upgrade in which every step went well. It still fails if it skipped an apt source, because the device
 * may lack updates.
 */
function finish({ skippedSources }: LedgerRun, reason: SystemUpgradeReason): RunMove {
  if (skippedSources === undefined) return { phase: "succeeded", reason };
  return { phase: "failed", failure: skippedSourcesFailure(skippedSources) };
}

/**
 * Ends a system upgrade after a failed step. Settings or packages that await their trial get their reboot first: they
 * may have caused the failure, and only the trial can undo them.
 */
function fail({ run }: LedgerWithRun, event: Extract<SystemEvent, { kind: "StepFailed" }>): RunMove {
  const { failure, fallback, changed, startsTrial } = event;
  const summary = withFallback({ ...run.summary, ...changed }, fallback);
  return { phase: startsTrial ? "rebooting" : "failed", failure, summary };
}

function withoutPlan(summary: SystemUpgradeSummary): SystemUpgradeSummary {
  const counts = { upgraded: undefined, installed: undefined, removed: undefined, downloadedBytes: undefined };
  return defined({ ...summary, ...counts });
}

function withFallback(summary: SystemUpgradeSummary, fallback?: FallbackState): SystemUpgradeSummary {
  if (fallback === undefined) return summary;
  const risks = [fallback.risk, summary.bootRisk].filter((risk) => risk !== undefined);
  return withRisks(defined({ ...summary, bootFallback: fallback.active ? true : undefined }), risks);
}

function withRisks(summary: SystemUpgradeSummary, risks: readonly string[]): SystemUpgradeSummary {
  return defined({ ...summary, bootRisk: risks.length === 0 ? undefined : bounded(risks.join("; ")) });
}

function changesPackages({ upgraded, installed, removed }: SystemUpgradeSummary): boolean {
  return [upgraded, installed, removed].some((group) => group !== undefined && group.count > 0);
}

/** Clears the ledger's note that a reboot is due, once the boot id has changed. It does not matter who rebooted. */
function clearOwedReboot(ledger: Ledger, bootId: string): Ledger {
  const { rebootOwedBootId, ...cleared } = ledger;
  return rebootOwedBootId === undefined || rebootOwedBootId === bootId ? ledger : cleared;
}

/**
 * Returns the ledger with this system upgrade attempt recorded as started. Once that ledger is on disk, the attempt
 * never starts again.
 */
export function beginRun(ledger: Ledger, event: Timed<Extract<SystemEvent, { kind: "AttemptAccepted" }>>): Ledger {
  const at = new Date(event.atMs).toISOString();
  const clockMs = Math.max(ledger.clockMs, event.atMs);
  const run: LedgerRun = {
    attempt: event.attempt,
    digest: event.digest,
    phase: "checking",
    step: "none",
    bootId: event.bootId,
    startedAt: at,
    updatedAt: at,
    // The phase `checking` follows `accepted` immediately, so one write records both.
    transitions: [{ phase: "accepted", at }, { phase: "checking", at }],
    touched: false,
    mayRemove: false,
    // What the last upgrade has learned about held settings stays true until this one has asked the repository.
    summary: defined({
      kernelBefore: event.kernel,
      bootIdBefore: event.bootId,
      heldSettings: ledger.run?.summary.heldSettings,
    }),
  };
  return { ...ledger, clockMs, run, entries: dropExpired(ledger.entries, clockMs) };
}

/** Moves a system upgrade to its next state. If it has ended, also adds its outcome to the ledger's `entries`. */
export function moveRun(ledger: Ledger, now: LedgerRun, atMs: number, { failure, ...move }: RunMove): Ledger {
  const { phase } = move;
  const entered = defined({
    phase,
    at: new Date(atMs).toISOString(),
    code: reasonOfRun({ ...now, ...move, finding: failure }),
  });
  const run: LedgerRun = defined({
    ...now,
    ...move,
    step: move.step ?? "none",
    updatedAt: entered.at,
    transitions: phase === now.phase ? now.transitions : [...now.transitions, entered].slice(-TRANSITIONS_MAX),
    finding: failure && { ...failure, error: bounded(failure.error) },
    detail: undefined,
  });
  return defined({
    ...ledger,
    run,
    entries: isTerminalSystemPhase(phase) ? withEntry(ledger.entries, run) : ledger.entries,
    // Once an upgrade has touched packages, a reboot stays due until the upgrade succeeds. Even after a failure, the
    // running system no longer matches the installed packages.
    rebootOwedBootId: run.touched && phase !== "succeeded" ? run.bootId : ledger.rebootOwedBootId,
  });
}

function withEntry(entries: readonly LedgerEntry[], run: LedgerRun): LedgerEntry[] {
  const { attempt: { attemptId, expiresAt }, digest: attemptDigest, phase, startedAt, updatedAt: at } = run;
  const reason = reasonOfRun(run) ?? "Internal";
  const others = entries.filter((entry) => entry.attemptId !== attemptId);
  // The updater accepts an upgrade only if the ledger has room to record its outcome.
  return [...others, { attemptId, attemptDigest, phase, reason, startedAt, at, expiresAt }].slice(-LEDGER_ENTRIES_MAX);
}
