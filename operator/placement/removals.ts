/**
 * Decides whether each deployment may be removed from the devices that it no longer targets, and caches the verdict for
 * planning their desired state. The rules are in `fleet/deployments/removal.ts`.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { place, type PlacementSubject } from "../../contracts/resources/placement.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { decideRemoval, recordedPlacement } from "../../fleet/deployments/removal.ts";
import type { UnreadableResource } from "../../fleet/ports/resource_store.ts";
import type { DeploymentCache } from "../cache/deployment_cache.ts";
import type { OperatorContext } from "../controller/context.ts";

interface RemovalsContext extends OperatorContext {
  readonly hasSeenAll: () => boolean;
  readonly enqueueDevice: (id: string) => void;
}

export class Removals {
  readonly #context: RemovalsContext;
  readonly #cache: DeploymentCache;
  /** For each deployment name, the earliest monotonic time to recount the former targets that still run it. */
  readonly #recountAtMs = new Map<string, number>();

  constructor(context: RemovalsContext, cache: DeploymentCache) {
    this.#context = context;
    this.#cache = cache;
  }

  /**
   * Decides whether a deployment can now be removed from the devices that it no longer targets. If so, queues those
   * devices for an update.
   *
   * @returns how long to wait before calling this again, in ms, or null if no timer is needed
   */
  review(resource: FleetDeployment): number | null {
    const { clock, enqueueDevice, fleet, hasSeenAll, statusWriteIntervalMs, time } = this.#context;
    const { metadata, metadata: { name }, status } = resource;
    const { uid } = resourceIdentity(metadata);
    const before = this.#cache.removals.get(name);
    // Limit how often to count the former targets that still run the deployment. Counting scans the whole fleet, and
    // this method runs after every report from a device.
    const pauseMs = (this.#recountAtMs.get(name) ?? 0) - clock.monotonicMs();
    const isUnchanged = before?.seen?.resourceVersion === metadata.resourceVersion;
    if (pauseMs > 0 && isUnchanged && before.reason !== undefined) return pauseMs;
    this.#recountAtMs.set(name, clock.monotonicMs() + statusWriteIntervalMs);
    // The previous decision about removal is kept in both the cache and the deployment's status. The status can lag,
    // for example after two quick edits of the spec. In that case, continue from the cached decision.
    const isAhead = before?.seen?.uid === metadata.uid && before.seen.generation > (status?.observedGeneration ?? 0);
    const nowMs = time.nowMs();
    const passes = (id: string, test: (subject: PlacementSubject) => boolean) => {
      const { device, groups } = fleet.device(id) ?? {};
      return Boolean(device && groups && test({ groups, labels: device.metadata.labels ?? {} }));
    };
    const verdict = decideRemoval(resource, {
      earlier: isAhead ? before.placement : recordedPlacement(resource),
      unwritten: isAhead ? before.retained : undefined,
      nowMs,
      hasSeenAllDevices: hasSeenAll(),
      hasTarget: (rule) =>
        fleet.devicesIn(rule.allowedGroups).values().some((id) => passes(id, (one) => place(rule, one).placed)),
      countRunning: (isCounted) => this.#devicesRunning(uid).filter((id) => passes(id, isCounted)).length,
    });
    this.#cache.removals.set(name, { ...verdict, seen: metadata });
    // Queue the devices that run the deployment if some might now have to remove it. There are two cases:
    // - A postponed removal goes ahead.
    // - An invalid spec is fixed. While it was invalid, devices kept the deployment even if their labels stopped
    //   matching.
    const mayRetainFewer = verdict.reason === undefined || before?.reason === "notAccepted";
    if (before?.reason !== undefined && before.reason !== verdict.reason && mayRetainFewer) {
      for (const id of this.#devicesRunning(uid)) enqueueDevice(id);
    }
    if (verdict.reason !== undefined && !hasSeenAll()) return statusWriteIntervalMs;
    const { removeAt } = verdict.retained ?? {};
    return removeAt === undefined ? null : Date.parse(removeAt) - nowMs;
  }

  /**
   * Handles a deployment that was deleted, has gone missing or can no longer be decoded. An undecodable deployment is
   * treated like one with an invalid spec, so devices keep its containers.
   *
   * @param remains The fields of an undecodable deployment that could still be read, if any
   */
  onGone(name: string, remains?: UnreadableResource<"FleetDeployment">): void {
    this.#recountAtMs.delete(name);
    if (remains === undefined) this.#cache.removals.delete(name);
    else this.#cache.removals.set(name, { placement: remains.status?.placement, reason: "notAccepted" });
  }

  /**
   * The devices that were told to run the deployment, or that report it. Reports matter because restoring a backup
   * erases what devices were told.
   */
  #devicesRunning(uid: string): string[] {
    const cache = this.#cache;
    return [...cache.deviceIds].filter((id) => cache.desiredState(id).entries.has(uid) || cache.reports(id).has(uid));
  }
}
