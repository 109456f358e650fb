/**
 * Holds the tutorial, or another page, to a running demo.
 *
 * @module
 */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import type { OtherTerminal } from "./demo_process.ts";

const PAGE = await Deno.readTextFile(new URL("../../../docs/start/tutorial.md", import.meta.url));

const oneSpaced = (text: string) => text.trim().replaceAll(/\s+/g, " ");

/** The tutorial shows a run; its commands and results must be those of this one. */
export function assertPictured(output: string): void {
  const [, picture = ""] = /<!-- demo:[^]*?```text\n([^]*?)```/.exec(PAGE) ?? [];
  const shown = picture.split("\n").filter((line) => /^ {2}(?:\$|ok) |^[1-9A-Z]/.test(line));
  assert(shown.length > 15, "docs/start/tutorial.md has no picture of the demo");
  for (const line of shown) assertStringIncludes(oneSpaced(output), ` ${oneSpaced(line)} `);
}

export const followTutorial = (type: OtherTerminal) => followPage(PAGE, 11, type);

/**
 * Types each `$` line of a page's `console` blocks. It must exit with 0, or as its comment says, and print the
 * lines below it, in which `…` stands for anything.
 */
export async function followPage(page: string, stepsMin: number, type: OtherTerminal): Promise<void> {
  const steps = page.matchAll(/```console\n([^]*?)```/g).flatMap(([, block = ""]) => block.split(/^\$ /m).slice(1))
    .toArray();
  assert(steps.length >= stepsMin, `the page has only ${steps.length} commands`);
  for (const step of steps) {
    const [command = "", ...shown] = step.trimEnd().split("\n");
    const { code, output } = await type(command);
    assertEquals(code, Number(/# exits with (\d+)/.exec(command)?.[1] ?? 0), `${command}\n${output}`);
    for (const line of shown) {
      const pattern = oneSpaced(line).split("…").map(RegExp.escape).join(".*");
      assertMatch(oneSpaced(output), new RegExp(pattern), `${command} did not print ${line}\n${output}`);
    }
  }
}
