/**
 * The events, effects and transition table of an agent upgrade. The code is pure. A state ignores any event for which
 * it has no row. Such an event can only be the late result of an effect that no longer matters.
 *
 * The table is rendered to `tests/golden/updater_transitions.txt`, so that a change of behaviour shows in review.
 *
 * @module
 */
import { type AgentUpgradeAttempt, isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import { bounded, instantAt } from "../../contracts/core/formats.ts";
import {
  type Failure,
  JOURNAL_HISTORY_MAX,
  lastCommit,
  publicPhase,
  type Step,
  type Transaction,
  type UpdaterRecord,
} from "../../contracts/updater/journal.ts";
import { TRANSITIONS_MAX } from "../../contracts/core/limits.ts";
import type { AttemptOutcome, DurablePhase } from "../../contracts/updater/updater_protocol.ts";
import type { UpgradeReason } from "../../contracts/releases/upgrade_reasons.ts";
import { applyRow, type Rows, type Timed, type TransitionResult } from "../machine/durable_machine.ts";

/**
 * The number of bytes downloaded for an upgrade. The events that end the `preparing` phase carry it, so that it needs
 * no journal write of its own.
 */
interface Downloaded {
  readonly downloadedBytes?: number;
}

/** The upgrade that installed an agent. If the journal has no such upgrade, the updater synthesizes one. */
export type InstallingUpgrade = Pick<Transaction, "attempt" | "digest" | "targetPath">;

/**
 * Replaces an agent outside an upgrade. `path` is the binary to select, and `installedBy` is the upgrade that installed
 * the agent being replaced.
 */
interface Replacement {
  readonly path: string;
  readonly installedBy: InstallingUpgrade;
}

export type AgentEvent =
  | {
    readonly kind: "AttemptAccepted";
    readonly attempt: AgentUpgradeAttempt;
    readonly digest: string;
    readonly previousPath: string;
    readonly targetPath: string;
    /** Whether the target version is already running, with the agent's symlink pointing at an intact copy of it. */
    readonly alreadySelected: boolean;
    readonly bootId?: string | undefined;
  }
  /** The new agent binary is verified and synced to disk at the target path. */
  | { readonly kind: "CandidatePrepared" }
  | { readonly kind: "PreparationFailed"; readonly failure: Failure } & Downloaded
  | { readonly kind: "ProbePassed" } & Downloaded
  | { readonly kind: "ProbeFailed"; readonly failure: Failure } & Downloaded
  /** No agent process is left. */
  | { readonly kind: "ServiceStopped" }
  | { readonly kind: "StopFailed"; readonly error: string }
  | { readonly kind: "BinarySelected" }
  | { readonly kind: "SelectionFailed"; readonly error: string }
  | { readonly kind: "PreviousRestored" }
  | { readonly kind: "RestoreFailed"; readonly error: string }
  /** The agent sent READY. */
  | { readonly kind: "ServiceStarted"; readonly invocationId?: string; readonly bootId?: string | undefined }
  | { readonly kind: "StartFailed"; readonly failure: Failure }
  | { readonly kind: "ServiceLeft" }
  /**
   * The service manager's job to start or stop the agent was canceled, refused or lost. That says nothing about the
   * binary.
   */
  | { readonly kind: "JobInconclusive"; readonly error: string }
  /** The upgrade's next step could not be written to the journal. */
  | { readonly kind: "JournalRefused"; readonly error: string }
  | { readonly kind: "RetryDue" }
  /** Root chose a binary, to get the device out of `rollback-failed` or out of a switch that never finishes. */
  | { readonly kind: "RepairRequested"; readonly path: string }
  /** Root chose a binary in place of one that no longer starts, while no upgrade was in progress. */
  | { readonly kind: "AgentAbandoned" } & Replacement
  /** An agent whose upgrade was committed does not become ready, and its file no longer matches the recorded digest. */
  | { readonly kind: "AgentDamaged" } & Replacement;

export type AgentEffect =
  /** Download, verify and durably install the new agent binary, or verify the copy that is already installed. */
  | { readonly kind: "PrepareCandidate"; readonly attempt: AgentUpgradeAttempt; readonly targetPath: string }
  | { readonly kind: "ProbeCandidate"; readonly targetPath: string; readonly targetVersion: string }
  | { readonly kind: "StopService" }
  /** Atomically and durably point the agent's symlink at a binary. */
  | { readonly kind: "SelectBinary"; readonly path: string }
  /** Point the agent's symlink back at the previous binary during recovery, before the updater is READY. */
  | { readonly kind: "RestorePrevious"; readonly path: string }
  | { readonly kind: "StartService"; readonly role: "candidate" | "previous" }
  /**
   * Let the service manager run the agent that the symlink points at, so that the device can report even after a failed
   * rollback.
   */
  | { readonly kind: "LeaveService" }
  /** Back off before a retry. */
  | { readonly kind: "Wait" };

export type AgentOutcome = TransitionResult<UpdaterRecord, AgentEffect>;

type EventOf<Kind extends AgentEvent["kind"]> = Timed<Extract<AgentEvent, { kind: Kind }>>;
type Next = readonly [transaction: Transaction, effect?: AgentEffect];
type State = Rows<Transaction, AgentEvent, Next>;

const STOP: AgentEffect = { kind: "StopService" };
const WAIT: AgentEffect = { kind: "Wait" };
const LEAVE: AgentEffect = { kind: "LeaveService" };
const START_PREVIOUS: AgentEffect = { kind: "StartService", role: "previous" };
const START_CANDIDATE: AgentEffect = { kind: "StartService", role: "candidate" };

const PREPARATION_INTERRUPTED = environmentFailure("Interrupted", "the updater stopped during the preparation");
const ACTIVATION_INTERRUPTED = environmentFailure("Interrupted", "the updater stopped during the activation");

const PREPARING: State = {
  CandidatePrepared: (now) => [now, probe(now)],
  PreparationFailed: (now, event) => fail(withDownload(now, event), event.atMs, event.failure),
  ProbePassed: (now, event) => [
    moveTo(withDownload(now, event), event.atMs, { phase: "activating", step: "stopping" }),
    STOP,
  ],
  ProbeFailed: (now, event) => fail(withDownload(now, event), event.atMs, event.failure),
  JournalRefused: (now, { atMs, error }) => fail(now, atMs, environmentFailure("JournalUnwritable", error)),
  // The updater restarted while it was preparing the new agent, and does not resume that work. It has restored the
  // agent symlink, and now records the failure.
  PreviousRestored: (now, { atMs }) => [
    moveTo(now, atMs, { phase: "failed", step: "restart", failure: PREPARATION_INTERRUPTED }),
    START_PREVIOUS,
  ],
  RestoreFailed: (now, { atMs, error }) => [quarantine(now, atMs, error, PREPARATION_INTERRUPTED), LEAVE],
};

const STOPPING: State = {
  ServiceStopped: (now, { atMs }) => [
    moveTo(now, atMs, { phase: "activating", step: "starting" }),
    select(now.targetPath),
  ],
  // The old agent may still be changing workloads, so the new agent must not start next to it.
  StopFailed: (now, { atMs, error }) => rollBack(now, atMs, environmentFailure("StopTimedOut", error)),
  JobInconclusive: retry,
  // The updater must not switch to the new agent without recording it. The old agent is already stopped, so roll back
  // to restart it.
  JournalRefused: (now, { atMs, error }) => rollBack(now, atMs, environmentFailure("JournalUnwritable", error)),
  RetryDue: (now) => [now, STOP],
  RepairRequested: rollBackToChosen,
};

const STARTING: State = {
  BinarySelected: (now) => [now, START_CANDIDATE],
  SelectionFailed: (now, { atMs, error }) => rollBack(now, atMs, environmentFailure("SwitchFailed", error)),
  ServiceStarted: (now, event) => finish(now, event, "committed"),
  StartFailed: (now, { atMs, failure }) => rollBack(now, atMs, failure),
  JobInconclusive: retry,
  // The new agent is READY, but the journal could not record the success. Retry, rather than roll back a working agent.
  JournalRefused: retry,
  // Point the symlink at the new agent again before starting it. After a start or stop job with an unknown result, the
  // symlink may point at either binary.
  RetryDue: (now) => [now, select(now.targetPath)],
  RepairRequested: rollBackToChosen,
};

const ROLLING_BACK: State = {
  PreviousRestored: (now) => [now, STOP],
  RestoreFailed: (now, { atMs, error }) => [quarantine(now, atMs, error), LEAVE],
  ServiceStopped: (now) => [now, select(now.previousPath)],
  // Never run two agents: nothing starts until the stop has finished.
  StopFailed: retry,
  BinarySelected: (now) => [now, START_PREVIOUS],
  SelectionFailed: (now, { atMs, error }) => [quarantine(now, atMs, error), LEAVE],
  ServiceStarted: (now, event) => finish(now, event, "failed"),
  StartFailed: handlePreviousAgentFailure,
  JobInconclusive: retry,
  RetryDue: (now) => [now, STOP],
  RepairRequested: rollBackToChosen,
};

/** The upgrade is already recorded as `failed`, but the updater still has to start the previous agent. */
const RESTARTING: State = {
  ServiceStarted: (now, event) => finish(now, event, "failed"),
  StartFailed: handlePreviousAgentFailure,
  JobInconclusive: retry,
  RetryDue: (now) => [now, STOP],
  ServiceStopped: (now) => [now, START_PREVIOUS],
  StopFailed: retry,
  RepairRequested: rollBackToChosen,
};

/**
 * The rollback has failed, so the device is quarantined. Only a repair restarts the rollback, and the quarantine ends
 * only when the binary that the repair chose sends READY.
 */
const ROLLBACK_FAILED: State = {
  RepairRequested: (now, { atMs, path }) => [{ ...now, previousPath: path, updatedAt: instantAt(atMs) }, STOP],
  // The binary that the rollback tried to start is damaged. Repair the device with the agent that ran before that one.
  AgentDamaged: (now, event) => [
    { ...now, previousPath: event.path, finding: damageAfter(now, event), updatedAt: instantAt(event.atMs) },
    STOP,
  ],
  ServiceStopped: (now) => [now, select(now.previousPath)],
  // The failed stop might still complete and leave the device without an agent. So tell the service manager to keep the
  // agent running.
  StopFailed: (now, { atMs, error }) => [withDetail(now, atMs, error), LEAVE],
  BinarySelected: (now) => [now, START_PREVIOUS],
  SelectionFailed: (now, { atMs, error }) => [withDetail(now, atMs, error), LEAVE],
  ServiceStarted: (now, event) => finish(now, event, "failed"),
  StartFailed: (now, { atMs, failure }) => [withDetail(now, atMs, failure.error)],
  // The repair may have stopped the agent, and nothing else would start it.
  JobInconclusive: (now, { atMs, error }) => [withDetail(now, atMs, error), LEAVE],
};

const AT_REST: State = {};

function stateOf({ phase, step }: Transaction): State {
  const table: Record<DurablePhase, State> = {
    "preparing": PREPARING,
    "activating": step === "stopping" ? STOPPING : STARTING,
    "committed": AT_REST,
    "rolling-back": ROLLING_BACK,
    "failed": step === "restart" ? RESTARTING : AT_REST,
    "rollback-failed": ROLLBACK_FAILED,
  };
  return table[phase];
}

export function transition(record: UpdaterRecord, event: Timed<AgentEvent>): AgentOutcome {
  const now = record.transaction;
  // The updater checks that no upgrade is in progress before it accepts a new one. Check again, so that the transition
  // table does not depend on that.
  const isAtRest = now === null || stateOf(now) === AT_REST;
  if (event.kind === "AttemptAccepted") return isAtRest ? begin(record, event) : { record };
  if (event.kind === "AgentAbandoned") {
    return isAtRest ? abandon(record, event, replacedByRootFailure(event)) : { record };
  }
  if (event.kind === "AgentDamaged" && isAtRest) return abandon(record, event, damagedFileFailure(event));
  if (now === null) return { record };
  const [next, effect] = applyRow<Transaction, AgentEvent, Next>(stateOf(now), now, event) ?? [now];
  if (next === now) return { record, effect };
  const hasEnded = publicPhase(next) !== publicPhase(now) && isTerminalPhase(publicPhase(next));
  return { record: hasEnded ? addToHistory(record, next) : { ...record, transaction: next }, effect };
}

/**
 * Decides what a starting updater must do, given the journal that it finds. An unfinished upgrade is always rolled
 * back.
 */
export function recover(record: UpdaterRecord, atMs: number): AgentOutcome {
  const now = record.transaction;
  if (now === null) return { record };
  const restore: AgentEffect = { kind: "RestorePrevious", path: now.previousPath };
  switch (now.phase) {
    case "preparing":
    case "rolling-back":
      return { record, effect: restore };
    case "activating": {
      const transaction = moveTo(now, atMs, { phase: "rolling-back", failure: ACTIVATION_INTERRUPTED });
      return { record: { ...record, transaction }, effect: restore };
    }
    case "failed":
      return now.step === "restart" ? { record, effect: START_PREVIOUS } : { record };
    case "committed":
      return { record };
    case "rollback-failed":
      // The last updater may have died after it recorded the failed rollback, but before it ran `LeaveService`.
      return { record, effect: LEAVE };
  }
}

function begin(record: UpdaterRecord, event: EventOf<"AttemptAccepted">): AgentOutcome {
  const { attempt, digest, previousPath, targetPath, bootId, atMs } = event;
  const at = instantAt(atMs);
  const transaction: Transaction = defined({
    attempt,
    digest,
    phase: "preparing",
    step: "none",
    previousPath,
    targetPath,
    startedAt: at,
    updatedAt: at,
    transitions: [{ phase: "preparing", at }],
    bootId,
  });
  const begun = defined({ ...record, transaction, earlierCommit: lastCommit(record) });
  if (event.alreadySelected) return { record: addToHistory(begun, moveTo(transaction, atMs, { phase: "committed" })) };
  return { record: begun, effect: { kind: "PrepareCandidate", attempt, targetPath } };
}

/** Reopens a committed upgrade and rolls it back, so that its outcome changes to `failed`. */
function abandon(
  record: UpdaterRecord,
  { atMs, installedBy, path }: Timed<Replacement>,
  failure: Failure,
): AgentOutcome {
  const { attempt, digest, targetPath } = installedBy;
  const at = instantAt(atMs);
  const committed: Transaction = record.transaction?.digest === digest
    ? { ...record.transaction, previousPath: path }
    : {
      attempt,
      digest,
      targetPath,
      previousPath: path,
      phase: "committed",
      step: "none",
      startedAt: at,
      updatedAt: at,
      transitions: [],
    };
  const [transaction, effect] = rollBack(committed, atMs, failure);
  return { record: { ...record, transaction }, effect };
}

/**
 * Builds the failure for an agent that root has replaced. Its class is `version`, so that `fleet-operator` does not
 * offer this version to the device again.
 */
function replacedByRootFailure({ installedBy, path }: Replacement): Failure {
  const error = `version ${installedBy.attempt.targetVersion} no longer ran, and root selected ${path}`;
  return { reason: "RepairRequested", failureClass: "version", error };
}

/**
 * Builds the failure for a damaged agent binary. The disk is at fault, so its class is `environment`, which allows the
 * same version to be installed again.
 */
function damagedFileFailure({ installedBy }: Replacement): Failure {
  const error = `the file of version ${installedBy.attempt.targetVersion} was damaged on the disk`;
  return environmentFailure("AgentDamaged", error);
}

/**
 * Builds the failure for a damaged binary that was found during a rollback. The message includes the earlier failure
 * that caused the rollback.
 */
function damageAfter({ finding }: Transaction, replacement: Replacement): Failure {
  const found = damagedFileFailure(replacement);
  if (finding === undefined || finding.reason === found.reason) return found;
  return { ...found, error: bounded(`${found.error}, which showed in the rollback after: ${finding.error}`) };
}

/**
 * Ends the upgrade once an agent has started. Replaces the boot id and the invocation id together, because ids from
 * different boots would point at the wrong log.
 */
function finish(now: Transaction, started: EventOf<"ServiceStarted">, phase: "committed" | "failed"): Next {
  const { bootId, invocationId, atMs } = started;
  return [moveTo(defined({ ...now, bootId, invocationId }), atMs, { phase })];
}

function fail(now: Transaction, atMs: number, failure: Failure): Next {
  return [moveTo(now, atMs, { phase: "failed", failure })];
}

function rollBack(now: Transaction, atMs: number, failure: Failure): Next {
  return [moveTo(now, atMs, { phase: "rolling-back", failure }), STOP];
}

/** Starts a rollback to the binary that root chose, instead of to the previous agent. */
function rollBackToChosen(now: Transaction, { atMs, path }: EventOf<"RepairRequested">): Next {
  return rollBack({ ...now, previousPath: path }, atMs, environmentFailure("RepairRequested", `root selected ${path}`));
}

/**
 * Stays in the current phase and backs off, because the failure does not show that the binary is bad. Records the error
 * only if it differs from the last one, to avoid a disk write on each retry.
 */
function retry(now: Transaction, { error }: { readonly error: string }): Next {
  const detail = bounded(error);
  return [now.detail === detail ? now : { ...now, detail }, WAIT];
}

/**
 * Handles a previous agent that fails to start again. A crash quarantines the device (`rollback-failed`).
 * The start is retried if it merely timed out or failed because of the environment, as in a network outage.
 */
function handlePreviousAgentFailure(now: Transaction, { atMs, failure }: EventOf<"StartFailed">): Next {
  if (failure.failureClass === "environment" || failure.postMortem?.result === "timeout") return retry(now, failure);
  return [quarantine(now, atMs, failure.error)];
}

function quarantine(now: Transaction, atMs: number, error: string, failure?: Failure): Transaction {
  return withDetail(moveTo(now, atMs, { phase: "rollback-failed", failure }), atMs, error);
}

function withDetail(now: Transaction, atMs: number, detail: string): Transaction {
  return { ...now, updatedAt: instantAt(atMs), detail: bounded(detail) };
}

function withDownload(now: Transaction, { downloadedBytes }: Downloaded): Transaction {
  return defined({ ...now, downloadedBytes });
}

interface Move {
  readonly phase: DurablePhase;
  readonly step?: Step;
  readonly failure?: Failure | undefined;
}

/**
 * Moves an upgrade to a phase. Keeps the upgrade's first failure, and clears `detail`, the error that was blocking
 * progress.
 */
function moveTo(now: Transaction, atMs: number, { phase, step = "none", failure }: Move): Transaction {
  const entered = defined({ phase: publicPhase({ phase, step }), at: instantAt(atMs), code: failure?.reason });
  const transitions = entered.phase === publicPhase(now)
    ? now.transitions
    : [...now.transitions, entered].slice(-TRANSITIONS_MAX);
  const finding = now.finding ?? (failure && { ...failure, error: bounded(failure.error) });
  return defined({ ...now, phase, step, updatedAt: entered.at, transitions, finding, detail: undefined });
}

/**
 * Adds an upgrade's outcome to the history. Each upgrade has one entry, so the outcome of a repair replaces that
 * upgrade's `rollback-failed` entry.
 */
function addToHistory(record: UpdaterRecord, transaction: Transaction): UpdaterRecord {
  const outcome: AttemptOutcome = defined({
    attemptId: transaction.attempt.attemptId,
    attemptDigest: transaction.digest,
    phase: publicPhase(transaction),
    at: transaction.updatedAt,
    reason: transaction.finding?.reason,
  });
  const others = record.history.filter(({ attemptId }) => attemptId !== outcome.attemptId);
  return { ...record, transaction, history: [...others, outcome].slice(-JOURNAL_HISTORY_MAX) };
}

function probe({ targetPath, attempt }: Transaction): AgentEffect {
  return { kind: "ProbeCandidate", targetPath, targetVersion: attempt.targetVersion };
}

function select(path: string): AgentEffect {
  return { kind: "SelectBinary", path };
}

function environmentFailure(reason: UpgradeReason, error: string): Failure {
  return { reason, failureClass: "environment", error };
}
