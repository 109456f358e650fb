import { assert, assertEquals, assertThrows } from "@std/assert";
import { parseJson } from "../../contracts/core/codec.ts";
import { FleetError } from "../../contracts/core/errors.ts";
import { JSON_DEPTH_MAX } from "../../contracts/core/limits.ts";
import { freshSeed, seededRandom } from "../../testing/seeded_random.ts";
import { CONFIG_MAX_BYTES } from "./read_config.ts";
import { CONFIG_PROBLEMS_MAX, decodeWrittenSecret, decodeWrittenText, parseWrittenJson } from "./written_text.ts";

const utf8 = (text: string) => new TextEncoder().encode(text);

function utf16(text: string, littleEndian: boolean): Uint8Array {
  const bytes = new Uint8Array(2 * text.length);
  const view = new DataView(bytes.buffer);
  for (let index = 0; index < text.length; index++) view.setUint16(2 * index, text.charCodeAt(index), littleEndian);
  return bytes;
}

Deno.test("decodeWrittenText() reads what editors save, with or without a BOM", () => {
  for (const bytes of [utf8("é\r\n"), utf8("\ufeffé\r\n"), utf16("\ufeffé\r\n", true), utf16("\ufeffé\r\n", false)]) {
    assertEquals(decodeWrittenText(bytes), "é\r\n");
  }
});

Deno.test("decodeWrittenSecret() strips only the BOM and line endings", () => {
  for (const end of ["", "\n", "\r\n", "\r", "\n\n", "\r\n\r\n"]) {
    assertEquals(decodeWrittenSecret(utf8(`\ufeff pass\nword ${end}`)), " pass\nword ");
    assertEquals(decodeWrittenSecret(utf16(`\ufeff pass${end}`, true)), " pass");
  }
  assertEquals(decodeWrittenSecret(utf8("\n")), "");
  assertThrows(() => decodeWrittenSecret(new Uint8Array([0x70, 0xe4])), Error, "it is not UTF-8 text");
});

function problem(text: string): string {
  const error = assertThrows(() => parseWrittenJson(text), FleetError);
  assertEquals(error.code, "E_DECODE");
  return error.message;
}

Deno.test("parseWrittenJson() names the position and cause of common mistakes", () => {
  const quotes = 'keys and strings need straight double quotes (")';
  const word = 'expected a string in double quotes ("), a number, true, false or null';
  const cases: readonly (readonly [text: string, problem: string])[] = [
    ['{\n  "a": 1,\n}', "line 2, column 9: trailing comma before }"],
    ['{"a": [1, 2,]}', "line 1, column 12: trailing comma before ]"],
    ['{\r\n  // ours\r\n  "a": 1}', "line 2, column 3: JSON does not allow comments"],
    ['{"a": 1 /* ours */}', "line 1, column 9: JSON does not allow comments"],
    ['{"a": 1} # ours', "line 1, column 10: JSON does not allow comments"],
    ["{'a': 1}", `line 1, column 2: ${quotes}`],
    ["{“a”: 1}", `line 1, column 2: ${quotes}`],
    ["```json\n{}\n```", "line 1, column 1: remove the Markdown code fence (```)"],
    ["{a: 1}", 'line 1, column 2: expected a key in double quotes (")'],
    ['{"a": yes}', `line 1, column 7: ${word}`],
    ['{"a": 010}', `line 1, column 7: ${word}`],
    ['{"a": }', "line 1, column 7: expected a value"],
    ['{"a" 1}', "line 1, column 6: expected a colon after the key"],
    ['{"a": 1\n "b": 2}', "line 2, column 2: expected a comma or } before this"],
    ['{"a": "C:\\secrets"}', "line 1, column 10: a backslash in a string must be written as \\\\"],
    ['{"a": "x\ty"}', "line 1, column 9: a tab in a string must be written as \\t"],
    ['{"a": "x\n}', "line 1, column 7: unterminated string"],
    ['{"é🙂": "\ufffd"}', "line 1, column 9: invalid UTF-8"],
    ['{\u00a0"a": 1}', "line 1, column 2: unexpected invisible character"],
    ['{"a": [1', "line 1, column 7: unclosed bracket: expected ]"],
    ['{"a": 1}}', "line 1, column 9: unexpected text after the document"],
    ["", "line 1, column 1: unexpected end of file"],
    ['["\\ud800"]', "line 1, column 2: this string contains a lone surrogate"],
  ];
  for (const [text, expected] of cases) assertEquals(problem(text), expected, text);
});

Deno.test("parseWrittenJson() reports a duplicate key, and takes the last one as the standard does", () => {
  const { repeated, value } = parseWrittenJson('{"a": 1, "b": {"a": 2},\n "a": 3, "__proto__": 4}');
  assertEquals(repeated, [
    'line 2, column 2: "a" is a duplicate key, overriding line 1, column 2',
  ]);
  assertEquals(Object.entries(value as object), [["a", 3], ["b", { a: 2 }], ["__proto__", 4]]);
  const many = `{${'"a":1,'.repeat(CONFIG_MAX_BYTES / 8)}"a":1}`;
  assertEquals(parseWrittenJson(many).repeated.length, CONFIG_PROBLEMS_MAX);
});

Deno.test("parseWrittenJson() has the same depth limit as other documents", () => {
  const nested = (depth: number) => "[".repeat(depth) + "]".repeat(depth);
  parseWrittenJson(nested(JSON_DEPTH_MAX));
  assert(problem(nested(JSON_DEPTH_MAX + 1)).endsWith(`the document is nested deeper than ${JSON_DEPTH_MAX} levels`));
});

Deno.test("parseWrittenJson() accepts and rejects the same input as the wire parser", () => {
  const seed = freshSeed();
  const random = seededRandom(seed);
  const parts = [
    "{",
    "}",
    "[",
    "]",
    ",",
    ":",
    '"a"',
    '"\\u00e9\\n"',
    "1",
    "-0.5e+3",
    "true",
    "null",
    " ",
    "\n",
    "x",
    "01",
  ];
  const outcome = (read: () => unknown) => {
    try {
      return JSON.stringify(read());
    } catch {
      return "refused";
    }
  };
  let taken = 0;
  for (let round = 0; round < 10_000; round++) {
    const text = Array.from({ length: 1 + Math.floor(random() * 7) }, () => parts[Math.floor(random() * parts.length)])
      .join("");
    const expected = outcome(() => parseJson(new TextEncoder().encode(text), { maxBytes: 1_000 }));
    assertEquals(outcome(() => parseWrittenJson(text).value), expected, `seed ${seed}: ${text}`);
    if (expected !== "refused") taken++;
  }
  assert(taken > 50, `seed ${seed}: ${taken} taken`);
});
