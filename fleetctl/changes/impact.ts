/**
 * Predicts how a change affects devices, by running the operator's own rules on the fleet before and after it. `apply
 * --dry-run -o json` prints these types.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import { defined } from "../../contracts/core/defined.ts";
import type { Unfitness } from "../../contracts/deployments/device_fitness.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { continuedRollout } from "../../fleet/kinds/staged.ts";
import { isPlacedOn } from "../../fleet/resources/placement.ts";
import type { DesiredReason } from "../../fleet/releases/attempt.ts";
import { isAvailable } from "../../fleet/releases/staged_release.ts";
import { isCanary } from "../../fleet/rollout/target.ts";
import { comingVersion, deviceChanges, obstacle, type Outlook, type OutlookChange } from "./outlook.ts";
import { byName, type FleetState, ofKind } from "./plan.ts";
import { forecastRollouts, type RolloutForecast, type RolloutStart } from "./rollout_preview.ts";
import type { RolloutSources } from "./rollout_targets.ts";
import { findVolumeExchanges, type VolumeExchange } from "./volume_exchanges.ts";

/**
 * The field from which a dry run reads each device's groups. The JSON output names the field, because `fleet-operator`
 * can be configured to read groups elsewhere. The prediction could then be wrong.
 */
export const GROUPS_FROM = "Device.spec.groups";

export interface FleetImpact {
  readonly groupsFrom: typeof GROUPS_FROM;
  readonly releases: readonly ReleaseImpact[];
  readonly deployments: readonly DeploymentImpact[];
  readonly devices: readonly DeviceImpact[];
  /** Which devices would go first, for each release and deployment that the change affects. */
  readonly rollouts: readonly RolloutStart[];
  /** How many devices in the whole fleet would start an agent upgrade because of the change. */
  readonly newAttempts: number;
  /**
   * How many devices would get an older agent version. Absent if none would. A device that a person has put on hold is
   * downgraded later, but already counts here and in `newAttempts`.
   */
  readonly downgrades?: number;
  /** How many devices in the whole fleet would create, replace or remove containers. */
  readonly workloadsChanged: number;
  /** How many of `workloadsChanged` would remove the containers of a deployment. Absent if there are none. */
  readonly removals?: number;
  /** The named volumes that the change would swap for different volumes. Absent if there are none. */
  readonly volumeExchanges?: readonly VolumeExchange[];
}

/** How many devices a resource would target, and how many it would gain and lose through the change. */
interface TargetChanges {
  targets: number;
  gained: number;
  lost: number;
}

export interface ReleaseImpact extends TargetChanges {
  readonly release: string;
  wouldUpgrade: number;
  /** How many targeted devices would not upgrade, for each reason. */
  others: Partial<Record<DesiredReason, number>>;
  /** On how many devices this release ties with another release of the same priority. */
  tied: number;
  /** The higher-priority releases that win on some devices that this release matches. Absent if there are none. */
  outrankedBy?: string[];
  /** How many targeted devices are labeled as canaries. `canariesOnline` counts the canaries that can start now. */
  canaries: number;
  canariesOnline: number;
  /**
   * The rollout that the change would continue. Absent if the change starts a new rollout, which chooses its canaries
   * again.
   */
  rollout?: RolloutStatus;
}

export interface DeploymentImpact extends TargetChanges {
  readonly deployment: string;
  /** How many of the deployment's existing targets would get different containers. */
  changed: number;
  podmanDisabled: number;
  /** Targets whose agent does not support every field of the spec, and so leaves the containers alone. */
  agentTooOld: number;
  /** All targets that cannot run the deployment, by cause. Absent if there are none. */
  unfit?: (Unfitness & { readonly devices: string[] })[];
}

export interface DeviceImpact {
  readonly device: string;
  /** The device's release and upgrade state before the change, such as `stable (upgrade to 1.2.0)`. */
  readonly before: string;
  readonly after: string;
  readonly wouldUpgrade: boolean;
  readonly deployments: OutlookChange["deployments"];
}

/**
 * Predicts how devices are affected when the fleet goes from `before` to `after`. Totals cover the whole fleet. Only
 * the resources in `itemized` are listed individually.
 */
export function fleetImpact(
  before: FleetState,
  after: FleetState,
  itemized: readonly { readonly kind: ResourceKind; readonly name: string }[] = [],
  nowMs = Date.now(),
  sources: RolloutSources = new Map(),
): FleetImpact {
  const namesOf = (kind: ResourceKind) => itemized.filter((item) => item.kind === kind).map(({ name }) => name);
  const changedReleases = byName(ofKind(after, "AgentRelease"));
  const releases = namesOf("AgentRelease").map((release): ReleaseImpact => (
    defined({
      release,
      targets: 0,
      wouldUpgrade: 0,
      others: {},
      gained: 0,
      lost: 0,
      tied: 0,
      canaries: 0,
      canariesOnline: 0,
      rollout: continuedRollout(changedReleases.get(release)),
    })
  ));
  const deployments = namesOf("FleetDeployment").map((deployment): DeploymentImpact => (
    { deployment, targets: 0, gained: 0, lost: 0, changed: 0, podmanDisabled: 0, agentTooOld: 0 }
  ));
  const deviceNames = new Set(namesOf("Device"));
  const devices: DeviceImpact[] = [];
  let newAttempts = 0;
  let downgrades = 0;
  let workloadsChanged = 0;
  let removals = 0;
  const changes = [...deviceChanges(before, after, nowMs)];
  const courses = forecastRollouts({ before, after, changes, itemized, sources, nowMs });
  for (const change of changes) {
    const { device, was, will } = change;
    if (startsUpgrade(change, courses)) {
      newAttempts++;
      if (will.downgradeTo !== undefined) downgrades++;
    }
    const isRemoval = change.deployments.lost.some((name) => obstacle(change, name) === undefined);
    if (isRemoval) removals++;
    if (isRemoval || changesContainers(change, courses)) workloadsChanged++;
    for (const impact of releases) countForRelease(impact, changedReleases.get(impact.release), change);
    for (const impact of deployments) countForDeployment(impact, change);
    if (!deviceNames.has(device.metadata.name)) continue;
    devices.push({
      device: device.metadata.name,
      before: was === undefined ? "not there" : outlookText(was),
      after: outlookText(will),
      wouldUpgrade: will.upgradeTo !== undefined,
      deployments: change.deployments,
    });
  }
  const rollouts = [...courses.values()].filter(({ isShown }) => isShown).map(({ start }) => start);
  const volumeExchanges = findVolumeExchanges(changes);
  const totals = {
    newAttempts,
    workloadsChanged,
    ...downgrades > 0 && { downgrades },
    ...removals > 0 && { removals },
    ...volumeExchanges.length > 0 && { volumeExchanges },
  };
  return { groupsFrom: GROUPS_FROM, releases, deployments, devices, rollouts, ...totals };
}

function startsUpgrade({ was, will }: OutlookChange, courses: ReadonlyMap<string, RolloutForecast>): boolean {
  const course = courses.get(qualifiedName("AgentRelease", will.release ?? ""));
  const version = comingVersion(will);
  if (version === undefined || course?.isStopped) return false;
  // The device might have been waiting for this agent version already. In that case, the user's edit causes the upgrade
  // only if it unblocks the rollout.
  return version !== comingVersion(was) || course?.isRenewed === true;
}

function changesContainers(change: OutlookChange, courses: ReadonlyMap<string, RolloutForecast>): boolean {
  const { device, will, deployments: { changed, gained } } = change;
  const affected = [...will.deployments].filter(([name, { status }]) => {
    const course = courses.get(qualifiedName("FleetDeployment", name));
    // A newly targeted device gets the last stable version, if there is one, until its wave starts. So it gets new
    // containers even if the rollout is stopped.
    if (gained.includes(name)) return !course?.isStopped || status?.lastGoodGeneration !== undefined;
    if (course === undefined || change.relabeled.includes(name)) return changed.includes(name);
    return !course.isStopped && course.isAltered(device.metadata.name) && (changed.includes(name) || course.isRenewed);
  });
  return affected.some(([name]) => obstacle(change, name) === undefined);
}

function outlookText({ desired, release, reason, upgradeTo }: Outlook): string {
  if (desired.kind === "tie") return `tie of ${desired.names.join(", ")}`;
  if (desired.kind === "none") return `none (${desired.reason})`;
  return `${release} (${upgradeTo === undefined ? reason : `upgrade to ${upgradeTo}`})`;
}

function countForRelease(
  impact: ReleaseImpact,
  release: AgentRelease | undefined,
  { device, was, will }: OutlookChange,
): void {
  const wasTarget = was?.release === impact.release;
  if (will.desired.kind === "tie" && will.desired.names.includes(impact.release)) impact.tied++;
  if (will.release !== impact.release) {
    if (wasTarget) impact.lost++;
    const isOutranked = will.release !== undefined && release !== undefined && isPlacedOn(release, device);
    if (isOutranked && !impact.outrankedBy?.includes(will.release)) (impact.outrankedBy ??= []).push(will.release);
    return;
  }
  impact.targets++;
  if (!wasTarget) impact.gained++;
  if (isCanary(device.metadata)) {
    impact.canaries++;
    if (isAvailable(device.status && { ...device.status, desiredReason: will.reason })) impact.canariesOnline++;
  }
  if (will.upgradeTo !== undefined) impact.wouldUpgrade++;
  else impact.others[will.reason] = (impact.others[will.reason] ?? 0) + 1;
}

function countForDeployment(impact: DeploymentImpact, change: OutlookChange): void {
  const name = impact.deployment;
  if (change.deployments.lost.includes(name)) impact.lost++;
  if (!change.will.deployments.has(name)) return;
  impact.targets++;
  if (change.deployments.gained.includes(name)) impact.gained++;
  const unfit = obstacle(change, name);
  if (unfit !== undefined) countUnfit(impact, change.device.metadata.name, unfit);
  else if (change.deployments.changed.includes(name)) impact.changed++;
}

function countUnfit(impact: DeploymentImpact, device: string, unfit: Unfitness): void {
  if (unfit.reason === "PodmanDisabled") impact.podmanDisabled++;
  if (unfit.reason === "UnknownWorkload") impact.agentTooOld++;
  const known = (impact.unfit ??= []).find(({ error }) => error === unfit.error);
  if (known === undefined) impact.unfit.push({ ...unfit, devices: [device] });
  else known.devices.push(device);
}
