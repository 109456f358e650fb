/**
 * Checks that the planned changes to a device's deployments are based on current data, before the operator writes them.
 *
 * Plans are made from a cache, whose parts update independently. After a data loss, the cache may hold a recreated
 * Device, which has no groups yet, next to a deployment from before the loss. The device then seems to have left the
 * deployment's groups, and the plan would wrongly remove its containers.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { DesiredPlan } from "../../fleet/deployments/desired_plan.ts";
import { getOrSalvage, isUnreadable } from "../../fleet/stores/unreadable.ts";
import type { DeploymentCache, KnownDeployment } from "../cache/deployment_cache.ts";
import { isSameSpec } from "../cache/fleet_cache.ts";
import { deviceMatchesStore } from "../cache/stored_device.ts";
import type { OperatorContext } from "../controller/context.ts";
import { FreshReads } from "../runtime/fresh_reads.ts";
import { RecentReads, REREAD_MS } from "../runtime/recent_reads.ts";

/** A device as it was when its changes were planned. `device` and `groups` are null if it had been deleted. */
interface PlannedDevice {
  readonly id: string;
  readonly device: Device | null;
  readonly groups: readonly string[] | null;
}

/**
 * The cached resources from which a device's changes were planned. The maps are keyed by deployment name. Null stands
 * for a deployment that was missing or unreadable.
 */
export interface PlanBasis extends PlannedDevice {
  /** The deployments that the plan adds to the device or updates there. */
  readonly written: ReadonlyMap<string, FleetDeployment>;
  /** The deployments that the device might be running, and that the plan leaves out of its desired state. */
  readonly removed: ReadonlyMap<string, FleetDeployment | null>;
  /** The UIDs of the `removed` deployments. */
  readonly removedUids: ReadonlySet<string>;
  /** The UIDs of the deployments that the device will have once the plan is carried out. */
  readonly keptUids: ReadonlySet<string>;
}

export class PlanCheck {
  readonly #context: OperatorContext;
  readonly #cache: DeploymentCache;
  readonly #recent: RecentReads<FleetDeployment | null>;
  readonly #fresh: FreshReads<FleetDeployment | null>;

  constructor(context: OperatorContext, cache: DeploymentCache) {
    this.#context = context;
    this.#cache = cache;
    const read = async (name: string) => {
      const stored = await getOrSalvage(context.store, "FleetDeployment", name);
      return stored && isUnreadable(stored) ? null : stored;
    };
    this.#recent = new RecentReads(read, REREAD_MS, context.clock);
    this.#fresh = new FreshReads(read);
  }

  /** Call this when a deployment changes, so that the next check reads it from the store again. */
  forget(name: string): void {
    this.#recent.forget(name);
  }

  /**
   * Takes a snapshot of the cached resources that a plan is based on. Call it right after planning, with no `await` in
   * between. Otherwise the snapshot could contain newer data than the plan used, and an outdated plan would look
   * current.
   */
  basisOf(planned: PlannedDevice, { deletes, puts }: DesiredPlan<KnownDeployment>): PlanBasis {
    const cache = this.#cache;
    const { entries } = cache.desiredState(planned.id);
    const keptUids = new Set([...entries.keys(), ...puts.map(({ deployment }) => deployment.uid)]);
    for (const { token } of deletes) keptUids.delete(token);
    const removed = new Map<string, FleetDeployment | null>();
    const removedUids = new Set<string>();
    for (const [uid, document] of [...entries, ...cache.reports(planned.id)]) {
      if (keptUids.has(uid)) continue;
      removedUids.add(uid);
      const name = cache.nameOf(uid) ?? document.name;
      if (name) removed.set(name, cache.named(name)?.resource ?? null);
    }
    const written = new Map(puts.map(({ deployment }) => [deployment.name, deployment.resource]));
    return { ...planned, written, removed, removedUids, keptUids };
  }

  /**
   * Whether the device and the deployments are still the same in the store as when the plan was made.
   *
   * It reads the device first, and then rereads the deployments to be removed. The other order is unsafe. Suppose that
   * a deployment is read, the store loses its data, and the Device is then recreated without its groups. Both reads
   * could match the plan, and the device's containers would be removed by mistake.
   */
  async matchesStore({ device, groups, id, removed, written }: PlanBasis): Promise<boolean> {
    if (!await deviceMatchesStore(this.#context, id, device, groups)) return false;
    for (const [name, resource] of removed) {
      if (!isSameSpec(resource, await this.#fresh.get(name))) return false;
    }
    for (const [name, resource] of written) {
      if (!isSameSpec(resource, await this.#recent.get(name))) return false;
    }
    return true;
  }

  /**
   * Checks that the device will remove no deployment by accident. A device removes every deployment that is missing
   * from its desired state, once it is told that this state is complete.
   *
   * A deployment can be missing unplanned for two reasons: NATS has lost it since the plan was made, or the device
   * first reported it after the plan was made.
   *
   * @param unwrittenUids The deployments that could not be added to the desired state, because the bucket was full
   */
  removesOnlyPlanned({ id, keptUids, removedUids }: PlanBasis, unwrittenUids: readonly string[]): boolean {
    const { entries } = this.#cache.desiredState(id);
    const isAccountedFor = (uid: string) => entries.has(uid) || removedUids.has(uid) || unwrittenUids.includes(uid);
    return [...keptUids, ...this.#cache.reports(id).keys()].every(isAccountedFor);
  }
}
