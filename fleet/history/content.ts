/**
 * The part of a release's or a deployment's spec that devices run, and that an undo puts back.
 *
 * @module
 */
import type { AgentReleaseSpec } from "../../contracts/releases/agent_release.ts";
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { sameJson } from "../resources/same_json.ts";
import { workloadTitle } from "../display/images.ts";

export type VersionContent = Pick<AgentReleaseSpec, "version" | "artifacts"> | Pick<FleetDeploymentSpec, "podmanV0">;

export function contentOf(spec: VersionContent): VersionContent {
  return "podmanV0" in spec ? { podmanV0: spec.podmanV0 } : { version: spec.version, artifacts: spec.artifacts };
}

/** Identifies a version in the history: a version number for an agent release, and a digest for a deployment. */
export function versionOf(content: VersionContent): string {
  return "podmanV0" in content ? workloadVersion(content.podmanV0) : content.version;
}

/** Whether two versions would make devices run the same agent or containers. Download URLs are ignored. */
export function isSameVersion(a: VersionContent, b: VersionContent): boolean {
  const binaries = (content: VersionContent) =>
    "artifacts" in content ? content.artifacts.map(({ arch, form, sha256 }) => [arch, form, sha256].join()).sort() : [];
  return versionOf(a) === versionOf(b) && sameJson(binaries(a), binaries(b));
}

export function contentText(content: VersionContent): string {
  return "podmanV0" in content ? workloadTitle(content.podmanV0) : `version ${content.version}`;
}
