import { assert, assertEquals, assertNotEquals } from "@std/assert";
import { accessRuleKey, coversDevice } from "./access_rule.ts";

Deno.test("every spelling that a login service accepts for a name has the same rule", () => {
  for (const name of ["JOSÉ LIMA", " josé  lima ", "jose\u0301 lima", "jo\u200bsé\u00a0li\u00adma", "ｊosé lima"]) {
    assertEquals(accessRuleKey(name), accessRuleKey("josé lima"), name);
  }
  for (const name of ["jose lima", "josélima"]) assertNotEquals(accessRuleKey(name), accessRuleKey("josé lima"));
});

Deno.test("a rule covers a device that has all labels of one selector, and an empty selector covers none", () => {
  const selectors: Record<string, string>[] = [{ region: "north", kind: "till" }, { region: "east" }, {}];
  assert(coversDevice({ selectors }, { region: "north", kind: "till", site: "a" }));
  assert(coversDevice({ selectors }, { region: "east" }));
  assert(!coversDevice({ selectors }, { region: "north" }));
  assert(coversDevice({ selectors: [], allDevices: true }, {}));
});
