/** What fleetctl makes of registries that behave in other ways than docker-registry does. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { AGENT_ARTIFACT_TYPE, OCI_EMPTY_TYPE } from "../../../contracts/releases/oci_artifact.ts";
import { PUSH_PIECE_BYTES, PUSH_PIECE_MAX_BYTES, PUSH_STARTS_MAX } from "../../../fleetctl/artifacts/push_artifact.ts";
import { BLOCK_INDEX_TYPE, encodeBlockIndex } from "../../../lib/fetch/block_index.ts";
import { programBytes } from "../../../testing/samples/artifact_bytes.ts";
import { UploadRegistry } from "../../../testing/servers/artifacts/scripted_registry.ts";
import { withArtifactWorld } from "./installing_device.ts";
import { runArtifactCommand } from "./running_registry.ts";
import { type ProgramResult } from "../../../testing/run_program.ts";

const BYTES = programBytes(PUSH_PIECE_BYTES + 10, "x86_64");
const DIGEST = `sha256:${sha256Hex(BYTES)}`;
const INDEX = await encodeBlockIndex([BYTES], sha256Hex(BYTES));
const LOGIN = { FLEETCTL_REGISTRY_USER: "ci", FLEETCTL_REGISTRY_PASSWORD: "only for this test" };

interface PushWorld {
  readonly registry: UploadRegistry;
  readonly host: string;
  /** Another host, which answers for the same registry, and the logins that were sent to it. */
  readonly storage: { readonly origin: string; readonly logins: (string | null)[] };
  /** Answers a request instead of the registry. */
  override: (request: Request, url: URL) => Response | undefined;
  push(environment?: Readonly<Record<string, string>>): Promise<ProgramResult>;
}

function withRegistry(test: (world: PushWorld) => Promise<void>): Promise<void> {
  return withArtifactWorld(async ({ directory, authority, caFile }) => {
    const certificate = await authority.issue();
    const registry = new UploadRegistry();
    const listen = { hostname: "127.0.0.1", port: 0, ...certificate, onListen: () => {} };
    const logins: (string | null)[] = [];
    const storage = Deno.serve(listen, (request) => {
      logins.push(request.headers.get("authorization"));
      return registry.answer(request);
    });
    const server = Deno.serve(
      listen,
      async (request) => world.override(request, new URL(request.url)) ?? await registry.answer(request),
    );
    const file = `${directory}/agent`;
    await Deno.writeFile(file, BYTES);
    const host = `localhost:${server.addr.port}`;
    const world: PushWorld = {
      registry,
      host,
      storage: { origin: `https://localhost:${storage.addr.port}`, logins },
      override: () => undefined,
      push: (environment = {}) =>
        runArtifactCommand(
          ["artifact", "push", file, `oci://${host}/agent:tag`, "--agent-version", "2.0.0"],
          { FLEETCTL_REGISTRY_CA_FILE: caFile, ...environment },
        ),
    };
    try {
      await test(world);
    } finally {
      await Promise.all([server.shutdown(), storage.shutdown()]);
    }
  });
}

/** What of an agent was sent; the empty configuration has two bytes, and the index is left out too. */
const agentUploads = ({ uploads }: UploadRegistry) =>
  uploads.filter(([, sizeBytes]) => sizeBytes > 2 && sizeBytes !== INDEX.length);

Deno.test("an agent is uploaded whole and once, even to registries that lose or refuse chunks", async () => {
  for (const pieces of [undefined, "first-only", "refused"] as const) {
    await withRegistry(async ({ registry, push }) => {
      registry.rules = pieces === undefined ? {} : { pieces };
      const first = await push();
      assertEquals([first.code, agentUploads(registry)], [0, [["PUT", BYTES.length]]], first.err);
      assertEquals(registry.stored.get(DIGEST), BYTES);
      const again = await push();
      assertEquals([again.code, agentUploads(registry).length], [0, 1]);
      assertStringIncludes(again.out, "skipped");
    });
  }
});

Deno.test("an upload is chunked if a proxy refuses large requests, at the registry's minimum size", async () => {
  for (const extra of [-1, 0, 1]) {
    await withRegistry(async ({ registry, push }) => {
      const least = PUSH_PIECE_MAX_BYTES + extra;
      registry.rules = { requestMaxBytes: PUSH_PIECE_BYTES, begin: { "oci-chunk-min-length": `${least}` } };
      const { code, err } = await push();
      assertEquals(code, 8, err);
      assertEquals(agentUploads(registry).filter(([method]) => method === "PATCH").length, extra > 0 ? 0 : 1);
      if (extra > 0) assertStringIncludes(err, `it requires chunks of at least ${least} bytes`);
    });
  }
  await withRegistry(async ({ registry, push }) => {
    registry.rules = { requestMaxBytes: PUSH_PIECE_BYTES };
    const { code, err } = await push();
    const pieces = [["PUT", BYTES.length], ["PATCH", PUSH_PIECE_BYTES], ["PATCH", 10]] as const;
    assertEquals([code, agentUploads(registry)], [0, pieces], err);
  });
});

Deno.test("a registry that rejects the agent's media types is detected before the upload", () =>
  withRegistry(async ({ registry, push }) => {
    registry.rules = { knownTypes: ["application/vnd.cncf.helm.config.v1+json"] };
    const { code, err } = await push();
    assertEquals([code, agentUploads(registry)], [8, []], err);
    assertStringIncludes(err, "it refuses the media types of agents (MANIFEST_INVALID)");
  }));

Deno.test("a repository that does not exist yet is read with a push token, or reported as missing", () =>
  withRegistry(async (world) => {
    const { registry, host, push } = world;
    const scopes: (string | null)[] = [];
    world.override = ({ headers }, { pathname, searchParams }) => {
      if (pathname === "/token") {
        scopes.push(searchParams.get("scope"));
        return Response.json({ token: searchParams.get("scope")?.endsWith("push") === true ? "writer" : "reader" });
      }
      if (headers.get("authorization") === "Bearer writer") return undefined;
      const challenge = `Bearer realm="https://${host}/token",service="s",scope="repository:agent:pull"`;
      return new Response(null, { status: 401, headers: { "www-authenticate": challenge } });
    };
    const pushed = await push(LOGIN);
    assertEquals([pushed.code, scopes], [0, ["repository:agent:pull,push"]], pushed.err);
    registry.stored.clear();
    registry.uploads.length = 0;
    const errors = [{ code: "NAME_UNKNOWN" }];
    world.override = ({ method }) => method === "POST" ? Response.json({ errors }, { status: 404 }) : undefined;
    const missing = await push();
    assertEquals([missing.code, registry.uploads], [8, []]);
    assertStringIncludes(missing.err, "the repository does not exist (NAME_UNKNOWN)");
  }));

Deno.test("an upload continues on another host, which gets no credentials", () =>
  withRegistry(async (world) => {
    const { registry, storage, push } = world;
    registry.rules = { uploadOrigin: storage.origin };
    const asked = { "www-authenticate": 'Basic realm="x"' };
    world.override = ({ headers }) =>
      headers.has("authorization") ? undefined : new Response(null, { status: 401, headers: asked });
    const { code, err } = await push(LOGIN);
    assertEquals([code, registry.stored.get(DIGEST)], [0, BYTES], err);
    assertEquals(storage.logins, [null, null, null]);
    registry.stored.clear();
    registry.rules = { uploadOrigin: "http://localhost:1" };
    assertStringIncludes((await push(LOGIN)).err, "its upload leads to http, must be https");
  }));

Deno.test("a failing upload is retried a bounded number of times, and a busy registry is awaited", () =>
  withRegistry(async (world) => {
    let tries = 0;
    const failing = (status: number, times: number) => (request: Request, { searchParams }: URL) => {
      const isAgent = request.method === "PUT" && searchParams.get("digest") === DIGEST;
      return isAgent && tries++ < times ? new Response(null, { status, headers: { "retry-after": "0" } }) : undefined;
    };
    world.override = failing(502, Infinity);
    const { code, err } = await world.push();
    assertEquals([code, tries], [5, PUSH_STARTS_MAX], err);
    assertStringIncludes(err, "Cannot push to oci://");
    tries = 0;
    world.override = failing(429, PUSH_STARTS_MAX + 1);
    assertEquals([(await world.push()).code, tries], [0, PUSH_STARTS_MAX + 2]);
  }));

Deno.test("a registry's refusal is reported by its code without its text", () =>
  withRegistry(async (world) => {
    const errors = [{ code: "DENIED", message: "\u001b[31mwords\u001b[0m" }];
    for (const [status, exitCode] of [[405, 8], [403, 6], [413, 8]] as const) {
      world.override = ({ method }) => method === "POST" ? Response.json({ errors }, { status }) : undefined;
      const { code, err } = await world.push();
      assertEquals(code, exitCode, err);
      assertStringIncludes(err, "(DENIED)");
      assertEquals(err.includes("words"), false);
    }
  }));

Deno.test("a tag that somebody else moves meanwhile is noticed", () =>
  withRegistry(async (world) => {
    let written = false;
    world.override = ({ method }, url) => {
      if (!url.pathname.endsWith("/manifests/tag")) return undefined;
      if (method === "PUT") written = true;
      if (method !== "GET" || !written) return undefined;
      const mediaType = "application/vnd.oci.image.index.v1+json";
      return Response.json({ schemaVersion: 2, mediaType, manifests: [] }, { headers: { "content-type": mediaType } });
    };
    const { code, err } = await world.push();
    assertEquals(code, 8);
    assertStringIncludes(err, "someone else is pushing to it");
  }));

Deno.test("the block index joins the other referrers once, and the agent keeps its one layer", () =>
  withRegistry(async ({ registry: { stored }, push }) => {
    const read = (name: string) => JSON.parse(new TextDecoder().decode(stored.get(name)));
    await push();
    const subject = sha256Hex(stored.get("tag") ?? new Uint8Array());
    const list = read(`sha256-${subject}`);
    const [ours] = list.manifests;
    const referrer = read(ours.digest);
    assertEquals([ours.artifactType, referrer.subject.digest], [BLOCK_INDEX_TYPE, `sha256:${subject}`]);
    assertEquals([stored.get(referrer.layers[0].digest), read("tag").layers.length], [INDEX, 1]);
    const signature = { ...ours, digest: DIGEST, artifactType: "application/x-signature", annotations: { by: "ci" } };
    stored.set(`sha256-${subject}`, new TextEncoder().encode(JSON.stringify({ ...list, manifests: [signature] })));
    await push();
    await push();
    assertEquals(read(`sha256-${subject}`).manifests, [signature, ours]);
  }));

Deno.test("a registry with the referrers API gets no extra tag", () =>
  withRegistry(async (world) => {
    world.override = ({ method }, { pathname }) =>
      method === "PUT" && pathname.includes("/manifests/sha256:")
        ? new Response(null, { status: 201, headers: { "oci-subject": DIGEST } })
        : undefined;
    assertEquals((await world.push()).code, 0);
    assertEquals([...world.registry.stored.keys()].filter((name) => !name.startsWith("sha256:")), ["tag"]);
  }));

Deno.test("a push succeeds with a warning if the registry rejects the block index", () =>
  withRegistry(async ({ registry, push }) => {
    registry.rules = { knownTypes: [AGENT_ARTIFACT_TYPE, OCI_EMPTY_TYPE] };
    const { code, err } = await push();
    assertEquals(code, 0);
    assertStringIncludes(err, "devices will download whole files");
  }));
