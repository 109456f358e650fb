import { assert, assertEquals, assertStrictEquals } from "@std/assert";
import { flag, isOptional, list, nullable, object, oneOf, optional, refined, structureOf } from "./codec.ts";
import { described, schemaOf, withRules } from "./schema.ts";

Deno.test("schemaOf() composes the schemas of a decoder's parts", () => {
  const decoder = object({ sizes: list(oneOf([1, 3]), 4, 1), on: optional(nullable(flag)) });
  assertEquals(schemaOf(refined(decoder, (value) => value)), {
    type: "object",
    required: ["sizes"],
    properties: {
      sizes: { type: "array", minItems: 1, maxItems: 4, items: { type: "integer", enum: [1, 3] } },
      on: { type: "boolean", nullable: true },
    },
  });
});

Deno.test("described() keeps a decoder's behaviour, and leaves the shared original alone", () => {
  const original = optional(object({ on: flag }));
  const copy = described("A switch.", original);
  assertEquals([schemaOf(copy).description, schemaOf(original).description], ["A switch.", undefined]);
  assertEquals(copy({ on: true, other: 1 }, ""), { on: true });
  assert(isOptional(copy));
  assertStrictEquals(structureOf(copy), structureOf(original));
});

Deno.test("withRules() adds to earlier rules", () => {
  const [first, second] = [{ rule: "self", message: "must be on" }, { rule: "self == oldSelf", message: "is fixed" }];
  assertEquals(schemaOf(withRules(withRules(flag, first), second))["x-kubernetes-validations"], [first, second]);
});
