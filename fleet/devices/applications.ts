/**
 * Records in a device's status why its applications do not run. Clients can then count the devices that are down
 * without reading every report.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { instantAt } from "../../contracts/core/formats.ts";
import { isBlockedBy } from "../../contracts/devices/device_blockers.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import type { WorkloadHealth } from "../deployments/health.ts";
import { type Downtime, nextLastOutage } from "../liveness/downtime.ts";

/** How long a device may take to install its first deployment before it counts as down, in ms. */
const FIRST_INSTALL_MS = 3_600_000;

/**
 * Adds the `applications` field, which says why a device's applications do not run, to the device's next status. The
 * field is omitted for an offline device, because its health is unknown. Downtime that has ended goes into
 * `lastOutage`.
 *
 * @param health Undefined if the device has no deployments
 */
export function withApplications(
  status: DeviceStatus,
  previous: DeviceStatus | undefined,
  health: WorkloadHealth | undefined,
  nowMs: number,
): DeviceStatus {
  const applications = nextApplications(status, previous, health, nowMs);
  const isDown = downtimeOf(defined({ applications })).outageSince !== undefined;
  const lastOutage = nextLastOutage(downtimeOf(previous), isDown, nowMs);
  return { ...status, ...defined({ applications, lastOutage }) };
}

/** The current and past downtime of a device's applications. A first installation is not downtime. */
export function downtimeOf(
  { applications, lastOutage }: Pick<DeviceStatus, "applications" | "lastOutage"> = {},
): Downtime {
  return { outageSince: applications?.reason === "Installing" ? undefined : applications?.since, lastOutage };
}

function nextApplications(
  status: DeviceStatus,
  previous: DeviceStatus | undefined,
  health: WorkloadHealth | undefined,
  nowMs: number,
): DeviceStatus["applications"] {
  if (health === undefined || status.liveness !== "Online") return undefined;
  const reason = cannotReachPodman(status) ? "PodmanUnreachable" : reasonOf(health, previous, nowMs);
  if (reason === "Healthy") return undefined;
  const before = previous?.applications;
  // If only the kind of fault has changed, keep the outage's start time, because the applications never recovered.
  const goesOn = before !== undefined && (before.reason === "Installing") === (reason === "Installing");
  return { reason, since: goesOn ? before.since : instantAt(nowMs) };
}

/** When a device that is installing its first deployment begins to count as down. Null for any other device. */
export function installDeadlineMs(status: DeviceStatus | undefined): number | null {
  return status?.applications?.reason === "Installing"
    ? Date.parse(status.applications.since) + FIRST_INSTALL_MS
    : null;
}

function reasonOf(health: WorkloadHealth, previous: DeviceStatus | undefined, nowMs: number): string {
  if (health !== "Installing") return health;
  const wasOverdue = previous?.applications?.reason === "InstallOverdue";
  return wasOverdue || nowMs >= (installDeadlineMs(previous) ?? Infinity) ? "InstallOverdue" : health;
}

function cannotReachPodman(status: DeviceStatus): boolean {
  return status.blocked !== undefined && (status.step === "podman" || isBlockedBy(status, "podman"));
}
