/**
 * Predicts which devices keep running (*retain*) a deployment that no longer targets them. It uses the same rule as the
 * operator, from `fleet/deployments/removal.ts`.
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
 * Works out whether a stored deployment still runs on devices that it no longer targets. If its status is up to date
 * and reports no such devices, there are none. If the status is outdated or reports some, {@link predictRemoval}
 * decides.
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
 * Whether devices that are no longer targeted, but still run the deployment, have outdated containers.
 * `status.placement` records the last generation of the spec whose targets took effect. The containers are outdated if
 * they were edited in a later generation.
 */
export function hasNewerWorkload(deployment: FleetDeployment): boolean {
  return workloadGenerationOf(deployment) > (deployment.status?.placement?.generation ?? 0);
}

/**
 * Builds a placeholder for an unreadable deployment, for use in predictions. Devices keep their containers both when a
 * spec is unreadable and when it is rejected. So the placeholder has a spec that is rejected, because it uses the
 * unsupported `matchExpressions`. Returns an empty list if the deployment has no `status.placement`.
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
 * Returns two functions, for before and after a change. Given a device, each names the deployments that the device
 * would keep running even if they no longer targeted it.
 *
 * If this change starts a delayed removal, the second function treats the removal as done. If the delay was already
 * running, both functions name the deployment, because this change is not what removes it.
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
  // Before the change, only devices with the right groups and labels ran a deployment, so only they can retain it.
  // `retains` ignores labels if the reason is `notAccepted`, so replace each reason with `unconfirmed`.
  const had = new Map<string, RemovalVerdict>();
  for (const [name, { placement, reason }] of was) if (reason) had.set(name, { placement, reason: "unconfirmed" });
  return [retainedBy(had), retainedBy(will)];
}

function retainedBy(verdicts: ReadonlyMap<string, RemovalVerdict>): Retained {
  const retaining = [...verdicts].filter(([, { reason }]) => reason !== undefined);
  return (device) =>
    retaining.filter(([, verdict]) => retains(verdict, placementSubject(device))).map(([name]) => name);
}
