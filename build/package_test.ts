import { assertEquals } from "@std/assert";
import { matchesGlob } from "node:path";
import config from "../deno.json" with { type: "json" };
import manifest from "../package.json" with { type: "json" };
import { libraryModules } from "./package.ts";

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

// JSR's own dry run would find this too, but `deno publish` must download it.
Deno.test("deno.json publishes every module of the library", async () => {
  const patterns = config.publish.include.map((pattern) => pattern.replace(/\/$/, "/**"));
  const unpublished = (await libraryModules()).filter((path) => !patterns.some((glob) => matchesGlob(path, glob)));
  assertEquals(unpublished, []);
});
