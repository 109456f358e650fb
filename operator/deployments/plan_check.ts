/**
 * Checks the plan for a device against the store, before anything is written for that plan.
 *
 * The cache follows several watches, which keep no order among them. After a loss of data, it can combine a Device that
 * was just created again, without groups, with a deployment that is long gone. That looks like a reason to remove the
 * deployment's containers.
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

/** A device as the plan saw it. `device` and `groups` are null if it was deleted. */
interface PlannedDevice {
  readonly id: string;
  readonly device: Device | null;
  readonly groups: readonly string[] | null;
}

/** What a plan was made from. Deployments are keyed by name, and are null if they were missing or unreadable. */
export interface PlanBasis extends PlannedDevice {
  /** The deployments whose entries the plan writes. */
  readonly written: ReadonlyMap<string, FleetDeployment>;
  /** The deployments that the device may run, and for which the plan leaves it no entry. */
  readonly removed: ReadonlyMap<string, FleetDeployment | null>;
  /** The UIDs of the `removed` deployments. */
  readonly removedUids: ReadonlySet<string>;
  /** The UIDs of the entries that the device has once the plan is carried out. */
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

  /** Drops the recent read of a deployment that has changed. */
  forget(name: string): void {
    this.#recent.forget(name);
  }

  /**
   * Captures what a plan was made from. Call it right after planning. After an `await`, the cache may agree with the
   * store although the plan does not.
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
   * Whether the device and the deployments that a plan was made from are unchanged in the store.
   *
   * The device is checked first, and a deployment that the plan removes is read afresh after that. So the check cannot
   * combine a device from after a loss of data with a deployment from before the loss.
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
   * Whether telling the device that its cached desired state is complete would remove only the deployments that the
   * plan removes. Since planning, entries may have been lost, and the device may have reported more deployments.
   *
   * @param unwrittenUids The deployments whose new entries did not fit into the bucket
   */
  removesOnlyPlanned({ id, keptUids, removedUids }: PlanBasis, unwrittenUids: readonly string[]): boolean {
    const { entries } = this.#cache.desiredState(id);
    const isAccountedFor = (uid: string) => entries.has(uid) || removedUids.has(uid) || unwrittenUids.includes(uid);
    return [...keptUids, ...this.#cache.reports(id).keys()].every(isAccountedFor);
  }
}
