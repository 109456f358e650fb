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
 * and reports no such devices, there are none. If the status is outdated or reports some, the answer is predicted from
 * the devices' groups and labels.
 */
export function currentRemoval(deployment: FleetDeployment, devices: readonly Device[], nowMs: number): RemovalVerdict {
  const { metadata, status } = deployment;
  const isUnobserved = status?.placement !== undefined && status.observedGeneration !== metadata.generation;
  if (isUnobserved || status?.retained !== undefined) return predictRemoval(deployment, devices, nowMs);
  return { placement: recordedPlacement(deployment) };
}

/**
 * Whether a deployment's containers were edited after its groups and selector last took effect. If so, a former target
 * that still runs the deployment has outdated containers. `status.placement` records the generation at which the groups
 * and selector took effect.
 */
export function hasNewerWorkload(deployment: FleetDeployment): boolean {
  return workloadGenerationOf(deployment) > (deployment.status?.placement?.generation ?? 0);
}

/**
 * Builds a placeholder for an unreadable deployment, for use in predictions. Returns an empty list if the deployment
 * has no `status.placement`.
 *
 * The placeholder uses the unsupported `matchExpressions` on purpose, so that its spec is rejected. A rejected spec has
 * the same effect as an unreadable one: devices keep their containers.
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
 * Returns two functions: one for before a change, and one for after it. Each takes a device, and lists the deployments
 * that it would keep running even if they no longer targeted it.
 *
 * The operator delays some removals of containers. If this change starts such a delay, the second function omits the
 * deployment, as if it were already removed. If the delay began earlier, both functions list the deployment, because
 * this change does not cause the removal.
 */
export function retainedBeforeAndAfter(before: FleetState, after: FleetState, nowMs: number): [Retained, Retained] {
  const [formerDevices, devices] = [ofKind(before, "Device"), ofKind(after, "Device")];
  const former = byName(ofKind(before, "FleetDeployment"));
  const was = new Map(former.entries().map(([name, one]) => [name, currentRemoval(one, formerDevices, nowMs)]));
  const will = new Map<string, RemovalVerdict>();
  for (const [name, deployment] of byName(ofKind(after, "FleetDeployment"))) {
    const [stored, earlier] = [former.get(name), was.get(name)];
    if (stored === undefined || earlier === undefined) continue;
    const verdict = predictRemoval(deployment, devices, nowMs, earlier.placement);
    const goesOn = earlier.reason === verdict.reason && isSamePlacement(stored.spec, deployment.spec);
    if (goesOn || verdict.reason === "notAccepted") will.set(name, verdict);
  }
  // Before the change, a device ran a deployment only if both its groups and its labels matched. `retains` checks both
  // for the reason `unconfirmed`, but skips the labels for `notAccepted`. So replace every reason with `unconfirmed`.
  const had = new Map<string, RemovalVerdict>();
  for (const [name, { placement, reason }] of was) if (reason) had.set(name, { placement, reason: "unconfirmed" });
  return [retainedBy(had), retainedBy(will)];
}

function retainedBy(verdicts: ReadonlyMap<string, RemovalVerdict>): Retained {
  const retaining = [...verdicts].filter(([, { reason }]) => reason !== undefined);
  return (device) =>
    retaining.filter(([, verdict]) => retains(verdict, placementSubject(device))).map(([name]) => name);
}
