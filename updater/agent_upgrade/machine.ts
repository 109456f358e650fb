/**
 * The state machine for agent upgrades. It writes each step to the journal on disk, and then carries the step out.
 *
 * There is one exception: a rollback proceeds even if the journal cannot be written. The device has no agent until the
 * rollback ends, and recovery would also roll back from the record left on disk.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import {
  differsOnlyInDetail,
  type Failure,
  isActive,
  isQuarantined,
  publicPhase,
  statusOf,
  type UpdaterRecord,
} from "../../contracts/updater/journal.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { reasonOfCode } from "../../contracts/releases/upgrade_reasons.ts";
import { Backoff } from "../../lib/async.ts";
import { loweredBound } from "../../lib/config/bounds.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import { selectLink } from "../../lib/durable/replace_file.ts";
import type { Fetcher } from "../../lib/fetch/fetcher.ts";
import type { Logger } from "../../lib/log.ts";
import { ROLLBACK_RETRY_MAX_MS, ROLLBACK_RETRY_MIN_MS, type UpdaterBounds } from "../config.ts";
import { DurableMachine, type MachineOptions } from "../machine/durable_machine.ts";
import type { ServiceManager } from "../services/service_manager.ts";
import { prepareCandidate } from "./candidate.ts";
import type { JournalStore } from "./journal_store.ts";
import type { Prober } from "./probe.ts";
import { deleteSurplusAgents } from "./retention.ts";
import { type AgentEffect, type AgentEvent, recover, transition } from "./transitions.ts";
import { judgeStart, judgeStop } from "./verdict.ts";

const WITHDRAWN: Failure = {
  reason: "Withdrawn",
  failureClass: "policy",
  error: "the attempt was withdrawn during its download",
};

interface EffectContext {
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  readonly fetcher: Fetcher;
  readonly prober: Prober;
  readonly services: ServiceManager;
  readonly clock: Clock;
  readonly log: Logger;
  readonly bootId?: string | undefined;
  readonly bounds?: UpdaterBounds;
}

interface AgentMachineOptions extends MachineOptions<UpdaterRecord> {
  readonly store: JournalStore;
  readonly context: EffectContext;
}

export class AgentUpgradeMachine extends DurableMachine<UpdaterRecord, AgentEvent, AgentEffect> {
  protected override readonly transition = transition;
  readonly #store: JournalStore;
  readonly #context: EffectContext;
  readonly #backoff: Backoff;
  /** Bytes downloaded so far for the current candidate binary. */
  #downloadedBytes = 0;
  /** Aborts the latest download when the request for that agent upgrade is withdrawn. */
  #withdrawal = new AbortController();

  constructor(options: AgentMachineOptions) {
    const { clock, bounds } = options.context;
    super(options, clock);
    this.#store = options.store;
    this.#context = options.context;
    this.#backoff = new Backoff(clock, {
      minMs: loweredBound(ROLLBACK_RETRY_MIN_MS, bounds?.rollbackRetryMinMs),
      maxMs: loweredBound(ROLLBACK_RETRY_MAX_MS, bounds?.rollbackRetryMaxMs),
    });
  }

  /**
   * Restores the agent symlink after an interrupted upgrade. This must finish before the updater is READY.
   *
   * @returns a function that restarts the agent. Call it after READY, because a starting agent queries the updater.
   */
  recover(): Promise<() => void> {
    return this.resume(recover(this.record, this.#context.clock.nowMs()), ({ kind }) => kind === "RestorePrevious");
  }

  /**
   * Abandons any work in progress and switches to another agent binary. Returns false if the current state does not
   * allow a repair.
   */
  repair(
    event: Extract<AgentEvent, { kind: "RepairRequested" | "AgentAbandoned" | "AgentDamaged" }>,
  ): Promise<boolean> {
    return this.preempt(event, () => {
      this.#backoff.reset();
      // Stop the service to interrupt a start that is waiting for READY. Otherwise the repair would wait for its
      // timeout.
      return this.#context.services.stop();
    });
  }

  /**
   * Fails an agent upgrade that is still downloading, and keeps the partial file. Later steps are short, and are left
   * to finish.
   */
  withdraw(attemptId: string): void {
    if (this.record.transaction?.attempt.attemptId === attemptId) this.#withdrawal.abort();
  }

  /** Waits until no agent upgrade is in progress, the signal aborts or the state machine stops. */
  idle(signal: AbortSignal): Promise<void> {
    return this.until((record) => !isActive(record), signal);
  }

  /** Detects a disk that has gone read-only, and brings the journal up to date once it is writable again. */
  async checkJournal(): Promise<void> {
    const store = this.#store;
    try {
      if (store.problem === undefined) await store.checkWritable();
      else await this.betweenCommits(() => store.store(this.record, { spare: true }));
    } catch (error) {
      if (!isFleetError(error)) throw error;
    }
    const { log } = this.#context;
    if (store.problem === undefined) log.state("journal", "the journal is writable", {}, "debug");
    else log.state("journal", "upgrades are blocked until the journal is writable", { error: store.problem }, "error");
  }

  /**
   * Deletes old agent binaries if they take too much space. Does nothing during an upgrade or while a failed rollback
   * awaits repair, because a rollback or a repair might need one of them.
   */
  deleteOldAgents(): Promise<void> {
    return this.betweenCommits(async () => {
      if (isActive(this.record) || isQuarantined(this.record)) return;
      // Delete nothing after a failed write: the journal on disk might still refer to binaries that the record in
      // memory no longer names.
      if (this.#store.problem !== undefined) return;
      try {
        await deleteSurplusAgents(this.#context, this.record);
      } catch (error) {
        if (!isFleetError(error)) throw error;
        this.#context.log.warn("cannot delete old agents", { error: errorText(error) });
      }
    });
  }

  protected override async persist(next: UpdaterRecord): Promise<void> {
    // During an outage, each retry can change the journal's error text and nothing else. On a full disk, `spare` skips
    // such writes, so that preallocated files remain to record the end of the outage.
    const spare = differsOnlyInDetail(this.record, next);
    try {
      await this.#store.store(next, { spare });
    } catch (error) {
      const mayProceed = spare || isRollback(next);
      if (!mayProceed || !isFleetError(error)) throw error;
      this.#context.log.state("unjournaled", "continuing without the journal", { error: this.#store.problem }, "error");
    }
  }

  protected override onPersistError(error: unknown): AgentEvent {
    if (!isFleetError(error)) throw error;
    return { kind: "JournalRefused", error: this.#store.problem ?? errorText(error) };
  }

  protected override onChange({ transaction: previous }: UpdaterRecord, event?: AgentEvent): void {
    if (this.record.transaction === null) return;
    const { phase, attemptId, targetVersion, reason, error } = statusOf(this.record.transaction);
    if (previous !== null && publicPhase(previous) === phase) return;
    this.#backoff.reset();
    const fields = defined({ phase, attemptId, targetVersion, event: event?.kind, reason, error });
    this.#context.log.info("upgrade phase", fields);
  }

  protected override async execute(effect: AgentEffect, signal: AbortSignal): Promise<AgentEvent> {
    const { prober, services, log, bootId } = this.#context;
    log.debug("effect", { effect: effect.kind });
    switch (effect.kind) {
      case "PrepareCandidate":
        return await this.#prepare(effect.attempt, effect.targetPath, signal);
      case "ProbeCandidate": {
        const outcome = await prober.probe(effect.targetPath, effect.targetVersion, signal);
        if (outcome.kind === "passed") return { kind: "ProbePassed", downloadedBytes: this.#downloadedBytes };
        const { kind: _, ...failure } = outcome;
        return { kind: "ProbeFailed", failure, downloadedBytes: this.#downloadedBytes };
      }
      case "StopService":
        return judgeStop(await services.stop());
      case "SelectBinary": {
        const error = await this.#select(effect.path);
        return error === undefined ? { kind: "BinarySelected" } : { kind: "SelectionFailed", error };
      }
      case "RestorePrevious": {
        const error = await this.#select(effect.path);
        return error === undefined ? { kind: "PreviousRestored" } : { kind: "RestoreFailed", error };
      }
      case "StartService": {
        const event = judgeStart(await services.start(), services.unit);
        return event.kind === "ServiceStarted" ? { ...event, bootId } : event;
      }
      case "LeaveService":
        await services.leaveRunning();
        return { kind: "ServiceLeft" };
      case "Wait":
        await this.#backoff.pause(signal);
        return { kind: "RetryDue" };
    }
  }

  async #prepare(attempt: AgentUpgradeAttempt, targetPath: string, signal: AbortSignal): Promise<AgentEvent> {
    const { log } = this.#context;
    this.#downloadedBytes = 0;
    this.#withdrawal = new AbortController();
    const withdrawn = this.#withdrawal.signal;
    const ended = AbortSignal.any([signal, withdrawn]);
    try {
      const prepared = await prepareCandidate(this.#context, attempt, targetPath, ended, {
        runningPath: this.record.transaction?.previousPath,
        onReceived: (sizeBytes) => this.#downloadedBytes += sizeBytes,
        onFallback: (why) => log.info("downloading the whole artifact", { why }),
      });
      log.info("candidate prepared", { ...prepared, downloadedBytes: this.#downloadedBytes, targetPath });
      withdrawn.throwIfAborted();
      return { kind: "CandidatePrepared" };
    } catch (error) {
      const failure = withdrawn.aborted ? WITHDRAWN : failureOf(error);
      return { kind: "PreparationFailed", failure, downloadedBytes: this.#downloadedBytes };
    }
  }

  /** Points the symlink at a binary. Returns an error message if that fails. */
  async #select(path: string): Promise<string | undefined> {
    const { fs, paths: { agentLink }, log } = this.#context;
    try {
      if ((await fs.stat(path))?.kind !== "file") return `${path} does not exist`;
      await selectLink(fs, agentLink, path);
    } catch (error) {
      const problem = bounded(errorText(error));
      // A disk that went read-only may refuse to sync a symlink that already selects the right binary.
      const isSelected = isFleetError(error, "E_FSYNC") && await fs.readLink(agentLink).catch(() => null) === path;
      if (!isSelected) return problem;
      log.warn("the link may revert after a power cut", { link: agentLink, error: problem });
    }
    return undefined;
  }
}

function failureOf(error: unknown): Failure {
  if (!isFleetError(error)) return { reason: "Internal", failureClass: "internal", error: errorText(error) };
  return { reason: reasonOfCode(error.code), failureClass: error.failureClass, error: errorText(error) };
}

function isRollback({ transaction }: UpdaterRecord): boolean {
  const phase = transaction?.phase;
  return phase === "rolling-back" || phase === "failed" || phase === "rollback-failed";
}
