import { assertEquals } from "@std/assert";
import { canonicalJson } from "../../contracts/core/canonical_json.ts";
import { sameJson } from "./same_json.ts";

const VALUES: readonly unknown[] = [
  null,
  0,
  1,
  "",
  "1",
  true,
  false,
  [],
  [1],
  [1, 2],
  [2, 1],
  [[1]],
  {},
  { a: 1 },
  { a: 1, b: 2 },
  { b: 2, a: 1 },
  { a: { b: [1, { c: null }] } },
  { a: { b: [1, { c: 0 }] } },
  { 0: 1 },
  { length: 0 },
  JSON.parse('{"__proto__": 1}'),
  JSON.parse('{"toString": 1}'),
  { toString: null },
];

Deno.test("two values are equal if and only if their canonical JSON is", () => {
  for (const a of VALUES) {
    for (const b of VALUES) {
      assertEquals(sameJson(a, b), canonicalJson(a) === canonicalJson(b), `${canonicalJson(a)} ${canonicalJson(b)}`);
    }
  }
});

Deno.test("a copy equals its original", () => {
  for (const value of VALUES) assertEquals(sameJson(value, structuredClone(value)), true);
});

Deno.test("an undefined member counts as absent", () => {
  assertEquals(sameJson({ a: undefined }, {}), true);
  assertEquals(sameJson({}, { a: undefined }), true);
  assertEquals(sameJson({ a: undefined }, { a: null }), false);
});
