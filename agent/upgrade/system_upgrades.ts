/**
 * The agent's part in a system upgrade. It forwards each request to the updater, publishes the updater's progress to
 * NATS, and confirms a success with a heartbeat. It also handles reboot requests. The decisions are made in
 * `system_rules.ts` and `reboot_rules.ts`.
 *
 * @module
 */
import {
  BUCKETS,
  meteringKey,
  splitSystemUpgradeKey,
  systemUpgradeFilter,
  systemUpgradeKey,
} from "../../contracts/buckets.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { SOCKET_STATUS_TIMEOUT_MS, SYSTEM_STATUS_MAX_BYTES } from "../../contracts/core/limits.ts";
import { isReboot, type RebootAttempt, type TaskAttempt } from "../../contracts/updater/reboot.ts";
import {
  type FirstHeartbeat,
  isTerminalSystemPhase,
  type SystemUpgradeReason,
  type SystemUpgradeStatus,
  systemUpgradeStatus,
} from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { Bus, KvBucket } from "../../lib/bus/port.ts";
import type { HeartbeatLoop } from "../reporting/heartbeat.ts";
import type { Metering } from "../reporting/metering.ts";
import { OwnDocument } from "../reporting/own_document.ts";
import type { IntentSource } from "./intent_cache.ts";
import { IntentReconciler, type ReconcilerOptions } from "./intent_loop.ts";
import {
  bootedSinceStatus,
  decideReboot,
  decideWithoutIntent,
  failedRebootStatus,
  rebootedStatus,
  rebootingStatus,
} from "./reboot_rules.ts";
import {
  decideSystemIntent,
  judgeSystemAnswer,
  mirroredSystemStatus,
  needsHeartbeat,
  readSystemIntent,
  rejectedSystemStatus,
  type SystemAnswer,
  type SystemIntent,
  type SystemIntentDecision,
  type SystemIntentFacts,
  type SystemRejection,
  type ValidSystemIntent,
} from "./system_rules.ts";
import { type Deferral, errorDeferral } from "./updater_client.ts";

/**
 * The maximum number of system upgrade requests that the agent tracks. The control plane removes a request when its
 * task ends.
 */
export const SYSTEM_INTENTS_MAX = 256;

interface SystemUpgradesOptions extends ReconcilerOptions {
  readonly heartbeats: Pick<HeartbeatLoop, "acknowledgedSince" | "wake">;
  readonly metering?: Pick<Metering, "follow">;
  readonly freeBytes: () => Promise<SystemIntentFacts["freeBytes"]>;
  readonly bootId: string;
  readonly uptimeMs: () => number | null;
}

interface Run {
  readonly status: OwnDocument<SystemUpgradeStatus>;
  /** When this process first saw that the upgrade or reboot had succeeded, by the monotonic clock. */
  successSeenMs?: number;
}

export class SystemUpgrades extends IntentReconciler<TaskAttempt, SystemUpgradeReason> {
  readonly #options: SystemUpgradesOptions;
  readonly #runs = new Map<string, Run>();
  #bucket: KvBucket | null = null;
  /** True while a status update is expected soon. The loop then polls more often. */
  #isFollowing = false;
  /**
   * The ID of the run whose published status might still say `rebooting`. Null if there is no such run, and undefined
   * until the agent has checked.
   */
  #rebootRunId: string | null | undefined;

  constructor(options: SystemUpgradesOptions) {
    super(systemIntentSource(options.deviceId, options.bus, options.metering), options);
    this.#options = options;
  }

  get isActive(): boolean {
    return this.#isFollowing && this.#options.bus.connected;
  }

  invalidate(): void {
    for (const { status } of this.#runs.values()) status.invalidate();
  }

  protected async publish(state: UpdaterState | null): Promise<boolean> {
    const status = state?.systemUpgrade;
    const wanted = new Set([status?.runId, this.#rebootRunId, ...this.intents.all.map(({ identity }) => identity)]);
    for (const runId of this.#runs.keys()) if (!wanted.has(runId)) this.#runs.delete(runId);
    // Switch to slow polling before `#mirror` writes to NATS. If the write keeps throwing, it is then retried slowly.
    this.#isFollowing = false;
    if (status !== undefined) this.#isFollowing = !await this.#mirror(status);
    if (this.intents.informer.hasSynced) await this.#endRebootWithoutIntent(state);
    return true;
  }

  /**
   * Publishes the outcome of a reboot whose request has disappeared from NATS. A restore from backup can lose a
   * request, or the control plane can withdraw it just as the device accepts it. The updater keeps no record of
   * reboots, so without this method the status would stay `rebooting` forever.
   */
  async #endRebootWithoutIntent(updater: UpdaterState | null): Promise<void> {
    const { bootId, clock } = this.#options;
    if (this.#rebootRunId === undefined) this.#rebootRunId = await this.#lastReportedRun();
    const runId = this.#rebootRunId;
    if (runId === null || this.intents.all.some(({ identity }) => identity === runId)) return;
    const run = await this.#run(runId);
    const published = await run.status.read();
    if (published?.phase !== "rebooting" || !isReboot(published)) {
      this.#rebootRunId = null;
      return;
    }
    const nowMs = clock.nowMs();
    const decision = decideWithoutIntent(published, { bootId, updater });
    if (decision.kind === "booted") await this.#publishSuccess(run, rebootedStatus(published, { bootId, nowMs }));
    if (decision.kind === "reject") await this.#write(failedRebootStatus(published, decision.rejection, nowMs));
  }

  /**
   * Returns the ID of the run whose status this device wrote last, or null. Earlier runs are not searched, because the
   * device's NATS permissions do not let it list its statuses.
   */
  async #lastReportedRun(): Promise<string | null> {
    const bucket = await this.#statusBucket();
    const entry = await bucket.last?.(systemUpgradeFilter(this.#options.deviceId));
    return splitSystemUpgradeKey(entry?.key ?? "")?.runId ?? null;
  }

  async #publishSuccess(run: Run, status: SystemUpgradeStatus): Promise<void> {
    // A reboot is reported as successful only once the agent has finished starting. If Podman does not come back on a
    // canary, the other devices must not reboot.
    if (!this.isReady) return;
    const isHeard = this.#heartbeatAfterSuccess(run) !== null;
    const isPublished = isHeard && await this.#write(status);
    if (!isPublished) this.#isFollowing = true;
  }

  /**
   * Publishes to NATS the upgrade status that the updater has recorded.
   *
   * @returns false if the caller should call again soon, for example because the upgrade is still running
   */
  async #mirror(status: SystemUpgradeStatus): Promise<boolean> {
    const { clock, deviceId, log } = this.#options;
    if (status.deviceId !== deviceId) {
      // The updater recorded this upgrade under another device ID, because the disk was cloned or the device was
      // renamed. It is not published as this device's status.
      log.state("system-mirror", "the ledger belongs to another device", { deviceId: status.deviceId }, "error");
      return true;
    }
    const run = await this.#run(status.runId);
    const published = await run.status.read();
    const isUnconfirmed = this.#awaitsHeartbeat(status) && published?.firstHeartbeat === undefined;
    const heartbeat = isUnconfirmed ? this.#heartbeatAfterSuccess(run) : null;
    const wanted = mirroredSystemStatus({ status, published, heartbeat, nowMs: clock.nowMs() });
    if (wanted !== null && !await this.#write(wanted)) return false;
    return isUnconfirmed ? heartbeat !== null : isTerminalSystemPhase(status.phase);
  }

  /**
   * Whether a successful upgrade should now be confirmed with a heartbeat. This is false until the agent has fully
   * started. So a canary whose Podman no longer works does not confirm the upgrade, and the other devices do not start.
   */
  #awaitsHeartbeat(status: SystemUpgradeStatus | null): boolean {
    return status !== null && needsHeartbeat(status) && status.firstHeartbeat === undefined && this.isReady;
  }

  /**
   * Returns a heartbeat that NATS acknowledged after the upgrade succeeded, as proof that the device is still
   * reachable. If there is none yet, it triggers one and returns null. Also returns null if the status needs no such
   * proof.
   */
  #firstHeartbeat(run: Run, status: SystemUpgradeStatus): FirstHeartbeat | null {
    return this.#awaitsHeartbeat(status) ? this.#heartbeatAfterSuccess(run) : null;
  }

  #heartbeatAfterSuccess(run: Run): FirstHeartbeat | null {
    const { clock, heartbeats } = this.#options;
    run.successSeenMs ??= clock.monotonicMs();
    const heartbeat = heartbeats.acknowledgedSince(run.successSeenMs);
    if (heartbeat === null) heartbeats.wake();
    return heartbeat;
  }

  protected async decide(
    intent: SystemIntent,
    updater: UpdaterState | null,
    lastDeferral: Deferral | undefined,
  ): Promise<SystemIntentDecision> {
    if (intent.kind === "attempt" && isRebootAttempt(intent.attempt)) {
      return await this.#decideReboot(intent, intent.attempt, updater, lastDeferral);
    }
    const { bus, clock, deviceId, freeBytes } = this.#options;
    const run = await this.#run(intent.identity);
    const published = await run.status.read();
    const facts = { deviceId, updater, published, lastDeferral, nowMs: clock.nowMs() };
    // Decide without clock skew and disk space first, so that they are measured only if they can change the decision.
    const decision = decideSystemIntent(intent, { ...facts, clockSkewMs: null, freeBytes: { usr: null, var: null } });
    if (decision.kind === "answered" && published !== null) {
      // A successful upgrade's status must also record the first heartbeat after the upgrade. `#mirror` adds that only
      // for the updater's latest upgrade, so it is added here for earlier ones.
      const firstHeartbeat = this.#firstHeartbeat(run, published);
      if (firstHeartbeat !== null) await run.status.write({ ...published, firstHeartbeat });
      if (this.#awaitsHeartbeat(await run.status.read())) this.#isFollowing = true;
    }
    if (decision.kind === "known" || decision.kind === "answered") return decision;
    return decideSystemIntent(intent, { ...facts, clockSkewMs: await bus.clockSkewMs(), freeBytes: await freeBytes() });
  }

  async #decideReboot(
    intent: ValidSystemIntent,
    attempt: RebootAttempt,
    updater: UpdaterState | null,
    lastDeferral: Deferral | undefined,
  ): Promise<SystemIntentDecision> {
    const { bootId, bus, clock, deviceId, uptimeMs } = this.#options;
    const run = await this.#run(intent.identity);
    const published = await run.status.read();
    const facts = { bootId, deviceId, updater, published, lastDeferral, nowMs: clock.nowMs(), uptimeMs: uptimeMs() };
    // Decide without the server's time first, so that it is fetched only if it can change the decision.
    let decision = decideReboot(attempt, { ...facts, clockSkewMs: null });
    if (decision.kind === "defer") decision = decideReboot(attempt, { ...facts, clockSkewMs: await bus.clockSkewMs() });
    switch (decision.kind) {
      case "forward": {
        // The agent recognizes a finished reboot by a changed boot ID, so the current ID must be stored before the
        // reboot. If the reboot request (`attempt`) does not contain that ID, publish a status that does.
        const isRecorded = attempt.bootId === bootId || published !== null ||
          await this.#write(rebootingStatus(attempt, facts));
        if (!isRecorded) this.#isFollowing = true;
        return isRecorded ? { kind: "forward", intent } : { kind: "known" };
      }
      case "rebooting":
        if (published === null) await this.#write(rebootingStatus(attempt, facts));
        return { kind: "known" };
      case "booted": {
        const success = published === null ? bootedSinceStatus(attempt, facts) : rebootedStatus(published, facts);
        await this.#publishSuccess(run, success);
        return { kind: "known" };
      }
      default:
        return decision;
    }
  }

  protected async reject(intent: SystemIntent, rejection: SystemRejection): Promise<void> {
    const { clock, deviceId } = this.#options;
    await this.#write(rejectedSystemStatus(intent, rejection, { deviceId, nowMs: clock.nowMs() }));
  }

  protected async send(intent: ValidSystemIntent, signal: AbortSignal): Promise<void> {
    const { log, wake } = this.#options;
    const message = isReboot(intent.attempt) ? "reboot sent to the updater" : "system attempt sent to the updater";
    log.info(message, { runId: intent.identity });
    const answer = await this.#ask(intent, signal);
    if (answer.kind === "defer") return this.postpone(intent, answer);
    wake();
    if (answer.kind === "status") await this.#write(answer.status);
    else await this.reject(intent, answer.rejection);
  }

  async #ask({ attempt, document }: ValidSystemIntent, signal: AbortSignal): Promise<SystemAnswer> {
    const { bootId, bus, client, clock } = this.#options;
    try {
      if (isRebootAttempt(attempt)) {
        const response = await client.reboot({ ...attempt, bootId }, signal);
        if (!response.ok) return judgeSystemAnswer(attempt.runId, response, false);
        return { kind: "status", status: rebootingStatus(attempt, { bootId, nowMs: clock.nowMs() }) };
      }
      const response = await client.systemUpgrade(document, SOCKET_STATUS_TIMEOUT_MS, signal);
      const skewMs = response.ok ? null : await bus.clockSkewMs();
      const isValid = skewMs !== null && Date.parse(attempt.expiresAt) > clock.nowMs() - skewMs;
      return judgeSystemAnswer(attempt.runId, response, isValid);
    } catch (error) {
      signal.throwIfAborted();
      if (!isFleetError(error)) throw error;
      return errorDeferral(error);
    }
  }

  /**
   * Publishes the status of a system upgrade or a reboot.
   *
   * @returns false on a write conflict. The polling loop then tries again
   */
  async #write(status: SystemUpgradeStatus): Promise<boolean> {
    const { runId, phase, reason, error } = status;
    if (isReboot(status) && phase === "rebooting") this.#rebootRunId = runId;
    const written = await (await this.#run(runId)).status.write(status);
    const message = isReboot(status) ? "reboot status published" : "system upgrade status published";
    if (written) this.#options.log.info(message, { runId, phase, reason, error });
    return written;
  }

  async #run(runId: string): Promise<Run> {
    const { clock, deviceId, rereads } = this.#options;
    const run = this.#runs.get(runId) ?? {
      status: new OwnDocument({
        bucket: await this.#statusBucket(),
        key: systemUpgradeKey(deviceId, runId),
        decoder: systemUpgradeStatus,
        maxBytes: SYSTEM_STATUS_MAX_BYTES,
        rereads,
        clock,
      }),
    };
    this.#runs.set(runId, run);
    return run;
  }

  async #statusBucket(): Promise<KvBucket> {
    return this.#bucket ??= await this.#options.bus.bucket(BUCKETS.systemUpgradeStatus);
  }
}

function isRebootAttempt(attempt: TaskAttempt): attempt is RebootAttempt {
  return isReboot(attempt);
}

/**
 * Describes where a device's requests for system upgrades and reboots are stored: one NATS key per run. Another key in
 * the same bucket tells the agent whether its link is metered. The watch passes that key's value to `metering`.
 */
export function systemIntentSource(
  deviceId: string,
  bus: Pick<Bus, "bucket">,
  metering?: Pick<Metering, "follow">,
): IntentSource<SystemIntent> {
  return {
    bucket: BUCKETS.systemUpgradeIntent,
    bind: () => bus.bucket(BUCKETS.systemUpgradeIntent),
    filter: systemUpgradeFilter(deviceId),
    maxIntents: SYSTEM_INTENTS_MAX,
    read: readSystemIntent,
    divert: ({ key, value }) => {
      const isOrder = key === meteringKey(deviceId);
      if (isOrder) metering?.follow(value);
      return isOrder;
    },
  };
}
