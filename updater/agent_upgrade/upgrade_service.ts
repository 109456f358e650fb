/**
 * Handles the requests on the updater's socket: reports the state, admits an agent upgrade and waits for its outcome,
 * and passes system upgrades and reboots on.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/releases/agent_upgrade.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { DeviceHold } from "../../contracts/devices/device.ts";
import { canonicalDigest } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { isActive, isQuarantined, type UpdaterRecord, viewOf } from "../../contracts/updater/journal.ts";
import type { Inventory } from "../../contracts/devices/inventory.ts";
import { binaryPath, type ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { RELEASE_NUMBER } from "../../contracts/core/release_number.ts";
import type { SystemUpgradeAttempt } from "../../contracts/updater/system_upgrade.ts";
import {
  type AttemptOutcome,
  LONG_STOPS_V1,
  type UpdaterResponse,
  type UpdaterState,
} from "../../contracts/updater/updater_protocol.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import type { Mutex } from "../../lib/mutex.ts";
import {
  type Availability,
  refuse,
  type Refused,
  refuseForGood,
  refuseForNow,
  refuseIfUnavailable,
  uuidReused,
  wrongDevice,
} from "../machine/refusal.ts";
import type { RebootService } from "../reboot/reboot_service.ts";
import type { UpdaterHandlers } from "../socket/server.ts";
import type { SystemUpgrades } from "../system_upgrade/system_upgrade_service.ts";
import { installedDigest, selectedBinary } from "./binaries.ts";
import type { JournalStore } from "./journal_store.ts";
import { LinkLog } from "./link_log.ts";
import type { AgentUpgradeMachine } from "./machine.ts";

interface UpgradeServiceOptions {
  readonly machine: AgentUpgradeMachine;
  readonly journal: Pick<JournalStore, "reserveComplete" | "problem">;
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  readonly log: Logger;
  readonly deviceId: string | undefined;
  readonly arch: string;
  /** URL schemes that the updater can fetch. */
  readonly schemes: readonly string[];
  readonly updaterVersion: string;
  readonly journalUnit?: string | undefined;
  readonly bootId?: string | undefined;
  /**
   * The lock that agent upgrades share with system upgrades. It is held from the decision to accept an attempt until
   * the attempt is recorded on disk.
   */
  readonly lock: Mutex;
  readonly systemUpgrades: SystemUpgrades;
  readonly reboots?: RebootService;
  readonly readPackageProblem?: () => Promise<string | undefined>;
  readonly readInventory?: (() => Inventory) | undefined;
  readonly readHold?: () => Promise<DeviceHold | undefined>;
}

export class UpgradeService implements UpdaterHandlers {
  readonly #options: UpgradeServiceOptions;
  readonly #linkLog: LinkLog;

  constructor(options: UpgradeServiceOptions) {
    this.#options = options;
    this.#linkLog = new LinkLog(options.log);
  }

  async status(): Promise<UpdaterState> {
    const { fs, paths, machine, journal, lock, updaterVersion, schemes, systemUpgrades, journalUnit } = this.#options;
    // Resolve the agent symlink on each request, so that the status shows at once when root has fixed it.
    const selection = await selectedBinary(fs, paths);
    this.#linkLog.logSelection(selection, machine.record);
    const hold = await this.#options.readHold?.();
    const packageProblem = await this.#options.readPackageProblem?.();
    const verdicts = await systemUpgrades.readVerdicts();
    const { reboots } = this.#options;
    const capabilities = [...schemes, ...systemUpgrades.capabilities, ...reboots?.capabilities ?? [], LONG_STOPS_V1];
    const state = updaterStateOf(machine.record, { updaterVersion, capabilities, journalUnit });
    return defined({
      ...state,
      busy: state.busy || lock.locked || systemUpgrades.active || reboots?.active === true,
      systemUpgrade: systemUpgrades.status,
      reboot: reboots?.state,
      ledgerProblem: systemUpgrades.ledgerProblem,
      linkProblem: selection.problem,
      journalProblem: journal.problem,
      packageProblem,
      ...verdicts,
      hold,
      inventory: this.#options.readInventory?.(),
    });
  }

  async upgrade(
    attempt: AgentUpgradeAttempt,
    document: unknown,
    signal: AbortSignal,
    agentVersion?: string,
  ): Promise<UpdaterResponse> {
    const { machine, journal, lock, deviceId, arch, schemes, systemUpgrades } = this.#options;
    const digest = canonicalDigest(document);
    const admission = await lock.runExclusive(async () => {
      const hold = await this.#options.readHold?.();
      const decision = admit(machine.record, attempt, digest, {
        deviceId,
        arch,
        schemes,
        reserveComplete: journal.reserveComplete,
        systemUpgradeActive: systemUpgrades.active,
        rebootActive: this.#options.reboots?.active,
        stopping: machine.stopping,
        hold,
      });
      return decision.kind === "admit" ? await this.#begin(attempt, digest, signal, agentVersion) : decision;
    });
    if (admission.kind === "refuse") return { ok: false, error: admission.refusal };
    if (admission.kind === "answer") return { ok: true, state: await this.status(), outcome: admission.outcome };
    await machine.idle(signal);
    const outcome = outcomeOf(machine.record, attempt.attemptId);
    if (outcome !== undefined) return { ok: true, state: await this.status(), outcome };
    const message = `attempt ${attempt.attemptId} is still in progress; check the status`;
    return { ok: false, error: refuse("E_STOPPING", message, "environment") };
  }

  withdraw(attemptId: string): void {
    this.#options.machine.withdraw(attemptId);
  }

  async systemUpgrade(attempt: SystemUpgradeAttempt, document: unknown): Promise<UpdaterResponse> {
    const answer = await this.#options.systemUpgrades.request(attempt, document);
    if (!answer.ok) return { ok: false, error: answer.refusal };
    return { ok: true, state: await this.status(), systemUpgrade: answer.status };
  }

  /** Checks the agent's symlink and binaries on disk, and then starts the upgrade. */
  async #begin(
    attempt: AgentUpgradeAttempt,
    digest: string,
    signal: AbortSignal,
    agentVersion: string | undefined,
  ): Promise<Admission> {
    const { machine, journal, log, bootId } = this.#options;
    try {
      const plan = await this.#planSwitch(attempt, signal, agentVersion);
      if ("refusal" in plan) return plan;
      await machine.dispatch({ kind: "AttemptAccepted", attempt, digest, ...plan, bootId });
      return { kind: "attach" };
    } catch (error) {
      log.error("attempt not started", { attemptId: attempt.attemptId, error: errorText(error) });
      return refuseForNow("E_INTERNAL", `the attempt was not started: ${journal.problem ?? errorText(error)}`);
    }
  }

  async #planSwitch(
    { targetVersion, artifact }: AgentUpgradeAttempt,
    signal: AbortSignal,
    agentVersion: string | undefined,
  ): Promise<{ previousPath: string; targetPath: string; alreadySelected: boolean } | Refused> {
    const { fs, paths } = this.#options;
    const { path, problem } = await selectedBinary(fs, paths);
    if (problem !== undefined) {
      // Retrying does not help: only root can fix the symlink.
      return { kind: "refuse", refusal: { ...refuse("E_LINK_UNUSABLE", problem, "environment"), retryable: false } };
    }
    const targetPath = binaryPath(paths, targetVersion);
    if (path !== targetPath) return { previousPath: path, targetPath, alreadySelected: false };
    if ((await installedDigest(fs, targetPath, signal))?.sha256 !== artifact.sha256) {
      const message = `version ${targetVersion} is selected with different bytes: a binary in use is never replaced`;
      return refuseForGood("E_VERSION_SELECTED", message, "targetVersion");
    }
    if (agentVersion === targetVersion) return { previousPath: targetPath, targetPath, alreadySelected: true };
    // The symlink already points at the target version, but was changed while another agent was running. Upgrade as
    // usual. The rollback target is the running agent's binary, if that is still installed.
    const running = binaryPath(paths, agentVersion ?? targetVersion);
    const isInstalled = (await fs.stat(running))?.kind === "file";
    return { previousPath: isInstalled ? running : targetPath, targetPath, alreadySelected: false };
  }
}

export type AdmissionFacts =
  & Pick<UpgradeServiceOptions, "deviceId" | "arch" | "schemes">
  & Pick<Availability, "stopping" | "hold" | "systemUpgradeActive" | "rebootActive" | "reserveComplete">;

type Admission =
  | { readonly kind: "admit" }
  /** The requested upgrade is already in progress, so wait for its outcome. */
  | { readonly kind: "attach" }
  /** The requested upgrade attempt has already ended, so answer with its outcome. It never runs again. */
  | { readonly kind: "answer"; readonly outcome: AttemptOutcome }
  | Refused;

/** Decides whether an agent upgrade attempt may start. Pure. Permanent refusals come before temporary ones. */
export function admit(
  record: UpdaterRecord,
  attempt: AgentUpgradeAttempt,
  digest: string,
  facts: AdmissionFacts,
): Admission {
  const { attemptId, deviceId, arch, artifact: { url } } = attempt;
  const { transaction } = record;
  const outcome = outcomeOf(record, attemptId);
  const knownDigest = transaction?.attempt.attemptId === attemptId ? transaction.digest : outcome?.attemptDigest;
  if (knownDigest === digest) return outcome === undefined ? { kind: "attach" } : { kind: "answer", outcome };
  if (knownDigest !== undefined) return uuidReused(attemptId);
  if (facts.deviceId !== undefined && deviceId !== facts.deviceId) return wrongDevice(deviceId, facts.deviceId);
  if (arch !== facts.arch) {
    return refuseForGood("E_WRONG_ARCH", `the attempt is for ${arch}, but this device is ${facts.arch}`, "arch");
  }
  const scheme = url.slice(0, url.indexOf(":"));
  if (!facts.schemes.includes(scheme)) {
    const message = `this updater fetches ${facts.schemes.join(", ")}, not ${scheme}`;
    return refuseForGood("E_UNSUPPORTED_SCHEME", message, "artifact.url");
  }
  const availability = { ...facts, quarantined: isQuarantined(record), agentUpgradeActive: isActive(record) };
  return refuseIfUnavailable(availability, "journal") ?? { kind: "admit" };
}

/** Returns how an agent upgrade attempt ended, or undefined if it is unknown or still running. */
function outcomeOf(record: UpdaterRecord, attemptId: string): AttemptOutcome | undefined {
  if (isActive(record) && record.transaction?.attempt.attemptId === attemptId) return undefined;
  return record.history.find((outcome) => outcome.attemptId === attemptId);
}

/** The part of the updater's state that comes from the journal. */
export function updaterStateOf(
  record: UpdaterRecord,
  updater: Pick<UpdaterState, "updaterVersion" | "capabilities"> & Pick<UpgradeServiceOptions, "journalUnit">,
): UpdaterState {
  const now = record.transaction;
  return {
    updaterVersion: updater.updaterVersion,
    releaseNumber: RELEASE_NUMBER,
    capabilities: updater.capabilities,
    busy: isActive(record),
    quarantined: isQuarantined(record),
    transaction: now && viewOf(now, updater.journalUnit),
  };
}
