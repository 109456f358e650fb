/**
 * Publishes each deployment's status to NATS when it changes, and deletes the status when the deployment is removed.
 *
 * The publisher has its own loop, so that a slow NATS never delays the containers.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { deploymentStatusFilter, deploymentStatusKey } from "../../../contracts/buckets.ts";
import { canonicalJson } from "../../../contracts/core/canonical_json.ts";
import { defined } from "../../../contracts/core/defined.ts";
import { errorText, FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { DEPLOYMENT_STATUS_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { type DeploymentStatus, deploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { Backoff, WakeUp } from "../../../lib/async.ts";
import type { Bus, KvBucket } from "../../../lib/bus/port.ts";
import type { Clock } from "../../../lib/deadline.ts";
import type { Logger } from "../../../lib/log.ts";
import { LOOP_IDLE_MS, NATS_RETRY } from "../../config.ts";
import type { Blockers } from "../../reporting/heartbeat.ts";
import { OwnDocument } from "../../reporting/own_document.ts";
import type { Rereads } from "../../reporting/rereads.ts";
import type { DeploymentView } from "./deployment_view.ts";

/**
 * Maximum size of a `DeploymentView`, in bytes. It leaves 512 bytes for the IDs and timestamps that are added when the
 * view is published as a status.
 */
const VIEW_MAX_BYTES = DEPLOYMENT_STATUS_MAX_BYTES - 512;

interface StatusPublisherOptions {
  readonly deviceId: string;
  /** The ID of the current boot. Each status includes it, so the statuses are published again after every boot. */
  readonly bootId?: string;
  readonly bus: Pick<Bus, "connected">;
  readonly bind: () => Promise<KvBucket>;
  readonly blockers: Blockers;
  readonly rereads: Rereads;
  /** Source of randomness in [0, 1). */
  readonly random: () => number;
  readonly clock: Clock;
  readonly log: Logger;
  readonly onProgress: () => void;
}

export class StatusPublisher {
  readonly #options: StatusPublisherOptions;
  readonly #documents = new Map<string, OwnDocument<DeploymentStatus>>();
  /**
   * A local copy of each deployment's last status. If NATS loses a status, the copy still tells when the deployment's
   * phase began.
   */
  readonly #latest = new Map<string, DeploymentStatus>();
  #views: readonly DeploymentView[] | null = null;
  #whole = false;
  #isServerBehind = false;
  #bucket: KvBucket | null = null;
  /** Deployments that have a status in NATS; null until listed. */
  #published: Set<string> | null = null;
  #relistAtMs = Infinity;
  #dirty = false;
  readonly #wakeUp: WakeUp;

  constructor(options: StatusPublisherOptions) {
    this.#options = options;
    this.#wakeUp = new WakeUp(options.clock);
  }

  /** Whether any deployment is still being installed. One that has missed its change window does not count. */
  get isAnyUnderWay(): boolean {
    return this.#views?.some(({ missed, phase }) => phase !== "ready" && phase !== "failed" && !missed) ?? false;
  }

  /**
   * Sets the statuses to publish, and wakes the publisher if they have changed.
   *
   * @param views The status of every deployment that should run or still has containers
   * @param whole Whether `views` is complete. If so, published statuses that it does not list are deleted. Otherwise
   * only those are deleted whose name another deployment has taken
   */
  show(views: readonly DeploymentView[], whole: boolean): void {
    if (this.#whole === whole && JSON.stringify(views) === JSON.stringify(this.#views)) return;
    this.#views = views;
    this.#whole = whole;
    this.wake();
  }

  /**
   * Schedules a new listing of this device's statuses in NATS, to find those of removed deployments. Each listing uses
   * a NATS consumer, and their number is limited. So a random delay spreads the fleet's listings over some minutes.
   */
  scheduleRelist(): void {
    const { clock, random, rereads } = this.#options;
    this.#relistAtMs = Math.min(this.#relistAtMs, clock.monotonicMs() + rereads.putOffMs(random()));
    this.wake();
  }

  /** Makes the publisher reread and restore every status at once, after the server has lost data. */
  invalidate(): void {
    for (const document of this.#documents.values()) document.invalidate();
    this.scheduleRelist();
  }

  /**
   * Sets whether the server has gone back in time. Such a server may have the statuses of deployments that the device
   * has removed since. They are deleted without the usual delay, because the preview of a resume relies on them.
   */
  setServerBehind(isBehind: boolean): void {
    if (this.#isServerBehind === isBehind) return;
    this.#isServerBehind = isBehind;
    if (!isBehind) return;
    this.#relistAtMs = -Infinity;
    this.invalidate();
  }

  wake(): void {
    this.#dirty = true;
    this.#wakeUp.wake();
  }

  async run(signal: AbortSignal): Promise<void> {
    const { blockers, bus, clock, log, onProgress } = this.#options;
    const backoff = new Backoff(clock, NATS_RETRY);
    while (!signal.aborted) {
      onProgress();
      if (clock.monotonicMs() >= this.#relistAtMs) {
        this.#relistAtMs = Infinity;
        this.#published = null;
        this.#dirty = true;
      }
      if (!this.#dirty || this.#views === null || !bus.connected) {
        await this.#wakeUp.pause(LOOP_IDLE_MS, signal);
        // Publishing again is cheap: an unchanged status causes no request until its periodic check is due.
        this.#dirty = true;
        continue;
      }
      this.#dirty = false;
      try {
        // An agent that restarts while the server is behind never gets a whole desired state.
        await this.#publish(this.#views, this.#whole || this.#isServerBehind);
        backoff.reset();
        blockers.set("deployment-status", null);
        log.state("deployment-status", "deployment statuses are published", {}, "debug");
      } catch (error) {
        if (!isFleetError(error)) throw error;
        this.#dirty = true;
        // The status bucket may not exist. That is only a problem if the device has a status to publish.
        const isMissed = this.#views.length > 0 || !isFleetError(error, "E_BUS_NO_BUCKET");
        // Listing the statuses needs a NATS consumer, and NATS can run out of those when many devices reconnect at
        // once. That is expected, and reporting it would only add load.
        const isCrowded = isFleetError(error, "E_BUS_CONSUMER_LIMIT");
        if (bus.connected && isMissed && !isCrowded) blockers.set("deployment-status", errorText(error));
        log.state("deployment-status", "cannot publish deployment statuses", { error: errorText(error) }, "warn");
        await backoff.pause(signal);
      }
    }
  }

  async #publish(views: readonly DeploymentView[], whole: boolean): Promise<void> {
    const bucket = this.#bucket ??= await this.#options.bind();
    const published = this.#published ??= await this.#find(bucket);
    for (const view of views) {
      this.#options.onProgress();
      // Count the status as published before writing it, because a write that fails may still have been applied.
      published.add(view.deploymentId);
      await this.#write(bucket, view);
    }
    const known = new Set(views.map(({ deploymentId }) => deploymentId));
    const isSuperseded = (id: string) => views.some(({ name }) => name === this.#latest.get(id)?.name);
    for (const deploymentId of [...published].filter((id) => !known.has(id) && (whole || isSuperseded(id)))) {
      await bucket.delete(deploymentStatusKey(this.#options.deviceId, deploymentId));
      published.delete(deploymentId);
      this.#documents.delete(deploymentId);
      this.#latest.delete(deploymentId);
    }
  }

  async #find(bucket: KvBucket): Promise<Set<string>> {
    const { deviceId } = this.#options;
    const found = new Set<string>();
    await bucket.snapshot(deploymentStatusFilter(deviceId), ({ deleted, key }) => {
      const deploymentId = key.slice(deploymentStatusKey(deviceId, "").length);
      if (deleted) found.delete(deploymentId);
      else found.add(deploymentId);
    });
    return found;
  }

  async #write(bucket: KvBucket, { deploymentId, ...view }: DeploymentView): Promise<void> {
    const { bootId, clock, deviceId, rereads } = this.#options;
    let document = this.#documents.get(deploymentId);
    if (document === undefined) {
      document = new OwnDocument({
        bucket,
        key: deploymentStatusKey(deviceId, deploymentId),
        decoder: deploymentStatus,
        maxBytes: DEPLOYMENT_STATUS_MAX_BYTES,
        rereads,
        clock,
      });
      this.#documents.set(deploymentId, document);
    }
    // Try twice, because the first write can conflict with a late write from the previous agent process.
    for (let tries = 0; tries < 2; tries++) {
      const present = await document.read();
      const at = new Date(clock.nowMs()).toISOString();
      // `since` is when the current phase began. Keep it while the workload and its phase stay the same, because
      // `fleet-operator` takes a new value to mean that the containers have restarted.
      const before = present ?? this.#latest.get(deploymentId);
      const since = before !== undefined && continues(before, view) ? before.since : at;
      const next = defined({
        schema: 1,
        deviceId,
        deploymentId,
        ...view,
        containers: trimContainersToFit(view),
        bootId,
        since,
      });
      this.#latest.set(deploymentId, { ...next, updatedAt: at });
      if (present !== null && canonicalJson(present) === canonicalJson({ ...next, updatedAt: present.updatedAt })) {
        return;
      }
      if (await document.write({ ...next, updatedAt: at })) return;
    }
    throw new FleetError("Cannot publish a deployment status: another writer keeps changing it", {
      code: "E_BUS_CONFLICT",
      retry: "transient",
      failureClass: "environment",
    });
  }
}

/** Shrinks a status to its size limit by dropping containers' images and start times, last container first. */
function trimContainersToFit(view: Omit<DeploymentView, "deploymentId">): DeploymentStatus["containers"] {
  const containers = [...view.containers];
  const fits = () => Buffer.byteLength(JSON.stringify({ ...view, containers })) <= VIEW_MAX_BYTES;
  for (const [index, { name, pull, reason, restarts, state }] of [...containers.entries()].reverse()) {
    if (fits()) break;
    containers[index] = defined({ name, state, reason, restarts, pull });
  }
  return containers;
}

/**
 * Whether the new status (`view`) has the same workload and phase as the stored one (`present`). Comparing `generation`
 * is not enough, because a restore from backup can cause a generation number to be reused.
 */
function continues(present: DeploymentStatus, view: Omit<DeploymentView, "deploymentId">): boolean {
  if (present.phase !== view.phase || present.generation !== view.generation) return false;
  if (present.values !== view.values) return false;
  // `version` identifies the workload. An entry or a status that an early release has stored lacks that field, so its
  // absence does not mean that the workload has changed.
  if (present.version === undefined || view.version === undefined) return true;
  return present.version === view.version && present.revision === view.revision;
}
