/**
 * `fleetctl apply`.
 *
 * @module
 */
import { FleetError } from "../../contracts/errors.ts";
import { printableJson } from "../../lib/printable.ts";
import { applyInput, type ApplyResult } from "../apply/apply_inputs.ts";
import { previewApply } from "../apply/preview_apply.ts";
import { newBinaries, refuseRebuiltVersions } from "../apply/rebuilt_version.ts";
import { renderPreview, renderProblems, resultLine } from "../apply/render_apply.ts";
import { EXIT, type ExitCode } from "../errors.ts";
import type { Invocation } from "../invocation.ts";
import type { ManifestInput } from "../manifest/manifest_input.ts";
import { type PlacedInput, type PlacedProblem, readManifest, repeatedInputs } from "../manifest/read_manifest.ts";
import { withProgress } from "../render/terminal.ts";
import { resourceName } from "../render/output.ts";
import { confirmRuns } from "../tasks/confirm_runs.ts";
import { type CommandContext, note } from "./command_context.ts";

type ApplyInvocation = Extract<Invocation, { command: "apply" }>;

/** Where manifests are. */
export interface InputSource {
  /** The files that a name stands for, where it may be a folder. Default only itself */
  listInputs?(name: string): Promise<readonly string[]>;
  /** Reads a file that a person named, or the standard input for `-`, at most up to one byte over the bound. */
  readInput(file: string): Promise<Uint8Array>;
}

/**
 * Reads and checks all files. Nothing of a fleet is needed, so that a typo is told without a connection.
 *
 * @param names Names of files and folders
 * @param source Where they are
 * @throws {FleetError} `E_MANIFEST` with a line for every problem
 */
export async function readManifests(names: readonly string[], source: InputSource): Promise<PlacedInput[]> {
  const inputs: PlacedInput[] = [];
  const problems: PlacedProblem[] = [];
  const files = await Promise.all(names.map(async (name) => await source.listInputs?.(name) ?? [name]));
  for (const file of files.flat()) {
    const manifest = readManifest(file, await source.readInput(file));
    inputs.push(...manifest.inputs);
    problems.push(...manifest.problems);
  }
  problems.push(...repeatedInputs(inputs));
  if (problems.length === 0) return inputs;
  const count = problems.length === 1 ? "1 problem" : `${problems.length} problems`;
  throw new ManifestError(`Cannot apply: ${count}, nothing was applied`, renderProblems(problems));
}

/** Files that are not right. */
export class ManifestError extends FleetError {
  /** A line for every problem, with its place. */
  readonly problems: string;

  constructor(message: string, problems: string) {
    super(message, { code: "E_MANIFEST", failureClass: "policy" });
    this.problems = problems;
  }
}

/**
 * Applies documents that are right, in order.
 *
 * @param invocation How
 * @param inputs The documents
 * @param context Fleet and terminal
 * @throws {FleetError} `E_CONFLICT` when a document may not be applied; as {@link confirmRuns} before new runs
 */
export async function applyCommand(
  invocation: ApplyInvocation,
  inputs: readonly PlacedInput[],
  context: CommandContext,
): Promise<ExitCode> {
  if (invocation.dryRun) return await dryRun(invocation, inputs, context);
  const { fleet: { store }, terminal } = context;
  await refuseRebuilt(inputs.map(({ input }) => input), context);
  await confirmNewRuns(invocation, inputs, context);
  const results: ApplyResult[] = [];
  try {
    await withProgress(terminal, "applying", async (report) => {
      for (const { input } of inputs) {
        const result = await applyInput(store, input);
        results.push(result);
        report(`${results.length} of ${inputs.length} documents`);
        if (invocation.output === "table") await terminal.out(resultLine(result));
        for (const warning of result.warnings) await warn(context, result, warning);
      }
    });
  } finally {
    if (invocation.output === "json") await terminal.out(applyJson(results, false));
    if (results.length > 0 && results.length < inputs.length) {
      await note(
        terminal,
        `${results.length} of ${inputs.length} documents were applied before the error; the same ` +
          "command goes on where it stopped",
      );
    }
  }
  return EXIT.ok;
}

/** Nothing is applied where one of the releases brings other bytes under a version that is known. */
async function refuseRebuilt(inputs: readonly ManifestInput[], { fleet: { store }, terminal }: CommandContext) {
  if (!inputs.some(({ kind }) => kind === "AgentRelease")) return;
  const releases = await store.list("AgentRelease");
  const wanted = newBinaries(inputs, releases);
  if (wanted.length === 0) return;
  const devices = await withProgress(terminal, "reading the fleet", () => store.list("Device"));
  refuseRebuiltVersions(wanted, releases, devices);
}

/** Shows the runs that would be started, and asks about them, before anything is applied. */
async function confirmNewRuns(
  invocation: ApplyInvocation,
  inputs: readonly PlacedInput[],
  { fleet: { store }, terminal }: CommandContext,
): Promise<void> {
  const documents = inputs.map(({ input }) => input);
  if (!documents.some(({ kind }) => kind === "TaskRun")) return;
  const state = await withProgress(terminal, "reading the fleet", async () => ({
    devices: await store.list("Device"),
    releases: [],
    deployments: [],
    tasks: await store.list("TaskRun"),
  }));
  // Devices of the same files count with the groups and labels that they are given.
  const { tasks } = previewApply(documents.filter(({ kind }) => kind === "Device" || kind === "TaskRun"), state);
  if (tasks.length > 0) await confirmRuns(tasks, invocation, terminal);
}

async function warn({ terminal }: CommandContext, { kind, name }: ApplyResult, warning: string): Promise<void> {
  await note(terminal, `warning: ${resourceName(kind, name)}: ${warning}`);
}

async function dryRun(
  { output }: ApplyInvocation,
  inputs: readonly PlacedInput[],
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet: { store }, terminal } = context;
  const state = await withProgress(terminal, "reading the fleet", async () => ({
    devices: await store.list("Device"),
    releases: await store.list("AgentRelease"),
    deployments: await store.list("FleetDeployment"),
    tasks: await store.list("TaskRun"),
  }));
  const { results, impact, tasks } = previewApply(inputs.map(({ input }) => input), state);
  await terminal.out(
    output === "json"
      ? applyJson(results, true, { ...impact, tasks })
      : renderPreview(results, impact, terminal.paint, tasks),
  );
  for (const result of results) {
    for (const warning of result.warnings) await warn(context, result, warning);
  }
  return EXIT.ok;
}

function applyJson(results: readonly ApplyResult[], isDryRun: boolean, impact?: unknown): string {
  return printableJson({ dryRun: isDryRun, results, ...(impact === undefined ? {} : { impact }) });
}
