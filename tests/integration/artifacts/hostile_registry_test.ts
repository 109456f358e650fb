/** Registries that lie, and what a device makes of it. Every byte is checked; nothing that is only said is believed. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { OCI_MANIFEST_MAX_BYTES } from "../../../contracts/core/limits.ts";
import { OCI_INDEX_TYPE, OCI_MANIFEST_TYPE } from "../../../contracts/releases/oci_artifact.ts";
import { FETCH_RESUMES_MAX } from "../../../lib/http/fetch_run.ts";
import { artifactBytes } from "../../../testing/samples/artifact_bytes.ts";
import { NEW as BYTES, SHA256 } from "../../../testing/samples/delta_samples.ts";
import {
  indexOver,
  manifestOver,
  type ScriptedRegistry,
  startScriptedRegistry,
} from "../../../testing/servers/artifacts/scripted_registry.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { type DownloadPath, publish, testBothPaths, upgrade } from "./delta_downloads.ts";
import { type ArtifactWorld, install, type InstallOutcome, withArtifactWorld } from "./installing_device.ts";

const ARCHITECTURE = Deno.build.arch === "x86_64" ? "amd64" : "arm64";
const PLATFORM = { architecture: ARCHITECTURE, os: "linux" };

interface HostileWorld extends ArtifactWorld {
  readonly registry: ScriptedRegistry;
  /** Installs a tag or digest on a fresh device. */
  of(target: string, maxBytes?: number): Promise<InstallOutcome>;
}

function withRegistry({ files }: DownloadPath, test: (world: HostileWorld) => Promise<void>): Promise<void> {
  return withArtifactWorld(async (world) => {
    await using registry = startScriptedRegistry(await world.authority.issue());
    publish(registry);
    const of = async (target: string, maxBytes = BYTES.length) => {
      const url = `oci://${registry.host}/agent${target.startsWith("sha256:") ? "@" : ":"}${target}`;
      return await upgrade(world, url, { files, maxBytes });
    };
    await test({ ...world, registry, of });
  });
}

const layerOf = (registry: ScriptedRegistry, overrides: Record<string, unknown> = {}) => (
  { digest: registry.blob(BYTES), size: BYTES.length, ...overrides }
);

testBothPaths(
  "an honest registry serves by manifest and by index, and its digest headers are ignored",
  (way) =>
    withRegistry(way, async ({ registry, of }) => {
      const manifest = registry.document("one", OCI_MANIFEST_TYPE, manifestOver(layerOf(registry)));
      const index = registry.document("two", OCI_INDEX_TYPE, indexOver([{ ...manifest, platform: PLATFORM }]));
      for (const target of ["one", "two", manifest.digest, index.digest]) {
        assertEquals((await of(target)).verdict, way.success, target);
      }
      const lie = { "content-type": OCI_MANIFEST_TYPE, "docker-content-digest": index.digest };
      const text = JSON.stringify(manifestOver(layerOf(registry)));
      registry.answer("/v2/agent/manifests/liar", () => new Response(text, { headers: lie }));
      assertEquals((await of("liar")).verdict, way.success);
      registry.answer(`/v2/agent/manifests/${index.digest}`, () => new Response(text, { headers: lie }));
      const refused = await of(index.digest);
      assertEquals(refused.verdict, "E_FETCH_MANIFEST policy");
      assertStringIncludes(refused.message, `the bytes under ${index.digest} have the digest ${manifest.digest}`);
    }),
);

testBothPaths(
  "manifests and indexes that are not an agent's are rejected before the blob is fetched",
  (way) =>
    withRegistry(way, async ({ registry, of }) => {
      const layer = layerOf(registry);
      const manifest = registry.document("honest", OCI_MANIFEST_TYPE, manifestOver(layer));
      const entry = { ...manifest, platform: PLATFORM };
      const nested = registry.document("nested", OCI_INDEX_TYPE, indexOver([entry]));
      const other = registry.blob(artifactBytes(1_000, 2));
      const cases: readonly (readonly [string, string, unknown])[] = [
        ["its layer is", OCI_MANIFEST_TYPE, manifestOver({ digest: other, size: 1_000 })],
        ["has 0 items", OCI_MANIFEST_TYPE, manifestOver(layer, { layers: [] })],
        ["artifactType: is", OCI_MANIFEST_TYPE, manifestOver(layer, { artifactType: "application/x" })],
        ["layers[0].mediaType: is", OCI_MANIFEST_TYPE, manifestOver({ ...layer, mediaType: "application/x" })],
        ["mediaType: is", "application/json", { schemaVersion: 2 }],
        ["both a manifest and an index", OCI_MANIFEST_TYPE, manifestOver(layer, { manifests: [] })],
        ["has no agents for linux", OCI_INDEX_TYPE, indexOver([])],
        ["has 2 agents for linux", OCI_INDEX_TYPE, indexOver([entry, entry])],
        ["no image manifest", OCI_INDEX_TYPE, indexOver([{ ...nested, platform: PLATFORM }])],
        ["the index says", OCI_INDEX_TYPE, indexOver([{ ...entry, size: manifest.size + 1 }])],
        ["status 404", OCI_INDEX_TYPE, indexOver([{ ...entry, digest: `sha256:${"1".repeat(64)}` }])],
      ];
      for (const [index, [part, mediaType, value]] of cases.entries()) {
        registry.document(`t${index}`, mediaType, value);
        const { verdict, message } = await of(`t${index}`);
        const code = part === "status 404" ? "E_FETCH_STATUS" : "E_FETCH_MANIFEST";
        assertEquals(verdict, `${code} policy`, part);
        assertStringIncludes(message, part);
      }
      const json = { "content-type": OCI_MANIFEST_TYPE };
      registry.answer("/v2/agent/manifests/html", () => new Response("<html>", { headers: json }));
      assertStringIncludes((await of("html")).message, "is not JSON");
      const gzip = { "content-type": OCI_MANIFEST_TYPE, "content-encoding": "gzip" };
      registry.answer("/v2/agent/manifests/gzip", () => new Response("x", { headers: gzip }));
      assertStringIncludes((await of("gzip")).message, "is not JSON, and the registry sends it encoded (gzip)");
      registry.answer(
        "/v2/agent/manifests/login",
        () => new Response("<html>", { headers: { "content-type": "text/html" } }),
      );
      assertEquals((await of("login")).verdict, "E_FETCH_PAGE environment");
      assert(registry.requests.every(({ path }) => !path.includes("/blobs/")));
    }),
);

testBothPaths(
  "a document is read up to its limit, with or without a length",
  (way) =>
    withRegistry(way, async ({ registry, of }) => {
      const text = JSON.stringify(manifestOver(layerOf(registry)));
      for (const extra of [-1, 0, 1]) {
        const padded = new TextEncoder().encode(text.padEnd(OCI_MANIFEST_MAX_BYTES + extra));
        for (const announced of [true, false]) {
          const body = () => announced ? padded : new Blob([padded]).stream();
          const headers = { "content-type": OCI_MANIFEST_TYPE };
          registry.answer("/v2/agent/manifests/large", () => new Response(body(), { headers }));
          // The padding changes the digest, so this manifest has no block index.
          const expected = extra > 0 ? "E_FETCH_MANIFEST policy" : "fetched";
          assertEquals((await of("large")).verdict, expected, `${extra} ${announced}`);
        }
      }
    }),
);

testBothPaths(
  "a blob with wrong, extra or missing bytes is never installed",
  (way) =>
    withRegistry(way, async ({ registry, of }) => {
      const digest = registry.blob(BYTES);
      registry.document("tag", OCI_MANIFEST_TYPE, manifestOver(layerOf(registry)));
      const answers = [
        [artifactBytes(BYTES.length, 3), "E_DIGEST_MISMATCH policy"],
        [artifactBytes(BYTES.length + 1, 3), "E_FETCH_TOO_LARGE policy"],
        [BYTES.slice(0, -1), "E_DIGEST_MISMATCH policy"],
      ] as const;
      for (const [bytes, verdict] of answers) {
        for (const stream of [false, true]) {
          const body = () => stream ? new Blob([bytes]).stream() : bytes;
          registry.answer(`/v2/agent/blobs/${digest}`, () => new Response(body()));
          const outcome = await of("tag");
          assertEquals([outcome.verdict, outcome.sha256, outcome.left], [verdict, null, Object.keys(way.files)]);
        }
      }
    }),
);

testBothPaths(
  "the layer's size is checked against the attempt's limit",
  (way) =>
    withRegistry(way, async ({ registry, of }) => {
      registry.document("tag", OCI_MANIFEST_TYPE, manifestOver(layerOf(registry)));
      assertEquals((await of("tag", BYTES.length + 1)).verdict, way.success);
      assertEquals((await of("tag", BYTES.length)).verdict, way.success);
      assertEquals((await of("tag", BYTES.length - 1)).verdict, "E_FETCH_TOO_LARGE policy");
      // One that claims less than it has is cut where its claim ends.
      registry.document("claim", OCI_MANIFEST_TYPE, manifestOver(layerOf(registry, { size: 10 })));
      assertEquals((await of("claim")).verdict, "E_FETCH_TOO_LARGE policy");
    }),
);

testBothPaths("a registry is reached at an IPv6 address", (way) =>
  withArtifactWorld(async (world) => {
    await using registry = startScriptedRegistry(await world.authority.issue({ names: ["::1"] }), "::1");
    publish(registry);
    const url = `oci://${registry.host}/agent:tag`;
    assertStringIncludes(url, "oci://[::1]:");
    assertEquals((await upgrade(world, url, { files: way.files })).verdict, way.success);
  }));

Deno.test("an attempt over oci resumes a partial download from https", () =>
  withArtifactWorld(async (world) => {
    const certificate = await world.authority.issue();
    await using host = startArtifactHost({ certificate });
    await using registry = startScriptedRegistry(certificate);
    registry.document("tag", OCI_MANIFEST_TYPE, manifestOver(layerOf(registry)));
    const breaking = { kind: "truncated", bytes: BYTES, afterBytes: 1_000, etag: '"1"' } as const;
    const of = (url: string) => install(world, { url, sha256: SHA256, maxBytes: BYTES.length });
    const broken = await of(host.answer("/agent", breaking));
    assertEquals([broken.verdict, broken.left], ["E_FETCH_TRUNCATED environment", [`.partial-${SHA256}`]]);
    const taken = await of(`oci://${registry.host}/agent:tag`);
    assertEquals([taken.verdict, taken.sha256, taken.left], ["resumed", SHA256, []]);
    const blob = registry.requests.find(({ path }) => path.includes("/blobs/"));
    assertEquals(blob?.headers.get("range"), `bytes=${(1 + FETCH_RESUMES_MAX) * 1_000}-`);
  }));
