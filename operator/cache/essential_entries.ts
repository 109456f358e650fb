/**
 * Decides which entries of a device's desired state are written although their bucket is full.
 *
 * @module
 */
import type { StagedEntry } from "../../contracts/deployments/deployment_rollout.ts";
import type { StableVersion } from "../../contracts/history/stable_versions.ts";
import { isLarger } from "../../fleet/space/budgets.ts";
import type { DeploymentCache } from "./deployment_cache.ts";

/**
 * Whether an update to a device's desired state must be written even though its NATS bucket is full. Only two kinds of
 * update can wait for space: adding a deployment, and replacing a deployment's workload with a larger one that is not a
 * stable version.
 */
export function isEssentialEntry(
  cache: Pick<DeploymentCache, "desiredState" | "reports">,
  id: string,
  { deploymentId, name, podmanV0, version }: StagedEntry,
  stable: readonly Pick<StableVersion, "digest">[],
): boolean {
  const { entries } = cache.desiredState(id);
  const cached = entries.get(deploymentId);
  if (cached === undefined) {
    // The device might already run this deployment, if its desired state was lost or the deployment was recreated under
    // the same name. Without the write, the device would then remove the running containers.
    const reports = cache.reports(id);
    return reports.has(deploymentId) || [...entries.values(), ...reports.values()].some((one) => one.name === name);
  }
  const isUndo = stable.some(({ digest }) => digest === version);
  return isUndo || cached.content === undefined || !isLarger(podmanV0, cached.content.document.podmanV0);
}
