/**
 * Maintains each resource's list of stable (known good) versions. The list is derived from the stored state of the
 * rollout, so an update that is lost in a crash is simply computed again.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { isStable, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { STABLE_VERSIONS_MAX, type StableVersion } from "../../contracts/history/stable_versions.ts";
import { isBlamed } from "./transitions.ts";

/**
 * The maximum size of a resource's list of stable versions. All lists share one bucket, which a few large lists could
 * otherwise fill. The two newest versions are kept even if they exceed this size.
 */
export const LIST_MAX_BYTES = 128 * 1_024;

/**
 * Whether a rollout has shown its version to be good or bad. Undefined means neither, so any earlier verdict stands.
 */
export type Verdict = "good" | "bad" | undefined;

export function verdictOn(record: RolloutRecord): Verdict {
  if (isStable(record)) return "good";
  return isBlamed(record) ? "bad" : undefined;
}

/**
 * Updates the list of known good versions (newest first), according to how the current rollout has gone.
 *
 * @param present The version that is being rolled out
 */
export function nextStableVersions(
  versions: readonly StableVersion[],
  present: StableVersion,
  record: RolloutRecord,
): StableVersion[] {
  const at = versions.findIndex(({ digest }) => digest === present.digest);
  const known = versions[at];
  // If the spec has gone back to a version in this list, drop the versions newer than it. Devices that wait for their
  // wave get the newest listed version, which must not be one that the user has undone.
  const older = versions.slice(at + 1);
  const isFinal = record.phase === "Succeeded" || (known !== undefined && !known.isObserved);
  const verdict = verdictOn(record);
  // Drop older agent builds that have the same version number as this one. Devices compare only that number, so they
  // could not roll back to such a build.
  const others = older.filter(({ release }) => release === undefined || release.version !== present.release?.version);
  if (verdict === "good") return trimVersions([defined({ ...present, isObserved: !isFinal || undefined }), ...others]);
  if (known === undefined || (verdict === "bad" && !isFinal)) return older;
  return [defined({ ...known, release: present.release }), ...older];
}

function trimVersions(versions: readonly StableVersion[]): StableVersion[] {
  const kept = versions.slice(0, STABLE_VERSIONS_MAX);
  while (kept.length > 2 && JSON.stringify(kept).length > LIST_MAX_BYTES) kept.pop();
  return kept;
}
