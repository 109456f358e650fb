/**
 * Which release a device should run, and with which artifact.
 *
 * A release never changes a device's build type. Only the device knows whether the other type would run: a script needs
 * a suitable Deno, and a compiled program needs a layout that suits the page size.
 *
 * @module
 */
import {
  type AgentRelease,
  type AgentReleaseSpec,
  candidateIdentity,
  matchArtifact,
  type ReleaseArtifact,
  releaseIdentity,
} from "../../contracts/releases/agent_release.ts";
import { TIED_RELEASES_MAX } from "../../contracts/core/limits.ts";
import { place, type PlacementSubject } from "../../contracts/resources/placement.ts";

/** The release that a device should run, or why there is none. */
export type DesiredRelease =
  | { readonly kind: "release"; readonly release: AgentRelease }
  /** Several releases share the highest priority. `names` is sorted, and has at most {@link TIED_RELEASES_MAX}. */
  | { readonly kind: "tie"; readonly names: readonly string[]; readonly priority: number }
  /** The device's release exists but cannot be read. */
  | { readonly kind: "unreadable"; readonly name: string }
  | { readonly kind: "none"; readonly reason: "NoGroups" | "NoRelease" };

/**
 * Of the releases that target a device, selects the one with the highest priority. A tie selects none. Paused releases
 * count too, so pausing a release never moves its devices to another release.
 */
export function selectRelease(
  releases: Iterable<AgentRelease>,
  subject: PlacementSubject,
): Exclude<DesiredRelease, { kind: "unreadable" }> {
  // A release targets only devices in its allowed groups, so a device without a group gets no release.
  if (subject.groups.length === 0) return { kind: "none", reason: "NoGroups" };
  let best: AgentRelease | undefined;
  let tied: string[] = [];
  for (const release of releases) {
    const lead = best === undefined ? 1 : release.spec.priority - best.spec.priority;
    if (lead < 0 || !place(release.spec, subject).placed) continue;
    if (lead > 0) tied = [];
    tied.push(release.metadata.name);
    best = release;
  }
  if (best === undefined) return { kind: "none", reason: "NoRelease" };
  if (tied.length === 1) return { kind: "release", release: best };
  return { kind: "tie", names: tied.sort().slice(0, TIED_RELEASES_MAX), priority: best.spec.priority };
}

/** The agent build that a device should download, with digests that identify it. */
export interface ReleaseTarget {
  readonly artifact: ReleaseArtifact;
  readonly identity: string;
  /**
   * A digest of the release's `spec.version`, its `spec.revision` and the artifact's SHA-256. It stays the same if only
   * the URL changes.
   */
  readonly candidate: string;
}

/** Caches the digests for each spec and artifact, so that devices share them. A spec never changes once it is read. */
const TARGET_CACHE = new WeakMap<AgentReleaseSpec, Map<ReleaseArtifact, ReleaseTarget>>();

/** Finds the agent build that a release offers for an architecture and build type, or undefined if there is none. */
export function releaseTarget({ spec }: AgentRelease, arch: string, form: string): ReleaseTarget | undefined {
  const { version, revision, artifacts } = spec;
  const artifact = matchArtifact(artifacts, arch, form);
  if (artifact === undefined) return undefined;
  let targets = TARGET_CACHE.get(spec);
  if (targets === undefined) TARGET_CACHE.set(spec, targets = new Map());
  let target = targets.get(artifact);
  if (target === undefined) {
    target = {
      artifact,
      identity: releaseIdentity({ version, revision, artifact }),
      candidate: candidateIdentity({ version, revision, sha256: artifact.sha256 }),
    };
    targets.set(artifact, target);
  }
  return target;
}
