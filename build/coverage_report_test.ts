import { assertEquals } from "@std/assert";
import { formatCoverage, hasCode, readLcov } from "./coverage_report.ts";

function record(path: string, covered: number, total: number): string {
  return `SF:/repo/${path}\nFNF:9\nBRF:${total}\nBRH:${covered}\nLH:7\nLF:8\nend_of_record\n`;
}

Deno.test("the report sums branches and lines by subfolder, and lists the files that no test loaded", () => {
  const lcov = record("a/b/x.ts", 1, 4) + record("a/b/c/y.ts", 2, 2) + record("a/z.ts", 0, 0) + record("o.ts", 9, 9);
  const paths = ["a/b/c/y.ts", "a/b/unused.ts", "a/b/x.ts", "a/z.ts"];
  assertEquals(formatCoverage("a/", paths, readLcov(lcov, "/repo")).split("\n"), [
    "BRANCHES   LINES",
    "   50.0%   87.5%  a/b/",
    "       -   87.5%  a/z.ts",
    "   50.0%   87.5%  all loaded files",
    "",
    "Files that no test loaded: 1 of 4",
    "  a/b/unused.ts",
  ]);
});

Deno.test("a module with only types or re-exports has no code to cover", () => {
  assertEquals(hasCode('export interface Port {\n  class: string;\n}\nexport { a } from "./a.ts";\n'), false);
  assertEquals(hasCode("type A = 1;\nexport async function run() {}\n"), true);
  assertEquals(hasCode("if (import.meta.main) run();\n"), true);
});
