/**
 * Reads a rollout's stored state, and predicts each device's state in that rollout after a user's change.
 *
 * @module
 */
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { isStable, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import { DEVICE_READS_AT_ONCE } from "../../fleet/access/one_by_one.ts";
import { foundReport } from "../../fleet/deployments/reports.ts";
import {
  deploymentChange,
  hasGoneOut,
  type Part,
  type StagedDeployment,
  workloadGenerationOf,
} from "../../fleet/deployments/staged_deployment.ts";
import { valuesChange } from "../../fleet/deployments/values.ts";
import { isOnHold } from "../../fleet/devices/holds.ts";
import { bootMark, processNumber } from "../../fleet/devices/vitals.ts";
import {
  type DeploymentListing,
  type DeploymentOnDevice,
  type FleetAccess,
  reportedValue,
} from "../../fleet/ports/fleet_access.ts";
import { versionOf } from "../../fleet/history/content.ts";
import { changeOf, isStaged } from "../../fleet/kinds/staged.ts";
import { grantedGroups, isPlacedOn } from "../../fleet/resources/placement.ts";
import { type DeviceView, releaseVersion, rolloutTargetOf } from "../../fleet/releases/staged_release.ts";
import type { StagedResource } from "../../fleet/ports/resource_store.ts";
import type { Change } from "../../fleet/rollout/change.ts";
import { isRolloutOf } from "../../fleet/rollout/rollout.ts";
import { isPastWaves } from "../../fleet/rollout/gate.ts";
import { cohortName, type Target } from "../../fleet/rollout/target.ts";
import { isCalm } from "../../fleet/rollout/transitions.ts";
import { sameJson } from "../../fleet/resources/same_json.ts";
import type { SecretCatalog } from "../../fleet/secrets/catalog.ts";
import { memberOf, namedBy, sourceOf } from "../../fleet/secrets/device_values.ts";
import { recoverInWindow, standingInWindow, type WindowStanding } from "../../fleet/windows/waiting.ts";
import { forEachConcurrently } from "../../lib/async.ts";
import { memoize } from "../../lib/memoize.ts";
import type { OutlookChange } from "./outlook.ts";
import { byName, type FleetState, isEdited, keyOf, ofKind } from "./plan.ts";
import { readCatalog } from "./unset_secrets.ts";

/** The stored state that is needed, in addition to the resources, to predict how one rollout continues. */
export interface RolloutSource {
  readonly record: RolloutRecord | undefined;
  /** What each device should run and what it reports, keyed by device ID. Empty for an agent release. */
  readonly entries: ReadonlyMap<string, DeploymentOnDevice>;
  readonly stable: readonly StableVersion[];
  /**
   * Live details, such as the last heartbeat, keyed by device ID. They are read only for devices that are in their
   * soak, or that a stuck wave is waiting for.
   */
  readonly vitals: ReadonlyMap<string, Vitals>;
  /**
   * The catalog of secrets, and the progress of rolling out edited secrets and labels. Undefined if the deployment uses
   * no secrets or labels, or if the user lacks permission to read the catalog.
   */
  readonly values?: { readonly catalog: SecretCatalog; readonly record: RolloutRecord | undefined } | undefined;
  /**
   * Set if the rollout is over, and the change cannot move it. Only these devices may still need the workload, and
   * `entries` has no others.
   */
  readonly latecomers?: ReadonlySet<string> | undefined;
}

type Vitals = Pick<DeviceView, "heartbeatAtMs" | "process" | "intent">;

/** Devices are read one by one up to this number, or up to this share of the targets if that is more. */
const ONE_BY_ONE_MAX = { devices: 16, share: 0.1 };

const NO_SOURCE: RolloutSource = { record: undefined, entries: new Map(), stable: [], vitals: new Map() };

/** The stored state of each rollout to predict, keyed by a name such as `deployment/web`. */
export type RolloutSources = ReadonlyMap<string, RolloutSource>;

/**
 * Reads the stored state of each rollout that a change could affect. If a rollout's state cannot be read, the
 * prediction relies on the resources' statuses.
 *
 * @param named Resources to include even if they do not change, such as `deployment/web`
 */
export async function readRolloutSources(
  fleet: FleetAccess,
  { after, before }: { readonly before: FleetState; readonly after: FleetState },
  named: readonly string[] = [],
): Promise<RolloutSources> {
  const former = new Map(before.map((resource) => [keyOf(resource), resource]));
  const formerDevices = byName(ofKind(before, "Device"));
  const devices = ofKind(after, "Device");
  const edited = devices.filter((device) => isEdited(formerDevices.get(device.metadata.name), device));
  // Editing one release can move its devices to any other release, so all releases then count as affected.
  const specs = (state: FleetState) => ofKind(state, "AgentRelease").map(({ spec }) => spec);
  const areReleasesEdited = !sameJson(specs(before), specs(after));
  const sources = new Map<string, RolloutSource>();
  const readDevice = memoize((device: Device) => fleet.deployments({ deviceId: device.metadata.name }));
  for (const resource of after.filter(isStaged)) {
    const key = keyOf(resource);
    const isChanged = named.includes(key) || isEdited(former.get(key), resource) ||
      (resource.kind === "AgentRelease" && areReleasesEdited);
    const edits = edited.filter((device) => isPlacedOn(resource, device))
      .map((device) => ({ was: formerDevices.get(device.metadata.name), device }));
    if (!isChanged && edits.length === 0) continue;
    // A new resource has no UID, and no rollout state to read. An imported resource is different: it keeps its original
    // UID, which devices already know.
    const isNew = resourceIdentity(resource.metadata).uid === "";
    sources.set(
      key,
      isNew ? NO_SOURCE : await readSource(fleet, resource, isChanged ? undefined : { devices, edits, readDevice }),
    );
  }
  return sources;
}

/** An edit of a device that is a target afterwards. `was` is undefined for a new device. */
interface TargetEdit {
  readonly was: Device | undefined;
  readonly device: Device;
}

/** A change that leaves a resource as it is, and edits some of its targets. */
interface TargetEdits {
  /** All devices, as they are afterwards. */
  readonly devices: readonly Device[];
  readonly edits: readonly TargetEdit[];
  readonly readDevice: (device: Device) => Promise<DeploymentListing>;
}

/**
 * Finds the devices that may still need a deployment whose rollout is over: its new targets, and those that are away.
 * Returns undefined if the prediction needs all targets, because a rollout is under way, the edits start one, or a new
 * target would have to wait for other devices.
 */
function latecomersOf(
  deployment: FleetDeployment,
  record: RolloutRecord | undefined,
  { devices, edits }: TargetEdits,
  nowMs: number,
): Device[] | undefined {
  const { spec, status: { pending = 0, targets = 0, window } = {} } = deployment;
  if (record === undefined || !isRolloutOf(deploymentChange(deployment), record)) return undefined;
  if (!hasGoneOut(deployment) || window !== undefined || !isStable(record) || !isCalm(record)) return undefined;
  const wasTarget = ({ was }: TargetEdit) => was !== undefined && isPlacedOn(deployment, was);
  if (edits.some((edit) => wasTarget(edit) && mayChangeValues(deployment, edit))) return undefined;
  const startsAtOnce = ({ status }: Device) => {
    const cohort = record.cohorts?.find(({ name }) => name === cohortName(status?.arch));
    return spec.maxInFlight === undefined && cohort !== undefined && isPastWaves(record, cohort.name);
  };
  const added = edits.filter((edit) => !wasTarget(edit)).map(({ device }) => device);
  if (!added.every(startsAtOnce)) return undefined;
  const isAway = (device: Device) => device.status?.liveness !== "Online" || isOnHold(device, nowMs);
  const away = pending === 0 ? [] : devices.filter((device) => isAway(device) && isPlacedOn(deployment, device));
  const latecomers = [...new Set([...added, ...away])];
  return latecomers.length <= Math.max(ONE_BY_ONE_MAX.devices, ONE_BY_ONE_MAX.share * targets) ? latecomers : undefined;
}

/** Whether an edit changes a label that the containers get, or the groups whose secrets they get. */
export function mayChangeValues({ spec }: FleetDeployment, { device, was }: TargetEdit): boolean {
  const { labels, secrets } = namedBy(spec.podmanV0);
  return labels.some((key) => memberOf(was?.metadata.labels, key) !== memberOf(device.metadata.labels, key)) ||
    (secrets.length > 0 && !sameJson(was?.spec.groups, device.spec.groups));
}

/** @param onlyTargets Set if the resource itself does not change */
async function readSource(
  fleet: FleetAccess,
  resource: StagedResource,
  onlyTargets: TargetEdits | undefined,
): Promise<RolloutSource> {
  const { kind, metadata } = resource;
  const record = reportedValue(await fleet.rolloutRecord(kind, metadata.name));
  const deploymentId = resourceIdentity(metadata).uid;
  const latecomers = onlyTargets && kind === "FleetDeployment"
    ? latecomersOf(resource, record, onlyTargets, fleet.nowMs())
    : undefined;
  if (latecomers?.length === 0) return { ...NO_SOURCE, record, latecomers: new Set() };
  const stable = (await fleet.stableVersions(kind, metadata.name, deploymentId)).found ?? [];
  const values = resource.kind === "FleetDeployment" ? await readValues(fleet, resource) : undefined;
  if (onlyTargets && latecomers) {
    const found: DeploymentOnDevice[] = [];
    await forEachConcurrently(latecomers, DEVICE_READS_AT_ONCE, async (device) => {
      found.push(...(await onlyTargets.readDevice(device)).found.filter((one) => one.deploymentId === deploymentId));
    });
    const ids = new Set(latecomers.map(({ metadata }) => metadata.name));
    return { ...NO_SOURCE, record, stable, values, entries: byDevice(found), latecomers: ids };
  }
  const entries = byDevice(kind === "FleetDeployment" ? (await fleet.deployments({ deploymentId })).found : []);
  const ids = watchedDevices(resource, record, values?.record);
  const vitals = await Promise.all(Array.from(ids, async (id) => [id, await readVitals(fleet, id)] as const));
  return { record, stable, entries, vitals: new Map(vitals), values };
}

function byDevice(entries: readonly DeploymentOnDevice[]): RolloutSource["entries"] {
  return new Map(entries.map((entry) => [entry.deviceId, entry]));
}

/** The devices that are in their soak, or that a stuck wave is waiting for. */
function watchedDevices({ kind }: StagedResource, record?: RolloutRecord, ofValues?: RolloutRecord): Set<string> {
  const soaking = [record, ofValues]
    .flatMap((one) => [...one?.members ?? [], ...one?.cohorts?.flatMap(({ soaks }) => soaks) ?? []])
    .filter(({ soak }) => soak !== undefined);
  const stuck = kind === "AgentRelease" && record?.hold?.reason === "WaveStuck" ? record.cohorts ?? [] : [];
  return new Set([
    ...soaking.map(({ id }) => id),
    ...stuck.flatMap(({ offered, started }) => [...offered, ...started]),
  ]);
}

async function readValues(fleet: FleetAccess, { metadata, spec }: FleetDeployment): Promise<RolloutSource["values"]> {
  const { labels, secrets } = namedBy(spec.podmanV0);
  const catalog = labels.length + secrets.length === 0 ? undefined : await readCatalog(fleet);
  if (catalog === undefined) return undefined;
  const record = reportedValue(await fleet.valuesRecord(metadata.name));
  return { catalog, record: record?.releaseUid === resourceIdentity(metadata).uid ? record : undefined };
}

async function readVitals(fleet: FleetAccess, id: string): Promise<Vitals> {
  const [info, beat, intent] = await Promise.all([fleet.info(id), fleet.heartbeat(id), fleet.upgradeIntent(id)]);
  return {
    intent: intent.kind === "value"
      ? { identity: intent.value.releaseIdentity, receivedAtMs: intent.receivedAtMs }
      : undefined,
    heartbeatAtMs: beat.kind === "value" ? beat.receivedAtMs : undefined,
    process: info.kind === "value"
      ? { id: processNumber(info.value), boot: bootMark(info.value), sinceMs: info.receivedAtMs }
      : undefined,
  };
}

/** The status to assume for a device until the operator has written its real status. */
export const UNREPORTED: DeviceStatus = {
  liveness: "Unknown",
  livenessSince: "",
  quarantined: false,
  failedIdentities: [],
};

/**
 * Predicts a device's state within a rollout. Undefined if the rollout would not target the device. Ignores
 * `spec.paused`, so a device that waits only because the rollout is paused counts as due for the change.
 */
type Predict = (change: OutlookChange) => PredictedTarget | undefined;

export type PredictedTarget = Target & Pick<WindowStanding, "edit" | "values" | "wait">;

export function targetsOf(resource: StagedResource, source: RolloutSource, nowMs: number): Predict {
  if (resource.kind === "FleetDeployment") return deploymentTargets(resource, source, nowMs);
  return ({ device: { metadata, status = UNREPORTED }, will: { reason, release } }) => {
    if (release !== resource.metadata.name) return undefined;
    return rolloutTargetOf(resource, source.stable, {
      status: { ...status, desiredRelease: release, desiredReason: reason === "Paused" ? "Pending" : reason },
      metadata,
      reportRevision: undefined,
      ...source.vitals.get(metadata.name) ?? assumedVitals(status, nowMs),
    });
  };
}

/**
 * Estimates from a device's status when it last sent a heartbeat and when its agent started. The start time is needed
 * because the time that a device has already spent on a version counts towards its soak.
 */
function assumedVitals({ liveness, livenessSince, upgrade }: DeviceStatus, nowMs: number): Vitals {
  if (liveness !== "Online") return { heartbeatAtMs: undefined, process: undefined };
  const sinceMs = Math.max(Date.parse(livenessSince), Date.parse(upgrade?.updatedAt ?? livenessSince));
  return { heartbeatAtMs: nowMs, process: { id: 0, sinceMs } };
}

/**
 * Combines a deployment with its rollout state, as the operator's rollout rules need it. Treats the deployment as not
 * paused.
 */
function stagedOf(deployment: FleetDeployment, { entries, record, stable, values }: RolloutSource): StagedDeployment {
  const resource = { ...deployment, spec: { ...deployment.spec, paused: false } };
  const version = record && isRolloutOf(deploymentChange(resource), record) ? record : undefined;
  const inUse = new Set(entries.values().flatMap(({ entry }) => Object.values(entry?.document.values?.secrets ?? {})));
  return {
    resource,
    stable,
    records: { version, values: values?.record },
    workloadGeneration: workloadGenerationOf(resource),
    isSecretInUse: (version) => inUse.has(version),
  };
}

/** A rollout to predict. It delivers either a resource's spec, or edited secrets and labels. */
export interface PredictedRollout {
  readonly part: Part;
  readonly record: RolloutRecord | undefined;
  readonly change: Change;
  readonly targets: ReadonlyMap<string, PredictedTarget>;
}

/**
 * Chooses which of a resource's rollouts to predict. Normally that is the rollout of its spec. Changed secrets and
 * labels have a separate rollout. That one is chosen if it is under way and every online target has been sent the spec.
 */
export function rolloutToPredict(
  resource: StagedResource,
  source: RolloutSource,
  targets: ReadonlyMap<string, PredictedTarget>,
): PredictedRollout {
  const change = { ...changeOf(resource), isStable: isStableIn(source, resource) };
  const own = { part: "version", record: source.record, change, targets } as const;
  const record = source.values?.record;
  if (resource.kind !== "FleetDeployment" || record?.round === undefined) return own;
  // `record` describes the rollout of secrets and labels. A retry or a further edit restarts that rollout with a new
  // record, which only the operator can create. In those cases, predict the rollout of the spec (`own`) instead.
  if (record.round.revision !== (resource.spec.revision ?? 1)) return own;
  const all = [...targets.values()];
  if (all.some(({ edit, isOnline, toldAtMs }) => edit !== undefined || (isOnline && toldAtMs === undefined))) {
    return own;
  }
  if (!all.some(({ values }) => values !== undefined && values.toldAtMs === undefined)) return own;
  return {
    part: "values",
    record,
    change: { ...valuesChange(stagedOf(resource, source), record.round), settings: resource.spec },
    targets: new Map(targets.entries().flatMap(([id, { values, wait }]) => values ? [[id, { ...values, wait }]] : [])),
  };
}

function deploymentTargets(deployment: FleetDeployment, rollout: RolloutSource, nowMs: number): Predict {
  const { entries, values: known, vitals } = rollout;
  const staged = stagedOf(deployment, rollout);
  return ({ device, device: { metadata: { name: id } }, will }) => {
    if (!will.deployments.has(deployment.metadata.name)) return undefined;
    const found = entries.get(id);
    const [entry, report] = [found?.entry, found && foundReport(found)];
    const assumed = { heartbeatAtMs: device.status?.liveness === "Online" ? nowMs : undefined, process: undefined };
    const { heartbeatAtMs, process } = vitals.get(id) ?? assumed;
    const info = process && { boot: process.boot, receivedAtMs: process.sinceMs };
    const source = known && sourceOf(device, grantedGroups(device), known.catalog);
    const view = { device, isOnHold: isOnHold(device, nowMs), entry, report, heartbeatAtMs, info, source };
    const recovered = recoverInWindow(staged, { ...view, isUncounted: entry === undefined });
    const { edit, values, version, wait } = standingInWindow(staged, recovered, nowMs);
    return version && { ...version, edit, values, wait };
  };
}

/**
 * Whether a device already has this spec's containers and reports no failure, so that a retry would not change them.
 */
export function runsAlready({ spec }: StagedResource, { entries }: RolloutSource, deviceId: string): boolean {
  const { entry, status } = entries.get(deviceId) ?? {};
  return entry?.version === versionOf(spec) && status !== undefined && reportedValue(status)?.phase !== "failed";
}

/** Whether the version in the resource's spec has already been rolled out successfully. */
function isStableIn({ stable }: RolloutSource, resource: StagedResource): boolean {
  const digest = resource.kind === "AgentRelease" ? releaseVersion(resource.spec, 1).digest : versionOf(resource.spec);
  return stable.some((version) => version.digest === digest);
}
