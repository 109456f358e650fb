import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { assertNothingLeft, assertTold } from "./demo_checks.ts";
import { DemoProcess } from "./demo_process.ts";

/** The manual shows a run; its commands and results must be those of this one. */
async function assertPictured(output: string): Promise<void> {
  const page = await Deno.readTextFile(new URL("../../../docs/start/tutorial.md", import.meta.url));
  const [, picture = ""] = /<!-- demo:[^]*?```text\n([^]*?)```/.exec(page) ?? [];
  const shown = picture.split("\n").filter((line) => /^ {2}(?:\$|ok) |^[1-9A-Z]/.test(line));
  assert(shown.length > 15, "docs/start/tutorial.md has no picture of the demo");
  const told = output.replaceAll(/\s+/g, " ");
  for (const line of shown.map((text) => text.trim().replaceAll(/\s+/g, " "))) {
    if (!line.endsWith("checks passed.")) assertStringIncludes(told, ` ${line} `);
  }
}

Deno.test("the demo runs to completion and leaves nothing behind", async () => {
  await using demo = await DemoProcess.start(["--plain"]);
  assertEquals(await demo.end(), 0, demo.output);
  assertTold(demo.output);
  await assertPictured(demo.output);
  await assertNothingLeft(demo);
});
