/**
 * The agent's part in its own upgrade. It passes upgrade requests from NATS to the updater, and publishes their
 * progress back to NATS. The decisions are made in `agent_rules.ts`.
 *
 * @module
 */
import {
  type AgentUpgradeAttempt,
  type AgentUpgradeStatus,
  agentUpgradeStatus,
} from "../../contracts/releases/agent_upgrade.ts";
import { deviceKey } from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import {
  ARTIFACT_MAX_BYTES,
  HTTPS_REQUEST_TIMEOUT_MS,
  SOCKET_UPGRADE_TIMEOUT_MS,
  STATUS_MAX_BYTES,
} from "../../contracts/core/limits.ts";
import { binaryPath, type ManagedPaths } from "../../contracts/core/managed_paths.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { UpgradeReason } from "../../contracts/releases/upgrade_reasons.ts";
import type { KvBucket } from "../../lib/bus/port.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { digestFile } from "../../lib/durable/sha256_stream.ts";
import type { DeviceFacts } from "../reporting/device_info.ts";
import type { Blockers } from "../reporting/heartbeat.ts";
import { OwnDocument } from "../reporting/own_document.ts";
import { freeBytes } from "../reporting/vitals.ts";
import {
  type AgentIntent,
  type AgentRejection,
  decideIntent,
  decideMirror,
  identityOf,
  installBytes,
  type IntentDecision,
  judgeResponse,
  type LastDrain,
  preparingStatus,
  readIntent,
  rejectedStatus,
  replaces,
  replayedStatus,
  type StatusAuthor,
  type UpdaterAnswer,
  type ValidAgentIntent,
} from "./agent_rules.ts";
import type { IntentSource } from "./intent_cache.ts";
import { IntentReconciler, type ReconcilerOptions } from "./intent_loop.ts";
import { DEFERRALS, errorDeferral } from "./updater_client.ts";

interface AgentUpgradesOptions extends ReconcilerOptions {
  readonly facts: Pick<DeviceFacts, "arch" | "bootId">;
  readonly buckets: { readonly upgradeIntent: KvBucket; readonly upgradeStatus: KvBucket };
  readonly lastDrain: LastDrain | null;
  readonly space: Pick<InstallSpace, "freeFor">;
  readonly blockers: Blockers;
}

/**
 * An upgrade request that was sent to the updater, and its answer once that arrives. The updater answers only when the
 * upgrade has finished, so the agent waits in the background.
 */
interface UpgradeRequest {
  readonly intent: ValidAgentIntent;
  readonly answer?: UpdaterAnswer;
}

export class AgentUpgrades extends IntentReconciler<AgentUpgradeAttempt, UpgradeReason> {
  readonly status: OwnDocument<AgentUpgradeStatus>;
  readonly #options: AgentUpgradesOptions;
  #request: UpgradeRequest | null = null;
  #mustRefresh = false;
  /**
   * The upgrade that the updater was last seen preparing. `sinceMs` is when the agent first saw that, in monotonic
   * time.
   */
  #preparation: { readonly attemptId: string; readonly sinceMs: number; isWithdrawn: boolean } | null = null;

  constructor(options: AgentUpgradesOptions) {
    const { buckets, clock, deviceId, rereads } = options;
    super(agentIntentSource(deviceId, buckets.upgradeIntent), options);
    this.#options = options;
    this.status = new OwnDocument({
      bucket: buckets.upgradeStatus,
      key: deviceKey(deviceId),
      decoder: agentUpgradeStatus,
      maxBytes: STATUS_MAX_BYTES,
      rereads,
      clock,
    });
  }

  get isActive(): boolean {
    return this.#request !== null;
  }

  invalidate(): void {
    this.status.invalidate();
  }

  override onUpdaterIdle(): void {
    super.onUpdaterIdle();
    // The NATS watch may have missed an upgrade request that arrived while the updater was busy, so the next pass reads
    // the request's key directly.
    this.#mustRefresh = true;
  }

  /**
   * Publishes the updater's latest agent upgrade as the device's upgrade status, unless NATS already has that status or
   * a newer one.
   *
   * @returns false on a write conflict
   * @throws {FleetError} `E_BUS_*`
   */
  async mirror({ transaction }: UpdaterState): Promise<boolean> {
    const { blockers, clock, deviceId, lastDrain, log } = this.#options;
    const decision = decideMirror({
      deviceId,
      transaction,
      lastDrain,
      published: await this.status.read(),
      intent: this.intents.all[0]?.identity ?? null,
      forwarding: this.#request?.intent.identity ?? null,
      nowMs: clock.nowMs(),
    });
    blockers.set("journal", decision.kind === "foreign" ? decision.error : null);
    if (decision.kind === "foreign") {
      log.state("mirror", "the updater's transaction belongs to another device", { error: decision.error }, "error");
    }
    if (decision.kind !== "write") return true;
    if (!await this.status.write(decision.status)) return false;
    const { attemptId, phase, reason } = decision.status;
    log.state("mirror", "upgrade status published", { attemptId, phase, reason });
    return true;
  }

  protected async publish(state: UpdaterState | null, signal: AbortSignal): Promise<boolean> {
    const { deviceId, wake } = this.#options;
    if (this.#mustRefresh || !this.intents.informer.hasSynced) {
      await this.intents.refresh(deviceKey(deviceId));
      this.#mustRefresh = false;
    }
    if (state !== null && !await this.mirror(state)) return false;
    if (state !== null) await this.#withdrawIfReplaced(state, signal);
    if (this.#request?.answer === undefined) return true;
    if (await this.#settle(this.#request.intent, this.#request.answer, state)) {
      this.#request = null;
      wake();
    }
    // The updater may have answered after `state` was read, so `state` may be out of date. Return false, so that the
    // caller reads it again before deciding anything.
    return false;
  }

  /**
   * Asks the updater to cancel its download if the operator now requests a different upgrade. Otherwise a download that
   * takes hours would delay an undo, and then install the unwanted release. Every download first gets
   * {@link HTTPS_REQUEST_TIMEOUT_MS} to finish.
   */
  async #withdrawIfReplaced({ transaction }: UpdaterState, signal: AbortSignal): Promise<void> {
    if (transaction?.phase !== "preparing") return;
    const { client, clock, log } = this.#options;
    const { attemptId } = transaction;
    if (this.#preparation?.attemptId !== attemptId) {
      this.#preparation = { attemptId, sinceMs: clock.monotonicMs(), isWithdrawn: false };
    }
    const preparation = this.#preparation;
    if (preparation.isWithdrawn || clock.monotonicMs() - preparation.sinceMs < HTTPS_REQUEST_TIMEOUT_MS) return;
    const [intent] = this.intents.all;
    if (intent === undefined || !replaces(intent, transaction)) return;
    if (await this.admit() === null || !await this.intents.confirm(intent)) return;
    await client.withdraw(attemptId, signal);
    preparation.isWithdrawn = true;
    log.info("asked the updater to end a replaced download", { attemptId, replacedBy: intent.attemptId });
  }

  /**
   * Handles the updater's answer to an upgrade request.
   *
   * @returns false if the answer has yet to be published
   */
  async #settle(intent: ValidAgentIntent, answer: UpdaterAnswer, state: UpdaterState | null): Promise<boolean> {
    if (answer.kind === "accepted" || this.intents.all[0]?.identity !== intent.identity) return true;
    if (answer.kind === "defer") {
      this.postpone(intent, answer);
      return true;
    }
    // Wait until the updater is idle before publishing its answer. NATS stores one upgrade status per device, so
    // publishing now could overwrite the status of a running upgrade.
    if (state === null || state.busy) return false;
    if (answer.kind === "reject") return await this.reject(intent, answer.rejection);
    if (!await this.status.write(replayedStatus(intent, answer.outcome, this.#author()))) return false;
    const { attemptId, revision } = intent;
    this.#options.log.warn("intent repeats a finished attempt", { attemptId, revision });
    return true;
  }

  protected async decide(intent: AgentIntent, updater: UpdaterState | null): Promise<IntentDecision> {
    if (this.#request !== null) {
      return this.#request.intent.identity === intent.identity ? { kind: "known" } : DEFERRALS.busy;
    }
    const { clock, deviceId, facts: { arch }, space } = this.#options;
    const facts = { deviceId, arch, updater, published: await this.status.read(), nowMs: clock.nowMs() };
    // Decide without the free disk space first, so that it is measured only if it can change the decision.
    const decision = decideIntent(intent, { ...facts, freeBytes: null });
    if (decision.kind !== "forward") return decision;
    // Defer the upgrade until this agent has finished starting. Whatever delays its start, such as a broken Podman,
    // would also delay the new agent's start, and a good release would be reported as failed.
    if (!this.isReady) return DEFERRALS.notReady;
    const free = await space.freeFor(decision.intent.attempt);
    return decideIntent(intent, { ...facts, freeBytes: free });
  }

  protected async reject(intent: AgentIntent, rejection: AgentRejection): Promise<boolean> {
    if (!await this.status.write(rejectedStatus(intent, rejection, this.#author()))) return false;
    const { reason, error } = rejection;
    this.#options.log.warn("intent rejected", {
      attemptId: intent.attemptId,
      revision: intent.revision,
      reason,
      error,
    });
    return true;
  }

  protected async send(intent: ValidAgentIntent, signal: AbortSignal): Promise<void> {
    const { client, log, wake } = this.#options;
    const published = await this.status.read();
    const announced = published?.phase === "preparing" && identityOf(published) === intent.identity;
    if (!announced && !await this.status.write(preparingStatus(intent, this.#author()))) return;
    const { attemptId, targetVersion } = intent.attempt;
    log.info("attempt sent to the updater", { attemptId, targetVersion });
    this.#request = { intent };
    void client.upgrade(intent.document, SOCKET_UPGRADE_TIMEOUT_MS, signal)
      .then((response) => judgeResponse(intent, response), errorDeferral)
      .then((answer) => {
        this.#request = { intent, answer };
        wake();
      });
    wake();
  }

  #author(): StatusAuthor {
    const { clock, deviceId, facts } = this.#options;
    return { deviceId, bootId: facts.bootId, nowMs: clock.nowMs() };
  }
}

/** Describes where a device's agent upgrade request is stored in NATS. Each new request overwrites the previous one. */
export function agentIntentSource(deviceId: string, bucket: KvBucket): IntentSource<AgentIntent> {
  return {
    bucket: bucket.name,
    bind: () => Promise.resolve(bucket),
    filter: deviceKey(deviceId),
    maxIntents: 1,
    read: ({ value, revision }) => readIntent(value, revision),
  };
}

/** Measures the disk space that is available for installing a new agent binary. */
export class InstallSpace {
  readonly #fs: FileSystem;
  readonly #paths: ManagedPaths;
  readonly #free: (path: string) => number | null;
  /** Caches the last digest, so that repeated checks of a postponed upgrade do not hash the same binary each time. */
  #read: { readonly path: string; readonly sizeBytes: number; readonly sha256: string } | null = null;

  constructor(fs: FileSystem, paths: ManagedPaths, free = freeBytes) {
    this.#fs = fs;
    this.#paths = paths;
    this.#free = free;
  }

  /**
   * Returns the free space for an attempt's binary, in bytes, or null if that is unknown. Also returns null if space is
   * short but the binary is already installed, because going back to an earlier version must work on a full disk.
   */
  async freeFor(attempt: AgentUpgradeAttempt): Promise<number | null> {
    const free = this.#free(this.#paths.binariesDirectory);
    if (free === null || free >= installBytes(attempt)) return free;
    return await this.#isInstalled(attempt) ? null : free;
  }

  async #isInstalled({ artifact, targetVersion }: AgentUpgradeAttempt): Promise<boolean> {
    const path = binaryPath(this.#paths, targetVersion);
    try {
      const info = await this.#fs.stat(path);
      if (info?.kind !== "file" || info.sizeBytes > artifact.maxBytes) return false;
      if (this.#read?.path !== path || this.#read.sizeBytes !== info.sizeBytes) {
        const digest = await digestFile(this.#fs, path, { maxBytes: ARTIFACT_MAX_BYTES });
        this.#read = digest === null ? null : { path, ...digest };
      }
      return this.#read?.sha256 === artifact.sha256;
    } catch (error) {
      // A binary that cannot be read counts as not installed, because the updater has to write it again.
      if (!isFleetError(error)) throw error;
      return false;
    }
  }
}
