/**
 * Recognizes edits of labels that no release or deployment notices, so that their preview need not read the fleet.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { isStable, type RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { hasGoneOut } from "../../fleet/deployments/staged_deployment.ts";
import { isStaged } from "../../fleet/kinds/staged.ts";
import type { ResourceOf, ResourceStore, StagedResource } from "../../fleet/ports/resource_store.ts";
import { isPlacedOn } from "../../fleet/resources/placement.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import type { NamedResources } from "../arguments.ts";
import { byName, changeResources, type FleetState, ofKind } from "./plan.ts";
import { mayChangeValues } from "./rollout_targets.ts";

/** The most devices that are read one by one, in the hope of saving a listing of all. */
const DEVICES_MAX = 16;

/**
 * Applies {@link changesIdleLabels} to a change, reading only the named devices. False if the devices are many, or if
 * one of them is unreadable.
 *
 * @param change Returns a named resource as it would be afterwards, or null if it would be gone
 * @param staged All releases and deployments
 */
export async function isIdleChange<K extends ResourceKind>(
  { kind, names }: NamedResources<K>,
  change: (resource: ResourceOf[K]) => ResourceOf[K] | null,
  staged: FleetState,
  store: ResourceStore,
): Promise<boolean> {
  if (kind !== "Device" || names.length > DEVICES_MAX) return false;
  const unread = (error: unknown) => isFleetError(error) ? null : Promise.reject(error);
  const devices = await Promise.all(names.map((name) => store.get("Device", name).catch(unread)));
  const readable = devices.filter((one) => one !== null);
  if (readable.length < names.length) return false;
  const before = [...readable, ...staged];
  return changesIdleLabels(before, changeResources(before, { kind, names }, change));
}

/**
 * Whether a change of devices has no effect, and leaves nothing to say about their rollouts. That is so if it edits only
 * labels, on which no target and no container depends, and those rollouts are at rest.
 */
export function changesIdleLabels(before: FleetState, after: FleetState): boolean {
  const edited = byName(ofKind(after, "Device"));
  const staged = before.filter(isStaged);
  return ofKind(before, "Device").every((was) => {
    const device = edited.get(was.metadata.name);
    return device !== undefined && sameJson(was.spec, device.spec) && staged.every((one) => ignores(one, was, device));
  });
}

function ignores(resource: StagedResource, was: Device, device: Device): boolean {
  if (isPlacedOn(resource, was) !== isPlacedOn(resource, device)) return false;
  // A device that is no target may still run the resource, after a new edit or while a removal is pending.
  if (resource.status?.observedGeneration !== resource.metadata.generation) return false;
  if (resource.kind === "FleetDeployment" && resource.status.retained !== undefined) return false;
  if (!isPlacedOn(resource, device)) return true;
  return isAtRest(resource) && !(resource.kind === "FleetDeployment" && mayChangeValues(resource, { was, device }));
}

/** Whether a rollout is stable, and every target either has a result or will start as soon as it is back online. */
function isAtRest(resource: StagedResource): boolean {
  const { spec, status } = resource;
  if (status?.rollout === undefined) return false;
  const { rollout } = status;
  if (spec.paused || !isStable(rollout) || rollout.hold !== undefined || rollout.dying !== undefined) return false;
  const offline = awaitedOffline(rollout);
  if (resource.kind === "FleetDeployment") {
    return hasGoneOut(resource, offline) && resource.status?.window === undefined &&
      resource.status?.pending === offline;
  }
  const { current = 0, failed = 0, ineligible = 0, quarantined = 0, rolledBack = 0 } = resource.status ?? {};
  return current + failed + ineligible + quarantined + rolledBack + offline === status.targets;
}

/** Counts the targets that wait only because they are offline. Until the waves are over, they may also wait for one. */
function awaitedOffline({ waitingFor = [], waves = [] }: RolloutStatus): number {
  if (waves.some(({ size }) => size !== undefined)) return 0;
  return waitingFor.filter(({ reason }) => reason === "Offline" || reason === "OffAsUsual")
    .reduce((sum, { devices = 0 }) => sum + devices, 0);
}
