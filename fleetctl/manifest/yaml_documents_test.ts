import { assert, assertEquals, assertThrows } from "@std/assert";
import { FleetError } from "../../contracts/core/errors.ts";
import { readYamlDocuments } from "./yaml_documents.ts";

const BOUNDS = { maxBytes: 1_000, maxDocuments: 3 };
const read = (text: string, bounds = BOUNDS) => readYamlDocuments(new TextEncoder().encode(text), bounds);

Deno.test("readYamlDocuments() reads YAML and JSON, and leaves empty documents out but counts them", () => {
  const documents = read('# only a comment\n---\na: 1\n---\n{\n\t"b": ["x", 2]\n}\n');
  assertEquals(documents.map(({ number, line, value }) => ({ number, line, value })), [
    { number: 1, line: 3, value: { a: 1 } },
    { number: 2, line: 5, value: { b: ["x", 2] } },
  ]);
  assertEquals(read("---\n# nothing\n---\na: 1\n").map(({ number }) => number), [2]);
  assertEquals(read(""), []);
});

Deno.test("readYamlDocuments() reads YAML 1.2, where yes and dates are texts", () => {
  assertEquals(read("a: yes\nb: 2026-01-31\nc: 0o10\n")[0]?.value, { a: "yes", b: "2026-01-31", c: 8 });
});

Deno.test("readYamlDocuments() accepts input exactly at its limits", () => {
  assertEquals(read(`a: ${"x".repeat(997)}`).length, 1);
  assertThrows(() => read(`a: ${"x".repeat(998)}`), FleetError, "file: has more than 1000 bytes");
  assertEquals(read("--- a\n--- b\n--- c\n").length, 3);
  assertThrows(() => read("--- a\n--- b\n--- c\n--- d\n"), FleetError, "file: has 4 documents, at most 3");
  const nested = (depth: number) => "[".repeat(depth) + "]".repeat(depth);
  assertEquals(read(nested(31))[0]?.problem, undefined);
  assertEquals(read(nested(32))[0]?.problem, undefined);
  assertEquals(read(nested(33))[0]?.problem, { line: 1, message: "is nested deeper than 32 levels" });
});

Deno.test("readYamlDocuments() rejects invalid UTF-8", () => {
  assertThrows(() => readYamlDocuments(new Uint8Array([0x61, 0xff]), BOUNDS), FleetError, "file: is not UTF-8");
});

Deno.test("readYamlDocuments() names the line of a syntax error", () => {
  const problem = (text: string) => read(text)[0]?.problem;
  assertEquals(problem("a: 1\nb: ]\n")?.line, 2);
  assertEquals(problem("a: 1\nb: 2\na: 3\n"), { line: 3, message: "a: is written twice" });
  assertEquals(problem("a: 1\nb: {c: 1, c: 1}\n"), { line: 2, message: "c: is written twice" });
  assert(problem("a: !!binary eA==\n")?.message.includes("Unresolved tag"));
  assert(problem("a: !evil x\n")?.message.includes("Unresolved tag"));
  assert(problem("a: *nowhere\n")?.message.includes("nowhere"));
  assertEquals(problem("a: &x [*x]\n")?.message, "the alias *x is inside its own anchor");
});

Deno.test("readYamlDocuments() stops aliases that expand without bound", () => {
  let text = "a0: &a0 [x,x,x,x,x,x,x,x,x]\n";
  for (let level = 1; level < 9; level++) text += `a${level}: &a${level} [${`*a${level - 1},`.repeat(9)}]\n`;
  assert(read(text)[0]?.problem?.message.includes("alias"));
});

Deno.test("readYamlDocuments() stops aliases that double an empty list, an empty mapping or a merge", () => {
  for (const [first, next] of [["[]", "[@, @]"], ["{}", "{x: @, y: @}"], ["{}", "{<<: [@, @]}"]] as const) {
    let text = `a0: &a0 ${first}\n`;
    for (let level = 1; level < 30; level++) {
      text += `a${level}: &a${level} ${next.replaceAll("@", `*a${level - 1}`)}\n`;
    }
    assertEquals(read(text)[0]?.problem?.message, "the file's aliases expand to more than 4000 bytes");
  }
});

Deno.test("readYamlDocuments() lets aliases add four times the size limit, over all documents", () => {
  // With the 8 bytes of any value, each alias adds 100.
  const uses = (count: number) => `---\na: &a ${"x".repeat(92)}\nb: [${"*a,".repeat(count)}]\n`;
  const refused = (text: string) => read(text).map(({ problem }) => problem !== undefined);
  assertEquals([39, 40, 41].flatMap((count) => refused(uses(count))), [false, false, true]);
  assertEquals(refused(uses(21) + uses(20)), [false, true]);
});

Deno.test("readYamlDocuments() expands an anchor for each of many devices, but no endless chain of merges", () => {
  const bounds = { maxBytes: 1_000_000, maxDocuments: 1 };
  const [many] = read(`- &a {site: x}\n${"- {<<: *a}\n".repeat(5_000)}`, bounds);
  assertEquals(many?.value, Array.from({ length: 5_001 }, () => ({ site: "x" })));
  const chain = Array.from({ length: 200 }, (_, level) => `- &a${level + 1} {<<: *a${level}}\n`).join("");
  assertEquals(
    read(`- &a0 {}\n${chain}`, bounds)[0]?.problem?.message,
    "the alias *a129 is nested deeper than 128 levels",
  );
});

Deno.test("readYamlDocuments() gives an alias the latest anchor of its name in the same document", () => {
  const [first, second] = read("a: &x [&x 1, *x]\nb: *x\nc: &x 2\nd: *x\n---\ne: *x\n");
  assertEquals(first?.value, { a: [1, 1], b: 1, c: 2, d: 2 });
  assertEquals(second?.problem?.message, "the alias *x has no anchor before it");
});

Deno.test("lineOf() finds a member, or the nearest one above it", () => {
  const text = [
    "kind: x",
    "metadata:",
    "  labels:",
    "    example.com/site: a",
    "    example: b",
    "spec:",
    "  artifacts:",
    "    - url: 1",
    "      form: 2",
    "    - url: 3",
  ].join("\n");
  const document = read(`---\n${text}`)[0];
  const lineOf = (path: string) => document?.lineOf(path);
  assertEquals(lineOf("metadata.labels.example.com/site"), 5);
  assertEquals(lineOf("metadata.labels.example"), 6);
  assertEquals(lineOf("spec.artifacts[0].form"), 10);
  assertEquals(lineOf("spec.artifacts[1]"), 11);
  assertEquals(lineOf("spec.artifacts[1].sha256"), 11);
  assertEquals(lineOf("spec.version"), 7);
  assertEquals(lineOf("nothing"), 2);
});

Deno.test("plainSourceOf() reports how an unquoted scalar is written", () => {
  const document = read('a: 1.10\nb: "1.10"\nc: [x]\nd: &v 0x1\ne: *v\n')[0];
  assertEquals(document?.plainSourceOf("a"), "1.10");
  assertEquals(document?.plainSourceOf("b"), undefined);
  assertEquals(document?.plainSourceOf("c"), undefined);
  assertEquals(document?.plainSourceOf("c[0]"), "x");
});
