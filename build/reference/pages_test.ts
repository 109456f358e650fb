import { assertEquals } from "@std/assert";
import { DOCS_FOLDER, generatedPages } from "./pages.ts";

Deno.test("the generated blocks of the manual match the code; if not, run ./dev docs", () => {
  for (const [path, page] of generatedPages()) {
    assertEquals(Deno.readTextFileSync(new URL(path, DOCS_FOLDER)), page, path);
  }
});
