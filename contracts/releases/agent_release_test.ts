import { assertEquals, assertNotEquals, assertRejects } from "@std/assert";
import { assertRejected, assertStrictDecoder } from "../../testing/assert/strict_decoder.ts";
import { release } from "../../testing/samples/fleet_documents.ts";
import {
  agentReleaseSpec,
  agentReleaseStatus,
  artifactProblems,
  matchArtifact,
  type ReleaseArtifact,
  releaseArtifact,
  releaseIdentity,
} from "./agent_release.ts";
import { object } from "../core/codec.ts";
import { ARCHITECTURES, BINARY_FORMS } from "../core/formats.ts";
import { ARTIFACT_MAX_BYTES, GROUPS_MAX, RELEASE_ARTIFACTS_MAX, RELEASE_PRIORITY_MAX } from "../core/limits.ts";
import { pure } from "../../testing/pure.ts";

const { spec } = release;
const [sample] = spec.artifacts;

pure("a release spec validates every field", () => {
  const rollout = { soakSeconds: 900, maxInFlight: 50, waitForOffline: false, acknowledgedHold: "CanarySilent-1" };
  const withExpressions = { ...spec, ...rollout, targetSelector: { ...spec.targetSelector, matchExpressions: [] } };
  assertStrictDecoder(agentReleaseSpec, withExpressions, { anything: ["targetSelector.matchExpressions"] });
});

pure("a release status validates every field", () => {
  const at = release.metadata.creationTimestamp;
  const hold = {
    id: "CanarySilent-1",
    reason: "CanarySilent",
    device: "device-1",
    message: "it is silent",
    urgentUntil: at,
  };
  const waitingFor = [{ reason: "OffAsUsual", devices: 1, names: ["d1"], until: at }];
  const progress = { waitingFor, phase: "Waves", startedAt: at, openedAt: at, canaries: 2, canariesPassed: 1, hold };
  const waves = [{ cohort: "aarch64 script", number: 1, size: 10, started: 3, soaking: 1, succeeded: 2 }];
  const rollout = { identity: "a".repeat(64), rule: "CanariesFirst", ...progress, dying: 1, soaking: 1, waves };
  const updaters = [{ version: "1.0.0", devices: 2 }];
  assertStrictDecoder(agentReleaseStatus, {
    ...release.status,
    rollout,
    updaters,
    updaterTooOld: 1,
    downloadedBytes: 1,
  });
});

pure("a release spec fills in defaults and keeps given values", () => {
  const { revision: _, paused: __, priority: ___, ...minimal } = spec;
  assertEquals(agentReleaseSpec(minimal, ""), { ...minimal, revision: 1, paused: false, priority: 0 });
  const written = { ...spec, revision: 9, paused: true, priority: -3 };
  assertEquals(agentReleaseSpec(written, ""), written);
});

pure("a release spec needs at least one artifact, and at most one per architecture and form", () => {
  const every = ARCHITECTURES.flatMap((arch) => BINARY_FORMS.map((form) => ({ ...sample, arch, form })));
  assertEquals(agentReleaseSpec({ ...spec, artifacts: every }, "").artifacts.length, every.length);
  assertRejected(agentReleaseSpec, { ...spec, artifacts: [] }, "artifacts", "none", "at least 1");
  assertRejected(agentReleaseSpec, { ...spec, artifacts: [...every, sample] }, "artifacts[4]", "two", "is a second");
  assertRejected(
    object({ spec: agentReleaseSpec }),
    { spec: { ...spec, artifacts: [sample, sample] } },
    "spec.artifacts[1]",
  );
  const many = (count: number) => ({ ...spec, artifacts: Array(count).fill(sample) });
  // No release can have more different ones than there are pairs, so that the number is met before the pairs.
  assertRejected(agentReleaseSpec, many(RELEASE_ARTIFACTS_MAX), "artifacts[1]");
  assertRejected(agentReleaseSpec, many(RELEASE_ARTIFACTS_MAX + 1), "artifacts", "too many", "at most 16");
});

pure("a release spec limits priority, revision, groups and artifact size", () => {
  for (const priority of [RELEASE_PRIORITY_MAX - 1, RELEASE_PRIORITY_MAX, -RELEASE_PRIORITY_MAX]) {
    agentReleaseSpec({ ...spec, priority }, "");
  }
  for (const priority of [RELEASE_PRIORITY_MAX + 1, -RELEASE_PRIORITY_MAX - 1]) {
    assertRejected(agentReleaseSpec, { ...spec, priority }, "priority");
  }
  assertRejected(agentReleaseSpec, { ...spec, revision: 0 }, "revision");
  const groups = (count: number) => ({ ...spec, allowedGroups: Array.from({ length: count }, (_, i) => `g${i}`) });
  for (const count of [1, GROUPS_MAX - 1, GROUPS_MAX]) agentReleaseSpec(groups(count), "");
  for (const count of [0, GROUPS_MAX + 1]) assertRejected(agentReleaseSpec, groups(count), "allowedGroups");
  for (const maxBytes of [1, ARTIFACT_MAX_BYTES - 1, ARTIFACT_MAX_BYTES]) {
    releaseArtifact({ ...sample, maxBytes }, "");
  }
  for (const maxBytes of [0, ARTIFACT_MAX_BYTES + 1]) {
    assertRejected(releaseArtifact, { ...sample, maxBytes }, "maxBytes");
  }
});

const artifact: ReleaseArtifact = {
  arch: "x86_64",
  form: "script",
  url: "https://artifacts.example/fleet-agent-v1.4.0",
  sha256: "ab".repeat(32),
  maxBytes: 1_048_576,
};

Deno.test({
  name: "releaseIdentity() is stable across versions, since devices store it",
  permissions: "none",
  fn() {
    assertEquals(
      releaseIdentity({ version: "1.4.0", revision: 1, artifact }),
      "c911086dd9064371b7172dd49bbad958ebd4a6984510719ef1b63c076c91339e",
    );
  },
});

Deno.test({
  name: "releaseIdentity() changes with version, revision and every member of the artifact, and with nothing else",
  permissions: "none",
  fn() {
    const identity = releaseIdentity({ version: "1.4.0", revision: 1, artifact });
    const changed = [
      { version: "1.4.1", revision: 1, artifact },
      { version: "1.4.0", revision: 2, artifact },
      { version: "1.4.0", revision: 1, artifact: { ...artifact, arch: "aarch64" as const } },
      { version: "1.4.0", revision: 1, artifact: { ...artifact, form: "compiled" as const } },
      { version: "1.4.0", revision: 1, artifact: { ...artifact, url: `${artifact.url}-b` } },
      { version: "1.4.0", revision: 1, artifact: { ...artifact, sha256: "cd".repeat(32) } },
      { version: "1.4.0", revision: 1, artifact: { ...artifact, maxBytes: 1_048_577 } },
    ].map(releaseIdentity);
    for (const other of changed) assertNotEquals(other, identity);
    assertEquals(new Set(changed).size, changed.length);
    const newer = { ...artifact, unknownToThisVersion: true };
    assertEquals(releaseIdentity({ version: "1.4.0", revision: 1, artifact: newer }), identity);
  },
});

Deno.test({
  name: "releaseIdentity() of a decoded release ignores selector, groups, priority and pause",
  permissions: "none",
  fn() {
    const identityOf = (more: Record<string, unknown>) => {
      const document = { version: "1.4.0", artifacts: [artifact], allowedGroups: ["a"], targetSelector: {}, ...more };
      const spec = agentReleaseSpec(document, "spec");
      const matched = matchArtifact(spec.artifacts, "x86_64", "script");
      return matched && releaseIdentity({ ...spec, artifact: matched });
    };
    const identity = identityOf({});
    assertEquals(identity, releaseIdentity({ version: "1.4.0", revision: 1, artifact }));
    const edited = { allowedGroups: ["b"], targetSelector: { matchLabels: { site: "x" } }, priority: 5, paused: true };
    assertEquals(identityOf(edited), identity);
    assertNotEquals(identityOf({ revision: 2 }), identity);
  },
});

Deno.test({
  name: "matchArtifact() requires both architecture and form to match",
  permissions: "none",
  fn() {
    const compiled: ReleaseArtifact = { ...artifact, form: "compiled" };
    const arm: ReleaseArtifact = { ...artifact, arch: "aarch64" };
    const artifacts = [artifact, compiled, arm];
    assertEquals(matchArtifact(artifacts, "x86_64", "script"), artifact);
    assertEquals(matchArtifact(artifacts, "x86_64", "compiled"), compiled);
    assertEquals(matchArtifact(artifacts, "aarch64", "script"), arm);
    assertEquals(matchArtifact(artifacts, "aarch64", "compiled"), undefined);
    assertEquals(matchArtifact(artifacts, "x86_64", "source"), undefined);
    assertEquals(matchArtifact([], "x86_64", "script"), undefined);
  },
});

const fieldsOf = (...urls: string[]) => artifactProblems(urls.map((url) => ({ url })), "spec.artifacts");

Deno.test("an artifact on a port that belongs to another protocol is refused, https and oci alike", () => {
  assertEquals(fieldsOf("https://a.example/x", "https://a.example:10080/x", "oci://a.example:6000/x:1"), [
    {
      field: "spec.artifacts[1].url",
      message: "spec.artifacts[1].url: no device can fetch from port 10080, which belongs to another protocol",
    },
    {
      field: "spec.artifacts[2].url",
      message: "spec.artifacts[2].url: no device can fetch from port 6000, which belongs to another protocol",
    },
  ]);
});

Deno.test("common ports and the default port are accepted", () => {
  const urls = [443, 5000, 8443, 10_081].map((port) => `https://a.example:${port}/x`);
  assertEquals(fieldsOf(...urls, "oci://a.example/x:1", "oci://[::1]:5000/x:1", "oci://[::1]/x:1"), []);
});

Deno.test("the refused ports are those that fetch() refuses by itself", async () => {
  for (const port of [1, 6000, 10_080]) {
    const error = await assertRejects(() => fetch(`https://localhost:${port}/`), TypeError);
    assertEquals(/blocked/.test(`${error.message} ${error.cause}`), true, String(port));
    assertEquals(fieldsOf(`https://localhost:${port}/`).length, 1);
  }
});
