/**
 * Publishes deployment statuses when they change and deletes those of removed deployments. It runs its own loop so that
 * NATS never delays a workload, and binds its bucket lazily because older operators do not create it.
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

/** Maximum size of a view, in bytes. It leaves room in the status for IDs and timestamps. */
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
  /** The last status of each deployment, which still tells when its phase began if the server has lost it. */
  readonly #latest = new Map<string, DeploymentStatus>();
  #views: readonly DeploymentView[] | null = null;
  #whole = false;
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

  /** Whether a deployment is neither ready nor failed yet, and does not merely wait for its next window. */
  get isAnyUnderWay(): boolean {
    return this.#views?.some(({ missed, phase }) => phase !== "ready" && phase !== "failed" && !missed) ?? false;
  }

  /**
   * Sets the views to publish, and wakes the publisher if they have changed.
   *
   * @param views Every deployment that is desired or still has containers
   * @param whole Whether the list is complete; only then are other statuses deleted
   */
  show(views: readonly DeploymentView[], whole: boolean): void {
    if (this.#whole === whole && JSON.stringify(views) === JSON.stringify(this.#views)) return;
    this.#views = views;
    this.#whole = whole;
    this.wake();
  }

  /**
   * Schedules another search for leftover statuses. The search needs a NATS consumer, so a random delay spreads a
   * fleet's searches over some minutes.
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
        // A pass uses the network only for the documents whose reread is due.
        this.#dirty = true;
        continue;
      }
      this.#dirty = false;
      try {
        await this.#publish(this.#views, this.#whole);
        backoff.reset();
        blockers.set("deployment-status", null);
        log.state("deployment-status", "deployment statuses are published", {}, "debug");
      } catch (error) {
        if (!isFleetError(error)) throw error;
        this.#dirty = true;
        // A missing bucket does not matter to a device without deployments.
        const isMissed = this.#views.length > 0 || !isFleetError(error, "E_BUS_NO_BUCKET");
        // The consumer limit is expected while a fleet reconnects, and reporting it would add to the load.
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
      // Recorded before the write, because a write that fails may still have been applied.
      published.add(view.deploymentId);
      await this.#write(bucket, view);
    }
    if (!whole) return;
    const known = new Set(views.map(({ deploymentId }) => deploymentId));
    for (const deploymentId of [...published].filter((id) => !known.has(id))) {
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
    // The retry covers a late write from the previous agent process.
    for (let tries = 0; tries < 2; tries++) {
      const present = await document.read();
      const at = new Date(clock.nowMs()).toISOString();
      // The operator would take a new `since` for a restart of the containers.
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

/** Leaves out the images and start times of the last containers, as far as the status would be too large with them. */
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
 * Whether a stored status and a view describe the same phase of the same entry. A restore can give one generation to
 * two versions.
 */
function continues(present: DeploymentStatus, view: Omit<DeploymentView, "deploymentId">): boolean {
  if (present.phase !== view.phase || present.generation !== view.generation) return false;
  if (present.values !== view.values) return false;
  // An upgraded agent or operator adds the version to a status that is about the same workload as before.
  if (present.version === undefined || view.version === undefined) return true;
  return present.version === view.version && present.revision === view.revision;
}
