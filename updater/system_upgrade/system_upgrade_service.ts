/**
 * The service through which the rest of the updater runs system upgrades. It answers a request as soon as the attempt
 * is recorded on disk. It cannot wait for the end, because the attempt ends with a reboot.
 *
 * @module
 */
import type { DeviceHold } from "../../contracts/devices/device.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { bounded } from "../../contracts/core/formats.ts";
import { isUpgrading, statusOfRun } from "../../contracts/updater/ledger.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import {
  APT_FULL_UPGRADE_V1,
  type SystemUpgradeAttempt,
  type SystemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterRefusal } from "../../contracts/updater/updater_protocol.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import type { Mutex } from "../../lib/mutex.ts";
import { refuse } from "../machine/refusal.ts";
import { admitUpgrade } from "./admission.ts";
import { LedgerStore } from "./ledger_store.ts";
import { type SystemMachineOptions, SystemUpgradeMachine } from "./machine.ts";
import { GuardVerdicts, type VerdictReport } from "./guard_verdicts.ts";
import type { StepContext } from "./step_context.ts";
import type { BootFacts } from "./transitions.ts";

export type SystemUpgradeAnswer =
  | { readonly ok: true; readonly status: SystemUpgradeStatus }
  | { readonly ok: false; readonly refusal: UpdaterRefusal };

export interface SystemUpgrades {
  readonly capabilities: readonly string[];
  readonly active: boolean;
  /** The current or last system upgrade. */
  readonly status?: SystemUpgradeStatus | undefined;
  /** Why system upgrades are disabled until root repairs the device. */
  readonly ledgerProblem?: string | undefined;
  /** Reads what has become of settings and packages on trial. Call it before reading {@link status}. */
  readVerdicts(): Promise<VerdictReport>;
  /**
   * Starts a system upgrade attempt at most once. `document` is `attempt` before decoding. The attempt's digest is
   * computed from `document`, and so also covers fields that this updater does not know.
   */
  request(attempt: SystemUpgradeAttempt, document: unknown): Promise<SystemUpgradeAnswer>;
  /** Resumes the work that recovery found. Call it once the updater is READY. */
  proceed(): void;
  /** Preallocates any missing disk space for the ledger's writes, unless an upgrade is in progress. */
  refillReserve(): Promise<void>;
  /** Resolves when the work in progress has finished. */
  settled(): Promise<void>;
  /** Stops the state machine. A package change keeps running in its own transient unit. */
  stop(): Promise<void>;
}

interface ServiceOptions extends SystemMachineOptions {
  readonly deviceId: string | undefined;
  /**
   * The lock that system upgrades share with agent upgrades. It is held from the decision to accept an upgrade until
   * that upgrade is recorded on disk.
   */
  readonly lock: Mutex;
  readonly agentSide: () => { readonly active: boolean; readonly quarantined: boolean };
  readonly isRebooting?: () => boolean;
  readonly readHold?: () => Promise<DeviceHold | undefined>;
  /** Absent on a system that has no guard. */
  readonly verdicts?: GuardVerdicts | undefined;
}

export class SystemUpgradeService implements SystemUpgrades {
  readonly capabilities = [APT_FULL_UPGRADE_V1];
  readonly #options: ServiceOptions;
  readonly #machine: SystemUpgradeMachine;
  #proceed = () => {};

  constructor(options: ServiceOptions) {
    this.#options = options;
    this.#machine = new SystemUpgradeMachine(options);
  }

  get active(): boolean {
    return isUpgrading(this.#machine.record);
  }

  get status(): SystemUpgradeStatus | undefined {
    const { run } = this.#machine.record;
    return run === null ? undefined : this.#withVerdict(statusOfRun(run));
  }

  #withVerdict(status: SystemUpgradeStatus): SystemUpgradeStatus {
    return this.#options.verdicts?.correct(status, this.#machine.record) ?? status;
  }

  async readVerdicts(): Promise<VerdictReport> {
    const { verdicts } = this.#options;
    await verdicts?.refresh(this.#machine.record);
    return verdicts?.report(this.#machine.record) ?? {};
  }

  request(attempt: SystemUpgradeAttempt, document: unknown): Promise<SystemUpgradeAnswer> {
    const { agentSide, clock, deviceId, store, lock, verdicts } = this.#options;
    return lock.runExclusive(async () => {
      const hold = await this.#options.readHold?.();
      await verdicts?.refresh(this.#machine.record);
      const digest = canonicalDigest(document);
      const { active, quarantined } = agentSide();
      const decision = admitUpgrade(this.#machine.record, attempt, digest, {
        deviceId,
        nowMs: clock.nowMs(),
        agentUpgradeActive: active,
        rebootActive: this.#options.isRebooting?.(),
        trialUnderWay: verdicts?.isTrialUnderWay,
        quarantined,
        reserveComplete: store.reserveComplete,
        stopping: this.#machine.stopping,
        hold,
      });
      if (decision.kind === "refuse") return { ok: false, refusal: decision.refusal };
      if (decision.kind === "answer") return { ok: true, status: this.#withVerdict(decision.status) };
      return await this.#begin(attempt, digest);
    });
  }

  async #begin(attempt: SystemUpgradeAttempt, digest: string): Promise<SystemUpgradeAnswer> {
    const { boot, log, onFatal } = this.#options;
    try {
      await this.#machine.dispatch({ kind: "AttemptAccepted", attempt, digest, ...boot });
    } catch (error) {
      if (isFleetError(error) && error.retry === "fatal") {
        // After a fatal write error, the attempt may or may not be on disk. Only a restart of the updater can find out.
        onFatal(error);
        throw error;
      }
      log.error("system upgrade not started", { attemptId: attempt.attemptId, error: errorText(error) });
      const message = `the attempt was not started: ${errorText(error)}`;
      return { ok: false, refusal: refuse("E_INTERNAL", message, "environment") };
    }
    const { status } = this;
    if (status?.attemptId === attempt.attemptId) return { ok: true, status };
    return { ok: false, refusal: refuse("E_INTERNAL", "the attempt was not started", "internal") };
  }

  async recover(): Promise<void> {
    await this.refillReserve();
    this.#proceed = await this.#machine.recover();
    await this.readVerdicts();
  }

  proceed(): void {
    this.#proceed();
  }

  async refillReserve(): Promise<void> {
    if (!this.active) await this.#options.store.refillReserve();
  }

  settled(): Promise<void> {
    return this.#machine.settled();
  }

  stop(): Promise<void> {
    return this.#machine.stop();
  }
}

/** Returns a stand-in for the system upgrade service, which reports no capabilities and refuses every request. */
function disabledSystemUpgrades(refusal: UpdaterRefusal, ledgerProblem?: string): SystemUpgrades {
  const doNothing = () => Promise.resolve();
  return {
    capabilities: [],
    active: false,
    ledgerProblem,
    readVerdicts: () => Promise.resolve({}),
    request: () => Promise.resolve({ ok: false, refusal }),
    proceed: () => {},
    refillReserve: doNothing,
    settled: doNothing,
    stop: doNothing,
  };
}

export const NO_SYSTEM_UPGRADES: SystemUpgrades = disabledSystemUpgrades(
  refuse("E_UNSUPPORTED_OPERATION", "system upgrades need apt, systemd and an updater that runs as root"),
);

interface OpenOptions extends Omit<ServiceOptions, "record" | "store" | "context" | "boot" | "verdicts"> {
  readonly clock: Pick<Clock, "nowMs" | "monotonicMs">;
  readonly fs: FileSystem;
  readonly paths: ManagedPaths;
  /** The adapters that the upgrade's steps use. Null on a device that cannot run apt. */
  readonly context: StepContext | null;
  /** Identifies the current boot. Null if the system has no boot id. */
  readonly boot: BootFacts | null;
}

/**
 * Opens the ledger (the record of system upgrades), and recovers any interrupted run. A corrupt or unwritable ledger
 * disables only system upgrades, because it must not leave the device without its agent.
 */
export async function openSystemUpgrades(options: OpenOptions): Promise<SystemUpgrades> {
  const { fs, paths, log, context, boot } = options;
  if (context === null || boot === null) return NO_SYSTEM_UPGRADES;
  try {
    const ledger = await LedgerStore.open(fs, paths);
    const { settings, trial } = context;
    const verdicts = (settings ?? trial) && await GuardVerdicts.open({ ...options, settings, trial });
    const service = new SystemUpgradeService({ ...options, ...ledger, context, boot, verdicts });
    await service.recover();
    return service;
  } catch (error) {
    // Even a failed fsync, which is fatal elsewhere, only disables system upgrades here. A restarted updater would find
    // the same faulty disk, and the agent might be down meanwhile.
    if (!isFleetError(error)) throw error;
    const isCorrupt = error.code === "E_LEDGER_CORRUPT";
    const problem = bounded(isCorrupt ? error.message : `Cannot use the ledger: ${errorText(error)}`);
    const next = isCorrupt
      ? "run `fleet-updater repair` as root; see docs/troubleshooting/repair.md, LedgerCorrupt"
      : "restart the updater to try again";
    const message = isCorrupt ? "ledger corrupt: no system upgrades" : "ledger unusable: no system upgrades";
    log.error(message, { ledger: paths.ledger, error: problem, next });
    return disabledSystemUpgrades(
      refuse(isCorrupt ? "E_LEDGER_CORRUPT" : "E_INTERNAL", problem, "environment"),
      problem,
    );
  }
}
