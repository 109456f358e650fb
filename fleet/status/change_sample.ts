/**
 * Reads what devices installed shortly before they went offline or began to crash. Each device takes two requests. So
 * only a few devices are read for each finding (a problem that `fleetctl status` reports), however many it affects.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { conditionOf } from "../resources/conditions.ts";
import { foundReport, hasCrashed } from "../deployments/reports.ts";
import { timedState } from "../devices/health/device_state.ts";
import { isSilent } from "../devices/health/health.ts";
import { DeploymentHistories, readRecentChanges, type RecentChange } from "../devices/health/recent_changes.ts";
import type { DeploymentOnDevice, FleetAccess } from "../ports/fleet_access.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { hasSucceeded } from "../rollout/conditions.ts";
import type { FleetView } from "./fleet_view.ts";
import { isTarget } from "./rollout_hold_findings.ts";
import { isSilentAt } from "./outage_findings.ts";

/** The maximum number of devices whose recent changes are read for one finding. It equals the size of a first wave. */
const PER_FINDING_MAX = 10;
/** The maximum number of devices whose recent changes are read for all findings together. */
export const SAMPLED_DEVICES_MAX = 50;
/** The maximum number of silent devices to scan when looking for those that belong to one site or rollout. */
const SEARCHED_MAX = 2_000;

/**
 * Picks a sample of the devices that have problems, reads their recent changes, and stores the changes in `view`.
 *
 * @returns the error text if the devices' reports could not be read
 */
export async function readChangesOfSample(view: FleetView, fleet: FleetAccess): Promise<string | undefined> {
  const nowMs = fleet.nowMs();
  const histories = new DeploymentHistories(fleet);
  const sampled = new Map<Device, readonly DeploymentOnDevice[]>();
  for (const deviceId of sampleDevices(view, nowMs)) {
    const device = view.devices.get(deviceId);
    if (device === undefined || sampled.keys().some(({ metadata }) => metadata.name === deviceId)) continue;
    const { found, problem } = await fleet.deployments({ deviceId });
    if (problem !== undefined) return problem;
    sampled.set(device, found);
    if (sampled.size === SAMPLED_DEVICES_MAX) break;
  }
  const changesBefore = async (resource?: StagedResource) => {
    const changes = new Map<string, readonly RecentChange[]>();
    for (const [device, found] of sampled) {
      const suspects = suspectsOf(resource, device, found);
      const crashedAtMs = resource === undefined ? timedState(device).fromMs : rolloutHoldSinceMs(resource);
      changes.set(device.metadata.name, await readRecentChanges(device, suspects, histories, nowMs, crashedAtMs));
    }
    return changes;
  };
  // Collect the changes separately for each rollout, because one device can stop several rollouts at different times.
  const bySubject = new Map<string, ReadonlyMap<string, readonly RecentChange[]>>();
  for (const resource of troubledResources(view)) {
    const noun = resource.kind === "FleetDeployment" ? "deployment" : "release";
    bySubject.set(`${noun}/${resource.metadata.name}`, await changesBefore(resource));
  }
  view.recentChanges = await changesBefore();
  view.changesBeforeRolloutHolds = bySubject;
  return undefined;
}

function troubledResources({ deployments, releases }: FleetView): StagedResource[] {
  return [...releases.values(), ...deployments.values()].filter(({ status }) =>
    (status?.rollout?.hold || status?.rollout?.dying) && !hasSucceeded(status.rollout)
  );
}

function rolloutHoldSinceMs(resource: StagedResource): number | undefined {
  const since = resource.status?.rollout?.hold && conditionOf(resource, "Held")?.lastTransitionTime;
  return Date.parse(since ?? "") || undefined;
}

/**
 * Returns the deployments that could have made a device fail or go offline. Normally all its deployments are suspects,
 * because any of them can crash another's container or take the device offline.
 *
 * @param resource The release or deployment being investigated. If it is a deployment that failed to start, and the
 * device is not silent, it is the only suspect
 */
function suspectsOf(resource: StagedResource | undefined, { status }: Device, found: readonly DeploymentOnDevice[]) {
  if (resource?.kind !== "FleetDeployment" || status === undefined || isSilent(status)) return found;
  const own = found.find(({ deploymentId }) => deploymentId === resourceIdentity(resource.metadata).uid);
  const report = own && foundReport(own);
  const hasFailedToStart = report?.phase === "failed" && !hasCrashed(report) && report.reason !== "RolledBack";
  return own && hasFailedToStart ? [own] : found;
}

/**
 * Yields the IDs of the devices whose recent changes should be read. The most serious problems come first, because the
 * caller stops at `SAMPLED_DEVICES_MAX` devices.
 */
function* sampleDevices(view: FleetView, nowMs: number): Generator<string> {
  const sampleSilent = (fromMs: number, toMs: number, isMeant: (device: Device) => boolean = () => true) =>
    view.silentBetween(fromMs, toMs).take(SEARCHED_MAX).filter(isMeant).take(PER_FINDING_MAX)
      .map(({ metadata }) => metadata.name);
  for (const resource of troubledResources(view)) {
    const { hold, startedAt = "" } = resource.status?.rollout ?? {};
    if (hold?.device !== undefined) yield hold.device;
    yield* sampleCrashing(resource, view).take(PER_FINDING_MAX);
    yield* sampleSilent(
      Date.parse(startedAt),
      rolloutHoldSinceMs(resource) ?? nowMs,
      (device) => isTarget(resource, device),
    );
  }
  const { burst, silentSites } = view.counts.outages(nowMs);
  if (burst !== undefined) yield* sampleSilent(burst.firstMs, burst.lastMs);
  yield* sampleSilent(0, nowMs);
  yield* view.down.failedDevices().take(PER_FINDING_MAX).map(([name]) => name);
  const latestFirst = silentSites.toSorted((a, b) => b.silent.firstMs - a.silent.firstMs);
  for (const { silent, site } of latestFirst.slice(0, SAMPLED_DEVICES_MAX / PER_FINDING_MAX)) {
    yield* sampleSilent(silent.firstMs, silent.lastMs, (device) => isSilentAt(device, site));
  }
}

function* sampleCrashing(resource: StagedResource, view: FleetView): Generator<string> {
  if (resource.kind === "FleetDeployment") {
    const tally = view.deploymentTallies.get(resourceIdentity(resource.metadata).uid);
    for (const [name] of tally?.unhealthy.failedDevices() ?? []) yield name;
    return;
  }
  for (const { name } of view.affectedBy("AgentsRestarting").first) {
    if (view.devices.get(name)?.status?.desiredRelease === resource.metadata.name) yield name;
  }
}
