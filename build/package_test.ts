import { assertEquals } from "@std/assert";
import { matchesGlob } from "node:path";
import config from "../deno.json" with { type: "json" };
import { libraryModules } from "./package.ts";

// JSR's own dry run would find this too, but `deno publish` must download it.
Deno.test("deno.json publishes every module of the library", async () => {
  const patterns = config.publish.include.map((pattern) => pattern.replace(/\/$/, "/**"));
  const unpublished = (await libraryModules()).filter((path) => !patterns.some((glob) => matchesGlob(path, glob)));
  assertEquals(unpublished, []);
});
