/**
 * Builds the history records of a deployment, including those for rollouts of edited secrets and labels.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { type ValueRound, workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { type DeploymentChangeRecord, HISTORY_SCHEMA, historyFilter } from "../../contracts/history/history_records.ts";
import type { Versioned } from "../rollout/rollout_history.ts";
import type { SecretCatalog } from "../secrets/catalog.ts";

export function versionedDeployment({ metadata, spec: { podmanV0, revision = 1 } }: FleetDeployment): Versioned {
  return { metadata, spec: { version: workloadVersion(podmanV0), revision, podmanV0 } };
}

/**
 * Returns the key and the history record for a *round*: one rollout of edited secrets or labels. Rounds have their own
 * key prefix, because a record without a spec among the deployment's other records stands for a deletion.
 */
export function roundRecord(
  { metadata: { generation, name, uid } }: FleetDeployment,
  { change: valueChange, id }: ValueRound,
  catalog: SecretCatalog,
): [key: string, DeploymentChangeRecord] {
  const { author, setAt: at = new Date(id).toISOString() } = catalog.stampOf(valueChange) ?? {};
  const key = historyFilter("deployment-values", name).replace(">", `${uid}.${id}`);
  return [key, defined({ schema: HISTORY_SCHEMA, name, uid, generation, at, author, valueChange })];
}
