/**
 * The journal of agent upgrades: the current or last transaction, and the outcomes of earlier ones. It is the whole
 * state; recovery infers nothing from the file system.
 *
 * @module
 */
import {
  AGENT_UPGRADE_SCHEMA,
  type AgentUpgradeAttempt,
  agentUpgradeAttempt,
  type AgentUpgradeStatus,
  isTerminalPhase,
  type PhaseTransition,
  phaseTransition,
  type PostMortem,
  postMortem,
  type UpgradePhase,
} from "../releases/agent_upgrade.ts";
import { decodeError, type Decoder, integer, list, nullable, object, oneOf, optional } from "../core/codec.ts";
import { defined } from "../core/defined.ts";
import { FAILURE_CLASSES, type FailureClass } from "../core/errors.ts";
import { absolutePath, detail, instant, reason, sha256Hex, shortText } from "../core/formats.ts";
import { TRANSITIONS_MAX } from "../core/limits.ts";
import { binaryPath, type ManagedPaths, managedPaths, versionOfBinary } from "../core/managed_paths.ts";
import {
  type AttemptOutcome,
  attemptOutcome,
  DURABLE_PHASES,
  type DurablePhase,
  type TransactionView,
} from "./updater_protocol.ts";
import type { UpgradeReason } from "../releases/upgrade_reasons.ts";

/** Maximum size of the journal, in bytes. The updater neither writes nor reads a larger one. */
export const JOURNAL_MAX_BYTES = 65_536;
/**
 * How many outcomes of agent upgrades the journal remembers, so that an old upgrade attempt that is sent again does not
 * run again.
 */
export const JOURNAL_HISTORY_MAX = 64;

/** Version of the journal's body. A reader refuses a newer one. */
export const RECORD_SCHEMA = 1;

/**
 * Steps within a phase. `stopping` and `starting` belong to `activating`. `restart` belongs to `failed`: preparation
 * was interrupted and the previous agent has yet to be started.
 */
const STEPS = ["none", "stopping", "starting", "restart"] as const;

export type Step = (typeof STEPS)[number];

/** Why an agent upgrade failed. */
export interface Failure<Reason extends string = UpgradeReason> {
  readonly reason: Reason;
  readonly failureClass: FailureClass;
  readonly error: string;
  readonly postMortem?: PostMortem;
}

export interface Transaction {
  readonly attempt: AgentUpgradeAttempt;
  /** SHA-256 over the canonical JSON of `attempt`, as the updater received it. */
  readonly digest: string;
  readonly phase: DurablePhase;
  readonly step: Step;
  /** Exact path that a rollback restores. */
  readonly previousPath: string;
  readonly targetPath: string;
  readonly startedAt: string;
  readonly updatedAt: string;
  readonly transitions: readonly PhaseTransition[];
  /**
   * The first failure, which a failed rollback does not overwrite. Its reason can be any string, because another
   * release of the updater may have written it.
   */
  readonly finding?: Failure<string>;
  /** What the transaction waits for, or why its rollback failed. */
  readonly detail?: string;
  readonly downloadedBytes?: number;
  readonly bootId?: string;
  readonly invocationId?: string;
}

/** An agent that an upgrade has committed, and the agent that it replaced. */
export interface Commit {
  readonly path: string;
  readonly sha256: string;
  /** The replaced agent. It has a digest only if an upgrade installed it too. */
  readonly previous?: { readonly path: string; readonly sha256?: string };
}

export interface UpdaterRecord {
  readonly transaction: Transaction | null;
  /**
   * The last upgrade that was committed before `transaction`. An older updater ignores this field, and drops it when it
   * writes.
   */
  readonly earlierCommit?: Commit;
  /** The outcomes of finished attempts, oldest first. */
  readonly history: readonly AttemptOutcome[];
}

/** The journal's content on a device that has never upgraded its agent, and so has no journal file. */
export const EMPTY_RECORD: UpdaterRecord = { transaction: null, history: [] };

const failureShape = object({
  reason,
  failureClass: oneOf(FAILURE_CLASSES),
  error: detail,
  postMortem: optional(postMortem),
});

const transactionShape = object({
  attempt: agentUpgradeAttempt,
  digest: sha256Hex,
  phase: oneOf(DURABLE_PHASES),
  step: oneOf(STEPS),
  previousPath: absolutePath,
  targetPath: absolutePath,
  startedAt: instant,
  updatedAt: instant,
  transitions: list(phaseTransition, TRANSITIONS_MAX),
  finding: optional(failureShape),
  detail: optional(detail),
  downloadedBytes: optional(integer(0)),
  bootId: optional(shortText),
  invocationId: optional(shortText),
});

const commitShape = object({
  path: absolutePath,
  sha256: sha256Hex,
  previous: optional(object({ path: absolutePath, sha256: optional(sha256Hex) })),
});

const recordShape = object({
  transaction: nullable(transactionShape),
  earlierCommit: optional(commitShape),
  history: list(attemptOutcome, JOURNAL_HISTORY_MAX),
});

function stepFits(phase: DurablePhase, step: Step): boolean {
  if (phase === "activating") return step === "stopping" || step === "starting";
  if (phase === "failed") return step === "none" || step === "restart";
  return step === "none";
}

/**
 * Decodes the journal's content and checks its invariants, so that the updater never follows a path it does not manage.
 */
export function recordDecoder(paths: Pick<ManagedPaths, "binariesDirectory">): Decoder<UpdaterRecord> {
  return (value, path) => {
    const record = recordShape(value, path);
    const { earlierCommit, transaction } = record;
    for (const agent of [earlierCommit, earlierCommit?.previous]) {
      if (agent !== undefined) versionOfBinary(paths, agent.path);
    }
    if (transaction === null) return record;
    versionOfBinary(paths, transaction.previousPath);
    if (transaction.targetPath !== binaryPath(paths, transaction.attempt.targetVersion)) {
      throw decodeError("transaction.targetPath", "is not the managed path of the target version");
    }
    if (!stepFits(transaction.phase, transaction.step)) {
      throw decodeError("transaction.step", `is ${transaction.step}, which ${transaction.phase} does not have`);
    }
    return record;
  };
}

/**
 * Decodes the journal's content like {@link recordDecoder}, but takes the updater's root directory from the journal's
 * own target path. It is for a reader that does not know the root, because it has a copy of the file, or a device's
 * disk mounted elsewhere.
 */
export const recordOfAnyRoot: Decoder<UpdaterRecord> = (value, path) => {
  const targetPath = recordShape(value, path).transaction?.targetPath ?? "";
  const rootLength = Math.max(0, targetPath.lastIndexOf(managedPaths().binariesDirectory));
  return recordDecoder(managedPaths(targetPath.slice(0, rootLength)))(value, path);
};

/**
 * Returns the phase that an agent upgrade's status shows. A rollback is not over until the previous agent has started.
 */
export function publicPhase({ phase, step }: Pick<Transaction, "phase" | "step">): UpgradePhase {
  switch (phase) {
    case "preparing":
      return "preparing";
    case "activating":
      return step === "stopping" ? "stopping" : "starting";
    case "committed":
      return "complete";
    case "rolling-back":
      return "rolling-back";
    case "failed":
      return step === "restart" ? "rolling-back" : "failed";
    case "rollback-failed":
      return "rollback-failed";
  }
}

/** Whether an agent upgrade is in progress, so that the next one must wait. */
export function isActive({ transaction }: UpdaterRecord): boolean {
  return transaction !== null && !isTerminalPhase(publicPhase(transaction));
}

/** Whether a rollback has failed, so that the device refuses every upgrade attempt until root repairs it. */
export function isQuarantined({ transaction }: UpdaterRecord): boolean {
  return transaction?.phase === "rollback-failed";
}

/** The last upgrade that was committed. A later attempt that fails does not change it. */
export function lastCommit({ earlierCommit, transaction }: UpdaterRecord): Commit | undefined {
  if (transaction?.phase !== "committed") return earlierCommit;
  const { attempt: { artifact: { sha256 } }, previousPath, targetPath: path } = transaction;
  // An upgrade to the agent that was already running has replaced nothing, so keep the earlier commit's `previous`.
  if (previousPath === path) {
    return defined({ path, sha256, previous: earlierCommit?.path === path ? earlierCommit.previous : undefined });
  }
  const known = [earlierCommit, earlierCommit?.previous].find((agent) => agent?.path === previousPath);
  return { path, sha256, previous: defined({ path: previousPath, sha256: known?.sha256 }) };
}

/** Whether the switch to the new agent, or its rollback, is being retried. It may never finish unless root steps in. */
export function isRetrying({ phase, detail }: AgentUpgradeStatus): boolean {
  return detail !== undefined && (phase === "stopping" || phase === "starting" || phase === "rolling-back");
}

/** Whether two versions of the journal differ only in fields that recovery does not read. */
export function differsOnlyInDetail(before: UpdaterRecord, after: UpdaterRecord): boolean {
  const [was, is] = [before.transaction, after.transaction];
  if (was === null || is === null || before.history !== after.history) return false;
  const names = Object.keys({ ...was, ...is }) as (keyof Transaction)[];
  return names.every((name) => name === "detail" || name === "updatedAt" || was[name] === is[name]);
}

/** Returns the public status of an agent upgrade. `journalUnit` is the agent's unit in journald, if it has one. */
export function statusOf(now: Transaction, journalUnit?: string): AgentUpgradeStatus {
  const { attempt, finding: failure } = now;
  return defined({
    schema: AGENT_UPGRADE_SCHEMA,
    attemptId: attempt.attemptId,
    deviceId: attempt.deviceId,
    attemptDigest: now.digest,
    targetVersion: attempt.targetVersion,
    artifactSha256: attempt.artifact.sha256,
    phase: publicPhase(now),
    startedAt: now.startedAt,
    updatedAt: now.updatedAt,
    transitions: now.transitions.slice(),
    journalUnit,
    releaseIdentity: attempt.releaseIdentity,
    reason: failure?.reason,
    failureClass: failure?.failureClass,
    error: failure?.error,
    postMortem: failure?.postMortem,
    detail: now.detail,
    downloadedBytes: now.downloadedBytes,
    bootId: now.bootId,
    invocationId: now.invocationId,
  });
}

/** Returns the part of an upgrade transaction that the updater's socket and the library expose. */
export function viewOf(now: Transaction, journalUnit?: string): TransactionView {
  return {
    phase: now.phase,
    attemptId: now.attempt.attemptId,
    attemptDigest: now.digest,
    targetVersion: now.attempt.targetVersion,
    targetPath: now.targetPath,
    previousPath: now.previousPath,
    status: statusOf(now, journalUnit),
  };
}
