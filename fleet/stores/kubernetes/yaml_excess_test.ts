import { assertEquals } from "@std/assert";
import { yamlExcess } from "./yaml_excess.ts";

Deno.test("yamlExcess() counts values and punctuation, and four blanks as one", () => {
  const excess = (source: string) => yamlExcess(source, { maxTokens: 10, maxDocuments: 1 });
  const tooMany = "has more than 10 values and punctuation marks; split it";
  // The start of the document is a token too.
  assertEquals(["[1,1,1,]", "[1,1,1,1]", "[1,1,1,1,]"].map(excess), [undefined, undefined, tooMany]);
  assertEquals([40, 41].map((count) => excess("\n".repeat(count))), [undefined, tooMany]);
  assertEquals(excess(`a: |\n${"  [1,1] --- ]\n".repeat(2_000)}`), undefined);
});

Deno.test("yamlExcess() refuses each kind of dense file", () => {
  for (
    const [source, problem] of [
      [`[${"1,".repeat(100_001)}]`, "has more than 200000 values and punctuation marks between two brackets"],
      ["\n".repeat(100_001), "has more than 100000 line breaks, indents and comments in a row"],
      ["[".repeat(1_001), "is nested deeper than 32 levels"],
      ["]".repeat(1_001), "has more than 1000 brackets that close nothing"],
      ["---\n".repeat(21), "has more than 10 documents"],
      ["...\n".repeat(21), "has more than 10 documents"],
      ["---\na: 1\n...\n".repeat(10), undefined],
    ] as const
  ) assertEquals(yamlExcess(source, { maxTokens: 1_000_000, maxDocuments: 10 }), problem);
});
