/**
 * Maintains each resource's list of stable versions. The list follows from the rollout's phase, so nothing is lost if
 * an operator crashes between writing the record and writing the list.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { isStable, type RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { STABLE_VERSIONS_MAX, type StableVersion } from "../../contracts/history/stable_versions.ts";
import { isBlamed } from "./transitions.ts";

/**
 * The maximum size of a resource's list of stable versions, because all lists share one bucket. The two newest versions
 * are kept even if they exceed it.
 */
export const LIST_MAX_BYTES = 128 * 1_024;

/** Whether a rollout has shown its version to be good or bad. Undefined leaves the last verdict as it is. */
export type Verdict = "good" | "bad" | undefined;

export function verdictOn(record: RolloutRecord): Verdict {
  if (isStable(record)) return "good";
  return isBlamed(record) ? "bad" : undefined;
}

/**
 * Updates the list of stable versions, newest first, with the verdict of the current rollout.
 *
 * @param present The version in the spec, which `record` rolls out
 */
export function nextStableVersions(
  versions: readonly StableVersion[],
  present: StableVersion,
  record: RolloutRecord,
): StableVersion[] {
  const at = versions.findIndex(({ digest }) => digest === present.digest);
  const known = versions[at];
  // A rollback drops the newer versions. Otherwise devices that wait for the next change would get the undone one.
  const older = versions.slice(at + 1);
  const isFinal = record.phase === "Succeeded" || (known !== undefined && !known.isObserved);
  const verdict = verdictOn(record);
  // Devices compare only an agent's version number, so earlier artifacts of the same number cannot be a rollback
  // target.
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
