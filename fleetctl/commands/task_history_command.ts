/**
 * `fleetctl task history`: what stays of tasks that are over, also when they were deleted.
 *
 * @module
 */
import { printableJson } from "../../lib/printable.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import type { Invocation } from "../invocation.ts";
import { withProgress } from "../render/terminal.ts";
import { renderTable } from "../render/table.ts";
import { taskHistoryColumns } from "../tasks/task_history_table.ts";
import { type CommandContext, note } from "./command_context.ts";

type TaskHistoryInvocation = Extract<Invocation, { command: "task-history" }>;

/**
 * Lists records, the latest first. A name may have several: another task may have been made under it.
 *
 * @param invocation Names, and the format
 * @param context Fleet and terminal
 */
export async function taskHistoryCommand(
  { names, output }: TaskHistoryInvocation,
  { fleet, terminal }: CommandContext,
): Promise<ExitCode> {
  const { found, problem, unreadable } = await withProgress(terminal, "reading", () => fleet.taskHistory());
  if (problem !== undefined) {
    await note(terminal, problem);
    return EXIT.error;
  }
  const records = names.length === 0 ? found : found.filter(({ name }) => names.includes(name));
  if (output === "json") await terminal.out(printableJson({ items: records }));
  else if (records.length > 0) {
    await terminal.out(renderTable(taskHistoryColumns(await fleet.nowMs()), records, terminal));
  } else if (names.length === 0) await note(terminal, "no task is over yet");
  for (const key of unreadable) await note(terminal, `warning: the record ${key} cannot be read and is left out`);
  const missing = names.filter((name) => !records.some((record) => record.name === name));
  for (const name of missing) await note(terminal, `no task ${name} is over: fleetctl get task ${name}`);
  return missing.length === 0 ? EXIT.ok : EXIT.notFound;
}
