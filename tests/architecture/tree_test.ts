import { assert, assertEquals } from "@std/assert";
import { join } from "node:path";
import { fileURLToPath } from "node:url";
import { FOLDER_RULES } from "./folder_rules.ts";
import { IMPORT_RULES } from "./import_rules.ts";
import { loadGraph } from "./load_graph.ts";
import { SCOPE_RULES } from "./scope_rules.ts";
import { TEXT_RULES } from "./text_rules.ts";
import { SUPPORT_RULES } from "./support_rules.ts";

const graph = await loadGraph(join(fileURLToPath(import.meta.url), "..", "..", ".."));

Deno.test("the graph includes this file and its imports", () => {
  const self = graph.find((file) => file.path === "tests/architecture/tree_test.ts");
  const targets = self?.imports.map((edge) => edge.target) ?? [];
  for (const target of ["testing/assert/mod.ts", "node:path", "tests/architecture/text_rules.ts"]) {
    assert(targets.includes(target), target);
  }
  const assertModule = graph.find((file) => file.path === "testing/assert/mod.ts");
  assertEquals(assertModule?.imports, [{ specifier: "node:assert", target: "node:assert" }]);
});

for (const rule of [...IMPORT_RULES, ...FOLDER_RULES, ...SCOPE_RULES, ...SUPPORT_RULES, ...TEXT_RULES]) {
  Deno.test(`the source tree follows the rule: ${rule.name}`, () => {
    assertEquals(rule.check(graph).map(({ path, message }) => `${path}: ${message}`), []);
  });
}
