import { assertEquals } from "@std/assert";
import type { RolloutRecord } from "../../contracts/rollouts/rollout_record.ts";
import { STABLE_VERSIONS_MAX, type StableVersion } from "../../contracts/history/stable_versions.ts";
import { ARTIFACT } from "../../testing/samples/operator_samples.ts";
import { instantAfter, openRecord } from "../../testing/samples/rollout_samples.ts";
import { nextStableVersions } from "./stable.ts";

const held = (reason: string) => ({ hold: { id: "h", reason, message: "" } });

/** A question mark stands for a version that is still observed. */
function version(name: string): StableVersion {
  return { digest: name.replace("?", ""), generation: 1, ...name.endsWith("?") ? { isObserved: true } : {} };
}

/** Lists are written as names with spaces between them, newest first. */
function next(list: string, present: string, record: Partial<RolloutRecord> = {}): string {
  const versions = nextStableVersions(list.split(" ").map(version), version(present), openRecord(record));
  return versions.map(({ digest, isObserved }) => isObserved ? `${digest}?` : digest).join(" ");
}

Deno.test("a version is listed once it is observed, and for good once it has succeeded", () => {
  assertEquals(next("a", "b"), "a");
  assertEquals(next("a", "b", { phase: "Observing" }), "b? a");
  assertEquals(next("b? a", "b", { phase: "Succeeded" }), "b a");
});

Deno.test("an observed version loses its place if the analysis holds it or its few devices die", () => {
  assertEquals([next("b? a", "b", held("DevicesSilent")), next("b? a", "b", { dying: 1 })], ["a", "a"]);
});

Deno.test("it keeps its place through any other hold, and while silence may be an outage", () => {
  assertEquals(next("b? a", "b", held("WaveStuck")), "b? a");
  assertEquals(next("b? a", "b", { dying: 3, doubtedAt: instantAfter(0) }), "b? a");
});

Deno.test("nothing takes the standing of a version that has succeeded, not even a later rollout of it", () => {
  assertEquals(next("b a", "b", { phase: "Succeeded", ...held("BrakeApplied") }), "b a");
  assertEquals(next("b a", "b", held("DevicesRestarting")), "b a");
  assertEquals(next("b a", "b", { phase: "Observing" }), "b a");
});

Deno.test("going back drops the later versions at once", () => {
  assertEquals(next("c b a", "b", { phase: "Starting" }), "b a");
});

Deno.test(`a list keeps ${STABLE_VERSIONS_MAX} versions`, () => {
  const lists = ["c b a", "d c b a", "e d c b a"].map((list) => next(list, "x", { phase: "Succeeded" }));
  assertEquals(lists, ["x c b a", "x d c b a", "x e d c b"]);
});

Deno.test("a list of large workloads is shorter, but keeps one to go back to", () => {
  const kept = (kibibytes: number) => {
    const podmanV0 = { containers: [{ name: "app", image: "x".repeat(kibibytes * 1_024) }] };
    const large = (name: string) => ({ ...version(name), podmanV0 });
    return nextStableVersions([..."dcba"].map(large), large("x"), openRecord({ phase: "Succeeded" })).length;
  };
  assertEquals([25, 26, 42, 43, 200].map(kept), [5, 4, 3, 2, 2]);
});

Deno.test("a stable release takes the latest URLs of its binaries", () => {
  const at = (url: string) => ({ ...version("a"), release: { version: "1.0.0", artifacts: [{ ...ARTIFACT, url }] } });
  const renewed = at("https://artifacts.example/renewed");
  assertEquals(nextStableVersions([at("https://artifacts.example/expired")], renewed, openRecord()), [renewed]);
});

Deno.test("new artifacts of an agent's version take the place of its earlier ones", () => {
  const agent = (digest: string, version: string) => ({
    digest,
    generation: 1,
    release: { version, artifacts: [ARTIFACT] },
  });
  const list = [agent("b", "1.2.0"), agent("a", "1.1.0")];
  const versions = nextStableVersions(list, agent("c", "1.2.0"), openRecord({ phase: "Observing" }));
  assertEquals(versions.map(({ digest }) => digest), ["c", "a"]);
});
