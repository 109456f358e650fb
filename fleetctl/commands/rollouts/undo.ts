/**
 * `fleetctl release undo` and `fleetctl deployment undo`
 *
 * @module
 */
import { type Command, InvalidArgumentError } from "commander";
import { FleetError } from "../../../contracts/core/errors.ts";
import type { AppliedPlacement } from "../../../contracts/deployments/removal.ts";
import type { RolloutHistoryRecord } from "../../../contracts/history/history_records.ts";
import { resourceIdentity } from "../../../contracts/resources/resource_identity.ts";
import { workloadGenerationOf } from "../../../fleet/deployments/staged_deployment.ts";
import { fieldChanges } from "../../../fleet/display/field_changes.ts";
import { counted, joined } from "../../../fleet/display/format.ts";
import { imagesOf } from "../../../fleet/display/images.ts";
import type { FleetAccess } from "../../../fleet/ports/fleet_access.ts";
import { labelPairs } from "../../../fleet/resources/kind.ts";
import { qualifiedName } from "../../../fleet/kinds/registry.ts";
import {
  contentOf,
  contentText,
  isSameVersion,
  type VersionContent,
  versionOf,
} from "../../../fleet/history/content.ts";
import { STAGED } from "../../../fleet/kinds/staged.ts";
import { readRollbackTargets, type RollbackTarget, rollbackTargetOf } from "../../../fleet/history/rollback_targets.ts";
import { readSkippedVersion } from "../../../fleet/kinds/served_versions.ts";
import type { StagedKind, StagedResource, StoreId } from "../../../fleet/ports/resource_store.ts";
import { explainChanges } from "../../../fleet/history/changes.ts";
import { isPlacedOn, isSamePlacement } from "../../../fleet/resources/placement.ts";
import { ruleOf } from "../../../fleet/deployments/removal.ts";
import { wentWell } from "../../../fleet/rollout/rollout_history.ts";
import { sameJson } from "../../../fleet/resources/same_json.ts";
import { secretText } from "../../../fleet/secrets/catalog.ts";
import { printable } from "../../../lib/printable.ts";
import { shell } from "../../../lib/shell_command.ts";
import { predictChange, readFleet, warnOfGroupSource, withSpec } from "../../changes/confirm.ts";
import { refuseDroppedFields } from "../../dropped_fields.ts";
import { conflictError, ofKind } from "../../changes/plan.ts";
import { changeLine, impactText, removalText } from "../../changes/preview.ts";
import { addChangeOptions, type ChangeOptions, confirmChange } from "../../changes/question.ts";
import { noteRemovals } from "../../changes/removals.ts";
import { hasNewerWorkload, predictRemoval } from "../../changes/retention.ts";
import { startLines } from "../../changes/rollout_preview.ts";
import { changeFields } from "../../changes/write.ts";
import { EXIT, type ExitCode } from "../../errors.ts";
import { indentLines } from "../../render/description.ts";
import { note, say, sayAside } from "../../render/terminal.ts";
import type { CommandContext, CommandRunner } from "../../runner.ts";
import { reportNotFound } from "../listing.ts";

interface UndoOptions extends ChangeOptions {
  readonly to?: number;
}

/** The labels that GitOps tools put on the resources that they apply. Argo CD 3 uses an annotation instead. */
const MANAGER_LABELS = {
  "kustomize.toolkit.fluxcd.io/name": "Flux",
  "helm.toolkit.fluxcd.io/name": "Flux",
  "argocd.argoproj.io/instance": "Argo CD",
};

const TARGETS_HELP = `
The command also restores the deployment's targets in two cases: while a removal is pending after an
edit of the targets, and while the operator does not accept the deployment's selector.`;

export function addUndo(undo: Command, kind: StagedKind, runner: CommandRunner): void {
  const { contentNoun, exampleName, noun } = STAGED[kind];
  const help = `
The command restores the last stable ${contentNoun}, and ends a pause. Targets and other settings stay as they are.
Devices that have already run that ${contentNoun} successfully roll back at once; all other devices get it in waves.
A second undo restores the stable ${contentNoun} before that.
If the command would skip a ${contentNoun} that served most online devices without becoming stable, it changes nothing,
even with --yes. It prints the two choices for --to, and exits with 2.${kind === "FleetDeployment" ? TARGETS_HELP : ""}

Examples:
  fleetctl ${noun} undo ${exampleName} --dry-run
  fleetctl ${noun} undo ${exampleName}
  fleetctl ${noun} undo ${exampleName} --to 3     the rollout with GEN 3 in 'fleetctl ${noun} history'`;
  addChangeOptions(undo).description(`roll back to the last stable ${contentNoun}`)
    .option(
      "--to <generation>",
      "roll back to this generation instead (the GEN column of the history)",
      parseGeneration,
    )
    .addHelpText("after", help)
    .action((name: string, options: UndoOptions) => runner.runConnected(undoCommand, { ...options, kind, name }));
}

function parseGeneration(text: string): number {
  if (/^[1-9]\d{0,14}$/.test(text)) return Number(text);
  throw new InvalidArgumentError("Expected a number from the GEN column of the history.");
}

async function undoCommand(
  { dryRun, kind, name, to, yes }: UndoOptions & { readonly kind: StagedKind; readonly name: string },
  context: CommandContext,
): Promise<ExitCode> {
  const { fleet, terminal, terminal: { paint } } = context;
  const subject = qualifiedName(kind, name);
  const seen = await fleet.store.get(kind, name);
  if (seen === null) return await reportNotFound(kind, name, context);
  const placement = await placementToRestore(seen, context);
  const loss = placement === undefined ? await lostTargets(seen, context) : undefined;
  if (loss !== undefined) {
    const limit = "undo restores targets only until their containers are removed";
    await note(terminal, `warning: ${subject} ${loss}, and ${limit}; apply the earlier manifest for that`);
  }
  const record = await choose(seen, { to, placement, hasLostTargets: loss !== undefined }, fleet);
  const content = record?.content ?? contentOf(seen.spec);
  const isResumed = record !== undefined && seen.spec.paused;
  const fields = { ...content, ...placement && ruleOf(placement), ...isResumed && { paused: false } };
  const wanted = withSpec(seen, fields).spec;
  if (sameJson(wanted, seen.spec)) {
    await terminal.out(`${subject} unchanged (it has ${printable(contentText(content))} already)\n`);
    return EXIT.ok;
  }
  if (record !== undefined && to === undefined) {
    const skipped = await findSkipped(seen, record, placement, context);
    if (skipped !== undefined) return await reportChoices(seen, skipped, record, context);
  }
  await refuseDroppedFields("undo", [{ kind, name, spec: fields }], context);
  await warnOfGroupSource(context);
  const impact = await predictChange({ kind, names: [name] }, (one) => withSpec(one, fields), context);
  const starts = startLines(impact.rollouts, paint, subject);
  const losses = impact.removals ? [`it would ${removalText(impact.removals)}`] : [];
  const changes = fieldChanges(seen.spec, wanted, "spec").map((change) => changeLine(change, paint));
  const preview = [...changes, ...losses, ...starts];
  const destinations = [
    placement && `the targets of generation ${placement.generation} (${targetsText(placement)})`,
    record && printable(destinationText(content, record.generation)),
  ];
  const effect = `back to ${joined(destinations, " and ")}`;
  if (dryRun) {
    // The user asked for a rollback, so there is no warning about downgrades.
    const total = `nothing was changed; this would ${impactText({ ...impact, downgrades: 0 })}`;
    await say(terminal, `${subject} (dry run) would go ${effect}\n${indentLines(preview)}${total}\n`);
  }
  const cautions = [
    ...record ? contentWarnings(seen, record, placement) : keptWorkloadWarnings(seen),
    ...managerWarnings(seen, record ? STAGED[kind].contentNoun : "spec", fleet.store.id),
  ];
  for (const text of cautions) await note(terminal, `warning: ${text}`);
  if (dryRun) return EXIT.ok;
  const isAsking = !yes && terminal.canAsk;
  if (isAsking) await confirmChange(`Take ${subject} ${effect}?`, preview, terminal);
  else await noteRemovals(impact.removals ?? 0, terminal);
  const result = await changeFields("undo", fleet.store, kind, name, (stored) => {
    if (sameJson(withSpec(stored, fields).spec, stored.spec)) return null;
    // The undo must not overwrite a fix that somebody else applied while the user was being asked to confirm.
    if (placement !== undefined && !isSamePlacement(stored.spec, seen.spec)) {
      throw conflictError("undo", kind, name, "its targets have just been changed");
    }
    if (sameJson(contentOf(stored.spec), contentOf(seen.spec))) return fields;
    throw conflictError("undo", kind, name, `it has just been changed to ${printable(contentText(stored.spec))}`);
  });
  if (result === null) return await reportNotFound(kind, name, context);
  const resumed = isResumed ? ", and is no longer paused" : "";
  await say(terminal, `${subject} goes ${effect}${resumed}\n${indentLines(isAsking ? [] : starts)}`);
  return EXIT.ok;
}

interface Choice {
  readonly generation: number;
  readonly content: VersionContent;
  readonly isGood: boolean;
}

/** Finds the newest version that has served the fleet, and that going back to `destination` would skip. */
async function findSkipped(
  resource: StagedResource,
  { content, generation }: Choice,
  placement: AppliedPlacement | undefined,
  context: CommandContext,
): Promise<RolloutHistoryRecord | undefined> {
  const retargeted = placement === undefined ? resource : withSpec(resource, ruleOf(placement));
  const destination = { generation, version: versionOf(content) };
  const readDevices = async () => ofKind(await readFleet(["Device"], context), "Device");
  const { found, problem } = await readSkippedVersion(retargeted, destination, context.fleet, readDevices);
  if (problem !== undefined) {
    const { contentNoun } = STAGED[resource.kind];
    await note(context.terminal, `warning: cannot tell whether this undo skips a ${contentNoun} in use: ${problem}`);
  }
  return found;
}

/** Refuses an undo that would skip a version that has served, and prints the command for each of the two choices. */
async function reportChoices(
  { kind, metadata: { name } }: StagedResource,
  skipped: RolloutHistoryRecord,
  destination: Choice,
  { terminal }: CommandContext,
): Promise<ExitCode> {
  const { contentNoun, noun } = STAGED[kind];
  const choiceLine = ({ content, generation }: Pick<RollbackTarget, "content" | "generation">) => {
    const where = content === undefined ? `generation ${generation}` : destinationText(content, generation);
    return `to go back to ${printable(where)}, run: ${shell`fleetctl ${noun} undo ${name} --to ${generation}`}`;
  };
  const served = `generation ${skipped.generation} ran on ${counted(skipped.current, "device")} but is not stable`;
  const risk = `an older ${contentNoun} may be unable to read its data`;
  await note(terminal, `Cannot undo ${qualifiedName(kind, name)} without --to: ${served}, and ${risk}`);
  await sayAside(terminal, indentLines([rollbackTargetOf(skipped), destination].map(choiceLine)));
  return EXIT.usage;
}

/**
 * Returns a deployment's earlier groups and selector, if an edit of them has not taken full effect yet. That is the
 * case while the operator delays the removal of containers from deselected devices, or has not accepted the selector.
 */
async function placementToRestore(resource: StagedResource, context: CommandContext) {
  if (resource.kind !== "FleetDeployment") return undefined;
  const { metadata, spec, status: { observedGeneration, placement } = {} } = resource;
  if (placement === undefined || isSamePlacement(ruleOf(placement), spec)) return undefined;
  if (observedGeneration === metadata.generation) return placement;
  // The operator has not seen the edit yet, so predict its decision. If it will remove the containers from deselected
  // devices without delay, treat the edit as already applied, and do not restore the earlier targets.
  const devices = ofKind(await readFleet(["Device"], context), "Device");
  return predictRemoval(resource, devices, context.fleet.nowMs()).reason === undefined ? undefined : placement;
}

function targetsText({ allowedGroups, matchLabels }: AppliedPlacement): string {
  const labels = joined(labelPairs(matchLabels));
  return `groups: ${allowedGroups.join(", ")}${labels === undefined ? "" : `; labels: ${labels}`}`;
}

/**
 * Returns a phrase for a warning, such as "lost 3 devices…", if a deployment has no targets or has lost some since it
 * got its current containers. The user might expect the undo to bring those devices back, which it will not do.
 */
async function lostTargets(resource: StagedResource, context: CommandContext): Promise<string | undefined> {
  if (resource.kind !== "FleetDeployment") return undefined;
  const { metadata, status } = resource;
  if (status?.targets === 0 && status.observedGeneration === metadata.generation) return "targets no device";
  const { uid } = resourceIdentity(metadata);
  const { found } = await context.fleet.deploymentChangeOutlines(metadata.name);
  // One edit can change the containers and also deselect devices. To find those devices too, start with the spec from
  // before the last edit of the containers.
  const since = workloadGenerationOf(resource) - 1;
  const earlier = found
    .filter((change) => change.uid === uid && change.generation >= since)
    .flatMap(({ generation, previous, spec }) => generation > since ? [previous, spec] : [spec])
    .filter((spec) => spec !== undefined)
    .filter((spec) => !isSamePlacement(spec, resource.spec));
  if (earlier.length === 0) return undefined;
  const lost = ofKind(await readFleet(["Device"], context), "Device")
    .filter((device) => !isPlacedOn(resource, device) && earlier.some((spec) => isPlacedOn({ spec }, device)));
  return lost.length === 0 ? undefined : `lost ${counted(lost.length, "device")} through an edit of its targets`;
}

interface Situation {
  /** The generation to roll back to, from `--to`. */
  readonly to: number | undefined;
  /** The groups and labels that the undo restores, if any. */
  readonly placement: AppliedPlacement | undefined;
  readonly hasLostTargets: boolean;
}

/**
 * Chooses the version to roll back to. Returns undefined if the undo leaves the containers as they are, and only
 * restores which devices are targeted. If an edit changed both the targets and the containers, both are undone.
 */
async function choose(
  resource: StagedResource,
  { hasLostTargets, placement, to }: Situation,
  fleet: FleetAccess,
): Promise<Choice | undefined> {
  if (to !== undefined) return await rolloutAt(to, resource, fleet);
  if (placement === undefined || resource.kind !== "FleetDeployment") {
    return await chooseLastStable(resource, hasLostTargets, fleet);
  }
  if (!hasNewerWorkload(resource)) return undefined;
  // The user edited both the targets and the containers. Go back to a stable version from before the targets changed.
  // The new containers must be undone even if they have since become stable on the remaining devices.
  const { stable } = await readRollbackTargets(resource, fleet);
  const newest = stable.find(({ generation }) => generation <= placement.generation);
  if (newest !== undefined) return { ...await withContent(newest, resource, fleet), isGood: true };
  // No version from before the edit of the targets became stable. Use the last one that was rolled out before that
  // edit.
  const { uid } = resourceIdentity(resource.metadata);
  const { found } = await fleet.deploymentRollouts(resource.metadata.name);
  const earlier = found.filter((one) => one.uid === uid && one.generation <= placement.generation);
  const [given] = await fleet.withWorkloads(earlier.slice(0, 1));
  return given?.podmanV0 && { generation: given.generation, content: { podmanV0: given.podmanV0 }, isGood: false };
}

function refusal({ kind, metadata }: StagedResource, why: string): FleetError {
  return new FleetError(`Cannot undo ${qualifiedName(kind, metadata.name)}: ${why}`, { code: "E_STATE" });
}

function historyCommand({ kind, metadata: { name } }: StagedResource): string {
  return `'${shell`fleetctl ${STAGED[kind].noun} history ${name}`}'`;
}

/**
 * Returns the last stable version as the rollback target.
 *
 * @throws {FleetError} `E_STATE` if there is no rollback target
 */
async function chooseLastStable(
  resource: StagedResource,
  hasLostTargets: boolean,
  fleet: FleetAccess,
): Promise<Choice> {
  const { kind, metadata: { name }, spec } = resource;
  const { contentNoun, noun } = STAGED[kind];
  const { lastGood, problem } = await readRollbackTargets(resource, fleet);
  if (lastGood !== undefined) return { ...await withContent(lastGood, resource, fleet), isGood: true };
  if (problem !== undefined) throw refusal(resource, `${problem}; apply the earlier manifest instead`);
  const { found } = await STAGED[kind].rollouts(fleet, name);
  if (found.some(({ version }) => version !== versionOf(spec))) {
    const advice = `choose one from ${historyCommand(resource)} with --to`;
    throw refusal(resource, `no stable ${contentNoun} is left to go back to; ${advice}`);
  }
  // The usual error below suggests deleting the deployment. Omit that advice if an edit has deselected devices. The
  // user probably ran `undo` to get the deployment back onto those devices.
  if (hasLostTargets) throw refusal(resource, `no earlier ${contentNoun} is on record`);
  const deletion = kind === "AgentRelease"
    ? "hands its devices to the next release by priority"
    : "removes its containers";
  throw refusal(
    resource,
    `no earlier ${contentNoun} is on record; '${shell`fleetctl delete ${noun} ${name}`}' ${deletion}`,
  );
}

/**
 * Finds the version that was rolled out at a generation. A resource that was deleted and created again restarts at
 * generation 1, so the current resource's rollout is preferred, and then the latest one.
 *
 * @throws {FleetError} `E_STATE` if neither the stable versions nor the history have it
 */
async function rolloutAt(generation: number, resource: StagedResource, fleet: FleetAccess): Promise<Choice> {
  const { kind, metadata } = resource;
  const { stable } = await readRollbackTargets(resource, fleet);
  const listed = stable.find((one) => one.generation === generation);
  if (listed !== undefined) return { ...await withContent(listed, resource, fleet), isGood: true };
  const { found, problem } = await STAGED[kind].rollouts(fleet, metadata.name);
  const records = await STAGED[kind].withContent(fleet, found.filter((one) => one.generation === generation));
  const record = records.find(({ uid }) => uid === resourceIdentity(metadata).uid) ?? records[0];
  if (record === undefined) {
    const missing = `it has no rollout of generation ${generation}; ${historyCommand(resource)} lists them`;
    throw refusal(resource, problem ?? missing);
  }
  return { ...await withContent(rollbackTargetOf(record), resource, fleet, stable), isGood: wentWell(record) };
}

/**
 * Looks up the containers or agent artifacts of the version to roll back to. If several specs have that version, the
 * newest is used, because a release's download URLs could have been updated after its rollout.
 */
async function withContent(
  { content: own, generation, isListed, version }: RollbackTarget,
  resource: StagedResource,
  fleet: FleetAccess,
  stable: readonly RollbackTarget[] = [],
): Promise<Omit<Choice, "isGood">> {
  const { kind, metadata: { name } } = resource;
  const isWanted = (one: VersionContent | undefined) =>
    one !== undefined && (own === undefined ? versionOf(one) === version : isSameVersion(one, own));
  if (isWanted(resource.spec)) return { generation, content: contentOf(resource.spec) };
  if (own !== undefined && (isListed || "podmanV0" in own)) return { generation, content: own };
  const changes = explainChanges((await STAGED[kind].changes(fleet, name)).found);
  const content = [
    ...changes.flatMap(({ previous, spec }) => [spec, previous]),
    ...stable.map(({ content }) => content),
    own,
  ].find(isWanted);
  if (content !== undefined) return { generation, content: contentOf(content) };
  throw refusal(resource, `the history lacks the spec of generation ${generation}; apply its manifest instead`);
}

function* contentWarnings(resource: StagedResource, record: Choice, restored?: AppliedPlacement): Iterable<string> {
  const { content } = record;
  if (resource.kind === "FleetDeployment" && resource.status?.targets === 0 && restored === undefined) {
    yield "it targets no device, and this undo does not change that; apply a manifest with the right targets";
  }
  if (resource.kind === "FleetDeployment" && resource.status?.valueChange !== undefined) {
    yield `the ${secretText(resource.status.valueChange)} has changed too, and this undo does not roll that back`;
  }
  if (!record.isGood) yield `the rollout of generation ${record.generation} did not become stable`;
  if (!record.isGood && resource.kind === "AgentRelease") {
    const retry = shell`fleetctl release retry ${resource.metadata.name}`;
    yield `devices on which it has failed may not try it again until you run: ${retry}`;
  }
  if ("artifacts" in content && content.artifacts.some(({ url }) => url.includes("?"))) {
    yield "its artifacts' URLs look signed, and may have expired; if downloads fail, apply this version with new ones";
  }
}

/** Warns if an undo restores only a deployment's targets, although its containers have been edited too. */
function* keptWorkloadWarnings(resource: StagedResource): Iterable<string> {
  if (resource.kind === "FleetDeployment" && hasNewerWorkload(resource)) {
    yield "no earlier workload is on record, so the devices get the current workload; apply the earlier manifest to avoid that";
  }
}

/**
 * Warns that a GitOps tool may overwrite the undo.
 *
 * @param contentNoun What the undo replaces
 */
function* managerWarnings(resource: StagedResource, contentNoun: string, store: StoreId): Iterable<string> {
  const { kind, metadata: { labels = {} } } = resource;
  const manager = Object.entries(MANAGER_LABELS).find(([label]) => label in labels)?.[1] ??
    labels["app.kubernetes.io/managed-by"];
  const { noun } = STAGED[kind];
  if (manager !== undefined) {
    yield `${manager} manages this ${noun}, and will put the current ${contentNoun} back; revert it in Git as well`;
  } else if (store.kind === "kubernetes") {
    yield `if this ${noun} is applied from Git, revert it there as well, or the current ${contentNoun} comes back`;
  }
}

function destinationText(content: VersionContent, generation: number): string {
  return "podmanV0" in content
    ? `the workload of generation ${generation} (${imagesOf(content.podmanV0).join(", ")})`
    : `${contentText(content)} of generation ${generation}`;
}
