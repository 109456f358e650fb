import { assert, assertEquals } from "@std/assert";
import { BINARIES_LISTED_MAX, binariesBytes, freeBytes, gatherVitals } from "../../../agent/reporting/vitals.ts";
import { managedPaths } from "../../../contracts/managed_paths.ts";
import { inTempDir } from "../../../testing/temp_files.ts";

Deno.test("binariesBytes() sums only files, up to its limit", () =>
  inTempDir(async (directory) => {
    await Deno.mkdir(`${directory}/d`);
    // The directory itself counts as one of the listed names.
    for (let index = 1; index < BINARIES_LISTED_MAX - 1; index++) Deno.writeTextFileSync(`${directory}/${index}`, "x");
    assertEquals(binariesBytes(directory), BINARIES_LISTED_MAX - 2);
    Deno.writeTextFileSync(`${directory}/at-limit`, "x");
    assertEquals(binariesBytes(directory), BINARIES_LISTED_MAX - 1);
    await Deno.remove(`${directory}/d`);
    Deno.writeTextFileSync(`${directory}/instead`, "x");
    Deno.writeTextFileSync(`${directory}/one-more`, "x");
    assertEquals(binariesBytes(directory), BINARIES_LISTED_MAX);
    assertEquals(binariesBytes(`${directory}/none`), null);
  }));

Deno.test("gatherVitals() leaves out what cannot be read", () =>
  inTempDir(async (root) => {
    await Deno.mkdir(`${root}/usr`);
    const unknown = { clockSkewMs: null, restarts: undefined, credentialsExpireAt: undefined, loginInClear: false };
    const { freeBytes: free, rssBytes, ...rest } = gatherVitals({ root, paths: managedPaths(root), ...unknown });
    assertEquals(Object.keys(free), ["/usr"]);
    assert((free["/usr"] ?? 0) > 0 && (rssBytes ?? 0) > 0);
    assertEquals(rest, {});
    assertEquals(freeBytes(`${root}/none`), null);
  }));
