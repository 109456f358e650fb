/** Delta downloads over real TLS, with each fault of the fetch tests applied to the index and to the ranges. */
import { assert, assertEquals, assertLess, assertStringIncludes } from "@std/assert";
import { DELTA_BLOCK_BYTES, DELTA_MIN_BYTES } from "../../../contracts/core/limits.ts";
import { OCI_INDEX_TYPE, OCI_MANIFEST_TYPE } from "../../../contracts/releases/oci_artifact.ts";
import { BLOCK_INDEX_TYPE, encodeBlockIndex } from "../../../lib/fetch/block_index.ts";
import { FETCH_OUTAGE_RESUMES_MAX } from "../../../lib/http/fetch_run.ts";
import { referrersTag } from "../../../lib/oci/registry_session.ts";
import { programBytes } from "../../../testing/samples/artifact_bytes.ts";
import { changed, INDEX, LYING_INDEX, NEW, OLD, SHA256 } from "../../../testing/samples/delta_samples.ts";
import { freshSeed, seededRandom } from "../../../testing/seeded_random.ts";
import { startFaultProxy } from "../../../testing/servers/artifacts/fault_proxy.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { startNginx } from "../../../testing/servers/artifacts/nginx_server.ts";
import {
  indexOver,
  manifestOver,
  ranged,
  startScriptedRegistry,
} from "../../../testing/servers/artifacts/scripted_registry.ts";
import type { ArtifactBehaviour } from "../../../testing/servers/https/artifact_behaviour.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DELTA_BYTES, file, PARTIAL, SEED, sequence, status, test, upgrade } from "./delta_downloads.ts";
import { withArtifactWorld } from "./installing_device.ts";
import { withRegistry } from "./running_registry.ts";

const transientFaults = (bytes: Uint8Array): ArtifactBehaviour[] => [
  ...[408, 500, 502].map(status),
  { kind: "page", text: "<html>Please log in" },
  { ...file(bytes), kind: "truncated", afterBytes: 0 },
];

const otherFaults = (bytes: Uint8Array): ArtifactBehaviour[] => [
  ...[403, 404].map(status),
  { kind: "redirect", status: 302, location: "/elsewhere" },
  { kind: "redirect", status: 308, location: "/elsewhere" },
  { kind: "status", status: 503, headers: { "retry-after": "301" } },
  ...bodyFaults(bytes),
];

const bodyFaults = (bytes: Uint8Array): ArtifactBehaviour[] => [
  { kind: "endless" },
  { kind: "truncated", bytes, afterBytes: 100 },
  { kind: "chunked-truncated", bytes: bytes.subarray(0, 100) },
  { kind: "open-ended", bytes: bytes.subarray(0, 100), end: "close" },
  { kind: "wrong-length", bytes, contentLength: 2 ** 31 },
  { kind: "encoded", encoding: "gzip", bytes: bytes.subarray(1) },
  { kind: "chunked", bytes: new Uint8Array(NEW.length + 1) },
  { kind: "file", bytes: new Uint8Array(NEW.length + 1) },
  file(new Uint8Array(bytes.length)),
];

test("only the index and the missing ranges are downloaded, with the URL's query", async (world, _, host) => {
  host.answer("/agent.blocks?token=a%2Fb", file(INDEX));
  const { verdict, bytes } = await upgrade(world, host.answer("/agent?token=a%2Fb", file(NEW)));
  assertEquals([verdict, bytes], ["assembled", DELTA_BYTES]);
  const ranges = host.requests.map(({ headers }) => headers.get("range"));
  assertEquals(ranges, [undefined, "bytes=98304-163839", `bytes=1081344-${NEW.length - 1}`]);
});

test("an older binary is the seed if the newest shares nothing, but a small one never is", async (world, serve) => {
  const unrelated = { "fleet-agent-v1.10.0": new Uint8Array(NEW.length) };
  assertEquals((await upgrade(world, serve(), { files: { ...unrelated, [SEED]: OLD } })).bytes, DELTA_BYTES);
  assertEquals((await upgrade(world, serve(), { files: unrelated })).bytes, INDEX.length + NEW.length);
  for (const extra of [-1, 0, 1]) {
    const { bytes } = await upgrade(world, serve(), { files: { [SEED]: OLD.subarray(0, DELTA_MIN_BYTES + extra) } });
    assertEquals(bytes, extra < 0 ? NEW.length : DELTA_BYTES + DELTA_BLOCK_BYTES);
  }
});

test("an absent, old, wrong or hostile index falls back to a full download", async (world, serve, host) => {
  const wrong = [
    LYING_INDEX,
    await encodeBlockIndex([OLD], "0".repeat(64)),
    await encodeBlockIndex([OLD], SHA256),
    await encodeBlockIndex([NEW, NEW], SHA256),
    await encodeBlockIndex([], SHA256),
  ];
  for (const [at, index] of [...wrong.map(file), ...transientFaults(INDEX), ...otherFaults(INDEX)].entries()) {
    const { verdict, bytes, why } = await upgrade(world, serve(file(NEW), index));
    assertEquals(verdict, "fetched", `${at} ${index.kind}`);
    assertLess(bytes, 1.2 * NEW.length);
    assertStringIncludes(why, "Cannot ");
  }
  assert(host.requests.every(({ path }) => path !== "/elsewhere"));
});

test("an index that never arrives leaves time for a full download", async (world, serve) => {
  const url = serve(file(NEW), { kind: "stall-before-header" });
  const { verdict, why } = await upgrade(world, url, { bounds: { requestTimeoutMs: 10_000 } });
  assertEquals(verdict, "fetched");
  assertStringIncludes(why, "Cannot fetch the block index: not done within");
});

test("a transient fault does not force a full download", async (world, serve) => {
  const afterFault = (bytes: Uint8Array) =>
    [
      ...transientFaults(bytes),
      ...[429, 503].map(status),
      { ...file(bytes), kind: "truncated", afterBytes: 100 } as const,
      { ...file(bytes), kind: "stall-in-body", afterBytes: 100 } as const,
      { kind: "stall-before-header" } as const,
    ].map((fault) => sequence(fault, { ...file(bytes), etag: '"a mirror"' }));
  for (const [at, artifact] of afterFault(NEW).entries()) {
    const url = serve(artifact, afterFault(INDEX)[at]);
    const { verdict, bytes } = await upgrade(world, url, { bounds: { stallTimeoutMs: 300 } });
    assertEquals(verdict, "assembled", `${at}`);
    assertLess(bytes, DELTA_BYTES + 100);
  }
});

test("a lasting fault of the artifact ends as it does without a delta", async (world, serve) => {
  for (const [at, fault] of [...transientFaults(NEW), ...otherFaults(NEW)].entries()) {
    const whole = await upgrade(world, serve(fault), { files: {} });
    assertEquals((await upgrade(world, serve(fault))).verdict, whole.verdict, `${at} ${fault.kind}`);
  }
  assertEquals((await upgrade(world, serve(), { maxBytes: NEW.length - 1 })).verdict, "E_FETCH_TOO_LARGE policy");
});

test("ignored, refused or garbled ranges fall back to a full download", async (world, serve) => {
  const behaviours: ArtifactBehaviour[] = [
    ...[200, 206, 400, 403, 416, 500].map((status) => ({ kind: "no-parts", bytes: NEW, status }) as const),
    ...bodyFaults(NEW).map((of) => sequence({ kind: "as-range", of }, file(NEW))),
  ];
  for (const [at, one] of behaviours.entries()) {
    assertEquals((await upgrade(world, serve(one))).verdict, "fetched", `${at}`);
  }
});

test("a range with the right bytes is accepted, however it ends or is labelled", async (world, serve) => {
  const bytes = NEW.subarray(3 * DELTA_BLOCK_BYTES, 5 * DELTA_BLOCK_BYTES);
  const bodies: ArtifactBehaviour[] = [
    { kind: "chunked", bytes },
    { kind: "chunked-truncated", bytes },
    { kind: "open-ended", bytes, end: "close" },
    { kind: "open-ended", bytes, end: "stall" },
    { kind: "wrong-length", bytes, contentLength: bytes.length + 1 },
    { kind: "encoded", encoding: "gzip", bytes },
  ];
  for (const of of bodies) {
    const url = serve(sequence({ kind: "as-range", of }, file(NEW)));
    assertEquals((await upgrade(world, url, { bounds: { stallTimeoutMs: 1_000 } })).bytes, DELTA_BYTES, of.kind);
  }
});

test("an outage keeps what has arrived, for a delta or a plain resume", async (world, serve, host) => {
  for (const [index, verdict] of [[file(INDEX), "assembled"], [status(404), "resumed"]] as const) {
    const before = host.requests.length;
    const broken = await upgrade(world, serve(sequence(file(NEW), status(502))));
    assertEquals([broken.verdict, host.requests.length - before], [
      "E_FETCH_STATUS environment",
      3 + FETCH_OUTAGE_RESUMES_MAX,
    ]);
    const next = await upgrade(world, serve(file(NEW), index), { files: null });
    assertEquals(next.verdict, verdict);
    assertLess(next.bytes, 2 * DELTA_BLOCK_BYTES);
  }
});

test("a partial file contributes its intact blocks, and survives a wrong index", async (world, serve) => {
  const partial = NEW.subarray(0, 500_000);
  const torn = await upgrade(world, serve(), { files: { [SEED]: OLD, [PARTIAL]: changed(partial, 0, 4) } });
  assertEquals([torn.verdict, torn.bytes], ["assembled", DELTA_BYTES - DELTA_BLOCK_BYTES]);
  const url = serve(file(NEW), file(LYING_INDEX));
  assertEquals((await upgrade(world, url, { files: { [SEED]: OLD, [PARTIAL]: partial } })).verdict, "resumed");
});

test("cancellation and the time limit end the download and close its connections", async (world, serve, host) => {
  const stall = { ...file(NEW), kind: "stall-in-body", afterBytes: 100 } as const;
  for (const [url, requests] of [[serve(stall), 2], [serve(stall, { kind: "stall-before-header" }), 3]] as const) {
    const canceling = new AbortController();
    const running = upgrade(world, url, { signal: canceling.signal });
    await waitUntil("the request", () => host.requests.length === requests);
    canceling.abort();
    assertEquals([(await running).verdict, host.requests.length], ["E_FETCH_CANCELED environment", requests]);
  }
  const { message } = await upgrade(world, serve(stall), { bounds: { requestTimeoutMs: 2_000 } });
  assertStringIncludes(message, "not done within 2000 ms");
  for (const { ended } of host.requests) await ended;
});

test("a download survives cuts at every chunk, and cuts or stalls at random bytes", async (world, serve, host) => {
  await using proxy = startFaultProxy({ hostname: "127.0.0.1", port: host.port });
  const url = serve().replace(`:${host.port}`, `:${proxy.port}`);
  for (let chunk = 1; chunk === 1 || proxy.injected > 0; chunk++) {
    proxy.injected = 0;
    proxy.plan = (connection) => connection % 3 === 0 ? { kind: "none" } : { kind: "cut-chunk", chunk };
    assertEquals((await upgrade(world, url)).verdict, "assembled", `chunk ${chunk}`);
  }
  const seed = freshSeed();
  const random = seededRandom(seed);
  proxy.plan = (connection) =>
    connection % 3 === 0
      ? { kind: "none" }
      : { kind: random() < 0.3 ? "stall" : "cut", afterBytes: Math.floor(random() * DELTA_BLOCK_BYTES) };
  for (let round = 0; round < 4; round++) {
    assertEquals((await upgrade(world, url, { bounds: { stallTimeoutMs: 300 } })).verdict, "assembled", `seed ${seed}`);
  }
  proxy.plan = () => ({ kind: "stall", afterBytes: 0 });
  assertStringIncludes((await upgrade(world, url, { bounds: { connectTimeoutMs: 50 } })).message, "no connection");
});

test("the index is found by the referrers API, and a bad answer forces a full download", async (world) => {
  await using registry = startScriptedRegistry(await world.authority.issue());
  const put = (name: string, bytes: Uint8Array<ArrayBuffer>) =>
    registry.document(name, OCI_MANIFEST_TYPE, manifestOver({ digest: registry.blob(bytes), size: bytes.length }));
  const agent = put("tag", NEW);
  registry.answer(`/v2/agent/blobs/sha256:${SHA256}`, () => Response.redirect(`${registry.origin}/storage`, 307));
  registry.answer("/storage", (request) => ranged(NEW, request));
  const list = (entry: object) => indexOver([{ ...entry, artifactType: BLOCK_INDEX_TYPE }, agent]);
  const lists = [
    list(put("good", INDEX)),
    list(put("lying", LYING_INDEX)),
    list(agent),
    list({ ...agent, size: 1 }),
    list(registry.document("nested", OCI_INDEX_TYPE, indexOver([]))),
    indexOver([]),
    "nonsense",
  ];
  for (const [at, answer] of lists.entries()) {
    registry.answer(`/v2/agent/referrers/${agent.digest}`, () => Response.json(answer));
    const { verdict } = await upgrade(world, `oci://${registry.host}/agent:tag`);
    assertEquals(verdict, at === 0 ? "assembled" : "fetched", `${at}`);
  }
});

test("the index is found by the referrers tag, however a registry without the API answers", async (world) => {
  await using registry = startScriptedRegistry(await world.authority.issue());
  const put = (name: string, bytes: Uint8Array<ArrayBuffer>) =>
    registry.document(name, OCI_MANIFEST_TYPE, manifestOver({ digest: registry.blob(bytes), size: bytes.length }));
  const { digest } = put("tag", NEW);
  registry.answer(`/v2/agent/blobs/sha256:${SHA256}`, (request) => ranged(NEW, request));
  const list = indexOver([{ ...put("blocks", INDEX), artifactType: BLOCK_INDEX_TYPE }]);
  registry.document(referrersTag(digest), OCI_INDEX_TYPE, list);
  const answers = [
    ...[303, 302].map((status) => () => Response.redirect(`${registry.origin}/page`, status)),
    ...[404, 403, 405, 501].map((status) => () => new Response(null, { status })),
    () => Response.json(indexOver([])),
    () => Response.json({ schemaVersion: 2, manifests: null }),
    () => new Response("<html>", { headers: { "content-type": "text/html" } }),
  ];
  for (const [at, answer] of answers.entries()) {
    registry.answer(`/v2/agent/referrers/${digest}`, answer);
    assertEquals((await upgrade(world, `oci://${registry.host}/agent:tag`)).verdict, "assembled", `${at}`);
  }
});

testWith(
  "docker-registry",
  "delta: fleetctl pushes the index, and a device finds it",
  (program) =>
    withRegistry(program, { tokens: true }, async (world) => {
      const foreign = programBytes(DELTA_MIN_BYTES, Deno.build.arch === "x86_64" ? "aarch64" : "x86_64", 2);
      const files = [await world.file("ours", NEW), await world.file("foreign", foreign)];
      for (const count of [1, 2]) {
        const url = `oci://${world.registry.host}/agent${count}:2.0.0`;
        const pushed = await world.fleetctl([
          "artifact",
          "push",
          ...files.slice(0, count),
          url,
          "--agent-version=2.0.0",
        ]);
        assertEquals(pushed.code, 0, pushed.err);
        const { verdict, bytes, why } = await upgrade(world, url);
        assertEquals(verdict, "assembled", why);
        assertLess(bytes, DELTA_BYTES + 10_000);
        assertEquals((await upgrade(world, url, { files: {} })).verdict, "fetched");
      }
    }),
);

testWith("nginx", "delta: nginx serves it unless ranges are off", (program) =>
  withArtifactWorld(async (world) => {
    const directory = `${world.directory}/n`;
    await using nginx = await startNginx({ program, directory, certificate: await world.authority.issue() });
    await Deno.writeFile(`${directory}/www/agent`, NEW);
    await Deno.writeFile(`${directory}/www/agent.blocks`, INDEX);
    for (const place of ["plain", "gzip", "untold", "whole"]) {
      const { verdict } = await upgrade(world, `https://${nginx.host}/${place}/agent`);
      assertEquals(verdict, place === "whole" ? "fetched" : "assembled", place);
    }
  }));
