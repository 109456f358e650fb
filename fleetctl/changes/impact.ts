/**
 * Predicts how a change affects devices, by running the operator's own rules on the fleet before and after it. `apply
 * --dry-run -o json` prints these types.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/agent_release.ts";
import { sameContainers } from "../../contracts/container_content.ts";
import { defined } from "../../contracts/defined.ts";
import type { Device, DeviceStatus } from "../../contracts/device_resource.ts";
import { DESIRED_ENTRY_SCHEMA, entrySchemaOf, type FleetDeployment } from "../../contracts/fleet_deployment.ts";
import { place } from "../../contracts/placement.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import type { RolloutStatus } from "../../contracts/rollout.ts";
import { grantedGroups, whyLeftAlone } from "../../fleet/devices/holds.ts";
import {
  type AttemptDecision,
  decideAttempt,
  type DesiredReason,
  type InfoFacts,
} from "../../fleet/releases/attempt.ts";
import { selectRelease } from "../../fleet/releases/desired_release.ts";
import { isAvailable, rolloutIdentity } from "../../fleet/releases/rollout.ts";
import type { ResourceOf } from "../../fleet/resource_store.ts";
import { isCanary } from "../../fleet/rollout/canaries.ts";
import { byName } from "./plan.ts";

/** Resources of any kind. */
export type FleetState = readonly ResourceOf[ResourceKind][];

export function ofKind<K extends ResourceKind>(fleet: FleetState, kind: K): ResourceOf[K][] {
  return fleet.filter((resource): resource is ResourceOf[K] => resource.kind === kind);
}

/** Every prediction names its source of groups, because the operator can be configured to use another one. */
export const GROUPS_FROM = "Device.spec.groups";

export interface FleetImpact {
  readonly groupsFrom: typeof GROUPS_FROM;
  readonly releases: readonly ReleaseImpact[];
  readonly deployments: readonly DeploymentImpact[];
  readonly devices: readonly DeviceImpact[];
  /** Devices in the whole fleet that would start an upgrade because of the change. */
  readonly newAttempts: number;
  /** Devices in the whole fleet that would create, replace or remove containers. */
  readonly workloadsChanged: number;
}

/** Numbers of devices. `gained` become targets, and `lost` stop being targets. */
interface TargetChanges {
  targets: number;
  gained: number;
  lost: number;
}

export interface ReleaseImpact extends TargetChanges {
  readonly release: string;
  wouldUpgrade: number;
  /** Targets that would not upgrade, by reason. */
  others: Partial<Record<DesiredReason, number>>;
  /** Devices on which another release has the same priority. */
  tied: number;
  /** Targets that are labeled as canaries, and those among them that can start now. */
  canaries: number;
  canariesOnline: number;
  /** The rollout that the change would continue. Absent if it starts one, and canaries are chosen. */
  rollout?: RolloutStatus;
}

export interface DeploymentImpact extends TargetChanges {
  readonly deployment: string;
  /** Existing targets whose containers would change. */
  changed: number;
  podmanDisabled: number;
  /** Targets whose agent does not support every field of the spec, and so leaves the containers alone. */
  agentTooOld: number;
}

export interface DeviceImpact {
  readonly device: string;
  /** The device's release and state, as text. */
  readonly before: string;
  readonly after: string;
  readonly wouldUpgrade: boolean;
  /** Sorted names. */
  readonly deployments: Readonly<Record<"gained" | "lost" | "changed", readonly string[]>>;
}

/** Totals cover the whole fleet. Only the resources in `itemized` are listed individually. */
export function fleetImpact(
  before: FleetState,
  after: FleetState,
  itemized: readonly { readonly kind: ResourceKind; readonly name: string }[] = [],
  nowMs = Date.now(),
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
  let workloadsChanged = 0;
  for (const change of deviceChanges(before, after, nowMs)) {
    const { device, was, will, deployments: { gained, changed, lost } } = change;
    // A device that is still waiting for one version is affected too if it gets another instead.
    if (will.upgradeTo !== undefined && will.upgradeTo !== was?.upgradeTo) newAttempts++;
    if ([...gained, ...changed, ...lost].some((name) => obstacle(change, name) === null)) workloadsChanged++;
    for (const impact of releases) countForRelease(impact, change);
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
  return { groupsFrom: GROUPS_FROM, releases, deployments, devices, newAttempts, workloadsChanged };
}

export function continuedRollout(release: AgentRelease | undefined): RolloutStatus | undefined {
  const rollout = release?.status?.rollout;
  return release && rollout?.identity === rolloutIdentity(release.spec) && rollout.rule !== "Undecided"
    ? rollout
    : undefined;
}

/** What the operator would decide for one device. */
export interface Outlook {
  readonly desired: ReturnType<typeof selectRelease>;
  readonly release: string | undefined;
  readonly reason: DesiredReason;
  /** The version of the attempt that it would write, if any. */
  readonly upgradeTo: string | undefined;
  readonly deployments: ReadonlyMap<string, FleetDeployment>;
}

interface DeviceChange {
  readonly device: Device;
  /** Undefined for a new device. */
  readonly was: Outlook | undefined;
  readonly will: Outlook;
  readonly deployments: DeviceImpact["deployments"];
}

function* deviceChanges(before: FleetState, after: FleetState, nowMs: number): Iterable<DeviceChange> {
  const [outlookBefore, outlookAfter] = [outlookIn(before, nowMs), outlookIn(after, nowMs)];
  const formerDevices = byName(ofKind(before, "Device"));
  for (const device of ofKind(after, "Device")) {
    const former = formerDevices.get(device.metadata.name);
    const was = former && outlookBefore(former);
    const will = outlookAfter(device);
    yield { device, was, will, deployments: compareDeployments(was?.deployments ?? new Map(), will.deployments) };
  }
}

export function outlookIn(fleet: FleetState, nowMs: number): (device: Device) => Outlook {
  const releases = ofKind(fleet, "AgentRelease");
  const deployments = ofKind(fleet, "FleetDeployment");
  return (device) => {
    const subject = { groups: grantedGroups(device), labels: device.metadata.labels ?? {} };
    const desired = selectRelease(releases, subject);
    const release = desired.kind === "release" ? desired.release : undefined;
    const { reason, write } = predictAttempt(device, desired, nowMs);
    return {
      desired,
      release: release?.metadata.name,
      reason,
      upgradeTo: write === null ? undefined : release?.spec.version,
      deployments: byName(deployments.filter(({ spec }) => place(spec, subject).placed)),
    };
  };
}

function predictAttempt(device: Device, desired: Outlook["desired"], nowMs: number): AttemptDecision {
  const { metadata, status } = device;
  const rolledBack = status?.desiredReason === "RolledBack";
  return decideAttempt({
    deviceId: metadata.name,
    nowMs: 0,
    info: infoOf(status),
    // Intents are not read: the operator would replace one that belongs to another release anyway.
    intent: null,
    upgrade: status?.upgrade === undefined ? null : { ...status.upgrade, rolledBack, receivedAtMs: 0 },
    notRetried: status?.notRetried ?? status?.failedIdentities ?? [],
    quarantined: status?.quarantined ?? false,
    hasSharedId: status?.sharedIdSince !== undefined,
    leftAlone: whyLeftAlone(device, nowMs),
    desired,
  });
}

function infoOf(status: DeviceStatus | undefined): InfoFacts | null {
  const { agentVersion, arch, form, updaterVersion, capabilities = [] } = status ?? {};
  if (agentVersion === undefined || arch === undefined) return null;
  if (form !== "compiled" && form !== "script" && form !== "source") return null;
  const updater = updaterVersion === undefined ? undefined : { version: updaterVersion, capabilities };
  // Received after the upgrade status, so that the reported version counts as settled.
  return defined({ agentVersion, arch, form, updater, receivedAtMs: 1 });
}

function outlookText({ desired, release, reason, upgradeTo }: Outlook): string {
  if (desired.kind === "tie") return `tie of ${desired.names.join(", ")}`;
  if (desired.kind === "none") return `none (${desired.reason})`;
  return `${release} (${upgradeTo === undefined ? reason : `upgrade to ${upgradeTo}`})`;
}

function compareDeployments(before: Outlook["deployments"], after: Outlook["deployments"]) {
  return {
    gained: [...after.keys()].filter((name) => !before.has(name)).sort(),
    lost: [...before.keys()].filter((name) => !after.has(name)).sort(),
    changed: [...after].flatMap(([name, { spec }]) => {
      const old = before.get(name)?.spec;
      return old === undefined || old === spec || sameContainers(old.podmanV0, spec.podmanV0) ? [] : [name];
    }).sort(),
  };
}

function countForRelease(impact: ReleaseImpact, { device, was, will }: DeviceChange): void {
  const wasTarget = was?.release === impact.release;
  if (will.desired.kind === "tie" && will.desired.names.includes(impact.release)) impact.tied++;
  if (will.release !== impact.release) {
    if (wasTarget) impact.lost++;
    return;
  }
  impact.targets++;
  if (!wasTarget) impact.gained++;
  if (isCanary({ labels: device.metadata.labels ?? {} })) {
    impact.canaries++;
    if (isAvailable(device.status && { ...device.status, desiredReason: will.reason })) impact.canariesOnline++;
  }
  if (will.upgradeTo !== undefined) impact.wouldUpgrade++;
  else impact.others[will.reason] = (impact.others[will.reason] ?? 0) + 1;
}

function countForDeployment(impact: DeploymentImpact, change: DeviceChange): void {
  const name = impact.deployment;
  const wasTarget = change.was?.deployments.has(name);
  if (!change.will.deployments.has(name)) {
    if (wasTarget) impact.lost++;
    return;
  }
  impact.targets++;
  if (!wasTarget) impact.gained++;
  const blocked = obstacle(change, name);
  if (blocked !== null) impact[blocked]++;
  else if (change.deployments.changed.includes(name)) impact.changed++;
}

/** What would keep the device from acting on a change to this deployment. */
export function obstacle(
  { device, will }: Pick<DeviceChange, "device" | "will">,
  deployment: string,
): "podmanDisabled" | "agentTooOld" | null {
  const { enabled = true, schema = DESIRED_ENTRY_SCHEMA } = device.status?.workloads ?? {};
  if (!enabled) return "podmanDisabled";
  const spec = will.deployments.get(deployment)?.spec;
  return spec !== undefined && schema < entrySchemaOf(spec.podmanV0) ? "agentTooOld" : null;
}
