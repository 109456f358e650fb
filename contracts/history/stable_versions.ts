/**
 * The stable versions of a release or a deployment, which operators keep in `release-rollout`.
 *
 * The list stores each version in full, because the history may be full or expired. If a release's list is lost, the
 * operator rebuilds it from the history. If a deployment's list is lost, the operator takes the workload from a
 * desired-state entry whose generation is the `lastGoodGeneration` in the deployment's status.
 *
 * @module
 */
import { type ReleaseArtifact, releaseArtifact } from "../releases/agent_release.ts";
import { type Decoder, flag, integer, list, object, optional } from "../core/codec.ts";
import { shortText, uuid, version } from "../core/formats.ts";
import { RELEASE_ARTIFACTS_MAX } from "../core/limits.ts";
import { type PodmanV0, podmanV0 } from "../containers/podman_workload.ts";

/** Schema version of {@link stableVersions}. */
export const STABLE_VERSIONS_SCHEMA = 1;

/** How many stable versions a resource keeps. */
export const STABLE_VERSIONS_MAX = 5;

/**
 * The key prefix of a list of stable versions, by kind of resource. The resource's name follows it. No release's name
 * starts with `_`, so these keys cannot collide with a release's rollout record.
 */
export const STABLE_VERSIONS_PREFIX = {
  AgentRelease: "_stable-release.",
  FleetDeployment: "_stable-deployment.",
} as const;

const stableVersion = object({
  digest: shortText,
  generation: integer(1),
  revision: optional(integer(1)),
  isObserved: optional(flag),
  release: optional(object({ version, artifacts: list(releaseArtifact, RELEASE_ARTIFACTS_MAX, 1) })),
  podmanV0: optional(podmanV0),
  rollBack: optional(flag),
});

/** A version that has passed its soak and reached its devices. It has either `release` or `podmanV0`. */
export type StableVersion = {
  /** The digest of the workload, or of the agent's version and binaries. */
  readonly digest: string;
  /** The generation and revision of the spec that rolled it out. */
  readonly generation: number;
  readonly revision?: number;
  /** Whether the version is still in its observation period, during which it can be removed from the list. */
  readonly isObserved?: boolean;
  /** The agent version and its binaries, with the latest URLs that the release had for them. */
  readonly release?: { readonly version: string; readonly artifacts: ReleaseArtifact[] };
  readonly podmanV0?: PodmanV0;
  readonly rollBack?: boolean;
};

/** Decodes the list of a release's or deployment's stable versions. */
export const stableVersions: Decoder<StableVersions> = object({
  schema: integer(1, STABLE_VERSIONS_SCHEMA),
  uid: uuid,
  versions: list(stableVersion, STABLE_VERSIONS_MAX),
});

export type StableVersions = {
  readonly schema: number;
  /** The resource's UID. A list with another UID is left over from an earlier resource of that name. */
  readonly uid: string;
  /** The stable versions, newest first. No two have the same digest. */
  readonly versions: StableVersion[];
};
