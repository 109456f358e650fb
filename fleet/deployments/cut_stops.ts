/**
 * Finds the stops that were cut short by a kill, or that a shutdown would cut short.
 *
 * @module
 */
import type { PodmanV0 } from "../../contracts/containers/podman_workload.ts";
import { CONTAINER_KILL_SHOWN_MS, CONTAINER_STOP_DEFAULT_S } from "../../contracts/core/limits.ts";
import type { DeploymentStatus, FleetDeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { LONG_STOPS_V1 } from "../../contracts/updater/updater_protocol.ts";
import { latestEventMs, type RecentEvents } from "./recent_events.ts";

/** How long the shutdown script of an updater without {@link LONG_STOPS_V1} waits for a container, in s. */
export const SHORT_SHUTDOWN_WAIT_S = 60;

/** The kill of a container that had not stopped in time. `atMs` is by the broker's clock. */
export interface Kill {
  readonly container: string;
  readonly stopTimeoutSeconds: number;
  readonly atMs: number;
}

/** The recent kills that a report names. Undefined if it names none. */
export function reportedKills({ killed, updatedAt }: DeploymentStatus, receivedAtMs: number): Kill[] | undefined {
  return killed?.flatMap(({ at, container, stopTimeoutSeconds }) => {
    const atMs = latestEventMs([at], { receivedAtMs, updatedAt }, CONTAINER_KILL_SHOWN_MS);
    return atMs === undefined ? [] : [{ container, stopTimeoutSeconds, atMs }];
  });
}

/**
 * When a device last killed a container that the deployment still gives no more time. The change that raises a timeout
 * kills the old container once more, so the kill itself cannot show the cure. A timeout of 0 asks for the kill.
 */
export function lastUncuredKillMs({ containers }: PodmanV0, kills: readonly Kill[]): number | undefined {
  const uncured = kills.filter((kill) =>
    containers.some(({ name, stopTimeoutSeconds = CONTAINER_STOP_DEFAULT_S }) =>
      name === kill.container && stopTimeoutSeconds > 0 && stopTimeoutSeconds <= kill.stopTimeoutSeconds
    )
  );
  return uncured.length === 0 ? undefined : Math.max(...uncured.map(({ atMs }) => atMs));
}

/** Returns a deployment's summary of kills, if the last of them is still recent. */
export function recentKills(status: FleetDeploymentStatus | undefined, nowMs: number): RecentEvents | undefined {
  const kills = status?.kills;
  return kills !== undefined && nowMs - Date.parse(kills.lastAt) < CONTAINER_KILL_SHOWN_MS ? kills : undefined;
}

/** Whether a device's updater is known to give no container a long stop at a shutdown. */
export function cutsLongStops(status: DeviceStatus | undefined): boolean {
  return status?.capabilities?.includes(LONG_STOPS_V1) === false;
}

/** The names of the containers whose stop a device's shutdown would cut short. */
export function cutAtShutdown({ containers }: PodmanV0, status: DeviceStatus | undefined): string[] {
  if (!cutsLongStops(status)) return [];
  return containers.filter(({ stopTimeoutSeconds = 0 }) => stopTimeoutSeconds > SHORT_SHUTDOWN_WAIT_S)
    .map(({ name }) => name);
}
