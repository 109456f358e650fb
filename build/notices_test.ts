import { assert, assertMatch, assertStringIncludes } from "@std/assert";
import { thirdPartyNotices } from "./notices.ts";
import { PROGRAMS } from "./programs.ts";

Deno.test("the notices cover direct and indirect dependencies, but not test tools", async () => {
  const text = await thirdPartyNotices([PROGRAMS.fleetctl]);
  assertMatch(text, /===== commander@\S+ =====[^=]+Permission is hereby granted/);
  assertStringIncludes(text, "===== asn1js@");
  assert(!text.includes("playwright"));
});
