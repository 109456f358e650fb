/**
 * `fleetctl apply`
 *
 * @module
 */
import type { Command } from "commander";
import { FleetError, isFleetError } from "../../../contracts/core/errors.ts";
import { API_VERSION, RESOURCE_KINDS } from "../../../contracts/resources/resource.ts";
import { counted, joined, withDetail } from "../../../fleet/display/format.ts";
import { waitingText } from "../../../fleet/display/waiting_text.ts";
import { KINDS, qualifiedName } from "../../../fleet/kinds/registry.ts";
import { isStaged, STAGED } from "../../../fleet/kinds/staged.ts";
import type { UnreadableResource } from "../../../fleet/ports/resource_store.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import { getOrSalvage } from "../../../fleet/stores/unreadable.ts";
import { DEVICE_HOLD_MAX_S } from "../../../lib/device_hold_options.ts";
import { printable, printableJson } from "../../../lib/printable.ts";
import { collect, outputOption, type OutputOptions } from "../../arguments.ts";
import { delayedRemovals, reviewRemovals } from "../../changes/apply_removals.ts";
import { noteUnfinished, readNamed, runBatch } from "../../changes/batch.ts";
import { confirmTasks, reachOf, readFleet, warnOfGroupSource } from "../../changes/confirm.ts";
import { changeEffects, taskEffect } from "../../changes/effects.ts";
import { refuseDroppedFields } from "../../dropped_fields.ts";
import { groupsOf, misspelledGroups, misspelledLabels } from "../../changes/misspelled_groups.ts";
import {
  type ApplyResult,
  type FleetState,
  inWriteOrder,
  mustFollow,
  ofKind,
  planApply,
  whyOutdated,
} from "../../changes/plan.ts";
import { planAll, previewApply, renderPreview, whyNothingStarts } from "../../changes/preview.ts";
import { addChangeOptions, type ChangeOptions } from "../../changes/question.ts";
import { placeholderForUnreadable } from "../../changes/retention.ts";
import { readRiskyEdits, reviewRiskyEdits } from "../../changes/review_edits.ts";
import { readRolloutSources } from "../../changes/rollout_targets.ts";
import { checkSpace } from "../../changes/space.ts";
import { unsetSecretWarnings } from "../../changes/unset_secrets.ts";
import { applyInput } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import type { ManifestInput } from "../../manifest/decode_manifest.ts";
import {
  FLEETCTL_PROBLEMS_MAX,
  type PlacedProblem,
  readManifest,
  repeatedInputs,
} from "../../manifest/read_manifest.ts";
import { indentText } from "../../render/description.ts";
import { note, say, type Terminal } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner, FleetctlWorld } from "../../runner.ts";
import { warnOfVolumeExchanges } from "../../changes/volume_exchanges.ts";
import { waitForApplied } from "./apply_wait.ts";
import { takeTimeout } from "./wait.ts";
import { startingAs } from "../../../fleet/tasks/starter.ts";

const EXAMPLES = RESOURCE_KINDS.map((kind) => `apiVersion: ${API_VERSION}\nkind: ${kind}\n${KINDS[kind].example}`);

const HELP = `
Examples:
  fleetctl apply -f release.yaml --dry-run
  fleetctl apply -f shop.yaml --wait --timeout 10m
  fleetctl apply -f devices.yaml -f release.yaml
  fleetctl apply -f fleet/    all .yaml, .yml and .json files in the folder
  fleetctl get device device-1 -o yaml | sed 's/staging/production/' | fleetctl apply -f -

All documents are validated before any is applied, and devices are applied first. A document replaces the whole
spec, except that fields set by commands (such as paused or suspend) and metadata.labels keep their stored values if
omitted.

fleetctl asks for confirmation before it starts a new task, turns copied files into a checkout, or leaves a variable
without its value by moving it into or out of a secret. On a terminal, it also asks before it removes containers
from devices. Every other change takes effect immediately, so preview it with --dry-run. fleetctl refuses a deployment
that would not fit into NATS's buckets.

With --wait, --timeout and the exit codes are those of 'fleetctl wait'. It also waits for unchanged resources, and ends
with each deployment's containers, a summary for many devices, or the error of a failing device. With -o json, that
text goes to standard error. A dry run does not wait.

Example manifests:
${indentText(EXAMPLES.join("\n---\n"))}`;

type ApplyOptions = ChangeOptions & OutputOptions;
type ApplyFlags = ApplyOptions & { readonly file?: string[]; readonly wait?: boolean };

export function addApply(root: Command, runner: CommandRunner): void {
  const apply = root.command("apply").description("create or update resources from files")
    .usage("[options] -f FILE")
    .option("-f, --file <file>", "YAML or JSON file, folder, or - for standard input; required, repeatable", collect);
  addChangeOptions(apply).addOption(outputOption(["table", "json"]))
    .option("--wait", "wait until the deployments and releases are ready, and the tasks are complete")
    .addHelpText("after", HELP)
    .action(async ({ file: files = [], wait, ...options }: ApplyFlags) => {
      if (files.length === 0) apply.error("missing manifest: use -f FILE, or -f - for standard input");
      if (files.filter((file) => file === "-").length > 1) apply.error("-f - can be given only once");
      const timeoutS = wait ? takeTimeout(root) : undefined;
      // The manifests are read before connecting, so that a typo is reported without a server.
      const inputs = await runner.runInterruptibly(() => readManifests(files, runner.world));
      if (wait) await runner.runConnected(applyAndWait, { ...options, inputs, timeoutS });
      else await runner.runConnected(applyCommand, { ...options, inputs });
    });
}

/**
 * Reads and validates the manifests in these files and folders.
 *
 * @throws {FleetError} `E_MANIFEST`, after printing the problems
 */
export async function readManifests(
  names: readonly string[],
  world: Pick<FleetctlWorld, "isPage" | "listInputs" | "readInput" | "terminal">,
): Promise<ManifestInput[]> {
  const files = await Promise.all(names.map(async (name) => await world.listInputs?.(name) ?? [name]));
  const manifests = [];
  for (const file of files.flat()) {
    manifests.push(readManifest(world.isPage ? undefined : file, await world.readInput(file)));
  }
  const inputs = manifests.flatMap(({ inputs }) => inputs);
  const problems = [...manifests.flatMap(({ problems }) => problems), ...repeatedInputs(inputs)];
  if (problems.length === 0) return inputs.map(({ input }) => input);
  await world.terminal.err(renderProblems(problems));
  const message = `Cannot apply: ${counted(problems.length, "problem")}, nothing was applied`;
  throw new FleetError(message, { code: "E_MANIFEST", failureClass: "policy" });
}

export function renderProblems(problems: readonly PlacedProblem[]): string {
  const lines = problems.slice(0, FLEETCTL_PROBLEMS_MAX).map(({ file, line, document, subject, message, hint }) => {
    const place = file === undefined ? line && `line ${line}` : joined([file, line?.toString()], ":");
    const where = document && withDetail(`document ${document}`, subject);
    return [place, where, joined([message, hint], "; ")].filter(Boolean).join(": ");
  });
  if (problems.length > lines.length) lines.push(`and ${problems.length - lines.length} more`);
  return lines.map((line) => `${printable(line)}\n`).join("");
}

type ApplyRequest = ApplyOptions & { readonly inputs: readonly ManifestInput[] };

/**
 * Checks and applies documents, or previews them for a dry run.
 *
 * @throws {FleetError} `E_CONFLICT` if a document cannot be applied, and the errors of {@link confirmTasks}
 */
export async function applyCommand(request: ApplyRequest, context: CommandContext): Promise<ExitCode> {
  const storeId = context.fleet.store.id;
  if (storeId.kind === "kubernetes") requireNamespace(request.inputs, storeId.namespace);
  await refuseLongDeviceHolds(request.inputs, context);
  await refuseDroppedFields("apply", request.inputs, context);
  if (request.dryRun) await printPreview(request, context);
  else {
    const stagedKinds = new Set(request.inputs.filter(isStagedInput).map(({ kind }) => kind));
    const stored = await readFleet([...stagedKinds], context, () => {});
    const delays = await checkRollouts(request, stored, context);
    await reviewRiskyEdits(request.inputs, stored, request, context);
    const inputs = await reviewRemovals(request.inputs, request, context);
    await confirmNewTasks(request, context);
    await applyAll({ ...request, inputs }, context);
    for (const [name, why] of delays) await note(context.terminal, `${name}: ${why}`);
  }
  return EXIT.ok;
}

async function applyAndWait(
  request: ApplyRequest & { readonly timeoutS: number | undefined },
  context: CommandContext,
  signal: AbortSignal,
): Promise<ExitCode> {
  const exitCode = await applyCommand(request, context);
  if (exitCode !== EXIT.ok || request.dryRun) return exitCode;
  return await waitForApplied(request, context, signal);
}

/** Refuses a document that names another Kubernetes namespace, because it belongs to another fleet. */
function requireNamespace(inputs: readonly ManifestInput[], namespace: string): void {
  const stray = inputs.find((input) => (input.namespace ?? namespace) !== namespace);
  if (!stray) return;
  const problem = `metadata.namespace is ${stray.namespace}, but fleetctl uses ${namespace}; pass --namespace`;
  throw new FleetError(`Cannot apply ${qualifiedName(stray.kind, stray.name)}: ${problem}`, { code: "E_MANIFEST" });
}

/**
 * Rejects a Device manifest whose `spec.hold` would suspend changes to the device for too long. A `spec.hold` that the
 * stored Device already has is accepted.
 */
async function refuseLongDeviceHolds(inputs: readonly ManifestInput[], { fleet }: CommandContext): Promise<void> {
  for (const { kind, name, spec } of inputs) {
    if (kind !== "Device" || !spec.hold || Date.parse(spec.hold.until) <= fleet.nowMs() + DEVICE_HOLD_MAX_S * 1_000) {
      continue;
    }
    if (sameJson((await getOrSalvage(fleet.store, kind, name))?.spec.hold, spec.hold)) continue;
    const problem = `spec.hold.until: must be within ${DEVICE_HOLD_MAX_S / 86_400} days`;
    throw new FleetError(`Cannot apply ${qualifiedName(kind, name)}: ${problem}`, { code: "E_MANIFEST" });
  }
}

async function printPreview(request: ApplyRequest, context: CommandContext): Promise<void> {
  const { inputs, output, yes } = request;
  const { terminal } = context;
  const { impact, results, schedules, tasks } = await readPreview(inputs, context, yes);
  if (output === "json") {
    await terminal.out(printableJson({ dryRun: true, results, impact: { ...impact, tasks, schedules } }));
  } else await say(terminal, renderPreview(results, impact, terminal.paint, tasks, schedules));
  for (const result of results) await printWarnings(result, terminal);
  await warnOfVolumeExchanges(impact, terminal);
}

/**
 * Reads the fleet, and predicts the results, warnings and effects of applying these documents.
 *
 * @param yes Whether they would be applied with `--yes`
 * @throws {FleetError} `E_CONFLICT` if applying the documents would throw that error
 */
export async function readPreview(inputs: readonly ManifestInput[], context: CommandContext, yes = false) {
  const { terminal } = context;
  await warnOfGroupSource(context);
  const unreadable = new Map<string, UnreadableResource>();
  const notes: string[] = [];
  const readable = await readFleet(RESOURCE_KINDS, context, ({ name, problem, remains }) => {
    if (remains !== undefined) unreadable.set(qualifiedName(remains.kind, name), remains);
    notes.push(`warning: ${problem}`);
  });
  for (const text of notes.slice(0, FLEETCTL_PROBLEMS_MAX)) await note(terminal, text);
  // Unreadable deployments get placeholders, because devices still run their containers and a change may remove those.
  const standIns = [...unreadable.values()].filter(isDeployment).flatMap(placeholderForUnreadable);
  const before = [...readable, ...standIns];
  // A manifest that replaces an undecodable resource inherits the fields that it omits, such as the labels or `paused`.
  // Merge those fields in here, because the prediction cannot see the stored resource. It sees only a placeholder from
  // `standIns`, or treats the resource as new.
  const mended = inputs.map((input) => {
    const stored = unreadable.get(qualifiedName(input.kind, input.name));
    return stored && planApply(input, stored);
  });
  const wanted = inputs.map((input, index) => ({ ...input, ...mended[index]?.wanted }) as ManifestInput);
  const { after, impact, tasks, schedules, ...preview } = await predictApply(wanted, before, context);
  const devices = ofKind(after, "Device");
  const risks = await readRiskyEdits(wanted, readable, () => devices, context);
  const reported = risks.map((edits) => edits.flatMap(({ unsetSecret }) => unsetSecret ?? []));
  const unset = await unsetSecretWarnings(wanted, devices, context.fleet, reported);
  const groups = groupsOf(devices);
  const typos = wanted.map(({ spec }) => {
    const placed = "template" in spec ? spec.template : spec;
    if (!("allowedGroups" in placed)) return [];
    return [...misspelledGroups(placed.allowedGroups, groups), ...misspelledLabels(placed, devices)];
  });
  const delayed = delayedRemovals(wanted, before, context.fleet.nowMs());
  const results = preview.results.map((planned, index) => {
    const result = mended[index]?.result ?? planned;
    const removal = result.kind === "FleetDeployment" ? delayed.get(result.name) : undefined;
    const wait = removal === undefined ? [] : [yes ? removal.confirmedWarning : removal.warning];
    const risky = (risks[index] ?? []).map(({ warning }) => warning);
    const warnings = [result.warnings, typos[index] ?? [], wait, risky, unset[index] ?? []].flat();
    return { ...result, warnings };
  });
  const reasons = new Set(risks.flat().flatMap(({ toConfirm }) => toConfirm ?? []));
  if (reachOf(tasks).needsConfirmation) reasons.add("it starts a task");
  const undelayed = [...delayed.keys()].map((name) => qualifiedName("FleetDeployment", name));
  context.onForecast?.({
    effects: [...changeEffects(before, after, context.fleet.nowMs()), ...tasks.map(taskEffect)],
    yesNeed: reasons.size > 0 ? { reasons: [...reasons], undelayed } : undefined,
  });
  return { results, groups, impact, tasks, schedules };
}

function isDeployment(remains: UnreadableResource): remains is UnreadableResource<"FleetDeployment"> {
  return remains.kind === "FleetDeployment";
}

/**
 * Checks that the documents fit into the buckets, and predicts their effect, including that on rollouts.
 *
 * @throws {FleetError} `E_STATE` if a deployment would not fit into the buckets
 */
async function predictApply(inputs: readonly ManifestInput[], before: FleetState, context: CommandContext) {
  const { fleet } = context;
  const change = { before, after: planAll(inputs, before).after };
  await checkSpace(change, context);
  const named = inputs.filter(isStagedInput).map(({ kind, name }) => qualifiedName(kind, name));
  const sources = await readRolloutSources(fleet, change, named);
  return previewApply(inputs, before, fleet.nowMs(), sources);
}

function isStagedInput({ kind }: ManifestInput): boolean {
  return kind in STAGED;
}

/**
 * Finds the releases and deployments that will not start rolling out when applied, such as paused ones. It reads the
 * devices only if one of these resources is changed, paused or stopped.
 *
 * @param stored The stored releases and deployments, if the documents have any of that kind
 * @returns The reason for each resource, keyed by its kind and name
 * @throws {FleetError} `E_CONFLICT` in the same cases as a dry run, such as a version that is reused for another binary
 */
async function checkRollouts(
  { inputs }: ApplyRequest,
  stored: FleetState,
  context: CommandContext,
): Promise<Map<string, string>> {
  const staged = inputs.filter(isStagedInput);
  const mayBeStopped = planAll(staged, stored).after.filter(isStaged).some((resource) =>
    staged.some(({ kind, name }) => kind === resource.kind && name === resource.metadata.name) &&
    (resource.spec.paused || resource.status?.rollout?.hold ||
      resource.status?.observedGeneration !== resource.metadata.generation)
  );
  if (!mayBeStopped) return new Map();
  const devices = await readFleet(["Device"], context, () => {}).catch((error) => {
    // A CI pipeline may be allowed to apply deployments but not to read devices, so the check is then skipped. It is
    // never skipped for a release, which must be compared with the agents that devices run.
    if (isFleetError(error, "E_STORE_AUTH") && !staged.some(({ kind }) => kind === "AgentRelease")) return undefined;
    throw error;
  });
  if (devices === undefined) return new Map();
  const before = [...devices, ...stored];
  const relevant = inputs.filter((input) => input.kind === "Device" || isStagedInput(input));
  const { impact } = await predictApply(relevant, before, context);
  const delays = new Map<string, string>();
  for (const { kind, name, waitingFor } of impact.rollouts) {
    if (waitingFor) delays.set(qualifiedName(kind, name), `it waits for ${waitingText(waitingFor)}`);
  }
  for (const [name, why] of whyNothingStarts(impact)) delays.set(name, `nothing will start: ${why}`);
  // The prediction rests on the devices' statuses, which are the backup's until someone resumes.
  if (delays.size > 0 && await context.fleet.isRestoreHeld()) {
    for (const name of delays.keys()) {
      delays.set(name, "NATS was restored, so nothing starts before 'fleetctl nats resume'");
    }
  }
  return delays;
}

async function confirmNewTasks(request: ApplyRequest, context: CommandContext): Promise<void> {
  if (!request.inputs.some(({ kind }) => kind === "TaskRun")) return;
  await warnOfGroupSource(context);
  // Include the Device manifests, because their new groups and labels affect which devices the tasks target.
  const inputs = request.inputs.filter(({ kind }) => kind === "Device" || kind === "TaskRun");
  const { tasks } = previewApply(inputs, await readFleet(["Device", "TaskRun"], context), context.fleet.nowMs());
  await confirmTasks(tasks, request, context.terminal);
}

async function applyAll({ inputs, output }: ApplyRequest, context: CommandContext): Promise<void> {
  const { fleet, terminal } = context;
  const store = startingAs(context.author, fleet.store);
  const devices = await readNamed("Device", inputs.flatMap(({ kind, name }) => kind === "Device" ? name : []), context);
  const known = ({ kind, name }: ManifestInput) => kind === "Device" ? devices.get(name) : undefined;
  const mayBeRefused = (input: ManifestInput) => {
    const stored = known(input);
    return stored !== null && (stored === undefined || whyOutdated(input, stored.metadata) !== undefined);
  };
  const results = new Map<ManifestInput, ApplyResult>();
  let printed = 0;
  /** Prints new results in the order of the files. Stops at the first unapplied document, unless `isLast` is set. */
  const print = async (isLast: boolean) => {
    for (; printed < inputs.length; printed++) {
      const result = results.get(inputs[printed] as ManifestInput);
      if (result === undefined && !isLast) return;
      if (result === undefined) continue;
      if (output === "table") await terminal.out(`${qualifiedName(result.kind, result.name)} ${result.action}\n`);
      await printWarnings(result, terminal);
    }
  };
  try {
    await runBatch({
      what: "applying",
      items: inWriteOrder(inputs),
      // Device manifests can be applied in parallel. But if one could be rejected, the next waits for its result, so
      // that nothing is applied after a conflict.
      waits: (input, previous) => mustFollow(input, previous) || mayBeRefused(previous),
      run: (input) => applyInput(store, input, known(input)),
      done: (input, result) => {
        results.set(input, result);
        return print(false);
      },
    }, context);
  } finally {
    await print(true);
    const inFileOrder = inputs.flatMap((input) => results.get(input) ?? []);
    if (output === "json") await terminal.out(printableJson({ dryRun: false, results: inFileOrder }));
    if (results.size > 0 && results.size < inputs.length) {
      await noteUnfinished(`${results.size} of ${inputs.length} documents were applied`, context);
    }
  }
}

async function printWarnings({ kind, name, warnings }: ApplyResult, terminal: Terminal): Promise<void> {
  for (const warning of warnings) await note(terminal, `warning: ${qualifiedName(kind, name)}: ${warning}`);
}
