/**
 * Detects a `Ready` or a hold from before an edit of a secret, or of a device's labels or groups. Such an edit leaves the
 * generation of a release or deployment as it is, so only the devices show whether the status covers the edit.
 * Also detects a status that a restore or a snapshot has brought back.
 *
 * @module
 */
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { entryState, foundReport } from "../../fleet/deployments/reports.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { readVisibleDevices, refusalAmong } from "../../fleet/kinds/awaited_resume.ts";
import { type DeploymentOnDevice, type FleetAccess, reportedValue } from "../../fleet/ports/fleet_access.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import { selectRelease } from "../../fleet/releases/desired_release.ts";
import { grantedGroups, isPlacedOn, placementSubject } from "../../fleet/resources/placement.ts";
import { holdRule } from "../../fleet/rollout/holds.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import { SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { latestValues, namedBy, sourceOf } from "../../fleet/secrets/device_values.ts";
import { memoize } from "../../lib/memoize.ts";
import { readCatalog } from "../changes/unset_secrets.ts";

/** How long after a secret is set the operator may still be about to start its rollout, in ms. */
const UNSEEN_MAX_MS = 60_000;
/** How long after a secret is set a retry of the failed devices is put down to that secret, in ms. */
const RETRY_MAX_MS = 3_600_000;

/** One look at the fleet. The resources that are checked in it share its lists, which are slow to read in a large fleet. */
export interface Look {
  readonly fleet: FleetAccess;
}

const devicesIn = memoize(({ fleet }: Look) => readVisibleDevices(fleet));
const isHeldIn = memoize(({ fleet }: Look) => fleet.isRestoreHeld());
export const catalogIn = memoize(({ fleet }: Look) => readCatalog(fleet));

/** Says so if a restore hold keeps the operator from updating any status. */
export async function whyRestoreHolds(look: Look): Promise<string | undefined> {
  return await isHeldIn(look)
    ? "NATS was restored, and the operator changes nothing until 'fleetctl nats resume'"
    : undefined;
}

/** Says so if targets refuse a server that has gone back. Their reports on it may be the snapshot's. */
export async function whyTargetsRefuse(resource: StagedResource, look: Look): Promise<string | undefined> {
  const refusal = await refusalAmong(await devicesIn(look), resource, look.fleet);
  return refusal && `it needs 'fleetctl nats resume': ${refusal.problem}`;
}

/**
 * Says why a blocked deployment may yet recover because of a secret that was just set, or returns undefined if it will
 * not. The time limits keep a wait from hanging on a secret that changes nothing for the devices that failed.
 */
export async function whyBlockIsStale(deployment: FleetDeployment, look: Look): Promise<string | undefined> {
  const { spec: { paused, podmanV0 }, status } = deployment;
  const { secrets } = namedBy(podmanV0);
  const catalog = paused || secrets.length === 0 ? undefined : await catalogIn(look);
  const editedAtMs = Math.max(...secrets.map((name) => catalog?.editedAtMs(name) ?? 0));
  const ageMs = Math.abs(look.fleet.nowMs() - editedAtMs);
  const isUnseen = ageMs < UNSEEN_MAX_MS && editedAtMs > Date.parse(status?.rollout?.startedAt ?? "");
  if (isUnseen) return "its status is from before an edit of a secret";
  return ageMs < RETRY_MAX_MS ? whyHoldMayEnd(deployment) : undefined;
}

/**
 * Says so if devices are retrying after failures that stopped the rollout. The rollout stays stopped until they recover,
 * so its state does not yet show whether a secret's new value works.
 */
export function whyHoldMayEnd({ spec, status }: FleetDeployment): string | undefined {
  const hold = status?.rollout?.hold;
  const awaitsResults = hold?.reason === "CanaryFailed" || holdRule(hold)?.ends === "results";
  return !spec.paused && status?.failed === 0 && awaitsResults ? "the devices that failed are trying again" : undefined;
}

/**
 * Says why the status of a ready resource is out of date, or returns undefined if it is not. What the login may not read
 * counts as up to date, so that a pipeline needs no further permission to wait.
 */
export async function whyReadyIsStale(resource: StagedResource, look: Look): Promise<string | undefined> {
  const { fleet } = look;
  const knowsGroups = reportedValue(await fleet.operatorInfo())?.groupSource === "device-spec";
  // Without the groups, a device on hold that lacks the change might no longer be a target.
  const awaitsAway = resource.spec.waitForOffline !== false && knowsGroups;
  const awaited = (await devicesIn(look)).filter((device) =>
    awaitsAway || (device.status?.liveness === "Online" && !isOnHold(device, fleet.nowMs()))
  );
  const behind = resource.kind === "AgentRelease"
    ? await findWithoutRelease(resource, knowsGroups ? awaited : [], fleet)
    : await findWithoutDeployment(resource, awaited, knowsGroups, look);
  if (behind !== undefined) return `${behind.metadata.name} has yet to follow an edit of its secrets, labels or groups`;
  const omitsRound = resource.kind === "FleetDeployment" && await omitsLatestRound(resource, fleet);
  return omitsRound ? "its status is from before an edit of a secret or label" : undefined;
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
  look: Look,
) {
  const { metadata, spec: { allowedGroups, podmanV0 } } = deployment;
  const catalog = namedBy(podmanV0).secrets.length > 0 && await catalogIn(look) || new SecretCatalog();
  const { found, problem } = await look.fleet.deployments({ deploymentId: resourceIdentity(metadata).uid });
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
