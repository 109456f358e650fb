import { assertEquals } from "@std/assert";
import { demoFlagsOf, examplesOf, firstMissingLine, mayTypeAgain } from "./page_examples.ts";

Deno.test("a page's marker names the demo that runs it", () => {
  assertEquals(demoFlagsOf("# A\n<!-- tested: the demo's fleet runs the console blocks of this page -->\n"), []);
  assertEquals(demoFlagsOf("<!-- tested: the demo's --auth fleet runs the console blocks of this page -->"), [
    "--auth",
  ]);
  assertEquals(demoFlagsOf("# A\n"), null);
});

Deno.test("a page's examples are its named YAML blocks and the commands of its console blocks", () => {
  const page = [
    ["```yaml", "# a.yaml", "a: 1", "```"],
    ["```yaml", "b: 2", "```"],
    ["```sh", "$ not typed", "```"],
    [
      "1. In a list:",
      "   ```console",
      "   $ one \\",
      "     two    # exits with 9",
      "     held",
      "   $ three",
      "   ```",
    ],
  ].flat().join("\n");
  assertEquals(examplesOf(page), [
    { kind: "file", name: "a.yaml", text: "# a.yaml\na: 1\n" },
    { kind: "command", text: "one \\\n  two    # exits with 9", exitCode: 9, shown: ["  held"] },
    { kind: "command", text: "three", exitCode: 0, shown: [] },
  ]);
});

Deno.test("shown lines must be whole lines of the output, in its order", () => {
  const output = "NAME  AGE\nwaiting\nweb   3s\ndb    (4s)\n";
  assertEquals(firstMissingLine(["NAME AGE", "", "web    …", "…", "db (…s)"], output), undefined);
  assertEquals(firstMissingLine(["db …", "web …"], output), "web …");
  assertEquals(firstMissingLine(["web …", "web …"], output), "web …");
  assertEquals(firstMissingLine(["NAME"], output), "NAME");
  assertEquals(firstMissingLine(["NAME … 3s"], output), "NAME … 3s");
});

Deno.test("only a command that changes nothing may be typed again", () => {
  const reads = (text: string) => mayTypeAgain({ kind: "command", text, exitCode: 0, shown: [] }, 0);
  const reading = ["fleetctl get devices | head", "fleetctl release history a", "fleetctl apply -f a --dry-run"];
  const changing = ["fleetctl apply -f a", "fleetctl release undo a", "fleetctl get release a | fleetctl apply -f -"];
  assertEquals([...reading, ...changing].filter(reads), reading);
});

Deno.test("wait is typed again for its output, but never for its exit code", () => {
  const wait = { kind: "command", text: "fleetctl wait release/a # exits with 9", exitCode: 9, shown: [] } as const;
  assertEquals([9, 0, 8].map((code) => mayTypeAgain(wait, code)), [true, false, false]);
});
