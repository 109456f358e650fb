import { assertEquals, assertGreater } from "@std/assert";
import { existsSync } from "node:fs";
import { join } from "node:path";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { SCENARIOS } from "../lab/scenarios/all.ts";

const page = Deno.readTextFileSync(join(REPOSITORY_ROOT, "docs/design/specifications.md"));

/** The cells of each row in the table below a heading, without the table's header. */
function rowsOf(heading: string): string[][] {
  const section = page.split(/^## /m).find((text) => text.startsWith(`${heading}\n`)) ?? "";
  const lines = section.split("\n").filter((line) => line.startsWith("|")).slice(2);
  assertGreater(lines.length, 0, `no table below ${heading}`);
  return lines.map((line) => line.split("|").slice(1, -1).map((cell) => cell.trim()));
}

function namesIn(cell: string): string[] {
  return cell === "" ? [] : cell.split(", ").map((name) => name.replaceAll("`", ""));
}

const parts = [...rowsOf("Agent upgrades"), ...rowsOf("Tasks")].map(
  ([name, claim = "", code = "", tests = "", scenarios = ""]) => ({
    name,
    claim,
    code: namesIn(code),
    tests: namesIn(tests),
    scenarios: namesIn(scenarios),
  }),
);

Deno.test("every part of the specifications names code and tests that exist", () => {
  const incomplete = parts.filter(({ code, tests }) => code.length === 0 || tests.length === 0);
  assertEquals(incomplete, []);
  const paths = parts.flatMap(({ code, tests }) => [...code, ...tests]);
  assertEquals(paths.filter((path) => !existsSync(join(REPOSITORY_ROOT, path))), []);
});

Deno.test("every scenario that proves a part of the specifications is in the lab", () => {
  const known = new Set(SCENARIOS.map(({ name }) => name));
  assertEquals(parts.flatMap(({ scenarios }) => scenarios).filter((name) => !known.has(name)), []);
});

Deno.test("the parts of the specifications refer to every deliberate difference, and to no other number", () => {
  const listed = rowsOf("Deliberate differences").map(([number]) => number);
  const referred = parts.flatMap(({ claim }) => /\(([\d, ]+)\)$/.exec(claim)?.[1]?.split(", ") ?? []);
  assertEquals(new Set(referred), new Set(listed));
});
