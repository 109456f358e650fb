import { assertEquals, assertStringIncludes } from "@std/assert";
import { versionDifferences } from "./differences.ts";

Deno.test("versionDifferences() reports a server that is too old for tokens or for a cluster", () => {
  for (const [feature, tooOld, first] of [["callout", "2.10.3", "2.10.4"], ["cluster", "2.10.29", "2.11.0"]] as const) {
    assertStringIncludes(versionDifferences(tooOld, feature).join(), `upgrade it to ${first} or newer`);
    for (const version of [first, "2.15.2"]) assertEquals(versionDifferences(version, feature), []);
  }
});
