/** A real nginx: what it does by itself, what it is told to do, and what a proxy before it does to its connections. */
import { assert, assertEquals } from "@std/assert";
import { sha256Hex } from "../../../contracts/core/digest.ts";
import { artifactBytes } from "../../../testing/samples/artifact_bytes.ts";
import { testWith } from "../../../testing/servers/artifacts/find_server.ts";
import { startNginx } from "../../../testing/servers/artifacts/nginx_server.ts";
import type { ServerProcess } from "../../../testing/servers/artifacts/server_process.ts";
import { startArtifactHost } from "../../../testing/servers/https/artifact_host.ts";
import { type ArtifactWorld, forget, install, type InstallOptions, withArtifactWorld } from "./installing_device.ts";

const BYTES = artifactBytes(700_000);
const SHA256 = sha256Hex(BYTES);

interface NginxWorld extends ArtifactWorld {
  readonly nginx: ServerProcess;
  readonly www: string;
  of(location: string, more?: Partial<InstallOptions>): InstallOptions;
}

function withNginx(
  program: string,
  test: (world: NginxWorld) => Promise<void>,
  upstream?: string,
): Promise<void> {
  return withArtifactWorld(async (world) => {
    const directory = `${world.directory}/n`;
    const certificate = await world.authority.issue();
    await using nginx = await startNginx({
      program,
      directory,
      certificate,
      ...(upstream === undefined ? {} : { upstream }),
    });
    const www = `${directory}/www`;
    await Deno.writeFile(`${www}/agent`, BYTES);
    // Settled long ago, so that its time of modification tells it from a later one.
    await Deno.utime(`${www}/agent`, new Date(0), new Date("2026-01-01"));
    const packed = new Blob([BYTES]).stream().pipeThrough(new CompressionStream("gzip"));
    await Deno.writeFile(`${www}/agent.gz`, packed);
    const of = (location: string, more: Partial<InstallOptions> = {}): InstallOptions => ({
      url: `https://${nginx.host}/${location}/agent`,
      sha256: SHA256,
      maxBytes: BYTES.length,
      ...more,
    });
    await test({ ...world, nginx, www, of });
  });
}

testWith(
  "nginx",
  "nginx: installs what it serves, and its gzip is never asked for",
  (program) =>
    withNginx(program, async (world) => {
      for (const location of ["plain", "gzip", "dated", "untold", "whole"]) {
        const outcome = await install(world, world.of(location));
        assertEquals([outcome.verdict, outcome.sha256, outcome.left], ["fetched", SHA256, []], location);
        await forget(world);
      }
    }),
);

testWith(
  "nginx",
  "nginx: a redirect, a missing file, and a body that is packed for everybody are refused",
  (program) =>
    withNginx(program, async (world) => {
      const cases = [
        ["moved", "E_FETCH_REDIRECT policy"],
        ["packed", "E_FETCH_ENCODING policy"],
        ["plain/missing", "E_FETCH_STATUS policy"],
      ] as const;
      for (const [location, verdict] of cases) {
        assertEquals((await install(world, world.of(location))).verdict, verdict, location);
      }
      assertEquals(world.nginx.proxy.connections, 2 * cases.length, "a refusal is asked for once more");
      const large = await install(world, world.of("plain", { maxBytes: BYTES.length - 1 }));
      assertEquals(large.verdict, "E_FETCH_TOO_LARGE policy");
    }),
);

testWith(
  "nginx",
  "nginx: a connection that is cut or falls silent is resumed, with ranges and without",
  (program) =>
    withNginx(program, async (world) => {
      for (const location of ["plain", "dated", "untold", "whole"]) {
        for (const kind of ["cut", "stall"] as const) {
          world.nginx.proxy.connections = 0;
          world.nginx.proxy.plan = (connection) =>
            connection <= 2 ? { kind, afterBytes: 300_000 * connection } : { kind: "none" };
          const outcome = await install(world, world.of(location, { bounds: { stallTimeoutMs: 300 } }));
          assertEquals([outcome.verdict, outcome.sha256], ["fetched", SHA256], `${location} ${kind}`);
          assert(
            world.nginx.proxy.connections >= 2,
            `${location} ${kind}: ${world.nginx.proxy.connections} connections`,
          );
          await forget(world);
        }
      }
    }),
);

testWith(
  "nginx",
  "nginx: a file that changes while it is fetched is downloaded again, and the new one decides",
  (program) =>
    withNginx(program, async (world) => {
      const newer = artifactBytes(700_000, 2);
      for (const location of ["plain", "dated", "untold"]) {
        await Deno.writeFile(`${world.www}/agent`, BYTES);
        await Deno.utime(`${world.www}/agent`, new Date(0), new Date("2026-01-01"));
        world.nginx.proxy.connections = 0;
        world.nginx.proxy.plan = (connection) => {
          if (connection === 1) return { kind: "cut", afterBytes: 300_000 };
          if (connection === 2) {
            Deno.writeFileSync(`${world.www}/agent`, newer);
            Deno.utimeSync(`${world.www}/agent`, new Date(0), new Date("2026-02-01"));
          }
          return { kind: "none" };
        };
        const outcome = await install(world, world.of(location, { sha256: sha256Hex(newer) }));
        assertEquals([outcome.verdict, outcome.sha256], ["fetched", sha256Hex(newer)], location);
        assertEquals(world.nginx.proxy.connections, 3, location);
        await forget(world);
      }
    }),
);

testWith(
  "nginx",
  "nginx: a slow server is waited for beyond the time limit, as long as it sends",
  (program) =>
    withNginx(program, async (world) => {
      const slow = await install(world, world.of("slow", { bounds: { requestTimeoutMs: 3_000 } }));
      assertEquals([slow.verdict, slow.sha256, slow.left], ["fetched", SHA256, []]);
    }),
);

testWith("nginx", "nginx before a server that lies about its length or breaks off", async (program) => {
  await withArtifactWorld(async ({ authority }) => {
    await using host = startArtifactHost({ certificate: await authority.issue() });
    host.answer("/agent", { kind: "wrong-length", bytes: BYTES, contentLength: BYTES.length + 1 });
    await withNginx(program, async (world) => {
      const of = () => install(world, world.of("upstream", { maxBytes: BYTES.length + 1 }));
      assertEquals((await of()).verdict, "fetched", "every byte of it has come");
      host.answer("/agent", { kind: "wrong-length", bytes: BYTES, contentLength: BYTES.length - 1 });
      await forget(world);
      assertEquals((await of()).verdict, "E_DIGEST_MISMATCH policy");
      host.answer("/agent", { kind: "truncated", bytes: BYTES, afterBytes: 400_000, etag: '"1"' });
      await forget(world);
      const resumed = await of();
      assertEquals([resumed.verdict, resumed.sha256], ["fetched", SHA256]);
    }, host.origin);
  });
});
