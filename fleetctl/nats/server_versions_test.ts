import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { isPatched, OLDEST_PATCHED_VERSIONS, PINNED_SERVER_VERSION, unpatchedWarning } from "./server_versions.ts";

Deno.test("the pinned server is patched, as is each line from its oldest patched version on, and every newer line", () => {
  for (const version of [PINNED_SERVER_VERSION, "2.14.10", "2.14.11", "2.15.3", "2.15.4", "2.100.0", "3.0.0-dev"]) {
    assertEquals(unpatchedWarning(version, true), undefined, version);
  }
});

Deno.test("an older server gets a warning, which names only patched versions that are newer", () => {
  for (const version of ["2.10.27", "2.12.15", "2.14.3", "2.14.9"]) {
    assertEquals(
      unpatchedWarning(version, false),
      `nats-server ${version} is unpatched; upgrade it to 2.14.10, or to 2.15.3 or newer`,
    );
  }
  for (const version of ["2.15.0-RC.1", "2.15.0", "2.15.2"]) {
    assertEquals(
      unpatchedWarning(version, false),
      `nats-server ${version} is unpatched; upgrade it to 2.15.3 or newer`,
    );
  }
});

Deno.test("the warning names the risk of an open WebSocket port only for a server that has that fault", () => {
  const risk = "is unpatched, so anyone who reaches its WebSocket port may be able to stop it without a login; upgrade";
  for (const version of ["2.10.7", "2.14.2"]) assertStringIncludes(unpatchedWarning(version, true) ?? "", risk);
  for (const version of ["2.14.3", "2.15.2"]) {
    assertStringIncludes(unpatchedWarning(version, true) ?? "", "is unpatched; upgrade");
  }
});

Deno.test("the manual names the oldest patched versions, and the installer advises a patched one", async () => {
  const read = (path: string) => Deno.readTextFile(new URL(`../../${path}`, import.meta.url));
  const [older, newer] = OLDEST_PATCHED_VERSIONS;
  assertStringIncludes(
    await read("docs/guides/nats.md"),
    `| security fixes | ${newer} or newer; in 2.14, ${older} or newer |`,
  );
  const [, advised = "0.0.0"] = /^ADVISED_NATS=(.*)$/m.exec(await read("deploy/control_plane/constants.sh")) ?? [];
  assert(isPatched(advised), advised);
});
