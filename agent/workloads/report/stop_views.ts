/**
 * Builds the fields of a deployment's status that tell which containers are stopping, and which were killed.
 *
 * @module
 */
import { instantAt } from "../../../contracts/core/formats.ts";
import { type DeploymentStatus, STOPS_NAMED_MAX } from "../../../contracts/deployments/fleet_deployment.ts";
import type { KeptKill, KeptStop } from "../kept_workloads.ts";

/** If there are too many, the stops that end last and the newest kills are named. */
export function stopFields(
  stops: readonly KeptStop[],
  kills: readonly KeptKill[],
): Pick<DeploymentStatus, "killed" | "stopping"> {
  const stopping = stops.toSorted((a, b) => b.endsAtMs - a.endsAtMs).slice(0, STOPS_NAMED_MAX)
    .map(({ endsAtMs, slot }) => ({ container: containerIn(slot), until: instantAt(endsAtMs) }));
  const killed = kills.toSorted((a, b) => b.atMs - a.atMs).slice(0, STOPS_NAMED_MAX)
    .map(({ atMs, slot, timeoutS }) => ({
      container: containerIn(slot),
      at: instantAt(atMs),
      stopTimeoutSeconds: timeoutS,
    }));
  return { ...stopping.length > 0 && { stopping }, ...killed.length > 0 && { killed } };
}

export function containerIn(slotKey: string): string {
  return slotKey.slice(slotKey.indexOf("/") + 1);
}
