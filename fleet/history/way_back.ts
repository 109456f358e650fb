/**
 * What an undo would go back to. The command and the advice ask alike, so that no advice offers one that is refused.
 *
 * @module
 */
import type { RolloutHistoryRecord } from "../../contracts/history.ts";
import { resourceIdentity } from "../../contracts/resource_identity.ts";
import type { FleetAccess } from "../fleet_access.ts";
import type { StagedResource } from "../resource_store.ts";
import { lastGoodRollout } from "../rollout/undo.ts";
import { versionOf } from "./content.ts";

export type Destination = Pick<RolloutHistoryRecord, "generation" | "version" | "artifacts" | "podmanV0">;

interface WayBack {
  readonly lastGood: Destination | undefined;
  /** The resource's rollouts, and why some may be missing. */
  readonly records: readonly RolloutHistoryRecord[];
  readonly problem: string | undefined;
}

export async function readWayBack(resource: StagedResource, fleet: FleetAccess): Promise<WayBack> {
  const { metadata, metadata: { name } } = resource;
  const { uid } = resourceIdentity(metadata);
  const isRelease = resource.kind === "AgentRelease";
  const present = versionOf(resource.spec);
  const { found, problem } = await (isRelease ? fleet.rollouts(name) : fleet.deploymentRollouts(name));
  const records = found.filter((record) => record.uid === uid);
  if (isRelease || records.some(({ version }) => version !== present)) {
    return { lastGood: lastGoodRollout(records, present), records, problem };
  }
  // The history may have been lost. Only it can tell whether a good workload was undone, if the present one is good too.
  const good = (await fleet.goodWorkloads(name, uid)).found
    .map((entry) => ({ ...entry, version: versionOf(entry) }));
  return { lastGood: good.some(({ version }) => version === present) ? undefined : good[0], records, problem };
}

/** Whether advice should offer an undo. It reads nothing unless the rollout is in trouble. */
export async function offersUndo(resource: StagedResource, fleet: FleetAccess): Promise<boolean> {
  // The workload is not what has changed.
  if (resource.kind === "FleetDeployment" && resource.status?.valueChange !== undefined) return false;
  const { rollout } = resource.status ?? {};
  const failed = resource.kind === "AgentRelease"
    ? resource.status?.failed || resource.status?.rolledBack || resource.status?.lost
    : resource.status?.failed;
  return Boolean(rollout?.hold || rollout?.dying || failed) &&
    (await readWayBack(resource, fleet)).lastGood !== undefined;
}
