/**
 * Predicts each device's agent release and deployments before and after a change, ignoring the delays of rollouts.
 *
 * @module
 */
import { sameContainers } from "../../contracts/containers/container_content.ts";
import { defined } from "../../contracts/core/defined.ts";
import { missingLabel, type Unfitness, whyUnfit } from "../../contracts/deployments/device_fitness.ts";
import type { WorkloadSupport } from "../../contracts/devices/device.ts";
import { DESIRED_ENTRY_SCHEMA, entrySchemaOf } from "../../contracts/deployments/entry_schema.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { whyLeftAlone } from "../../fleet/devices/holds.ts";
import { isPlacedOn, placementSubject } from "../../fleet/resources/placement.ts";
import { AgentSchemas, isTooOldFor } from "../../fleet/releases/agent_schemas.ts";
import {
  type AttemptDecision,
  decideAttempt,
  type DesiredReason,
  type InfoFacts,
} from "../../fleet/releases/attempt.ts";
import { selectRelease } from "../../fleet/releases/desired_release.ts";
import { memberOf, namedBy } from "../../fleet/secrets/device_values.ts";
import { byName, type FleetState, isEdited, ofKind } from "./plan.ts";
import { hasNewerWorkload, retainedBeforeAndAfter } from "./retention.ts";

/** The agent release and the deployments that the operator would assign to one device. */
export interface Outlook {
  readonly desired: ReturnType<typeof selectRelease>;
  readonly release: string | undefined;
  readonly reason: DesiredReason;
  /** The agent version that the device would be told to install now, if any. */
  readonly upgradeTo: string | undefined;
  /** The version that the device would be downgraded to, either now or when it is no longer on hold. */
  readonly downgradeTo: string | undefined;
  readonly deployments: ReadonlyMap<string, FleetDeployment>;
}

export interface OutlookChange {
  readonly device: Device;
  /** Whether the change creates the Device resource, or edits its spec or labels. */
  readonly isEdited: boolean;
  /** The agent release and deployments that the device is assigned before the change. Undefined for a new device. */
  readonly was: Outlook | undefined;
  readonly will: Outlook;
  /** The deployments whose containers use a device label that would change. Also listed in `deployments.changed`. */
  readonly relabeled: readonly string[];
  /** The sorted names of the deployments that the device would gain, lose or change. */
  readonly deployments: Readonly<Record<"gained" | "lost" | "changed", readonly string[]>>;
}

export function* deviceChanges(before: FleetState, after: FleetState, nowMs: number): Iterable<OutlookChange> {
  const [outlookBefore, outlookAfter] = [outlookIn(before, nowMs), outlookIn(after, nowMs)];
  const formerDevices = byName(ofKind(before, "Device"));
  const [retainedBefore, retainedAfter] = retainedBeforeAndAfter(before, after, nowMs);
  const newer = byName(ofKind(after, "FleetDeployment").filter(hasNewerWorkload));
  for (const device of ofKind(after, "Device")) {
    const former = formerDevices.get(device.metadata.name);
    const was = former && outlookBefore(former);
    const will = outlookAfter(device);
    const isChanged = (key: string) => memberOf(former?.metadata.labels, key) !== memberOf(device.metadata.labels, key);
    const relabeled = [...will.deployments].flatMap(([name, { spec }]) =>
      was?.deployments.has(name) && namedBy(spec.podmanV0).labels.some(isChanged) ? [name] : []
    );
    const kept = former ? retainedBefore(former) : [];
    const retained = { before: kept, after: retainedAfter(device), outdated: kept.filter((name) => newer.has(name)) };
    const deployments = compareDeployments(was?.deployments ?? new Map(), will.deployments, relabeled, retained);
    yield { device, isEdited: isEdited(former, device), was, will, relabeled, deployments };
  }
}

export function outlookIn(fleet: FleetState, nowMs: number): (device: Device) => Outlook {
  const releases = ofKind(fleet, "AgentRelease");
  const deployments = ofKind(fleet, "FleetDeployment");
  const agentSchemas = new AgentSchemas();
  for (const { status } of ofKind(fleet, "Device")) agentSchemas.replace(undefined, status);
  return (device) => {
    const desired = selectRelease(releases, placementSubject(device));
    const release = desired.kind === "release" ? desired.release : undefined;
    const leftAlone = whyLeftAlone(device, nowMs);
    const version = release?.spec.version;
    const placed = deployments.filter((deployment) => isPlacedOn(deployment, device));
    const releaseSchema = agentSchemas.of(version ?? "");
    const desiredSchema = releaseSchema && Math.max(0, ...placed.map(({ spec }) => entrySchemaOf(spec.podmanV0)));
    const isTooOld = isTooOldFor(device.status?.workloads, desiredSchema, releaseSchema);
    const { reason, write } = predictAttempt(device, desired, leftAlone, isTooOld);
    const eventual = leftAlone === "OnHold" ? predictAttempt(device, desired, undefined, isTooOld).write : write;
    const isDowngrade = eventual !== null && isEarlier(version ?? "", device.status?.agentVersion ?? "");
    return {
      desired,
      release: release?.metadata.name,
      reason,
      upgradeTo: write === null ? undefined : version,
      downgradeTo: isDowngrade ? version : undefined,
      deployments: byName(placed),
    };
  };
}

function predictAttempt(
  device: Device,
  desired: Outlook["desired"],
  leftAlone: ReturnType<typeof whyLeftAlone>,
  isReleaseTooOld: boolean,
): AttemptDecision {
  const { metadata, status } = device;
  const rolledBack = status?.desiredReason === "RolledBack";
  return decideAttempt({
    deviceId: metadata.name,
    nowMs: 0,
    info: infoOf(status),
    // Predict as if the device had no pending upgrade request (intent). A request for another release would not change
    // the outcome, because fleet-operator would replace it.
    intent: null,
    upgrade: status?.upgrade === undefined ? null : { ...status.upgrade, rolledBack, receivedAtMs: 0 },
    notRetried: status?.notRetried ?? status?.failedIdentities ?? [],
    quarantined: status?.quarantined ?? false,
    hasSharedId: status?.sharedIdSince !== undefined,
    leftAlone,
    desired,
    isReleaseTooOld,
  });
}

function infoOf(status: DeviceStatus | undefined): InfoFacts | null {
  const { agentVersion, arch, form, updaterVersion, capabilities = [] } = status ?? {};
  if (agentVersion === undefined || arch === undefined) return null;
  if (form !== "compiled" && form !== "script" && form !== "source") return null;
  const updater = updaterVersion === undefined ? undefined : { version: updaterVersion, capabilities };
  // `receivedAtMs` is made up. It only has to be later than the last upgrade's status, for which this prediction uses
  // 0. `decideAttempt` then takes `agentVersion` as the version that runs after that upgrade.
  return defined({ agentVersion, arch, form, updater, receivedAtMs: 1 });
}

/**
 * Returns the agent version that a device would switch to. A downgrade counts even if the device is on hold, because it
 * will happen without further confirmation when the hold ends.
 */
export function comingVersion(outlook: Outlook | undefined): string | undefined {
  return outlook?.upgradeTo ?? outlook?.downgradeTo;
}

const BY_NUMBERS = new Intl.Collator("en", { numeric: true });

/** Whether one version precedes another. A prerelease comes before its release. */
function isEarlier(version: string, than: string): boolean {
  const parts = (text: string) => /^([^-+]*)(?:-([^+]*))?/.exec(text)?.slice(1) ?? [];
  const [[core = "", prerelease], [otherCore = "", otherPrerelease]] = [parts(version), parts(than)];
  if (core !== otherCore) return BY_NUMBERS.compare(core, otherCore) < 0;
  if (prerelease === undefined) return false;
  return otherPrerelease === undefined || BY_NUMBERS.compare(prerelease, otherPrerelease) < 0;
}

function compareDeployments(
  before: Outlook["deployments"],
  after: Outlook["deployments"],
  relabeled: readonly string[],
  retained: Readonly<Record<"before" | "after" | "outdated", readonly string[]>>,
) {
  const had = new Set([...before.keys(), ...retained.before]);
  return {
    gained: [...after.keys()].filter((name) => !had.has(name)).sort(),
    lost: [...had].filter((name) => !after.has(name) && !retained.after.includes(name)).sort(),
    changed: [...after].flatMap(([name, { spec }]) => {
      if (relabeled.includes(name)) return [name];
      const old = before.get(name)?.spec;
      if (old === undefined) return retained.outdated.includes(name) ? [name] : [];
      return old === spec || sameContainers(old.podmanV0, spec.podmanV0) ? [] : [name];
    }).sort(),
  };
}

/** Says why the device could not run this deployment, such as a missing label. Undefined if it could. */
export function obstacle(
  { device, will }: Pick<OutlookChange, "device" | "will">,
  deployment: string,
): Unfitness | undefined {
  const workload = will.deployments.get(deployment)?.spec.podmanV0 ?? { containers: [] };
  return whyUnfit(supportOf(device), workload) ?? missingLabel(device.metadata.labels, workload);
}

/** Which container features a device supports. Undefined if it has never reported. */
export function supportOf({ status }: Device): WorkloadSupport | undefined {
  if (status?.agentVersion === undefined) return undefined;
  // Old agents do not report which container features they support (`workloads`), so assume the basic ones.
  return status.workloads ?? { enabled: true, schema: DESIRED_ENTRY_SCHEMA };
}
