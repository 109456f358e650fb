import { assertEquals } from "@std/assert";
import { savedEditFields } from "./saved_edits.ts";

function editsOf(count: number, path = "/a") {
  return Array.from(
    { length: count },
    (_, s) => ({ volume: "v", path, copy: path, savedAt: new Date(s * 1_000).toISOString() }),
  );
}

Deno.test("a status names the newest saved edits that fit, and counts the others", () => {
  assertEquals(savedEditFields([]), {});
  assertEquals(savedEditFields(editsOf(32)), { savedEdits: editsOf(32).reverse() });
  assertEquals(savedEditFields(editsOf(33)), { savedEdits: editsOf(33).slice(1).reverse(), moreSavedEdits: 1 });
  const { moreSavedEdits, savedEdits } = savedEditFields(editsOf(10, "/".padEnd(1_000, "a")));
  assertEquals([savedEdits?.length, moreSavedEdits], [2, 8]);
});
