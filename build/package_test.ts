import { assertEquals } from "@std/assert";
import config from "../deno.json" with { type: "json" };
import manifest from "../package.json" with { type: "json" };

Deno.test("package.json has the name, version and exports of deno.json, and the pinned deno", () => {
  assertEquals([manifest.name, manifest.version], [config.name, config.version]);
  // Deno's exports cannot name a folder.
  const { "./schemas/*": _, ...modules } = manifest.exports;
  assertEquals(
    Object.entries(modules),
    Object.entries(config.exports).map(([name, path]) => [name, path.replace(/^\.(.*)ts$/, "./dist/package$1js")]),
  );
  assertEquals(manifest.optionalDependencies.deno, Deno.version.deno);
});
