import { assertEquals, assertMatch, assertThrows } from "@std/assert";
import { join } from "node:path";
import { type Architecture, ARCHITECTURES } from "../contracts/core/formats.ts";
import { ARTIFACT_MAX_BYTES } from "../contracts/core/limits.ts";
import { OLDEST_PATCHED_VERSIONS, PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { findShippedServer, natsServerVersion } from "../testing/servers/nats/find_nats_server.ts";
import { tempFolder } from "../testing/temp_files.ts";
import { elfHead } from "./fixtures/elf_head.ts";
import { copyNatsServers, headroom, shippedServerWarning } from "./release_folder.ts";
import { sourcePaths } from "./source_tree.ts";

Deno.test("the agent may reach the updater's size limit, but not exceed it", () => {
  assertEquals(headroom("fleet-agent", 102_257_848), "2.4 MiB below the limit of 100 MiB");
  for (const sizeBytes of [ARTIFACT_MAX_BYTES - 1, ARTIFACT_MAX_BYTES]) {
    assertEquals(headroom("fleet-agent", sizeBytes), "0.0 MiB below the limit of 100 MiB");
  }
  for (const text of ["1 above the limit of 100 MiB", "--format script"]) {
    assertThrows(() => headroom("fleet-agent", ARTIFACT_MAX_BYTES + 1), Error, text);
  }
});

Deno.test("the other programs may have any size", () => {
  for (const program of ["fleet-updater", "fleet-operator", "fleetctl"] as const) {
    assertEquals(headroom(program, 2 * ARTIFACT_MAX_BYTES), undefined);
  }
});

const OTHER_ARCH = Deno.build.arch === "x86_64" ? "aarch64" : "x86_64";

/** Copies the servers into a new folder, and returns its files, the printed sources and the warnings about a lack. */
async function copied(architectures: readonly Architecture[], hasCrossServer: boolean) {
  await using temp = await tempFolder();
  const [folder, cross] = [join(temp.dir, "release"), join(temp.dir, "cross")];
  await Deno.writeFile(cross, Uint8Array.from(elfHead(OTHER_ARCH === "aarch64" ? 183 : 62)));
  const [lines, warnings]: [string[], string[]] = [[], []];
  await copyNatsServers(architectures, {
    crossServerPath: hasCrossServer ? cross : undefined,
    warn: (line) => void warnings.push(line),
    write: (line) => void lines.push(line),
  }, folder);
  return {
    files: (await sourcePaths(join(folder, "runtime"))).toSorted(),
    sources: lines.map((line) => line.split(" from ")[1]),
    lacks: warnings.filter((line) => line.includes("has no nats-server")),
  };
}

const filesOf = (...architectures: string[]) =>
  architectures.flatMap((arch) => [`${arch}/nats-server`, `${arch}/nats-server.LICENSE`]).toSorted();

Deno.test("a build for this machine has only its nats-server, and prints its path and version", async () => {
  const source = await findShippedServer();
  assertEquals(await copied([Deno.build.arch], true), {
    files: filesOf(Deno.build.arch),
    sources: [`${source} (version ${await natsServerVersion(source)})`],
    lacks: [],
  });
});

Deno.test("a build for the other architecture has a nats-server for that too, or says how to get one", async () => {
  const whole = await copied([OTHER_ARCH], true);
  assertEquals([whole.files, whole.lacks], [filesOf(...ARCHITECTURES), []]);
  const { files, lacks } = await copied(ARCHITECTURES, false);
  assertEquals([files, lacks.length], [filesOf(Deno.build.arch), 1]);
  assertMatch(
    lacks.join(),
    new RegExp(`for ${OTHER_ARCH}; install Go 1\\.21 .* nats-server ${PINNED_SERVER_VERSION} or`),
  );
});

Deno.test("a build that lacks the pinned nats-server warns, and names the cure", () => {
  assertEquals(shippedServerWarning(PINNED_SERVER_VERSION), undefined);
  assertMatch(
    shippedServerWarning("2.10.27") ?? "",
    /has the unpatched nats-server 2\.10\.27, .*install Go 1\.21 or newer/,
  );
  assertMatch(shippedServerWarning(OLDEST_PATCHED_VERSIONS[0]) ?? "", /has nats-server .*HARMONY_NATS_SERVER/);
});
