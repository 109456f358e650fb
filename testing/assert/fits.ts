/**
 * Checks that a command's output fits a terminal.
 *
 * @module
 */
import { assertEquals, assertMatch } from "@std/assert";
import { MemoryTerminal } from "../fakes/memory_terminal.ts";

/** @returns the output of `run` on a terminal of 80 columns, which must include a table */
export async function assertFits(run: (changes: { terminal: MemoryTerminal }) => Promise<unknown>): Promise<string> {
  const terminal = Object.assign(new MemoryTerminal(), { width: 80, errIsTerminal: true });
  await run({ terminal });
  const shown = terminal.stdout + terminal.stderr;
  assertMatch(shown, /^ *[A-Z]+ {2,}[A-Z]+/m);
  assertEquals(shown.split("\n").filter((line) => line.length > terminal.width), [], shown);
  return shown;
}
