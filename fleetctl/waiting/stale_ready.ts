/**
 * Detects a `Ready` from before an edit of a secret, or of a device's labels or groups. Such an edit leaves the
 * generation of a release or deployment as it is, so only the devices show whether the status covers the edit.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { entryState, foundReport } from "../../fleet/deployments/reports.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { type DeploymentOnDevice, type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import { selectRelease } from "../../fleet/releases/desired_release.ts";
import { grantedGroups, isPlacedOn, placementSubject } from "../../fleet/resources/placement.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { latestValues, namedBy, sourceOf } from "../../fleet/secrets/device_values.ts";
import { readCatalog } from "../changes/unset_secrets.ts";

/**
 * Says why the status of a ready resource is out of date, or returns undefined if it is not. What the login may not read
 * counts as up to date, so that a pipeline needs no further permission to wait.
 */
export async function whyReadyIsStale(resource: StagedResource, fleet: FleetAccess): Promise<string | undefined> {
  const knowsGroups = reportedValue(await fleet.operatorInfo())?.groupSource === "device-spec";
  // Without the groups, a device on hold that lacks the change might no longer be a target.
  const awaitsAway = resource.spec.waitForOffline !== false && knowsGroups;
  const awaited = (await readDevices(fleet)).filter((device) =>
    awaitsAway || (device.status?.liveness === "Online" && !isOnHold(device, fleet.nowMs()))
  );
  const behind = resource.kind === "AgentRelease"
    ? await findWithoutRelease(resource, knowsGroups ? awaited : [], fleet)
    : await findWithoutDeployment(resource, awaited, knowsGroups, fleet);
  if (behind !== undefined) return `${behind.metadata.name} has yet to follow an edit of its secrets, labels or groups`;
  const omitsRound = resource.kind === "FleetDeployment" && await omitsLatestRound(resource, fleet);
  return omitsRound ? "its status is from before an edit of a secret or label" : undefined;
}

async function readDevices({ store }: FleetAccess): Promise<readonly Device[]> {
  try {
    return await store.list("Device");
  } catch (error) {
    if (!isFleetError(error, "E_STORE_AUTH") && !isFleetError(error, "E_BUS_AUTH")) throw error;
    return [];
  }
}

async function findWithoutRelease(
  { metadata: { name } }: AgentRelease,
  devices: readonly Device[],
  fleet: FleetAccess,
) {
  const releases = await fleet.store.list("AgentRelease");
  return devices.find((device) => {
    const { desiredReason, desiredRelease = name } = device.status ?? {};
    // The operator moves no device away from a release that it cannot read.
    if (!releases.some(({ metadata }) => metadata.name === desiredRelease)) return false;
    const desired = selectRelease(releases, placementSubject(device));
    return desired.kind === "release" && desired.release.metadata.name === name &&
      (desiredRelease !== name || desiredReason !== "UpToDate");
  });
}

/** @param knowsGroups False if the operator may read the groups from a bucket. Only devices with an entry count then */
async function findWithoutDeployment(
  deployment: FleetDeployment,
  devices: readonly Device[],
  knowsGroups: boolean,
  fleet: FleetAccess,
) {
  const { metadata, spec: { allowedGroups, podmanV0 } } = deployment;
  const catalog = namedBy(podmanV0).secrets.length > 0 && await readCatalog(fleet) || new SecretCatalog();
  const { found, problem } = await fleet.deployments({ deploymentId: resourceIdentity(metadata).uid });
  if (problem !== undefined) return undefined;
  const byId = new Map(found.map((one) => [one.deviceId, one]));
  return devices.find((device) => {
    if (!isPlacedOn(deployment, device, knowsGroups ? undefined : allowedGroups)) return false;
    const onDevice = byId.get(device.metadata.name);
    if (onDevice?.entry === undefined) return knowsGroups;
    const { entry, entry: { document } } = onDevice;
    const groups = knowsGroups ? grantedGroups(device) : groupsOfSecrets(onDevice, catalog);
    const latest = latestValues(podmanV0, sourceOf(device, groups, catalog), document);
    return !sameJson(latest, document.values) || entryState(entry, foundReport(onDevice)) !== "ready";
  });
}

/** The groups whose secrets a device has been given. */
function groupsOfSecrets({ entry }: DeploymentOnDevice, catalog: SecretCatalog): string[] {
  return Object.values(entry?.document.values?.secrets ?? {}).flatMap((one) => catalog.ofVersion(one)?.group ?? []);
}

/**
 * Whether a rollout of secrets or labels has begun that the status does not show. Its devices may have the new values
 * already, and still have to soak. The status copies the later `startedAt` of the deployment's two rollout records.
 */
async function omitsLatestRound({ metadata, status }: FleetDeployment, fleet: FleetAccess): Promise<boolean> {
  const record = reportedValue(await fleet.valuesRecord(metadata.name));
  return record?.releaseUid === resourceIdentity(metadata).uid && record.startedAt > (status?.rollout?.startedAt ?? "");
}
