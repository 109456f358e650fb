/**
 * One record forevery state that the updater's machine has, and one event of every kind, for tests and tables.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { canonicalDigest, sha256Hex } from "../../contracts/core/digest.ts";
import { EMPTY_RECORD, type Failure, type Transaction, type UpdaterRecord } from "../../contracts/updater/journal.ts";
import { binaryPath, managedPaths } from "../../contracts/core/managed_paths.ts";
import { type AgentEvent, transition } from "../../updater/agent_upgrade/transitions.ts";

/** Paths of the samples. */
export const SAMPLE_PATHS = managedPaths("");

/** Time of the samples' first transition, in ms since the epoch. */
export const SAMPLE_START_MS = Date.parse("2026-06-01T12:00:00.000Z");

/**
 * An attempt.
 *
 * @param overrides Members that differ
 */
export function sampleAttempt(overrides: Partial<AgentUpgradeAttempt> = {}): AgentUpgradeAttempt {
  return {
    schema: 1,
    attemptId: "0b9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f",
    deviceId: "device-1",
    targetVersion: "2.0.0",
    arch: "x86_64",
    artifact: { url: "https://artifacts.example/fleet-agent", maxBytes: 1_000, sha256: "a".repeat(64) },
    ...overrides,
  };
}

/** A failure that is the binary's fault. */
export const VERSION_FAILURE: Failure = {
  reason: "NeverReady",
  failureClass: "version",
  error: "the agent was not ready in time",
};

/** A failure that is the environment's fault. */
export const ENVIRONMENT_FAILURE: Failure = {
  reason: "EnvironmentUnavailable",
  failureClass: "environment",
  error: "the agent exited with 75 before it was ready",
};

function transaction(overrides: Partial<Transaction>): UpdaterRecord {
  const attempt = sampleAttempt();
  const at = new Date(SAMPLE_START_MS).toISOString();
  return {
    transaction: {
      attempt,
      digest: canonicalDigest(attempt),
      phase: "preparing",
      step: "none",
      previousPath: binaryPath(SAMPLE_PATHS, "1.0.0"),
      targetPath: binaryPath(SAMPLE_PATHS, attempt.targetVersion),
      startedAt: at,
      updatedAt: at,
      transitions: [{ phase: "preparing", at }],
      ...overrides,
    },
    history: [],
  };
}

/** One record forevery state, by the name that tables show. */
export const SAMPLE_RECORDS: Readonly<Record<string, UpdaterRecord>> = {
  "no transaction": EMPTY_RECORD,
  "preparing": transaction({ phase: "preparing" }),
  "activating (stopping)": transaction({ phase: "activating", step: "stopping" }),
  "activating (starting)": transaction({ phase: "activating", step: "starting" }),
  "committed": transaction({ phase: "committed" }),
  "rolling-back": transaction({ phase: "rolling-back", finding: VERSION_FAILURE }),
  "failed": transaction({ phase: "failed", finding: VERSION_FAILURE }),
  "failed (restart)": transaction({ phase: "failed", step: "restart", finding: ENVIRONMENT_FAILURE }),
  "rollback-failed": transaction({ phase: "rollback-failed", finding: VERSION_FAILURE, detail: "it is not there" }),
};

/**
 * The record after one more attempt, by the real transitions. An artifact's digest is that of its version.
 *
 * @param from The selected version
 * @param to The target
 */
export function afterUpgrade(
  record: UpdaterRecord,
  from: string,
  to: string,
  end: "complete" | "failed" = "complete",
): UpdaterRecord {
  const artifact = { ...sampleAttempt().artifact, sha256: sha256Hex(to) };
  const attempt = sampleAttempt({ targetVersion: to, artifact });
  const paths = { previousPath: binaryPath(SAMPLE_PATHS, from), targetPath: binaryPath(SAMPLE_PATHS, to) };
  const rest: AgentEvent[] = end === "complete"
    ? [{ kind: "ProbePassed" }, { kind: "ServiceStopped" }, { kind: "ServiceStarted" }]
    : [{ kind: "ProbeFailed", failure: VERSION_FAILURE }];
  const events: AgentEvent[] = [
    { kind: "AttemptAccepted", attempt, digest: canonicalDigest(attempt), ...paths, alreadySelected: from === to },
    ...rest,
  ];
  return events.reduce((now, event) => transition(now, { ...event, atMs: SAMPLE_START_MS }).record, record);
}

const nextAttempt = sampleAttempt({ attemptId: "1b9c3d1e-6f5a-4b7c-8d9e-0a1b2c3d4e5f", targetVersion: "3.0.0" });
const accepted = {
  kind: "AttemptAccepted",
  attempt: nextAttempt,
  digest: canonicalDigest(nextAttempt),
  previousPath: binaryPath(SAMPLE_PATHS, "1.0.0"),
  targetPath: binaryPath(SAMPLE_PATHS, "3.0.0"),
} as const;

const replacement = {
  path: binaryPath(SAMPLE_PATHS, "1.0.0"),
  installedBy: {
    attempt: sampleAttempt(),
    digest: canonicalDigest(sampleAttempt()),
    targetPath: binaryPath(SAMPLE_PATHS, "2.0.0"),
  },
};

/** Events of one kind, by the name that tables show: where a field changes the answer there are two. */
const SAMPLES_BY_KIND: {
  readonly [K in AgentEvent["kind"]]: Readonly<Record<string, Extract<AgentEvent, { kind: K }>>>;
} = {
  AttemptAccepted: {
    "AttemptAccepted": { ...accepted, alreadySelected: false },
    "AttemptAccepted (already selected)": { ...accepted, alreadySelected: true },
  },
  CandidatePrepared: { "CandidatePrepared": { kind: "CandidatePrepared" } },
  PreparationFailed: { "PreparationFailed": { kind: "PreparationFailed", failure: ENVIRONMENT_FAILURE } },
  ProbePassed: { "ProbePassed": { kind: "ProbePassed" } },
  ProbeFailed: { "ProbeFailed": { kind: "ProbeFailed", failure: VERSION_FAILURE } },
  ServiceStopped: { "ServiceStopped": { kind: "ServiceStopped" } },
  StopFailed: { "StopFailed": { kind: "StopFailed", error: "a process is left" } },
  BinarySelected: { "BinarySelected": { kind: "BinarySelected" } },
  SelectionFailed: { "SelectionFailed": { kind: "SelectionFailed", error: "the disk is read-only" } },
  PreviousRestored: { "PreviousRestored": { kind: "PreviousRestored" } },
  RestoreFailed: { "RestoreFailed": { kind: "RestoreFailed", error: "it is not there" } },
  ServiceStarted: { "ServiceStarted": { kind: "ServiceStarted" } },
  StartFailed: {
    "StartFailed (version)": { kind: "StartFailed", failure: VERSION_FAILURE },
    "StartFailed (environment)": { kind: "StartFailed", failure: ENVIRONMENT_FAILURE },
  },
  JobInconclusive: { "JobInconclusive": { kind: "JobInconclusive", error: "the job was canceled" } },
  ServiceLeft: { "ServiceLeft": { kind: "ServiceLeft" } },
  JournalRefused: { "JournalRefused": { kind: "JournalRefused", error: "the file system is read-only" } },
  RetryDue: { "RetryDue": { kind: "RetryDue" } },
  RepairRequested: { "RepairRequested": { kind: "RepairRequested", path: binaryPath(SAMPLE_PATHS, "1.0.0") } },
  AgentAbandoned: { "AgentAbandoned": { kind: "AgentAbandoned", ...replacement } },
  AgentDamaged: { "AgentDamaged": { kind: "AgentDamaged", ...replacement } },
};

/** One event of every kind that changes the answer, by the name that tables show. */
export const SAMPLE_EVENTS: Readonly<Record<string, AgentEvent>> = Object.assign(
  {},
  ...Object.values(SAMPLES_BY_KIND),
);
