/**
 * `fleetctl label`
 *
 * @module
 */
import type { Command } from "commander";
import { FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { labels as labelsFormat } from "../../../contracts/core/formats.ts";
import type { ResourceKind } from "../../../contracts/resources/resource.ts";
import { labelPairs, type Labels } from "../../../fleet/resources/kind.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import { intermittentProblem } from "../../../fleet/liveness/intermittent.ts";
import type { ResourceOf, ResourceStore } from "../../../fleet/ports/resource_store.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import { inputError } from "../../../lib/program.ts";
import {
  decodeArgument,
  kindArgument,
  type NamedResources,
  selectedTargetOf,
  type SelectionOptions,
  selectorOption,
} from "../../arguments.ts";
import { runBatch } from "../../changes/batch.ts";
import { reviewChange } from "../../changes/confirm.ts";
import { conflictError } from "../../changes/plan.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { retryOnConflict } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { note } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { findResources, isSelected, reportNotFound } from "../listing.ts";

const HELP = `
Examples:
  fleetctl label device device-1 canary=true            add a label
  fleetctl label device device-1 site=hall --overwrite  change a label
  fleetctl label devices -l site=lab canary- --dry-run  preview removing a label from several devices

Releases, deployments and tasks select devices by label, so a new label can change what a device runs.
On a terminal, fleetctl asks before it starts upgrades or changes containers.
As in kubectl, "not labeled" means that the resource already had the labels that you asked for.`;

interface LabelFlags extends SelectionOptions, ChangeOptions {
  readonly overwrite?: boolean;
  readonly list?: boolean;
}

interface LabelOptions extends NamedResources, LabelFlags {
  /** The new value of each label. Null removes the label. */
  readonly edits: ReadonlyMap<string, string | null>;
}

type Resource = ResourceOf[ResourceKind];

export function addLabel(root: Command, runner: CommandRunner): void {
  addChangeOptions(root.command("label")).description("add, change or remove labels")
    .usage("[options] KIND [NAMES...] [LABEL=VALUE...] [LABEL-...]")
    .addArgument(kindArgument()).argument("[names...]", "resource names, then LABEL=VALUE to set or LABEL- to remove")
    .addOption(selectorOption()).option("--all", "label all resources of the kind")
    .option("--overwrite", "allow changing a label that has another value")
    .option("--list", "print the labels instead of changing them")
    .addHelpText("after", HELP)
    .action((kind: string, words: string[], flags: LabelFlags) => {
      const { names = [], edits = [] } = Object.groupBy(words, (word) => /=|-$/.test(word) ? "edits" : "names");
      const target = selectedTargetOf(root, kind, names, flags);
      if (edits.length > 0 === (flags.list === true)) root.error("give either LABEL=VALUE or LABEL-, or --list");
      return runner.runConnected(labelCommand, { ...flags, ...target, edits: parseEdits(root, target.kind, edits) });
    });
}

function parseEdits(command: Command, kind: ResourceKind, words: readonly string[]): LabelOptions["edits"] {
  const edits = new Map<string, string | null>();
  for (const word of words) {
    const [, label = word.slice(0, -1), value = null] = /^(.*?)=(.*)$/s.exec(word) ?? [];
    decodeArgument(command, () => labelsFormat({ [label]: value ?? "" }, "labels"));
    if (edits.has(label)) command.error(`label ${label} is given twice`);
    if (Object.hasOwn(KINDS[kind].forcedLabels?.("") ?? {}, label)) {
      command.error(`label ${label} is set automatically and cannot be changed`);
    }
    edits.set(label, value);
  }
  return edits;
}

async function labelCommand(options: LabelOptions, context: CommandContext): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const { kind, selector, edits, dryRun } = options;
  const { found, missing: [missing] } = await findResources(options, context);
  if (missing !== undefined) return await reportNotFound(kind, missing, context);
  const resources = found.filter((resource) => isSelected(resource, selector));
  if (resources.length === 0) throw new FleetError(`No ${KINDS[kind].singular} matches`, { code: "E_NOT_FOUND" });
  if (options.list) {
    await terminal.out(resources.map((resource) => labelLines(resource, options.names.length !== 1)).join(""));
    return EXIT.ok;
  }
  // Checks every resource before the first write, so that a refusal does not leave the fleet half labeled.
  const changing = new Set(resources.filter((resource) => applyLabelEdits(resource, options) !== resource));
  if (kind === "Device" && changing.size > 0) {
    const names = [...changing].map(({ metadata }) => metadata.name);
    await reviewChange("Label", { ...options, names }, (device) => applyLabelEdits(device, options), context);
  }
  for (const [label, value] of kind === "Device" ? edits : []) {
    const problem = value === null ? undefined : intermittentProblem([label, value]);
    if (problem !== undefined) await note(terminal, `warning: ${problem}`);
  }
  const done = [...edits.values()].every((value) => value === null) ? "unlabeled" : "labeled";
  let exitCode: ExitCode = EXIT.ok;
  await runBatch({
    what: "labeling",
    items: resources,
    onlyReads: dryRun,
    waits: () => kind !== "Device",
    run: async (resource) => dryRun || !changing.has(resource) || await write(store, resource.metadata.name, options),
    done: async (resource, exists) => {
      const { name } = resource.metadata;
      const outcome = `${changing.has(resource) ? done : "not labeled"}${dryRun ? " (dry run)" : ""}`;
      if (exists) await terminal.out(`${qualifiedName(kind, name)} ${outcome}\n`);
      else exitCode = await reportNotFound(kind, name, context);
      for (const loss of dryRun ? lostValues(resource, edits) : []) {
        await note(terminal, `${qualifiedName(kind, name)}: ${loss}`);
      }
    },
  }, context);
  return exitCode;
}

/** Describes each label whose present value the edits overwrite or remove. */
function lostValues({ metadata }: Resource, edits: LabelOptions["edits"]): string[] {
  return Object.entries(metadata.labels ?? {}).flatMap(([label, value]) => {
    const next = edits.get(label);
    return next === undefined || next === value ? [] : `${label}: ${value} -> ${next ?? "(none)"}`;
  });
}

function labelLines({ kind, metadata }: Resource, withName: boolean): string {
  const prefix = withName ? `${qualifiedName(kind, metadata.name)} ` : "";
  return labelPairs(metadata.labels).map((pair) => `${prefix}${pair}\n`).join("");
}

/**
 * Returns a resource with the label edits applied. Returns the same object if nothing changes.
 *
 * @throws {FleetError} `E_CONFLICT`, or `E_USAGE` for too many labels
 */
function applyLabelEdits(resource: Resource, { edits, overwrite }: LabelOptions): Resource {
  const { kind, metadata } = resource;
  const pairs = new Map(Object.entries(metadata.labels ?? {}));
  for (const [label, value] of edits) {
    if (value === null) pairs.delete(label);
    else if (overwrite || (pairs.get(label) ?? value) === value) pairs.set(label, value);
    else throw conflictError("label", kind, metadata.name, `it has ${label}=${pairs.get(label)}; pass --overwrite`);
  }
  try {
    const labels: Labels = labelsFormat(Object.fromEntries(pairs), "metadata.labels");
    return sameJson(labels, metadata.labels ?? {}) ? resource : { ...resource, metadata: { ...metadata, labels } };
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw inputError(`Cannot label ${qualifiedName(kind, metadata.name)}: ${error.message}`);
  }
}

/** Writes the label edits to one resource. Returns whether the resource still exists. */
function write(store: ResourceStore, name: string, options: LabelOptions): Promise<boolean> {
  return retryOnConflict("label", store, options.kind, name, async (stored, tryWrite) => {
    if (stored === null) return false;
    const { labels = {}, resourceVersion } = applyLabelEdits(stored, options).metadata;
    const written = await tryWrite(() => store.replaceLabels(options.kind, name, labels, resourceVersion));
    return written !== "unknown" && written.ok ? true : "retry";
  });
}
