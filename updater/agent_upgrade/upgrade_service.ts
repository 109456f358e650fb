/**
 * What stands between the socket and the interpreter: gathers what admission looks at, and answers a request with the
 * outcome of its attempt.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/agent_upgrade.ts";
import { canonicalDigest } from "../../contracts/digest.ts";
import { errorText } from "../../contracts/errors.ts";
import { bounded } from "../../contracts/formats.ts";
import { binaryPath, type ManagedPaths } from "../../contracts/managed_paths.ts";
import type { SystemUpgradeAttempt } from "../../contracts/system_upgrade.ts";
import type {
  AttemptOutcome,
  UpdaterRefusal,
  UpdaterResponse,
  UpdaterState,
} from "../../contracts/updater_protocol.ts";
import type { LinkedFileSystem } from "../../lib/durable/file_system.ts";
import type { Logger } from "../../lib/log.ts";
import { AdmissionLock } from "../machine/admission_lock.ts";
import { installedDigest } from "./candidate.ts";
import { admit, refuse } from "./admission.ts";
import { updaterStateOf } from "./projection.ts";
import { isActive } from "./record.ts";
import type { Interpreter } from "./interpreter.ts";
import { selectedBinary } from "./selected_binary.ts";
import type { SystemUpgrades } from "../system_upgrade/system_upgrade_service.ts";

/** What the service works with. */
export interface UpgradeServiceOptions {
  readonly interpreter: Interpreter;
  readonly journal: { readonly reserveComplete: boolean; readonly problem: string | undefined };
  readonly fs: LinkedFileSystem;
  readonly paths: ManagedPaths;
  readonly log: Logger;
  readonly deviceId: string;
  readonly arch: string;
  readonly schemes: readonly string[];
  readonly updaterVersion: string;
  /** The agent's unit in journald, where it has one. */
  readonly journalUnit?: string;
  readonly bootId?: string;
  /** Held by whoever admits an attempt of either kind. Default one of its own */
  readonly lock?: AdmissionLock;
  /** The part that upgrades the system, where there is one. */
  readonly systemUpgrades?: SystemUpgrades;
}

/** Answers the requests of the updater's socket. */
export class UpgradeService {
  readonly #options: UpgradeServiceOptions;
  /** Until the record of an attempt that is being admitted is durable, every other request waits. */
  readonly #lock: AdmissionLock;

  constructor(options: UpgradeServiceOptions) {
    this.#options = options;
    this.#lock = options.lock ?? new AdmissionLock();
  }

  /** The updater's state now. */
  async state(): Promise<UpdaterState> {
    const { fs, interpreter, journal, paths, updaterVersion, schemes, systemUpgrades, journalUnit } = this.#options;
    // Looked at each time: whoever corrects it is told so at once.
    const selection = await selectedBinary(fs, paths);
    const { status, ledgerProblem } = systemUpgrades ?? {};
    return updaterStateOf(interpreter.record, {
      updaterVersion,
      capabilities: [...schemes, ...systemUpgrades?.capabilities ?? []],
      ...(journalUnit === undefined ? {} : { journalUnit }),
      admitting: this.#lock.admitting !== null,
      systemUpgradeActive: systemUpgrades?.active ?? false,
      ...(status === undefined ? {} : { systemUpgrade: status }),
      ...(ledgerProblem === undefined ? {} : { ledgerProblem }),
      ...("problem" in selection ? { linkProblem: selection.problem } : {}),
      ...(journal.problem === undefined ? {} : { journalProblem: journal.problem }),
    });
  }

  /**
   * Runs an attempt, at most once whatever is repeated, and answers when it has ended.
   *
   * @param attempt The decoded attempt
   * @param document The attempt as it came: the digest is taken over all of it
   * @param signal Ends the wait, never the transaction
   * @param agentVersion Version of the agent that asks, which is READY; undefined where it does not say so
   */
  async upgrade(
    attempt: AgentUpgradeAttempt,
    document: unknown,
    signal: AbortSignal,
    agentVersion?: string,
  ): Promise<UpdaterResponse> {
    const { interpreter, journal, deviceId, arch, schemes, systemUpgrades } = this.#options;
    const digest = canonicalDigest(document);
    while (this.#lock.admitting !== null) await this.#lock.admitting;
    const decision = admit(interpreter.record, attempt, digest, {
      deviceId,
      arch,
      schemes,
      reserveComplete: journal.reserveComplete,
      systemUpgradeActive: systemUpgrades?.active ?? false,
      stopping: interpreter.stopping,
    });
    if (decision.kind === "refuse") return { ok: false, error: decision.refusal };
    if (decision.kind === "answer") return { ok: true, state: await this.state(), outcome: decision.outcome };
    if (decision.kind === "admit") {
      const refusal = await this.#lock.hold(() => this.#begin(attempt, digest, signal, agentVersion));
      if (refusal !== undefined) return { ok: false, error: refusal };
    }
    await interpreter.idle(signal);
    return await this.#answer(attempt.attemptId);
  }

  /**
   * Takes an attempt of a system upgrade and answers as soon as it is durable, with how it stands.
   *
   * @param attempt The decoded attempt
   * @param document The attempt as it came
   */
  async systemUpgrade(attempt: SystemUpgradeAttempt, document: unknown): Promise<UpdaterResponse> {
    const { systemUpgrades } = this.#options;
    if (systemUpgrades === undefined) {
      return { ok: false, error: refuse("E_UNSUPPORTED_OPERATION", "this updater has no system upgrades") };
    }
    const answer = await systemUpgrades.request(attempt, document);
    return answer.ok
      ? { ok: true, state: await this.state(), systemUpgrade: answer.status }
      : { ok: false, error: answer.refusal };
  }

  async #begin(
    attempt: AgentUpgradeAttempt,
    digest: string,
    signal: AbortSignal,
    agentVersion: string | undefined,
  ): Promise<UpdaterRefusal | undefined> {
    const { interpreter, journal, log, bootId } = this.#options;
    try {
      const selection = await this.#gather(attempt, signal, agentVersion);
      if ("code" in selection) return selection;
      await interpreter.take({
        kind: "AttemptAccepted",
        attempt,
        digest,
        ...selection,
        ...(bootId === undefined ? {} : { bootId }),
      });
      return undefined;
    } catch (error) {
      log.error("attempt not begun", { attemptId: attempt.attemptId, error: errorText(error) });
      const why = journal.problem ?? errorText(error);
      return refuse("E_INTERNAL", bounded(`the attempt was not begun: ${why}`), "environment");
    }
  }

  /**
   * What the attempt begins from. Where the link selects the target already it is complete only if that very version runs and
   * asks; else somebody has changed the link under an older process, and the attempt runs as any other.
   */
  async #gather(
    attempt: AgentUpgradeAttempt,
    signal: AbortSignal,
    agentVersion: string | undefined,
  ): Promise<{ previousPath: string; targetPath: string; alreadySelected: boolean } | UpdaterRefusal> {
    const { fs, paths } = this.#options;
    const selection = await selectedBinary(fs, paths);
    if ("problem" in selection) {
      // It gets no better by trying: only root can correct it.
      return { ...refuse("E_LINK_UNUSABLE", selection.problem, "environment"), retryable: false };
    }
    const targetPath = binaryPath(paths, attempt.targetVersion);
    if (selection.path !== targetPath) return { previousPath: selection.path, targetPath, alreadySelected: false };
    const installed = await installedDigest(fs, targetPath, signal);
    if (installed?.sha256 !== attempt.artifact.sha256) {
      return refuse(
        "E_VERSION_SELECTED",
        `version ${attempt.targetVersion} is selected with other bytes: a binary in use is never replaced`,
        "policy",
        "targetVersion",
      );
    }
    if (agentVersion === attempt.targetVersion) return { previousPath: targetPath, targetPath, alreadySelected: true };
    const running = agentVersion === undefined ? targetPath : binaryPath(paths, agentVersion);
    const isInstalled = (await fs.stat(running))?.kind === "file";
    return { previousPath: isInstalled ? running : targetPath, targetPath, alreadySelected: false };
  }

  async #answer(attemptId: string): Promise<UpdaterResponse> {
    const { interpreter } = this.#options;
    const outcome: AttemptOutcome | undefined = interpreter.record.history.find((one) => one.attemptId === attemptId);
    if (outcome !== undefined && !isActive(interpreter.record)) return { ok: true, state: await this.state(), outcome };
    return {
      ok: false,
      error: refuse("E_STOPPING", `attempt ${attemptId} goes on; ask for the status`, "environment"),
    };
  }
}
