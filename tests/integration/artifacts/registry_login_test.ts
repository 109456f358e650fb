/** Tokens and redirects of registries: what a device carries, where it follows, and where it stops. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import { OCI_MANIFEST_TYPE } from "../../../contracts/releases/oci_artifact.ts";
import { FETCH_RESUMES_MAX } from "../../../lib/http/fetch_run.ts";
import { OCI_REDIRECTS_MAX, OCI_TOKEN_ANSWER_MAX_BYTES } from "../../../lib/oci/registry_session.ts";
import { NEW as BYTES, SHA256 } from "../../../testing/samples/delta_samples.ts";
import { startFaultProxy } from "../../../testing/servers/artifacts/fault_proxy.ts";
import {
  manifestOver,
  ranged,
  type ScriptedRegistry,
  startScriptedRegistry,
} from "../../../testing/servers/artifacts/scripted_registry.ts";
import { forwardingProxy, withProxies } from "../../../testing/servers/https/forwarding_proxy.ts";
import { type DownloadPath, publish, testBothPaths, upgrade } from "./delta_downloads.ts";
import { type ArtifactWorld, type InstallOutcome, withArtifactWorld } from "./installing_device.ts";

const BLOB = `/v2/agent/blobs/sha256:${SHA256}`;
const MANIFEST = "/v2/agent/manifests/tag";

interface LoginWorld extends ArtifactWorld {
  readonly registry: ScriptedRegistry;
  /** Another host: a token service, or a storage. */
  readonly other: ScriptedRegistry;
  install(followBlobRedirects?: boolean): Promise<InstallOutcome>;
}

function withRegistry({ files }: DownloadPath, test: (world: LoginWorld) => Promise<void>): Promise<void> {
  return withArtifactWorld(async (world) => {
    await using registry = startScriptedRegistry(await world.authority.issue());
    await using other = startScriptedRegistry(await world.authority.issue());
    publish(registry);
    await test({
      ...world,
      registry,
      other,
      install: async (followBlobRedirects = true) => {
        const url = `oci://${registry.host}/agent:tag`;
        return await upgrade(world, url, { files, followBlobRedirects });
      },
    });
  });
}

const redirect = (location: string, status = 307) => () => new Response(null, { status, headers: { location } });

testBothPaths(
  "a blob redirect is followed with the range, but without the registry's token",
  (way) =>
    withRegistry(way, async ({ registry, other, install }) => {
      const manifest = JSON.stringify(manifestOver({ digest: `sha256:${SHA256}`, size: BYTES.length }));
      const challenge = { "www-authenticate": `Bearer realm="${other.origin}/token",service="s"` };
      other.answer("/token", () => Response.json({ token: "t0ken" }));
      registry.answer(
        MANIFEST,
        ({ headers }) =>
          headers.get("authorization") === "Bearer t0ken"
            ? new Response(manifest, { headers: { "content-type": OCI_MANIFEST_TYPE } })
            : new Response("", { status: 401, headers: challenge }),
      );
      await using storage = startFaultProxy({ hostname: "127.0.0.1", port: Number(new URL(other.origin).port) });
      registry.answer(BLOB, redirect(`https://localhost:${storage.port}/storage?signature=x`));
      other.answer("/storage", (request) => ranged(BYTES, request));
      storage.plan = (connection) => connection === 1 ? { kind: "cut", afterBytes: 50_000 } : { kind: "none" };
      const outcome = await install();
      assertEquals([outcome.verdict, outcome.sha256], [way.success, SHA256], outcome.message);
      const hasRange = way.success === "assembled" ? [true, true, true] : [false, true];
      const blobs = registry.requests.filter(({ path }) => path === BLOB);
      assertEquals(blobs.map(({ headers }) => headers.get("authorization")), hasRange.map(() => "Bearer t0ken"));
      const stored = other.requests.filter(({ path }) => path === "/storage");
      assertEquals(
        stored.map(({ headers }) => [headers.get("authorization"), headers.get("cookie")]),
        hasRange.map(() => [null, null]),
      );
      assertEquals(stored.map(({ headers }) => headers.get("range") !== null), hasRange);
    }),
);

testBothPaths(
  "blob redirects are followed up to their limit, unless they are turned off",
  (way) =>
    withRegistry(way, async ({ registry, other, install }) => {
      for (const extra of [-1, 0, 1]) {
        const count = OCI_REDIRECTS_MAX + extra;
        registry.answer(BLOB, redirect(`${other.origin}/1`));
        for (let hop = 1; hop < count; hop++) other.answer(`/${hop}`, redirect(`/${hop + 1}`, 302));
        other.answer(`/${count}`, (request) => ranged(BYTES, request));
        const { verdict, message } = await install();
        assertEquals(verdict, extra > 0 ? "E_FETCH_REDIRECT policy" : way.success, `${count} redirects`);
        if (extra > 0) assertStringIncludes(message, `more than ${OCI_REDIRECTS_MAX} times`);
      }
      assertEquals((await install(false)).verdict, "E_FETCH_REDIRECT policy");
    }),
);

testBothPaths(
  "redirects are refused for manifests and tokens, and unless they are https without credentials",
  (way) =>
    withRegistry(way, async ({ registry, other, install, caFile }) => {
      const cases = [
        [`http://${other.host}/x`, "to http, must be https"],
        [`https://user:secret@${other.host}/x`, "to a URL with credentials"],
        [`file://${caFile}`, "to file, must be https"],
        ["https://", "to an invalid location"],
      ] as const;
      for (const [location, problem] of cases) {
        registry.answer(BLOB, redirect(location));
        const { verdict, message } = await install();
        assertEquals(verdict, "E_FETCH_REDIRECT policy");
        assertStringIncludes(message, problem);
        assertEquals(message.includes("secret"), false);
      }
      registry.answer(MANIFEST, redirect(`${other.origin}/manifest`));
      assertEquals((await install()).verdict, "E_FETCH_STATUS policy");
      registry.answer(
        MANIFEST,
        () =>
          new Response("", { status: 401, headers: { "www-authenticate": `Bearer realm="${other.origin}/token"` } }),
      );
      other.answer("/token", redirect(`${other.origin}/elsewhere`));
      assertEquals((await install()).verdict, "E_FETCH_STATUS policy");
      assertEquals(new Set(other.requests.map(({ path }) => path)), new Set(["/token"]));
    }),
);

testBothPaths(
  "unanswerable challenges and token services that issue no token fail the fetch",
  (way) =>
    withRegistry(way, async ({ registry, other, install }) => {
      const challenged = (header: string | null) =>
        registry.answer(
          MANIFEST,
          () => new Response("", { status: 401, headers: header === null ? {} : { "www-authenticate": header } }),
        );
      for (const header of [null, 'Basic realm="x"', "Bearer", 'Bearer realm="/token"']) {
        challenged(header);
        assertEquals((await install()).verdict, "E_FETCH_LOGIN policy", `${header}`);
      }
      challenged(`Bearer realm="http://${other.host}/token"`);
      const plain = await install();
      assertEquals(plain.verdict, "E_FETCH_LOGIN policy");
      assertStringIncludes(plain.message, "its token URL is not https");
      challenged(`Bearer realm="${other.origin}/token"`);
      const answers: readonly (readonly [() => Response, string])[] = [
        [() => Response.json({}), "E_FETCH_LOGIN policy"],
        [() => new Response("no JSON"), "E_FETCH_LOGIN policy"],
        [() => Response.json({ token: "a\r\nx: y" }), "E_FETCH_LOGIN policy"],
        [() => new Response("", { status: 403 }), "E_FETCH_LOGIN policy"],
        // A token that does not help is not asked for again and again.
        [() => Response.json({ token: "useless" }), "E_FETCH_LOGIN policy"],
        [() => Response.json({ token: "x".repeat(OCI_TOKEN_ANSWER_MAX_BYTES) }), "E_FETCH_MANIFEST policy"],
      ];
      for (const [answer, verdict] of answers) {
        other.answer("/token", answer);
        assertEquals((await install()).verdict, verdict);
      }
      // An answer at its limit, one below, and one above; what is beside the token is not looked at.
      for (const extra of [-1, 0, 1]) {
        const padded = JSON.stringify({ token: "t" }).padEnd(OCI_TOKEN_ANSWER_MAX_BYTES + extra);
        other.answer("/token", () => new Response(padded));
        assertEquals((await install()).verdict, extra > 0 ? "E_FETCH_MANIFEST policy" : "E_FETCH_LOGIN policy");
      }
      const before = other.requests.length;
      other.answer("/token", () => new Response("", { status: 502 }));
      assertEquals((await install()).verdict, "E_FETCH_STATUS environment");
      // A delta tries the index, the first byte and then the whole.
      assertEquals(other.requests.length - before, (way.success === "assembled" ? 3 : 1) * (1 + FETCH_RESUMES_MAX));
    }),
);

testBothPaths(
  "a token that expires before the blob is fetched is renewed",
  (way) =>
    withRegistry(way, async ({ registry, other, install }) => {
      const manifest = JSON.stringify(manifestOver({ digest: `sha256:${SHA256}`, size: BYTES.length }));
      const unauthorized = () =>
        new Response("", { status: 401, headers: { "www-authenticate": `Bearer realm="${other.origin}/token"` } });
      let token = 0;
      other.answer("/token", () => Response.json({ token: `t${++token}` }));
      registry.answer(
        MANIFEST,
        ({ headers }) =>
          headers.get("authorization") === "Bearer t1"
            ? new Response(manifest, { headers: { "content-type": OCI_MANIFEST_TYPE } })
            : unauthorized(),
      );
      registry.answer(
        BLOB,
        (request) => request.headers.get("authorization") === "Bearer t2" ? ranged(BYTES, request) : unauthorized(),
      );
      assertEquals((await install()).verdict, way.success);
      assertEquals(token, 2);
    }),
);

testBothPaths(
  "a busy registry is retried, and reached through the environment's proxy",
  (way) =>
    withRegistry(way, async ({ registry, install }) => {
      const manifest = JSON.stringify(manifestOver({ digest: `sha256:${SHA256}`, size: BYTES.length }));
      registry.answer(
        MANIFEST,
        (_request, earlier) =>
          earlier < 2
            ? new Response("", { status: 429 })
            : new Response(manifest, { headers: { "content-type": OCI_MANIFEST_TYPE } }),
      );
      await using proxy = forwardingProxy();
      await withProxies({ HTTPS_PROXY: `http://127.0.0.1:${proxy.port}` }, async () => {
        assertEquals((await install()).verdict, way.success);
      });
      assertEquals(new Set(proxy.asked), new Set([registry.host]));
    }),
);
