import { assertEquals } from "@std/assert";
import { REFERENCE_FOLDER, referencePages } from "./pages.ts";

Deno.test("the generated blocks of the reference match the code; if not, run ./dev docs", () => {
  for (const [path, page] of referencePages()) {
    assertEquals(Deno.readTextFileSync(new URL(path, REFERENCE_FOLDER)), page, path);
  }
});
