/**
 * `fleetctl release history`, `deployment history` and `schedule history`
 *
 * @module
 */
import type { Command } from "commander";
import { isFleetError } from "../../contracts/core/errors.ts";
import type { RolloutHistoryRecord } from "../../contracts/history/history_records.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import type { History } from "../../fleet/ports/fleet_access.ts";
import { readRolloutsInFull, STAGED } from "../../fleet/kinds/staged.ts";
import type { StagedKind } from "../../fleet/ports/resource_store.ts";
import { changesSection, explainChanges } from "../../fleet/history/changes.ts";
import { withLabelAuthors } from "../../fleet/history/label_authors.ts";
import { contentText, isSameVersion } from "../../fleet/history/content.ts";
import { restartsSection } from "../../fleet/history/restarts.ts";
import { readRollbackTargets } from "../../fleet/history/rollback_targets.ts";
import { rolloutsSection } from "../../fleet/rollout/rollout_history.ts";
import { TICK_COLUMNS, tickOutcomes } from "../../fleet/schedules/past_ticks.ts";
import { printableJson } from "../../lib/printable.ts";
import { outputOption, type OutputOptions, parseResourceName } from "../arguments.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import { renderDescription } from "../render/description.ts";
import { renderTable } from "../render/table.ts";
import { note } from "../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../runner.ts";
import { reportNotFound, tableLayout } from "./listing.ts";

type HistoryOptions = OutputOptions & { readonly name: string };

export function addRolloutHistory(parent: Command, kind: StagedKind, runner: CommandRunner): void {
  const { exampleName, noun } = STAGED[kind];
  const help = `
Records are kept for a year if there is room, even if the ${noun} is deleted. The author of a
change is FLEETCTL_AUTHOR, or else USER, in the environment of the fleetctl that made it.

Examples:
  fleetctl ${noun} history ${exampleName}
  fleetctl ${noun} history ${exampleName} -o json  include each spec and progress curve`;
  parent.command("history").description(`show who changed a ${noun}, and how each rollout went`)
    .argument("<name>", `${noun} name`, (name) => parseResourceName(parent, kind, name))
    .addOption(outputOption(["table", "json", "wide"]))
    .addHelpText("after", help)
    .action((name: string, options: OutputOptions) =>
      runner.runConnected(rolloutHistoryCommand, { ...options, kind, name })
    );
}

export function addScheduleHistory(schedule: Command, runner: CommandRunner): void {
  schedule.command("history").description(
    "list the past year's scheduled tasks, and how each one ended or why it was skipped",
  )
    .argument("<name>", "schedule name", (name) => parseResourceName(schedule, "TaskSchedule", name))
    .addOption(outputOption(["table", "json"]))
    .addHelpText("after", "\nExamples:\n  fleetctl schedule history saturday")
    .action((name: string, options: OutputOptions) =>
      runner.runConnected(scheduleHistoryCommand, { ...options, name })
    );
}

async function rolloutHistoryCommand(
  { kind, name, output }: HistoryOptions & { readonly kind: StagedKind },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  // Read these one after the other, so that the rollouts reuse the workloads of the changes.
  const changes = await withLabelAuthors(await STAGED[kind].changes(fleet, name), fleet);
  const rollouts = await readRolloutsInFull(kind, fleet, name);
  const restarts = kind === "FleetDeployment" ? await fleet.restarts({ deployment: name }) : undefined;
  const exitCode = await checkRecords(kind, name, [changes, rollouts, ...restarts ? [restarts] : []], context);
  if (exitCode !== EXIT.ok) return exitCode;
  const data = {
    [STAGED[kind].noun]: name,
    changes: explainChanges(changes.found),
    rollouts: rollouts.found,
    ...restarts && { restarts: restarts.found },
  };
  const blocks = [
    changesSection(data.changes, fleet.nowMs()),
    rolloutsSection(data.rollouts, fleet.nowMs()),
    restartsSection(restarts?.found ?? [], fleet.nowMs()),
  ];
  if (output === "json") await terminal.out(printableJson(data));
  else await terminal.out(renderDescription({ data, blocks, advice: [] }, tableLayout(output, terminal)).trimStart());
  await noteUnrecorded(kind, name, rollouts.found, context);
  return EXIT.ok;
}

/**
 * Prints a note for each version that `undo` can still restore, although the history no longer lists it. The user has
 * no other way to find the number to pass to `undo --to`.
 */
async function noteUnrecorded(
  kind: StagedKind,
  name: string,
  records: readonly RolloutHistoryRecord[],
  { fleet, terminal }: CommandContext,
): Promise<void> {
  const resource = await fleet.store.get(kind, name).catch((error) =>
    isFleetError(error) ? null : Promise.reject(error)
  );
  if (resource === null) return;
  for (const { content, generation, isListed, version } of (await readRollbackTargets(resource, fleet)).stable) {
    if (!isListed || content === undefined || isSameVersion(content, resource.spec)) continue;
    if (records.some((record) => record.version === version)) continue;
    await note(
      terminal,
      `${contentText(content)} is no longer in the history, but 'undo --to ${generation}' goes back to it`,
    );
  }
}

async function scheduleHistoryCommand({ name, output }: HistoryOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const ticks = await fleet.ticks(name);
  const exitCode = await checkRecords("TaskSchedule", name, [ticks], context);
  if (exitCode !== EXIT.ok) return exitCode;
  const items = tickOutcomes(ticks.found, (await fleet.taskHistory()).found);
  if (output === "json") await terminal.out(printableJson({ schedule: name, items }));
  else if (items.length > 0) await terminal.out(renderTable(TICK_COLUMNS, items, terminal));
  return EXIT.ok;
}

/** Tells the user if a resource's history is unavailable, has unreadable records or is empty. Returns the exit code. */
async function checkRecords(
  kind: ResourceKind,
  name: string,
  histories: readonly History<unknown>[],
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  for (const { problem, unreadable } of histories) {
    for (const key of unreadable) await note(terminal, `warning: skipping unreadable record ${key}`);
    if (problem === undefined) continue;
    await note(terminal, problem);
    return EXIT.error;
  }
  if (histories.some(({ found }) => found.length > 0)) return EXIT.ok;
  if (await fleet.store.get(kind, name) === null) return await reportNotFound(kind, name, context);
  await note(terminal, `nothing has been recorded about ${name} in the past year`);
  return EXIT.ok;
}
