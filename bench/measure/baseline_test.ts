import { assertEquals } from "@std/assert";
import { buildBaseline } from "./baseline.ts";

Deno.test("buildBaseline() explains a name that is no commit", async () => {
  for (const revision of ["no-such-commit", "", "--all", "HEAD:deno.json"]) {
    assertEquals(await buildBaseline(revision), `--baseline is "${revision}", want a commit of this repository`);
  }
});
