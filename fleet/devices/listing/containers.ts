/**
 * The containers that devices report, as columns of a device list and as a table of their own.
 *
 * @module
 */
import type { Device } from "../../../contracts/membership/device_resource.ts";
import type { DeploymentStatus } from "../../../contracts/deployments/fleet_deployment.ts";
import { type CellValue, type Column, imagesCell, numberColumn, optional, toned } from "../../display/blocks.ts";
import { age, withDetail } from "../../display/format.ts";
import { shortDigest, shortImage } from "../../display/images.ts";
import type { ReceivedStatus } from "../../ports/fleet_access.ts";
import type { ResourceRow } from "../../resources/kind.ts";
import { isRolledBack, isUpAfterRollback } from "../../deployments/rolled_back.ts";

type Row = ResourceRow<Device>;

/** A container on a device, in the form that `fleetctl get devices --containers -o json` prints. */
export type DeviceContainer = DeploymentStatus["containers"][number] & {
  readonly device: string;
  readonly deployment: string;
  /** Whether the device is online. If false, the other fields show what the device last reported. */
  readonly isOnline: boolean;
  /** How long the container has been running. Absent unless it is running and its device is online. */
  readonly uptimeMs?: number | undefined;
  /** Set if the previous container runs again after a failed change. `state` still describes the failed change. */
  readonly isRestored?: true | undefined;
};

const STATE_TONES = {
  pending: "busy",
  pulling: "busy",
  running: "good",
  restarting: "bad",
  completed: "faint",
  failed: "bad",
} as const;

export function containersOf({ deployments = [], metadata, status }: Row, nowMs: number): DeviceContainer[] {
  const isOnline = status?.liveness === "Online";
  return deployments.flatMap((report) =>
    report.containers.map((container) => ({
      device: metadata.name,
      deployment: report.name ?? report.deploymentId,
      ...container,
      isOnline,
      uptimeMs: isOnline ? uptimeMs(container.startedAt, report, nowMs) : undefined,
      isRestored: (container.startedAt !== undefined && isUpAfterRollback(report)) || undefined,
    }))
  );
}

/**
 * Computes a container's uptime: its uptime when the device reported, plus the time since NATS received the report.
 * This avoids comparing the device's clock, which could be wrong, with the server's.
 */
function uptimeMs(startedAt: string | undefined, { receivedAtMs, updatedAt }: ReceivedStatus, nowMs: number) {
  if (startedAt === undefined) return undefined;
  return Math.max(0, Date.parse(updatedAt) - Date.parse(startedAt)) + Math.max(0, nowMs - receivedAtMs);
}

/** Lists a device's failed deployments, such as `web: ImageUnavailable`. Empty for a retired device. */
export function deploymentFailures({ deployments = [], spec }: Row): string[] {
  if (spec.retired !== undefined) return [];
  return deployments.filter(({ phase }) => phase === "failed")
    .map(({ deploymentId, name = deploymentId, reason = "failed" }) => `${name}: ${reason}`);
}

/** Whether deployments have failed on an online device, and each of them is up again on its previous version. */
export function isUpOnPrevious({ deployments = [], status }: Row): boolean {
  const failed = deployments.filter(({ phase }) => phase === "failed");
  return status?.liveness === "Online" && failed.length > 0 && failed.every(isUpAfterRollback);
}

/** Whether a change has failed on an online device, which still or again runs the previous version. */
export function runsPrevious({ deployments = [], status }: Row): boolean {
  const failed = deployments.filter(({ phase }) => phase === "failed");
  const isUp = (report: DeploymentStatus) =>
    isUpAfterRollback(report) || (report.serving === "previous" && report.healthy === true);
  return status?.liveness === "Online" && failed.length > 0 && failed.every(isUp);
}

export const CONTAINER_COLUMNS: readonly Column<DeviceContainer>[] = [
  { title: "CONTAINER", cell: ({ deployment, name }) => `${deployment}/${name}` },
  {
    title: "IMAGE",
    cuttable: true,
    cell: ({ image, nextImage }) =>
      nextImage ? imagesCell([image ?? "unknown", nextImage], " -> ") : imagesCell(image ? [image] : [], ""),
  },
  { title: "DIGEST", optional: 3, cell: ({ digest }) => digest && shortDigest(digest) },
  { title: "STATE", cuttable: true, cell: stateCell },
  { title: "UPTIME", optional: 2, cell: ({ uptimeMs }) => uptimeMs === undefined ? undefined : age(uptimeMs) },
  optional(1, numberColumn("RESTARTS", ({ restarts = 0 }) => restarts, "busy")),
];

/** Whether a change has failed while the container that it was to replace is up. */
export function isUnreplaced({ nextImage, startedAt, state }: DeviceContainer): boolean {
  return state === "failed" && nextImage !== undefined && startedAt !== undefined;
}

function stateCell(container: DeviceContainer): CellValue {
  const { isOnline, isRestored, reason, state } = container;
  if (!isOnline) return toned(`${state} (last known)`, "faint");
  const text = withDetail(state, reason);
  if (!isRestored && isUnreplaced(container)) {
    return { text: `${text}; the previous version still runs`, tone: "busy", inPipe: text };
  }
  return isRestored
    ? { text: "running (previous version)", tone: "busy", inPipe: text }
    : toned(text, STATE_TONES[state]);
}

function reportedContainers({ deployments = [] }: Row) {
  return deployments.flatMap(({ containers }) => containers);
}

/** The columns that summarize a device's containers and images. */
export const APPLICATION_COLUMNS: readonly Column<Row>[] = [
  { title: "CONTAINERS", cell: countCell },
  {
    title: "IMAGES",
    cuttable: true,
    optional: 1,
    cell: (row) => {
      const images = [...new Set(reportedContainers(row).flatMap(({ image }) => image ?? []))];
      return imagesCell(images, ",", [...new Set(images.map((image) => shortImage(image)))].join(","));
    },
  },
];

export const RESTARTS_COLUMN: Column<Row> = numberColumn("RESTARTS", (row) => {
  const containers = reportedContainers(row);
  return containers.length === 0 ? undefined : containers.reduce((sum, { restarts = 0 }) => sum + restarts, 0);
}, "busy");

/**
 * Whether the previous container is still the one running, because its replacement has not started or was rolled back.
 */
function isOldRunning(
  { nextImage, startedAt }: DeploymentStatus["containers"][number],
  report: DeploymentStatus,
): boolean {
  return startedAt !== undefined && (nextImage !== undefined || isRolledBack(report));
}

/** Shows how many of a device's containers are running or have completed, such as `2/3`. */
function countCell(row: Row): CellValue {
  if (!row.deployments?.length) return undefined;
  const containers = reportedContainers(row);
  const well = containers.filter(({ state }) => state === "running" || state === "completed");
  const old = row.deployments.flatMap((report) => report.containers.filter((one) => isOldRunning(one, report)));
  const text = `${new Set([...well, ...old]).size}/${containers.length}`;
  if (deploymentFailures(row).length > 0) return toned(text, isUpOnPrevious(row) ? "busy" : "bad");
  if (row.status?.liveness !== "Online") return toned(text, "faint");
  return toned(text, well.length === containers.length ? "good" : "busy");
}
