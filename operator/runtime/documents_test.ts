import { assertEquals, assertStrictEquals } from "@std/assert";
import { Interner } from "./documents.ts";

Deno.test("equal objects are shared, and never confused with a text that spells their JSON", () => {
  const interner = new Interner();
  const text = interner.text('{"name":"Debian"}');
  const os = interner.json({ name: "Debian" });
  assertEquals([os, interner.text(text)], [{ name: "Debian" }, text]);
  assertStrictEquals(interner.json({ name: "Debian" }), os);
});
