/**
 * Finds the agents and updaters that are older than the previous release, with which the operator does not work fully.
 *
 * @module
 */
import { RELEASE_NUMBER } from "../../../contracts/core/release_number.ts";
import type { DeviceStatus } from "../../../contracts/membership/device_resource.ts";

/** The number of 0.5.0, the last release that reports none. */
const LAST_UNNUMBERED = 5;
/** The entry schema of 0.4.0 and 0.5.0. Nothing that a device reports tells these two apart for certain. */
const LAST_UNNUMBERED_SCHEMA = 6;

/**
 * The programs of a device that are known to be older than the previous release.
 *
 * @param ownRelease The number of the release that judges
 */
export function outdatedPrograms(status: DeviceStatus, ownRelease = RELEASE_NUMBER): ("agent" | "updater")[] {
  const programs: ("agent" | "updater")[] = [];
  if (newestPossibleAgent(status) < ownRelease - 1) programs.push("agent");
  if (newestPossibleUpdater(status) < ownRelease - 1) programs.push("updater");
  return programs;
}

/** The number of the newest release that the agent can be from. */
function newestPossibleAgent({ agentReleaseNumber, agentVersion, workloads }: DeviceStatus): number {
  if (agentReleaseNumber !== undefined) return agentReleaseNumber;
  if (agentVersion === undefined) return Infinity;
  // Only the first agents say nothing about workloads. Later ones name their schema even if Podman is disabled.
  const schema = workloads?.schema ?? 1;
  if (schema === LAST_UNNUMBERED_SCHEMA) return LAST_UNNUMBERED;
  // With a newer schema, the agent has a number, but the previous operator has written the status.
  return schema < LAST_UNNUMBERED_SCHEMA ? LAST_UNNUMBERED - 1 : Infinity;
}

/** The number of the newest release that the updater can be from. */
function newestPossibleUpdater(status: DeviceStatus): number {
  const { agentReleaseNumber, inventory, step, updaterReleaseNumber, updaterVersion } = status;
  if (updaterReleaseNumber !== undefined) return updaterReleaseNumber;
  // An agent that is still starting may not have asked its updater yet.
  if (updaterVersion === undefined || step !== undefined) return Infinity;
  // Since 0.2.0, an updater always lists the machine's addresses, even if there are none.
  if (inventory !== undefined && inventory.addresses === undefined) return LAST_UNNUMBERED - 1;
  // An agent without a number does not pass on its updater's.
  return agentReleaseNumber === undefined ? Infinity : LAST_UNNUMBERED;
}
