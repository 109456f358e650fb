/**
 * The stable versions of a release or a deployment, which operators keep in `release-rollout`.
 *
 * The list holds whole versions, because the history may be full or expired. If a release's list is lost, the operator
 * rebuilds it from the history. For a deployment, it takes the workload from an entry that has the status's
 * `lastGoodGeneration`.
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

/** Followed by a resource's name, the key of its list. No release's name starts with `_`, so no record has such a key. */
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
  /** Of the workload, or of the agent's version and binaries. */
  readonly digest: string;
  /** The generation and revision of the spec that rolled it out. */
  readonly generation: number;
  readonly revision?: number;
  /** Set until its observation period has passed. Until then it can still be removed from the list. */
  readonly isObserved?: boolean;
  /** With the latest URLs that the release had for these binaries. */
  readonly release?: { readonly version: string; readonly artifacts: ReleaseArtifact[] };
  readonly podmanV0?: PodmanV0;
  readonly rollBack?: boolean;
};

/** Decodes a resource's list. */
export const stableVersions: Decoder<StableVersions> = object({
  schema: integer(1, STABLE_VERSIONS_SCHEMA),
  uid: uuid,
  versions: list(stableVersion, STABLE_VERSIONS_MAX),
});

export type StableVersions = {
  readonly schema: number;
  /** The resource's. A list with another one is left over from an earlier resource of that name. */
  readonly uid: string;
  /** Newest first. No two have the same digest. */
  readonly versions: StableVersion[];
};
