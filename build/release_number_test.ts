import { assertEquals } from "@std/assert";
import config from "../deno.json" with { type: "json" };
import { RELEASE_NUMBER } from "../contracts/core/release_number.ts";

/** Every minor version of Harmony Fleet, oldest first. */
const RELEASES = ["0.1", "0.2", "0.3", "0.4", "0.5", "0.6"];

Deno.test("the release number rises by one with each minor version in deno.json", () => {
  assertEquals(RELEASES.at(-1), config.version.split(".", 2).join("."), "add the new version to RELEASES");
  assertEquals(RELEASE_NUMBER, RELEASES.length, "raise RELEASE_NUMBER");
});
