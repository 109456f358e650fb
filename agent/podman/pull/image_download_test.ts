import { assertEquals, assertRejects } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { FleetError } from "../../../contracts/core/errors.ts";
import { systemClock } from "../../../lib/deadline.ts";
import { startScriptedRegistry } from "../../../testing/servers/artifacts/scripted_registry.ts";
import { createTestAuthority } from "../../../testing/servers/https/test_authority.ts";
import { tempFolder } from "../../../testing/temp_files.ts";
import { DownloadFolder } from "./download_folder.ts";
import { downloadBlob, type DownloadContext, ImageSearch, type SourceAccess } from "./image_download.ts";
import { RegistryLimits } from "../registry/registry_limits.ts";

function contextOf(directory: string, ...sources: SourceAccess[]): DownloadContext {
  return {
    image: "r.example/app:1",
    sources,
    architecture: "amd64",
    limits: new RegistryLimits(systemClock),
    authorizations: new Map(),
    folder: new DownloadFolder(directory, systemClock),
    clock: systemClock,
    bounds: { resumeMinMs: 1, resumeMaxMs: 1 },
    signal: AbortSignal.timeout(30_000),
  };
}

/** Sends one byte of a blob for each connection, and wants a new token of 60 KB for each. */
function forgetfulRegistry(blob: Uint8Array): Deno.HttpServer<Deno.NetAddr> {
  let hasToken = false;
  return Deno.serve({ hostname: "127.0.0.1", port: 0, onListen: () => {} }, ({ headers, url }) => {
    const realm = new URL("/token", url).href;
    const wasAllowed = hasToken;
    hasToken = url.startsWith(realm);
    if (hasToken) return Response.json({ token: "t", padding: "x".repeat(60_000) });
    if (!wasAllowed) {
      return new Response(null, { status: 401, headers: { "www-authenticate": `Bearer realm="${realm}"` } });
    }
    const start = Number(/\d+/.exec(headers.get("range") ?? "0"));
    const range = { "content-range": `bytes ${start}-${blob.length - 1}/${blob.length}` };
    const init = { status: start === 0 ? 200 : 206, headers: { ...range, "content-length": `${blob.length - start}` } };
    return new Response(ReadableStream.from([blob.slice(start, start + 1)]), init);
  });
}

Deno.test("the tokens of a long download do not count as bytes that arrived twice", async () => {
  const bytes = Uint8Array.of(1, 2, 3, 4, 5, 6, 7, 8);
  await using server = forgetfulRegistry(bytes);
  await using temp = await tempFolder();
  const blob = { mediaType: "application/octet-stream", digest: `sha256:${sha256Hex(bytes)}`, size: bytes.length };
  const source = { registry: `127.0.0.1:${server.addr.port}`, repository: "app", target: "1", isInsecure: true };
  const path = await downloadBlob(contextOf(temp.dir), {
    manifest: { mediaType: "", config: blob, layers: [] },
    access: { ...source, login: undefined, tls: { caCerts: [] } },
    isPlainHttp: true,
  }, blob);
  assertEquals(await Deno.readFile(path), bytes);
});

Deno.test("an insecure registry that answers over TLS is not asked again over plain HTTP", async () => {
  const authority = await createTestAuthority();
  await using registry = startScriptedRegistry(await authority.issue());
  await using temp = await tempFolder();
  const source = { registry: registry.host, repository: "app", target: "1", isInsecure: true };
  const access = { ...source, login: undefined, tls: { caCerts: [authority.caCert] } };
  for (const [status, code] of [[401, "E_FETCH_LOGIN"], [404, "E_FETCH_STATUS"]] as const) {
    registry.answer("/v2/app/manifests/1", () => Response.json({}, { status }));
    const error = await assertRejects(() => new ImageSearch(contextOf(temp.dir, access)).find(), FleetError);
    assertEquals(error.code, code);
  }
  assertEquals(registry.requests.length, 2);
});

Deno.test("a failure names the host that answered, unless the image's name does", async () => {
  await using server = Deno.serve(
    { hostname: "127.0.0.1", port: 0, onListen: () => {} },
    ({ url }) => new Response("wrong", { status: url.includes("/blobs/") ? 200 : 500 }),
  );
  await using temp = await tempFolder();
  const registry = `127.0.0.1:${server.addr.port}`;
  const access = { registry, repository: "app", target: "1", isInsecure: true, login: undefined, tls: { caCerts: [] } };
  const blob = { mediaType: "application/octet-stream", digest: `sha256:${sha256Hex("right")}`, size: 5 };
  const found = { manifest: { mediaType: "", config: blob, layers: [] }, access, isPlainHttp: true };
  for (const [image, from] of [["r.example/app:1", ` from ${registry}`], [`${registry}/app:1`, ""]] as const) {
    const context = { ...contextOf(temp.dir, access), image };
    const start = `Cannot pull ${image}${from}: the`;
    await assertRejects(
      () => new ImageSearch(context).askOnce(),
      FleetError,
      `${start} server answered with status 500`,
    );
    await assertRejects(() => downloadBlob(context, found, blob), FleetError, `${start} downloaded data does not have`);
  }
});
