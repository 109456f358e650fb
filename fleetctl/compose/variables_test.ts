import { assertEquals, assertThrows } from "@std/assert";
import { Budget } from "./budget.ts";
import { textOf, valueOf } from "./values.ts";
import { interpolate, parseEnvFile } from "./variables.ts";

const known = new Map([["SET", valueOf("x")], ["EMPTY", valueOf("")], ["PRICE", valueOf("$SET")]]);
const variables = { get: (name: string) => known.get(name), onUnset: () => {}, budget: new Budget("compose.yaml") };
const expand = (text: string) => textOf(interpolate(text, variables));
const parse = (text: string) =>
  Array.from(parseEnvFile(text, variables, ".env"), ([name, value]) => [name, textOf(value)]);

Deno.test("interpolate() tells set, empty and unset variables apart with each operator", () => {
  const results = (operator: string) => ["SET", "EMPTY", "UNSET"].map((name) => expand(`\${${name}${operator}d}`));
  assertEquals(results(":-"), ["x", "d", "d"]);
  assertEquals(results("-"), ["x", "", "d"]);
  assertEquals(results(":+"), ["d", "", ""]);
  assertEquals(results("+"), ["d", "d", ""]);
  assertEquals(expand("${SET:?no}${EMPTY?no}"), "x");
  assertThrows(() => expand("${EMPTY:?see $SET}"), SyntaxError, "needs a value for EMPTY (see $SET)");
});

Deno.test("interpolate() nests defaults, and expands neither values nor doubled dollar signs", () => {
  const text = "${A:-${B:-$SET}}/${SET:-${A:?unused}} $PRICE $$SET $${SET} $1 ${A:-{a}} $";
  assertEquals(expand(text), "x/x $SET $SET ${SET} $1 {a} $");
  for (const wrong of ["${SET", "${}", "${SET/a/b}", "${A:-".repeat(40) + "}".repeat(40)]) {
    assertThrows(() => expand(wrong), SyntaxError);
  }
});

Deno.test("parseEnvFile() follows Compose's quoting, whatever ends the lines", () => {
  const lines = [
    "\ufeff# comment",
    "export A = one two # comment",
    "B=a#b",
    String.raw`C="say \"$A\"\n\$A" # comment`,
    String.raw`D='it\'s $A\n'`,
    'E="two',
    'lines"',
    "F: ${SET}",
    "G=",
    "SET",
    "UNSET",
  ];
  for (const ending of ["\n", "\r\n", "\r"]) {
    assertEquals(Object.fromEntries(parse(lines.join(ending))), {
      A: "one two",
      B: "a#b",
      C: 'say "one two"\n$A',
      D: String.raw`it's $A\n`,
      E: "two\nlines",
      F: "x",
      G: "",
      SET: "x",
    });
  }
});

Deno.test("parseEnvFile() names a wrong line, and stops variables that keep doubling", () => {
  assertThrows(() => parse('A=1\nB="open\n'), SyntaxError, "line 2 has an unclosed quote");
  assertThrows(() => parse("two words=1"), SyntaxError, "line 1 is not NAME=VALUE");
  assertThrows(() => parse(`A=aa\n${"A=$A$A\n".repeat(64)}`), SyntaxError, "expands to over");
});
