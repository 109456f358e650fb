import { assertEquals, assertMatch, assertThrows } from "@std/assert";
import { ARTIFACT_MAX_BYTES } from "../contracts/core/limits.ts";
import { OLDEST_PATCHED_VERSION, PINNED_SERVER_VERSION } from "../fleetctl/nats/server_versions.ts";
import { findShippedServer, natsServerVersion } from "../testing/servers/nats/find_nats_server.ts";
import { inTempDir } from "../testing/temp_files.ts";
import { copyNatsServer, headroom, shippedServerWarning } from "./release_folder.ts";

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

Deno.test("a build prints the path and the version of its nats-server", () =>
  inTempDir(async (dir) => {
    const lines: string[] = [];
    await copyNatsServer({ warn: () => {}, write: (line) => void lines.push(line) }, dir);
    const source = await findShippedServer();
    assertEquals(lines.map((line) => line.split(" from ")[1]), [
      `${source} (version ${await natsServerVersion(source)})`,
    ]);
  }));

Deno.test("a build that lacks the pinned nats-server warns, and names the cure", () => {
  assertEquals(shippedServerWarning(PINNED_SERVER_VERSION), undefined);
  assertMatch(shippedServerWarning("2.10.27") ?? "", /has the unpatched nats-server 2\.10\.27, .*install a current Go/);
  assertMatch(shippedServerWarning(OLDEST_PATCHED_VERSION) ?? "", /has nats-server .*HARMONY_NATS_SERVER/);
});
