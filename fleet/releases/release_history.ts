/**
 * Counts the devices' results for each agent release, ignoring results of its earlier versions and revisions.
 *
 * @module
 */
import type { AgentRelease } from "../../contracts/releases/agent_release.ts";
import type { Device, DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { RolloutCount } from "../rollout/rollout_history.ts";
import { Tally } from "../rollout/tally.ts";
import { type ReleaseTarget, releaseTarget } from "./desired_release.ts";
import { type ReleaseCount, releaseStanding, targetState } from "./release_counts.ts";

/** Counts each release's devices by state, in one pass over the fleet. Omits releases that target no device. */
export function releaseRolloutCounts(
  releases: readonly AgentRelease[],
  devices: Iterable<Device>,
): RolloutCount[] {
  const snapshots = releases.map((resource) => ({ resource, tally: new Tally<ReleaseCount>() }));
  const byName = new Map(snapshots.map((snapshot) => [snapshot.resource.metadata.name, snapshot]));
  for (const device of devices) {
    const { metadata: { name: id }, status } = device;
    const snapshot = byName.get(status?.desiredRelease ?? "");
    if (snapshot === undefined || status === undefined) continue;
    const { resource, tally } = snapshot;
    const target = releaseTarget(resource, status.arch ?? "", status.form ?? "");
    const standing = isOfEarlierSpec(status, resource, target)
      ? undefined
      : releaseStanding(device, resource.metadata.name);
    tally.add(id, { counts: standing?.counts ?? { targets: 1 }, outcome: standing?.outcome });
  }
  return snapshots.filter(({ tally }) => tally.size > 0);
}

/**
 * Whether a device's success or failure is left over from the release's previous version or revision. That happens just
 * after the release is edited.
 */
function isOfEarlierSpec(status: DeviceStatus, { spec }: AgentRelease, target: ReleaseTarget | undefined): boolean {
  const { agentVersion, desiredReason, failedIdentities, notRetried = [], upgrade } = status;
  if (targetState(status) === "current") return agentVersion !== spec.version;
  if (desiredReason !== "Failed" && desiredReason !== "RolledBack") return false;
  const isByHand = upgrade !== undefined && upgrade.releaseIdentity === undefined;
  const isTarget = (known: string) => known === target?.identity || known === target?.candidate;
  return !isByHand && !failedIdentities.some(isTarget) && !notRetried.some(isTarget);
}
