import { assertEquals } from "@std/assert";
import { EARLIER_FAILURES_MAX, FAILED_IDENTITIES_MAX, NOT_RETRIED_MAX } from "../../contracts/core/limits.ts";
import { candidateIdentity, releaseIdentity } from "../../contracts/releases/agent_release.ts";
import { ago, sampleDeviceStatus } from "../../testing/fleetctl/memory_fleet.ts";
import { ARTIFACT, digest, release } from "../../testing/samples/operator_samples.ts";
import { type FailureMemory, type FailureReport, nextFailures, withEarlierFailures } from "./failures.ts";

const NOTHING: FailureMemory = { failedIdentities: [], notRetried: [] };
const IDENTITY = releaseIdentity({ version: "1.1.0", revision: 1, artifact: ARTIFACT });
const CANDIDATE = candidateIdentity({ version: "1.1.0", revision: 1, sha256: ARTIFACT.sha256 });

function report(changes: Partial<FailureReport> = {}): FailureReport {
  return {
    phase: "failed",
    reason: "NeverReady",
    releaseIdentity: IDENTITY,
    targetVersion: "1.1.0",
    artifactSha256: ARTIFACT.sha256,
    ...changes,
  };
}

Deno.test("a failed binary is remembered by its digest, and a failed download by its URL too", () => {
  const of = (changes: Partial<FailureReport>, revision?: number) =>
    nextFailures(NOTHING, report(changes), revision, []).notRetried;
  assertEquals(of({}, 1), [CANDIDATE]);
  assertEquals(of({ phase: "rollback-failed" }, 1), [CANDIDATE]);
  for (const reason of ["FetchStatus", "FetchTimeout", "DigestMismatch", "ByteLimit"]) {
    assertEquals(of({ reason }, 1), [IDENTITY]);
  }
  // Nobody knows which revision it was.
  assertEquals(of({}), [IDENTITY]);
  assertEquals(of({ phase: "rolling-back" }, 1), []);
});

Deno.test("a failure is remembered once, and forgotten when the same release succeeds", () => {
  const once = nextFailures(NOTHING, report(), 1, []);
  assertEquals(once, { failedIdentities: [IDENTITY], notRetried: [CANDIDATE] });
  assertEquals(nextFailures(once, report(), 1, []), once);
  assertEquals(nextFailures(once, null, undefined, []), once);
  assertEquals(nextFailures(once, report({ phase: "complete" }), 1, []), NOTHING);
});

Deno.test("failures recorded by the first release still count", () => {
  const stored = { failedIdentities: [digest("1"), digest("2")] };
  assertEquals(nextFailures(stored, null, undefined, []).notRetried, stored.failedIdentities);
});

Deno.test("a failure is remembered while its release exists, however many others follow", () => {
  const first = release({ name: "first" });
  let memory = nextFailures(NOTHING, report(), 1, [first]);
  for (let n = 0; n < 3 * NOT_RETRIED_MAX; n++) {
    const other = report({ releaseIdentity: n.toString(16).padStart(64, "0"), reason: "FetchStatus" });
    memory = nextFailures(memory, other, 1, [first]);
    assertEquals(memory.notRetried.includes(CANDIDATE), true);
    assertEquals(memory.notRetried.length <= NOT_RETRIED_MAX, true);
  }
  assertEquals(memory.failedIdentities.length, FAILED_IDENTITIES_MAX);
});

Deno.test("the newest earlier failures keep their reasons, and the one that blocks the release is marked", () => {
  const wanted = release({ name: "agent", version: "1.3.0" });
  let status = sampleDeviceStatus();
  for (let minor = 0; minor <= EARLIER_FAILURES_MAX + 1; minor++) {
    const upgrade = { ...report({ targetVersion: `1.${minor}.0` }), startedAt: ago(0), updatedAt: ago(0) };
    const reported = sampleDeviceStatus({ desiredReason: "Failed", upgrade });
    status = withEarlierFailures(reported, status, wanted);
    assertEquals(status.earlierFailures?.length ?? 0, Math.min(minor, EARLIER_FAILURES_MAX));
    assertEquals(withEarlierFailures(reported, status, wanted), status);
  }
  const blocking = status.earlierFailures?.filter(({ blocking }) => blocking);
  assertEquals(blocking?.map(({ reason, targetVersion }) => [targetVersion, reason]), [["1.3.0", "NeverReady"]]);
});
