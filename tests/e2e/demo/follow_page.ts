/**
 * Types the examples of a page of the manual into a running demo.
 *
 * @module
 */
import { assert } from "@std/assert";
import { setTimeout as sleep } from "node:timers/promises";
import { shellQuote } from "../../../testing/run_program.ts";
import type { OtherTerminal } from "./demo_process.ts";
import { type Command, examplesOf, firstMissingLine, mayTypeAgain } from "./page_examples.ts";

/**
 * The pauses before a command that only reads is typed again, in ms. The operator writes the statuses of devices and
 * rollouts one after another, so a command may see some of them before they show what has just happened.
 * A history may lag by 30 s.
 */
const RETRY_PAUSES_MS = [250, 500, 1_000, 2_000, 4_000, 8_000, 16_000, 16_000];

/** `deno test … -- --show` prints each command with its real output, for whoever writes a page. */
const SHOWS_OUTPUT = Deno.args.includes("--show");

/** Saves the page's files and types its commands. Fails with every command whose result is not the one shown. */
export async function followPage(page: string, type: OtherTerminal): Promise<void> {
  const examples = examplesOf(page);
  assert(examples.some(({ kind }) => kind === "command"), "the page has no command in a console block");
  const problems: string[] = [];
  for (const example of examples) {
    if (example.kind === "file") {
      await type(`printf %s ${shellQuote(example.text)} > ${example.name}`);
      continue;
    }
    // A page that has failed already is not worth a long wait for each further command.
    const pausesMs = problems.length === 0 ? RETRY_PAUSES_MS : RETRY_PAUSES_MS.slice(0, 2);
    const { output, problem } = await typeUntilRight(example, type, pausesMs);
    const screen = `$ ${example.text}\n${output}`;
    // deno-lint-ignore no-console
    if (SHOWS_OUTPUT) console.log(screen);
    if (problem !== undefined) problems.push(`${problem}\n${screen}`);
  }
  assert(problems.length === 0, problems.join("\n"));
}

async function typeUntilRight(command: Command, type: OtherTerminal, pausesMs: readonly number[]) {
  let result = await typeOnce(command, type);
  for (const pauseMs of pausesMs) {
    if (result.problem === undefined || !mayTypeAgain(command, result.code)) break;
    await sleep(pauseMs);
    result = await typeOnce(command, type);
  }
  return result;
}

async function typeOnce(command: Command, type: OtherTerminal) {
  const { code, output } = await type(command.text);
  return { code, output, problem: problemOf(command, code, output) };
}

function problemOf({ exitCode, shown }: Command, code: number, output: string): string | undefined {
  if (code !== exitCode) return `Exited with ${code} instead of ${exitCode}:`;
  const missing = firstMissingLine(shown, output);
  return missing === undefined ? undefined : `Did not print, or not in this order: ${missing}`;
}
