/**
 * `status`, `pause`, `resume`, `proceed` and `retry`, of `fleetctl release` and `fleetctl deployment`
 *
 * @module
 */
import type { Command } from "commander";
import type { RetainedDevices } from "../../../contracts/deployments/removal.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { counted } from "../../../fleet/display/format.ts";
import { adviceDocuments } from "../../../fleet/display/blocks.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import { offlineTargetsText, progressOf, STAGED, targetCounts } from "../../../fleet/kinds/staged.ts";
import { pendingRemoval, removalId } from "../../../fleet/deployments/removal.ts";
import type { ResourceStore, StagedKind, StagedResource } from "../../../fleet/ports/resource_store.ts";
import { printable, printableJson } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import {
  type NamedResources,
  namedResources,
  outputOption,
  type OutputOptions,
  parseResourceName,
} from "../../arguments.ts";
import { effectiveStarts, predictChange, reviewChange, withSpec } from "../../changes/confirm.ts";
import { conflictError } from "../../changes/plan.ts";
import { removalText } from "../../changes/preview.ts";
import {
  addChangeOptions,
  type ChangeOptions,
  confirmChange,
  reviewConsequence,
  willAsk,
} from "../../changes/question.ts";
import { type RolloutStart, startLines, whyStopped } from "../../changes/rollout_preview.ts";
import { changeFields, retryOnConflict } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { indentLines, renderDescription } from "../../render/description.ts";
import { yamlStream } from "../../render/output.ts";
import { note, say } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { addRolloutHistory } from "../history_commands.ts";
import { reportNotFound } from "../listing.ts";
import { addUndo } from "./undo.ts";

/**
 * The spec field that `pause`, `resume` and `retry` each set. Writing only that field preserves any fields that a newer
 * version of Harmony Fleet has added.
 */
const CHANGES = {
  pause: { verb: "Pause", fields: () => ({ paused: true }) },
  resume: { verb: "Resume", fields: () => ({ paused: false }) },
  retry: { verb: "Retry", fields: (resource: StagedResource) => ({ revision: revisionOf(resource) + 1 }) },
};

const REMOVAL_HELP = `
If a removal is pending after an edit of the targets, the command removes the containers now instead of after an hour.`;

export type RolloutChange = keyof typeof CHANGES;

interface Named {
  readonly kind: StagedKind;
  readonly name: string;
}

export function addRolloutCommands(parent: Command, kind: StagedKind, runner: CommandRunner): void {
  const { attemptNoun, contentNoun, exampleName, noun } = STAGED[kind];
  const example = (verb: string) => `  fleetctl ${noun} ${verb} ${exampleName}`;
  const addNamedCommand = (command: string) =>
    parent.command(command).argument("<name>", `${noun} name`, (name) => parseResourceName(parent, kind, name));
  const descriptions = {
    pause: `stop the rollout; ${attemptNoun}s that have started still finish`,
    resume: `continue a paused ${noun}`,
    retry: "restart the rollout from its first wave, so that failed devices try again",
  };
  for (const change of ["pause", "resume", "retry"] as const) {
    addChangeOptions(parent.command(change)).description(descriptions[change])
      .argument("<names...>", `${noun} names`)
      .addHelpText("after", `\nExamples:\n${example(change)} --dry-run  show the effect on devices\n${example(change)}`)
      .action((given: string[], options: ChangeOptions) =>
        runner.runConnected(changeRolloutCommand, {
          ...options,
          names: namedResources(parent, noun, given).names,
          kind,
          change,
        })
      );
  }
  const statusHelp = `
Exits with 0 if every awaited target runs the ${contentNoun}, ${EXIT.blocked} if the ${noun} needs attention, and ${EXIT.unfinished} while
it is rolling out. To wait for the result, use 'fleetctl wait'.

Examples:
${example("status")}`;
  addNamedCommand("status").description(`show a ${noun}'s progress; the exit code says whether it is done`)
    .addOption(outputOption(["table", "json", "yaml"]))
    .addHelpText("after", statusHelp)
    .action((name: string, options: OutputOptions) => runner.runConnected(statusCommand, { ...options, kind, name }));
  const proceedHelp = `
A rollout holds itself when a canary fails, or when too many devices fail or go offline. This command
makes the rollout ignore the failures so far and continue. New failures hold the rollout again.
The command does not retry failed devices, and does not end a pause.${kind === "FleetDeployment" ? REMOVAL_HELP : ""}

Examples:
${example("proceed")} --dry-run  show the hold that you would override
${example("proceed")}`;
  const orRemoval = kind === "FleetDeployment" ? ", or confirm the removal of its containers" : "";
  addChangeOptions(addNamedCommand("proceed"))
    .description(`continue a held ${noun} despite its failures${orRemoval}`)
    .addHelpText("after", proceedHelp)
    .action((name: string, options: ChangeOptions) => runner.runConnected(proceedCommand, { ...options, kind, name }));
  addUndo(addNamedCommand("undo"), kind, runner);
  addRolloutHistory(parent, kind, runner);
}

function revisionOf({ spec }: StagedResource): number {
  return spec.revision ?? 1;
}

export async function changeRolloutCommand(
  options: ChangeOptions & NamedResources<StagedKind> & { readonly change: RolloutChange },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const { change, kind, names, dryRun } = options;
  const { verb, fields } = CHANGES[change];
  const edit = (resource: StagedResource) => withSpec(resource, fields(resource));
  let impact = await reviewChange(verb, { ...options, neverRemoves: true }, edit, context);
  // `retry` prints which devices will try again, so it needs the predicted impact even if no preview was shown.
  if (change === "retry") impact ??= await predictChange(options, edit, context);
  const starts = impact === undefined ? [] : effectiveStarts(impact);
  let exitCode: ExitCode = EXIT.ok;
  for (const name of new Set(names)) {
    if (dryRun) {
      if (await store.get(kind, name) === null) exitCode = await reportNotFound(kind, name, context);
      continue;
    }
    const result = await changeRollout(store, kind, name, change);
    if (result === null) exitCode = await reportNotFound(kind, name, context);
    else {
      await terminal.out(`${qualifiedName(kind, name)} ${resultText(change, result)}\n`);
      const start = starts.find((one) => one.kind === kind && one.name === name);
      for (const text of consequences(change, result, start)) await note(terminal, text);
    }
  }
  return exitCode;
}

interface Outcome {
  readonly resource: StagedResource;
  readonly changed: boolean;
}

/** Pauses, resumes or retries a rollout. Returns null if the resource does not exist. */
export function changeRollout(
  store: ResourceStore,
  kind: StagedKind,
  name: string,
  change: RolloutChange,
): Promise<Outcome | null> {
  let first: StagedResource | undefined;
  return changeFields(change, store, kind, name, (stored) => {
    first ??= stored;
    // This callback runs again after a write conflict. If `spec.revision` has risen since the first run, somebody has
    // just retried the rollout. Raising it again would make the failed devices try twice.
    const isDone = change === "retry"
      ? revisionOf(stored) > revisionOf(first)
      : (stored.spec.paused ?? false) === (change === "pause");
    return isDone ? null : CHANGES[change].fields(stored);
  });
}

function resultText(change: RolloutChange, { changed, resource }: Outcome): string {
  if (change === "pause") return changed ? "paused" : "unchanged (already paused)";
  if (change === "resume") return changed ? "resumed" : "unchanged (not paused)";
  const revision = revisionOf(resource);
  return changed
    ? `retried (revision ${revision - 1} -> ${revision})`
    : `unchanged (someone else just raised its revision to ${revision})`;
}

function consequences(
  change: RolloutChange,
  { changed, resource }: Outcome,
  start: RolloutStart | undefined,
): string[] {
  const { kind, metadata: { name }, status } = resource;
  const { attemptNoun, noun } = STAGED[kind];
  const isHeld = status?.rollout?.hold !== undefined;
  if (change === "resume" && isHeld) {
    return [`the ${noun} is held, which resume does not change; see: ${shell`fleetctl ${noun} status ${name}`}`];
  }
  if (!changed || change === "resume") return [];
  if (change === "retry") return start === undefined ? [] : retryConsequences(resource, start);
  const { running } = targetCounts(resource);
  return running === 0 ? [] : [`${counted(running, `running ${attemptNoun}`)} will finish; no new ones will start`];
}

function retryConsequences(resource: StagedResource, start: RolloutStart): string[] {
  const stopped = whyStopped(start);
  if (stopped !== undefined) return [`nothing will start: ${stopped}`];
  const lines = startLines([start], (text) => text, qualifiedName(start.kind, start.name));
  return [retrySummary(resource, start), ...lines];
}

function retrySummary(resource: StagedResource, { hold }: RolloutStart): string {
  if (hold !== undefined) return `the waves start over, but it is held, because ${hold.message}`;
  if (resource.status?.rollout?.hold !== undefined) {
    return "the hold ends, the canaries are chosen again, and the waves start over";
  }
  // `failed` alone can miss failures: the status counts a failed device as `waiting` while it is due to get a new
  // secret.
  const { failed, waiting } = targetCounts(resource);
  if (failed + waiting > 0) return "the waves start over, and each failed device tries again in its wave";
  // A crash counts against the rollout even after the device has recovered, so no device need be failing now.
  if (resource.status?.rollout?.dying) return "the waves start over, and earlier crashes no longer count";
  return "it has not failed on any device, so there is nothing to retry";
}

async function statusCommand(
  { kind, name, output }: OutputOptions & Named,
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal } = context;
  const resource = await fleet.store.get(kind, name);
  if (resource === null) return await reportNotFound(kind, name, context);
  const { description, progress, resume } = await progressOf(resource, fleet);
  const document = { ...description.data, advice: adviceDocuments(description.advice) };
  if (output === "table") await terminal.out(renderDescription(description, terminal));
  else await terminal.out(output === "json" ? printableJson(document) : yamlStream([document]));
  const left = offlineTargetsText(resource);
  if (left !== undefined && resume === undefined) {
    await note(terminal, `${qualifiedName(kind, name)} has ${left}`);
    return EXIT.ok;
  }
  return { done: EXIT.ok, blocked: EXIT.blocked, unfinished: EXIT.unfinished }[progress];
}

async function proceedCommand(
  options: ChangeOptions & Named,
  context: CommandContext,
): Promise<ExitCode> {
  const { dryRun, kind, name } = options;
  const { fleet: { store }, terminal } = context;
  const report = (text: string, lines: readonly string[] = []) =>
    say(terminal, `${qualifiedName(kind, name)} ${text}\n${indentLines(lines)}`).then(() => EXIT.ok);
  const seen = await store.get(kind, name);
  if (seen === null) return await reportNotFound(kind, name, context);
  const resume = shell`fleetctl ${STAGED[kind].noun} resume ${name}`;
  const paused = seen.spec.paused ? `; it is paused until you run: ${resume}` : "";
  const removal = seen.kind === "FleetDeployment" ? pendingRemoval(seen) : undefined;
  if (removal !== undefined) return await proceedWithRemoval(seen, removal, options, context);
  const hold = seen.status?.rollout?.hold;
  if (hold === undefined) return await report(`unchanged (not held)${paused}`);
  const fields = { acknowledgedHold: hold.id };
  const { waiting } = targetCounts(seen);
  const whom = waiting === 0 ? "with no device waiting" : `to ${counted(waiting, "waiting device")}`;
  const effect = `${whom}, although ${printable(hold.message)}`;
  if (dryRun || willAsk(options, terminal)) {
    const { rollouts } = await predictChange({ kind, names: [name] }, (one) => withSpec(one, fields), context);
    const lines = startLines(rollouts, terminal.paint, qualifiedName(kind, name));
    if (dryRun) return await report(`(dry run) would proceed ${effect}`, lines);
    await confirmChange(`Proceed ${effect}?`, lines, terminal);
  }
  return await retryOnConflict(
    "proceed with",
    store,
    kind,
    name,
    async (stored, tryWrite): Promise<ExitCode | "retry"> => {
      if (stored === null) return await reportNotFound(kind, name, context);
      if (stored.spec.acknowledgedHold !== hold.id) {
        if (stored.status?.rollout?.hold?.id !== hold.id) {
          throw conflictError("proceed with", kind, name, "its hold has changed");
        }
        const written = await tryWrite(() => store.changeSpec(kind, name, fields, stored.metadata.resourceVersion));
        if (written === "unknown" || !written.ok) return "retry";
      }
      return await report(`proceeds ${effect}${paused}`);
    },
  );
}

/**
 * Confirms a deployment's pending removal, so that devices remove its containers now.
 *
 * @throws {FleetError} `E_CONFLICT` if the spec has been edited since the operator counted the devices that would lose
 * containers
 */
async function proceedWithRemoval(
  { kind, metadata: { name } }: StagedResource,
  { devices, generation }: RetainedDevices,
  options: ChangeOptions,
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const [subject, effect] = [qualifiedName(kind, name), removalText(devices)];
  await reviewConsequence({ action: `Proceed with ${subject}`, effect }, options, terminal);
  if (options.dryRun) return EXIT.ok;
  const acknowledgedHold = removalId(generation);
  const result = await changeFields("proceed with", store, kind, name, ({ metadata, spec }) => {
    if (spec.acknowledgedHold === acknowledgedHold) return null;
    if (resourceIdentity(metadata).generation === generation) return { acknowledgedHold };
    throw conflictError("proceed with", kind, name, "it has just been edited");
  });
  if (result === null) return await reportNotFound(kind, name, context);
  await terminal.out(`${subject} proceeds to ${effect}\n`);
  return EXIT.ok;
}
