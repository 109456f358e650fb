/**
 * Reads what silent and crashing devices installed shortly before. Each device takes two requests, so only a few devices
 * of each finding are read, however large the fleet and its trouble are.
 *
 * @module
 */
import type { Device } from "../../contracts/device_resource.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import { conditionOf } from "../conditions.ts";
import { DeploymentPasts, type DeviceChange, readRecentChanges } from "../devices/recent_changes.ts";
import type { FleetAccess } from "../fleet_access.ts";
import type { StagedResource } from "../resource_store.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import { isSilentAt, urgentSilence } from "./fleet_findings.ts";
import type { FleetView } from "./fleet_view.ts";
import { isTarget } from "./hold_findings.ts";

/** How many devices are read for one finding: a first wave. */
const PER_FINDING_MAX = 10;
/** How many are read in all. */
export const SAMPLED_DEVICES_MAX = 50;
/** How many silent devices are searched for those of one site or rollout. */
const SEARCHED_MAX = 2_000;

/** A device, and when its containers or its agent crashed if it is online. */
type Sampled = readonly [name: string, crashedAtMs?: number | undefined];

/** @returns the problem that kept it from reading, if there was one */
export async function readChangesOfSample(view: FleetView, fleet: FleetAccess): Promise<string | undefined> {
  const nowMs = fleet.nowMs();
  const pasts = new DeploymentPasts(fleet);
  const changes = new Map<string, readonly DeviceChange[]>();
  for (const [deviceId, crashedAtMs] of sample(view, nowMs)) {
    const device = view.devices.get(deviceId);
    if (device === undefined || changes.has(deviceId)) continue;
    const { found, problem } = await fleet.deployments({ deviceId });
    // An older operator without deployments has no bucket for their reports.
    if (problem !== undefined && view.deployments.size > 0) return problem;
    changes.set(deviceId, await readRecentChanges(device, found, pasts, nowMs, crashedAtMs));
    if (changes.size === SAMPLED_DEVICES_MAX) break;
  }
  view.recentChanges = changes;
  return undefined;
}

/** The devices of the gravest findings come first. */
function* sample(view: FleetView, nowMs: number): Generator<Sampled> {
  const silent = (fromMs: number, toMs: number, isMeant: (device: Device) => boolean = () => true) =>
    view.silentBetween(fromMs, toMs).take(SEARCHED_MAX).filter(isMeant).take(PER_FINDING_MAX)
      .map(({ metadata }): Sampled => [metadata.name]);
  for (const resource of [...view.releases.values(), ...view.deployments.values()]) {
    const { rollout } = resource.status ?? {};
    if (!(rollout?.hold || rollout?.dying) || hasSucceeded(rollout)) continue;
    const heldAtMs = rollout.hold && Date.parse(conditionOf(resource, "Held")?.lastTransitionTime ?? "") || undefined;
    if (rollout.hold?.device !== undefined) yield [rollout.hold.device, heldAtMs];
    yield* crashing(resource, view).take(PER_FINDING_MAX).map((name): Sampled => [name, heldAtMs]);
    yield* silent(Date.parse(rollout.startedAt), heldAtMs ?? nowMs, (device) => isTarget(resource, device));
  }
  const { burst, sites } = urgentSilence(view.counts, nowMs);
  if (burst !== undefined) yield* silent(burst.firstMs, burst.lastMs);
  yield* silent(0, nowMs);
  const latestFirst = sites.sort((a, b) => b.together.firstMs - a.together.firstMs);
  for (const { site, together } of latestFirst.slice(0, SAMPLED_DEVICES_MAX / PER_FINDING_MAX)) {
    yield* silent(together.firstMs, together.lastMs, (device) => isSilentAt(device, site));
  }
}

function* crashing(resource: StagedResource, view: FleetView): Generator<string> {
  if (resource.kind === "FleetDeployment") {
    const tally = view.deploymentTallies.get(resourceIdentity(resource.metadata).uid);
    for (const [name] of tally?.unhealthy.failedDevices() ?? []) yield name;
    return;
  }
  for (const { name } of view.affectedBy("AgentsRestarting").first) {
    if (view.devices.get(name)?.status?.desiredRelease === resource.metadata.name) yield name;
  }
}
