/**
 * Defines `--dry-run` and `--yes`, and asks for confirmation on behalf of all commands. Without a terminal, a command
 * goes ahead unasked so that scripts keep working, unless it calls {@link requireConfirmation}.
 *
 * @module
 */
import type { Command } from "commander";
import { FleetError } from "../../contracts/core/errors.ts";
import { inputError } from "../../lib/program.ts";
import { indentLines } from "../render/description.ts";
import { say, sayAside, type Terminal } from "../render/terminal.ts";

export interface ChangeOptions {
  readonly dryRun?: boolean;
  readonly yes?: boolean;
}

export function addChangeOptions(command: Command): Command {
  return addYesOption(command.option("--dry-run", "show the effect on devices, but change nothing"));
}

export function addYesOption(command: Command): Command {
  return command.option("--yes", "do not ask for confirmation");
}

export function willAsk({ dryRun, yes }: ChangeOptions, terminal: Terminal): boolean {
  return !dryRun && !yes && terminal.canAsk;
}

/**
 * Refuses a risky command if there is no way to confirm it. By default, commands run unconfirmed without a terminal.
 *
 * @param action Completes "Cannot …"
 * @param why What makes the command look like a mistake
 * @throws {FleetError} `E_USAGE` if there is neither `--yes` nor a terminal to ask on
 */
export function requireConfirmation(
  action: string,
  why: string,
  { dryRun, yes }: ChangeOptions,
  terminal: Terminal,
): void {
  if (dryRun || yes || terminal.canAsk) return;
  throw inputError(`Cannot ${action}: ${why}; confirm on a terminal, or pass --yes`);
}

/** Asks a yes-or-no question that the user may decline without ending the command. */
export async function askYesOrNo(question: string, terminal: Terminal): Promise<boolean> {
  return await terminal.confirm(question) === true;
}

/**
 * Prints the details of a change, and asks the user to confirm it.
 *
 * @param declined The message if the user declines
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines
 */
export async function confirmChange(
  question: string,
  details: readonly string[],
  terminal: Terminal,
  declined = "Nothing was changed",
): Promise<void> {
  if (details.length > 0) await sayAside(terminal, indentLines(details));
  if (await terminal.confirm(question) === false) throw new FleetError(declined, { code: "E_NOT_CONFIRMED" });
}

export interface Consequence {
  /** What the user is asked to confirm, such as `Revoke token/3fa85f64`. */
  readonly action: string;
  /** What the command would do, worded to follow "This would …". */
  readonly effect: string;
  readonly details?: readonly string[];
}

/**
 * Asks the user to confirm what a command would do. In a dry run, it prints the same description without asking.
 *
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines
 */
export async function reviewConsequence(
  { action, details = [], effect }: Consequence,
  options: ChangeOptions,
  terminal: Terminal,
): Promise<void> {
  if (options.dryRun) await say(terminal, `${action} (dry run): this would ${effect}\n${indentLines(details)}`);
  if (willAsk(options, terminal)) await confirmChange(`${action}? This would ${effect}.`, details, terminal);
}
