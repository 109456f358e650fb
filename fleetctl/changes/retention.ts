/**
 * Predicts which devices retain a deployment that no longer targets them, by the operator's rule in `fleet/deployments/removal.ts`.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { workloadGenerationOf } from "../../fleet/deployments/staged_deployment.ts";
import { isPlacedOn, isSamePlacement, placementSubject } from "../../fleet/resources/placement.ts";
import { decideRemoval, recordedPlacement, type RemovalVerdict, retains } from "../../fleet/deployments/removal.ts";
import type { UnreadableResource } from "../../fleet/ports/resource_store.ts";
import { byName, type FleetState, ofKind } from "./plan.ts";

/**
 * Predicts whether a deployment will be removed from the devices that it no longer targets. `earlier` holds its
 * previous groups and selector. Every device that matches those is assumed to run the deployment.
 */
export function predictRemoval(
  deployment: FleetDeployment,
  devices: readonly Device[],
  nowMs: number,
  earlier = recordedPlacement(deployment),
): RemovalVerdict {
  return decideRemoval(deployment, {
    earlier,
    nowMs,
    hasSeenAllDevices: true,
    hasTarget: (spec) => devices.some((device) => isPlacedOn({ spec }, device)),
    countRunning: (isCounted) => devices.filter((device) => isCounted(placementSubject(device))).length,
  });
}

/**
 * Works out whether a stored deployment is still running on devices that it no longer targets. Checks the deployment's
 * status first, and calls {@link predictRemoval} only if the status is outdated or reports such devices.
 */
export function currentRemoval(deployment: FleetDeployment, devices: readonly Device[], nowMs: number): RemovalVerdict {
  const { metadata, status } = deployment;
  const isUnobserved = status?.placement !== undefined && status.observedGeneration !== metadata.generation;
  if (isUnobserved || status?.retained !== undefined) return predictRemoval(deployment, devices, nowMs);
  return { placement: recordedPlacement(deployment) };
}

/**
 * Whether a deployment's status was written by an older operator version, which removes containers without a delay and
 * does not set `status.placement`.
 */
export function hasEarlierOperator({ status }: FleetDeployment): boolean {
  return status !== undefined && status.placement === undefined && status.retained === undefined;
}

/**
 * Whether the deployment's containers were edited after the spec version recorded in `status.placement`. If so, former
 * targets that still run the deployment have outdated containers.
 */
export function hasNewerWorkload(deployment: FleetDeployment): boolean {
  return workloadGenerationOf(deployment) > (deployment.status?.placement?.generation ?? 0);
}

/**
 * Builds a placeholder for an unreadable deployment, for use in predictions. Its spec is one that the operator would
 * reject, so devices keep their containers. Returns no placeholder if the status records no earlier targets.
 */
export function placeholderForUnreadable(
  { apiVersion, kind, metadata, status }: UnreadableResource<"FleetDeployment">,
): FleetDeployment[] {
  if (status?.placement === undefined) return [];
  const { allowedGroups, generation } = status.placement;
  const spec = { allowedGroups, targetSelector: { matchExpressions: [] }, podmanV0: { containers: [] } };
  return [{
    apiVersion,
    kind,
    metadata,
    spec,
    status: { retained: { devices: status.targets, generation }, ...status },
  }];
}

/** Returns the names of the deployments that a device is allowed to keep running even if they no longer target it. */
type Retained = (device: Device) => string[];

/**
 * Returns two functions, for before and after a change. Each lists the deployments that a device keeps running although
 * they no longer target it.
 *
 * If the change schedules a removal for later, that deployment is already missing from the second list. A removal that
 * was scheduled earlier makes no difference between the lists.
 */
export function retainedBeforeAndAfter(before: FleetState, after: FleetState, nowMs: number): [Retained, Retained] {
  const [formerDevices, devices] = [ofKind(before, "Device"), ofKind(after, "Device")];
  const former = byName(ofKind(before, "FleetDeployment"));
  const was = new Map(former.entries().map(([name, one]) => [name, currentRemoval(one, formerDevices, nowMs)]));
  const will = new Map<string, RemovalVerdict>();
  for (const [name, deployment] of byName(ofKind(after, "FleetDeployment"))) {
    const [stored, earlier] = [former.get(name), was.get(name)];
    if (stored === undefined || earlier === undefined || hasEarlierOperator(stored)) continue;
    const verdict = predictRemoval(deployment, devices, nowMs, earlier.placement);
    const goesOn = earlier.reason === verdict.reason && isSamePlacement(stored.spec, deployment.spec);
    if (goesOn || verdict.reason === "notAccepted") will.set(name, verdict);
  }
  // Use the reason `unconfirmed` throughout, because it makes `retainedBy` check a device's labels as well as its
  // groups. A device without the right labels never ran the deployment, so it has no containers to keep.
  const had = new Map<string, RemovalVerdict>();
  for (const [name, { placement, reason }] of was) if (reason) had.set(name, { placement, reason: "unconfirmed" });
  return [retainedBy(had), retainedBy(will)];
}

function retainedBy(verdicts: ReadonlyMap<string, RemovalVerdict>): Retained {
  const retaining = [...verdicts].filter(([, { reason }]) => reason !== undefined);
  return (device) =>
    retaining.filter(([, verdict]) => retains(verdict, placementSubject(device))).map(([name]) => name);
}
