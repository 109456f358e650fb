/**
 * What has failed on a device, and is not tried again there while a release has it.
 *
 * A binary that was fetched and failed stays failed wherever it comes from: only another version, other bytes or a higher
 * revision are something new. An artifact that could not be fetched is something new with another URL, too.
 *
 * @module
 */
import { type AgentRelease, candidateIdentity, releaseIdentity } from "../../contracts/agent_release.ts";
import type { AgentUpgradeStatus } from "../../contracts/agent_upgrade.ts";
import { FAILED_IDENTITIES_MAX, NOT_RETRIED_MAX } from "../../contracts/limits.ts";

/** What a device's status remembers of failures. */
export interface FailureMemory {
  readonly failedIdentities: readonly string[];
  readonly notRetried: readonly string[];
}

/** What of an upgrade status counts here. */
export type FailureReport = Pick<
  AgentUpgradeStatus,
  "phase" | "reason" | "releaseIdentity" | "targetVersion" | "artifactSha256"
>;

/** Whether an attempt failed because its bytes did not come, or were others than those asked for. */
export function isFetchFailure(reason: string | undefined): boolean {
  return reason !== undefined && (reason.startsWith("Fetch") || reason === "DigestMismatch" || reason === "ByteLimit");
}

/**
 * The memory with what the device reports now: a failure is added as the newest, a completion is forgotten.
 *
 * @param previous What was written last
 * @param upgrade What the device reports
 * @param revision The release's revision in that attempt, where it is known
 * @param releases The releases that there are: what none of them has is forgotten when the memory is full
 */
export function nextFailures(
  previous: Partial<FailureMemory> | undefined,
  upgrade: FailureReport | null,
  revision: number | undefined,
  releases: Iterable<AgentRelease>,
): FailureMemory {
  const failedIdentities = previous?.failedIdentities ?? [];
  // A status of the first release has no other memory.
  const notRetried = previous?.notRetried ?? failedIdentities;
  const identity = upgrade?.releaseIdentity;
  if (upgrade === null || identity === undefined) return { failedIdentities, notRetried };
  const candidate = candidateOf(upgrade, revision);
  if (upgrade.phase === "complete") {
    return {
      failedIdentities: failedIdentities.filter((known) => known !== identity),
      notRetried: notRetried.filter((known) => known !== identity && known !== candidate),
    };
  }
  if (upgrade.phase !== "failed" && upgrade.phase !== "rollback-failed") return { failedIdentities, notRetried };
  const failed = candidate === undefined || isFetchFailure(upgrade.reason) ? identity : candidate;
  return {
    failedIdentities: failedIdentities.includes(identity)
      ? failedIdentities
      : [...failedIdentities, identity].slice(-FAILED_IDENTITIES_MAX),
    notRetried: notRetried.includes(failed) ? notRetried : withoutGone([...notRetried, failed], releases),
  };
}

function candidateOf({ targetVersion, artifactSha256 }: FailureReport, revision: number | undefined) {
  if (targetVersion === undefined || artifactSha256 === undefined || revision === undefined) return undefined;
  return candidateIdentity({ version: targetVersion, revision, sha256: artifactSha256 });
}

/** A full memory keeps what a release still has. Where it stays full, the device gets no attempt that could fail. */
function withoutGone(notRetried: readonly string[], releases: Iterable<AgentRelease>): readonly string[] {
  if (notRetried.length < NOT_RETRIED_MAX) return notRetried;
  const released = new Set<string>();
  for (const { spec: { version, revision, artifacts } } of releases) {
    for (const artifact of artifacts) {
      released.add(releaseIdentity({ version, revision, artifact }));
      released.add(candidateIdentity({ version, revision, sha256: artifact.sha256 }));
    }
  }
  return notRetried.filter((known) => released.has(known)).slice(-NOT_RETRIED_MAX);
}
