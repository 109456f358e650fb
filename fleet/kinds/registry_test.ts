import { assert, assertEquals } from "@std/assert";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { KINDS, namesOfKind, qualifiedName } from "./registry.ts";

Deno.test("every kind has its own command-line names, including the one that -o name prints", () => {
  const all = RESOURCE_KINDS.flatMap(namesOfKind);
  assertEquals([...new Set(all)], all);
  for (const kind of RESOURCE_KINDS) {
    assert(namesOfKind(kind).some((name) => qualifiedName(kind, "x") === `${name}/x`), kind);
  }
});

Deno.test("every kind's table starts with NAME, where watch prints a deletion", () => {
  for (const kind of RESOURCE_KINDS) assertEquals(KINDS[kind].columns(0)[0]?.title, "NAME", kind);
});
