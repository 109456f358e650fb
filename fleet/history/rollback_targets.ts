/**
 * Finds the version that an undo would restore. The undo command and the hints that suggest it share this code, so a
 * hint never suggests an undo that has no version to return to.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { type FleetAccess, type Listing, reportedValue } from "../ports/fleet_access.ts";
import type { StagedResource } from "../ports/resource_store.ts";
import { holdRule } from "../rollout/holds.ts";
import { stableFromHistory } from "../rollout/migration.ts";
import { isAwaited } from "../display/waiting_text.ts";
import { isSameVersion, type VersionContent, versionOf } from "./content.ts";

/** A version that an undo can return to. `content` is undefined if the history has not kept it. */
export interface RollbackTarget {
  readonly generation: number;
  readonly version: string;
  readonly content: VersionContent | undefined;
  /** True if this version comes from the stored list of stable versions, whose download URLs are kept up to date. */
  readonly isListed?: boolean;
}

export function rollbackTargetOf({ artifacts, generation, podmanV0, version }: RolloutHistoryRecord): RollbackTarget {
  return { generation, version, content: artifacts ? { version, artifacts } : podmanV0 && { podmanV0 } };
}

interface RollbackTargets {
  /**
   * The version that `undo` restores: normally the newest stable version. If the current version is itself stable,
   * `undo` restores the stable version that precedes the current one.
   */
  readonly lastGood: RollbackTarget | undefined;
  /** The stable versions, newest first. */
  readonly stable: readonly RollbackTarget[];
  /** The error that occurred while reading the stable versions. If set, `stable` might be incomplete. */
  readonly problem: string | undefined;
}

export async function readRollbackTargets(resource: StagedResource, fleet: FleetAccess): Promise<RollbackTargets> {
  const { found: stable, problem } = await readStable(resource, fleet);
  const present = stable.findIndex(({ content, version }) =>
    content === undefined ? version === versionOf(resource.spec) : isSameVersion(content, resource.spec)
  );
  return { lastGood: stable[present + 1], stable, problem };
}

async function readStable(resource: StagedResource, fleet: FleetAccess): Promise<Listing<RollbackTarget[]>> {
  const { kind, metadata } = resource;
  const { found, problem } = await fleet.stableVersions(kind, metadata.name, resourceIdentity(metadata).uid);
  if (found === undefined && problem === undefined) return await readUnlisted(resource, fleet);
  const stable = (found ?? []).flatMap(({ generation, podmanV0, release }) => {
    const content = release ?? (podmanV0 && { podmanV0 });
    return content === undefined ? [] : [{ generation, version: versionOf(content), content, isListed: true }];
  });
  return { found: stable, problem };
}

/**
 * Derives the stable (known good) versions from the rollout history. This is the fallback for data from older Harmony
 * Fleet releases, which stored no list of stable versions.
 */
async function readUnlisted(resource: StagedResource, fleet: FleetAccess): Promise<Listing<RollbackTarget[]>> {
  const { metadata, metadata: { name } } = resource;
  const { uid } = resourceIdentity(metadata);
  const present = versionOf(resource.spec);
  const { found, problem } =
    await (resource.kind === "AgentRelease" ? fleet.rollouts(name) : fleet.deploymentRollouts(name));
  const records = found.filter((record) => record.uid === uid);
  const earlier = stableFromHistory(records, present).filter(({ version }) => version !== present);
  const complete = resource.kind === "AgentRelease" ? earlier : await fleet.withWorkloads(earlier);
  return { found: complete.map(rollbackTargetOf), problem };
}

/** Whether to suggest an undo to the user. Earlier versions are looked up only if the rollout has problems. */
export async function offersUndo(resource: StagedResource, fleet: FleetAccess): Promise<boolean> {
  // This rollout delivers a changed secret or label. An undo restores only the deployment's spec, so it would not help.
  if (resource.kind === "FleetDeployment" && resource.status?.valueChange !== undefined) return false;
  return await mayBeAtFault(resource, fleet) && (await readRollbackTargets(resource, fleet)).lastGood !== undefined;
}

/** Whether the change being rolled out might be why devices have failed, gone silent or stopped the rollout. */
export async function mayBeAtFault(resource: StagedResource, fleet: FleetAccess): Promise<boolean> {
  const { dying, hold, phase } = resource.status?.rollout ?? {};
  // The rollout has succeeded. Later problems are blamed on the devices, not on the version.
  if (phase === "Succeeded") return false;
  const failed = resource.kind === "AgentRelease"
    ? resource.status?.failed || resource.status?.rolledBack || resource.status?.lost
    : resource.status?.failed;
  if (dying || failed || holdRule(hold)?.isUrgent || isAwaited(resource, "FirstHealthCheck")) return true;
  // A rollout can also stop because a device is offline or postpones the change. So blame the change only if the device
  // that stopped the rollout has started installing it.
  return hold?.device !== undefined && await hasStarted(hold.device, resource, fleet);
}

/** Whether a device's last report is about the change that is being rolled out. */
async function hasStarted(deviceId: string, resource: StagedResource, fleet: FleetAccess): Promise<boolean> {
  if (resource.kind === "AgentRelease") {
    const upgrade = reportedValue(await fleet.upgradeStatus(deviceId));
    return upgrade?.targetVersion === resource.spec.version && upgrade.phase !== "preparing";
  }
  const { uid } = resourceIdentity(resource.metadata);
  const { entry, status } = (await fleet.deployments({ deviceId })).found.find((one) => one.deploymentId === uid) ?? {};
  if (status?.kind !== "value") return false;
  const { rollout, valueChange, workloadGeneration = Infinity } = resource.status ?? {};
  const { generation = 0, values, version } = status.value;
  if (valueChange !== undefined) {
    return values === entry?.values && status.receivedAtMs >= Date.parse(rollout?.startedAt ?? "");
  }
  return version === undefined ? generation >= workloadGeneration : version === versionOf(resource.spec);
}
