import { assertEquals } from "@std/assert";
import { defined } from "./defined.ts";

Deno.test("defined() drops undefined members only, and keeps the order of the others", () => {
  const members = defined({ zero: 0, absent: undefined, empty: "", none: null, no: false });
  assertEquals(Object.entries(members), [["zero", 0], ["empty", ""], ["none", null], ["no", false]]);
});
