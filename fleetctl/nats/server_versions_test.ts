import { assertEquals, assertStringIncludes } from "@std/assert";
import { OLDEST_PATCHED_VERSION, PINNED_SERVER_VERSION, unpatchedWarning } from "./server_versions.ts";

Deno.test("the pinned server is patched, as is every version from the oldest patched one on", () => {
  for (const version of [OLDEST_PATCHED_VERSION, PINNED_SERVER_VERSION, "2.100.0", "3.0.0-dev"]) {
    assertEquals(unpatchedWarning(version, true), undefined, version);
  }
});

Deno.test("an older server gets a warning, which names the risk of an open WebSocket port", () => {
  const cure = `upgrade it to ${OLDEST_PATCHED_VERSION} or newer`;
  for (const version of ["2.10.27", "2.12.12", "2.14.2"]) {
    assertEquals(unpatchedWarning(version, false), `nats-server ${version} is unpatched; ${cure}`);
  }
  assertEquals(
    unpatchedWarning("2.10.7", true),
    "nats-server 2.10.7 is unpatched, so anyone who reaches its WebSocket port may be able to stop it without a login; " +
      cure,
  );
});

Deno.test("the manual names the oldest patched version", async () => {
  const page = await Deno.readTextFile(new URL("../../docs/guides/nats.md", import.meta.url));
  assertStringIncludes(page, `| security fixes | ${OLDEST_PATCHED_VERSION} or newer |`);
});
