/**
 * The part of a release's or a deployment's spec that devices run, and that an undo puts back.
 *
 * @module
 */
import type { AgentReleaseSpec } from "../../contracts/agent_release.ts";
import { workloadVersion } from "../../contracts/deployment_rollout.ts";
import type { FleetDeploymentSpec } from "../../contracts/fleet_deployment.ts";
import type { PodmanV0 } from "../../contracts/podman_workload.ts";

export type Content = Pick<AgentReleaseSpec, "version" | "artifacts"> | Pick<FleetDeploymentSpec, "podmanV0">;

export function contentOf(spec: Content): Content {
  return "version" in spec ? { version: spec.version, artifacts: spec.artifacts } : { podmanV0: spec.podmanV0 };
}

/** As in the history's records. */
export function versionOf(content: Content): string {
  return "version" in content ? content.version : workloadVersion(content.podmanV0);
}

export function contentText(content: Content): string {
  return "version" in content ? `version ${content.version}` : `workload ${workloadText(content.podmanV0)}`;
}

/** `3fa9c2d1e07b (registry.example/shop/app:1.4)` */
export function workloadText(workload: PodmanV0): string {
  return `${workloadVersion(workload)} (${workload.containers.map(({ image }) => image).join(", ")})`;
}
