/**
 * Lists the local edits that releases have displaced on a device, with the command that fetches one.
 *
 * @module
 */
import type { DeploymentStatus, FleetDeployment } from "../../../contracts/deployments/fleet_deployment.ts";
import { shell } from "../../../lib/shell_command.ts";
import { type Block, section, tableBlock } from "../../display/blocks.ts";
import { ageOf, counted } from "../../display/format.ts";

type Row = NonNullable<DeploymentStatus["savedEdits"]>[number] & { readonly deployment: string };

/** @param deployments The deployments that target the device, as far as the reader may see them */
export function savedEditsSection(
  deviceId: string,
  statuses: readonly DeploymentStatus[],
  deployments: readonly FleetDeployment[],
  nowMs: number,
): Block[] {
  const rows = statuses.flatMap(({ deploymentId, name = deploymentId, savedEdits = [] }) =>
    savedEdits.map((edit): Row => ({ ...edit, deployment: name }))
  );
  const more = statuses.reduce((sum, { moreSavedEdits = 0 }) => sum + moreSavedEdits, 0);
  if (rows.length === 0) return [];
  const table = tableBlock(rows, [
    { title: "DEPLOYMENT", cell: ({ deployment }) => deployment },
    { title: "COPY", cell: ({ copy, copyVolume }) => copyVolume === undefined ? copy : `${copyVolume}:${copy}` },
    { title: "SAVED", optional: 1, cell: ({ savedAt }) => ageOf(savedAt, nowMs) },
  ]);
  const readable = rows.find(({ copyVolume }) => copyVolume === undefined);
  const unmounted = new Set(rows.flatMap(({ copyVolume }) => copyVolume ?? []));
  const lines = [
    ...more > 0 ? [`The same folders hold ${counted(more, "older edit")}.`] : [],
    ...readable ? [`To fetch one: ${fetchCommand(deviceId, readable, deployments)}`] : [],
    ...[...unmounted].map((volume) => `To read ${volume}, mount that volume in a rescue deployment.`),
  ];
  return [section("Saved edits", table, { lines })];
}

function fetchCommand(deviceId: string, row: Row, deployments: readonly FleetDeployment[]): string {
  const container = `${row.deployment}/${readerOf(row, deployments) ?? "CONTAINER"}`;
  return `${shell`fleetctl exec ${deviceId} ${container} -- cat ${row.copy}`}`;
}

/** The name of a container that can read an edit's copy. A job has usually ended, so it is the last choice. */
function readerOf({ deployment, volume }: Row, deployments: readonly FleetDeployment[]): string | undefined {
  const containers = deployments.find(({ metadata }) => metadata.name === deployment)?.spec.podmanV0.containers ?? [];
  const readers = containers.filter(({ volumes = [] }) => volumes.some((one) => one.checkout && one.source === volume));
  const server = readers.find(({ restartPolicy }) => restartPolicy !== "no" && restartPolicy !== "on-failure");
  return (server ?? readers[0])?.name;
}
