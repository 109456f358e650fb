/**
 * Predicts what a command does to running devices, and asks before it does.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { counted, partialList } from "../../fleet/display/format.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import type { MalformedChange, ResourceOf, StagedResource } from "../../fleet/ports/resource_store.ts";
import { inputError } from "../../lib/program.ts";
import type { NamedResources, OutputOptions } from "../arguments.ts";
import { FLEETCTL_PROBLEMS_MAX } from "../manifest/read_manifest.ts";
import { note, say, type Terminal, withProgress } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { changeEffects } from "./effects.ts";
import { isIdleChange } from "./idle_labels.ts";
import { type FleetImpact, fleetImpact, GROUPS_FROM } from "./impact.ts";
import { changeResources, type FleetState, withGeneration } from "./plan.ts";
import { impactText } from "./preview.ts";
import { type ChangeOptions, confirmChange, reviewConsequence, willAsk } from "./question.ts";
import { noteRemovals, predictLosses, readSkippedDeployments } from "./removals.ts";
import { type RolloutStart, startLines } from "./rollout_preview.ts";
import { readRolloutSources } from "./rollout_targets.ts";
import { earlyFailure, renderTaskPreview, type TaskImpact } from "./task_preview.ts";
import { warnOfVolumeExchanges } from "./volume_exchanges.ts";

export function readFleet(
  kinds: readonly ResourceKind[],
  { fleet, terminal }: CommandContext,
  onSkipped?: (change: MalformedChange) => void,
): Promise<FleetState> {
  return withProgress(terminal, "reading the fleet", async () => {
    const lists = [];
    for (const kind of kinds) lists.push(await fleet.store.list(kind, onSkipped));
    return lists.flat();
  });
}

interface ReviewOptions extends ChangeOptions {
  readonly neverRemoves?: true;
  /** What the command does to the resources themselves, worded to follow "This would …". */
  readonly directEffect?: string | undefined;
  /** Whether to ask for confirmation even if no device is affected. */
  readonly alwaysAsks?: boolean;
}

/**
 * Prints a change's effect for a dry run. Otherwise asks for confirmation if it affects running devices, but only on a
 * terminal, so that scripts keep working. Scripts are still told how many devices lose containers.
 *
 * @param change Returns a named resource as it would be afterwards, or null if it would be gone
 * @returns the effect, if it had to be predicted
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines
 */
export async function reviewChange<K extends ResourceKind>(
  verb: string,
  options: NamedResources<K> & ReviewOptions,
  change: (resource: ResourceOf[K]) => ResourceOf[K] | null,
  context: CommandContext,
): Promise<FleetImpact | undefined> {
  const { terminal } = context;
  const { alwaysAsks, directEffect, dryRun, kind, names, neverRemoves } = options;
  if (!dryRun && !willAsk(options, terminal)) {
    if (neverRemoves) return undefined;
    const losses = await predictLosses(options, change, context);
    await warnOfVolumeExchanges(losses, terminal);
    await noteRemovals(losses.removals ?? 0, terminal);
    return undefined;
  }
  await warnOfGroupSource(context);
  const impact = await predictChange({ kind, names }, change, context);
  await warnOfVolumeExchanges(impact, terminal);
  const named = new Set(names);
  const shown = [...named].slice(0, FLEETCTL_PROBLEMS_MAX).map((name) => qualifiedName(kind, name));
  const action = `${verb} ${partialList(shown, named.size)}`;
  const lines = startLines(effectiveStarts(impact), terminal.paint, named.size === 1 ? shown[0] : undefined);
  if (dryRun || alwaysAsks || hasEffect(impact)) {
    const effect = directEffect === undefined ? impactText(impact) : `${directEffect}, and ${impactText(impact)}`;
    await reviewConsequence({ action, effect, details: lines }, options, terminal);
  }
  return impact;
}

function hasEffect({ newAttempts, workloadsChanged }: FleetImpact): boolean {
  return newAttempts > 0 || workloadsChanged > 0;
}

/**
 * Returns how each rollout is predicted to start, for display. If no agent or container would change, two counts are
 * set to 0: `returning` (devices that go back to a version that worked for them) and `offline`. For example, a retry is
 * sent to healthy devices too, but does nothing there.
 */
export function effectiveStarts(impact: FleetImpact): readonly RolloutStart[] {
  return hasEffect(impact) ? impact.rollouts : impact.rollouts.map((start) => ({ ...start, returning: 0, offline: 0 }));
}

/**
 * Reads the fleet, and predicts how a change to the named resources affects devices.
 *
 * @param change Returns a named resource as it would be afterwards, or null if it would be gone
 */
export async function predictChange<K extends ResourceKind>(
  { kind, names }: NamedResources<K>,
  change: (resource: ResourceOf[K]) => ResourceOf[K] | null,
  context: CommandContext,
): Promise<FleetImpact> {
  const { fleet } = context;
  const staged = await readFleet(["AgentRelease", "FleetDeployment"], context);
  // A resource that the listing has skipped might notice the change.
  const isIdle = !context.malformed?.size && await isIdleChange({ kind, names }, change, staged, fleet.store);
  // A change that nothing notices has the same impact on any fleet, even an empty one.
  const before = isIdle ? [] : [
    ...await readFleet(["Device"], context),
    ...staged,
    ...await readSkippedDeployments(context),
  ];
  const after = changeResources(before, { kind, names }, change);
  context.onForecast?.({ effects: changeEffects(before, after, fleet.nowMs()) });
  return fleetImpact(before, after, [], fleet.nowMs(), await readRolloutSources(fleet, { before, after }));
}

/** Returns a copy of a resource with these spec fields set, and with the generation that the store would give it. */
export function withSpec<R extends StagedResource>(resource: R, fields: Partial<StagedResource["spec"]>): R {
  const spec = { ...resource.spec, ...fields };
  return { ...resource, metadata: withGeneration(resource, spec), spec };
}

/**
 * Warns that a prediction can be wrong if `fleet-operator` reads, or might read, device groups from a NATS bucket.
 * Predictions always use each Device's `spec.groups`. Returns whether it has warned.
 */
export async function warnOfGroupSource(
  { fleet, terminal }: Pick<CommandContext, "fleet" | "terminal">,
): Promise<boolean> {
  const info = await fleet.operatorInfo();
  if (info.kind !== "value" || info.value.groupSource === "device-spec") return false;
  const operator = info.value.groupSource === undefined ? "may read them from a bucket" : "reads them from a bucket";
  await note(terminal, `warning: this preview takes groups from ${GROUPS_FROM}, but the operator ${operator}`);
  return true;
}

/** Returns the tasks that are not expected to fail at once, and the number of their devices. */
export function reachOf(tasks: readonly TaskImpact[]) {
  const viable = tasks.filter((task) => earlyFailure(task) === undefined);
  const devices = new Set(viable.flatMap((task) => task.devices)).size;
  return { viable, devices, needsConfirmation: devices > 1 || viable.length < tasks.length };
}

/**
 * Previews new tasks and asks whether to start them, unless they would simply upgrade a single device. It does
 * nothing in a dry run.
 *
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines; `E_USAGE` if there is no terminal to ask on
 */
export async function confirmTasks(
  tasks: readonly TaskImpact[],
  { dryRun, output, yes }: ChangeOptions & OutputOptions,
  terminal: Terminal,
): Promise<void> {
  if (dryRun) return;
  for (const task of output === "table" ? tasks : []) {
    await say(terminal, `${qualifiedName("TaskRun", task.task)}\n${renderTaskPreview(task, terminal.paint)}`);
  }
  const { devices, needsConfirmation, viable } = reachOf(tasks);
  if (yes || !needsConfirmation) return;
  // Let the user start a task that is predicted to fail, because the prediction can be wrong. The prediction reads each
  // device's groups from its Device resource, but the control plane can be configured to use another source.
  const failure = tasks.every((task) => earlyFailure(task) === "NoTargets") ? "NoTargets" : "CanaryIncapable";
  const action = viable.every(({ reboot }) => reboot) ? "Reboot" : "Upgrade and reboot";
  const question = devices === 0
    ? `The task is expected to fail with ${failure}. Start it anyway?`
    : `${action} ${counted(devices, "device")}?`;
  if (terminal.canAsk) return await confirmChange(question, [], terminal, "Nothing was started");
  const task = devices === 0 ? "this task" : `a task on ${counted(devices, "device")}`;
  throw inputError(`Cannot start ${task} without confirmation: use a terminal, or pass --yes`);
}
