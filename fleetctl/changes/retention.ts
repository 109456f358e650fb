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
 * Predicts the operator's decision on removing a deployment from the devices that it no longer targets. Assumes that
 * the devices of the earlier placement run the deployment.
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

/** Like {@link predictRemoval}, for a stored deployment, whose status shows whether any device really retains it. */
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

/** Whether the workload was edited after the recorded placement, so that retaining devices run an older workload. */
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

/** The names of the deployments that a device would retain if it had them. */
type Retained = (device: Device) => string[];

/**
 * Returns the deployments that each device keeps running without being their target, before and after a change. If the
 * change starts a delayed removal, the containers count as removed at once. A removal that was already pending is not
 * an effect of the change.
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
  // Every reason becomes `unconfirmed`, which matches devices by both group and labels. A device that is in the group
  // but lacks the labels never ran the deployment, so it has no containers to keep.
  const had = new Map<string, RemovalVerdict>();
  for (const [name, { placement, reason }] of was) if (reason) had.set(name, { placement, reason: "unconfirmed" });
  return [retainedBy(had), retainedBy(will)];
}

function retainedBy(verdicts: ReadonlyMap<string, RemovalVerdict>): Retained {
  const retaining = [...verdicts].filter(([, { reason }]) => reason !== undefined);
  return (device) =>
    retaining.filter(([, verdict]) => retains(verdict, placementSubject(device))).map(([name]) => name);
}
