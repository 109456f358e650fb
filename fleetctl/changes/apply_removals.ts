/**
 * Warns the user, and asks for confirmation, before `fleetctl apply` removes containers from devices.
 *
 * @module
 */
import type { Device } from "../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { counted } from "../../fleet/display/format.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import { grantedGroups, isPlacedOn, isSamePlacement } from "../../fleet/resources/placement.ts";
import { addedGroups, isAccepted, pendingRemoval, removalId } from "../../fleet/deployments/removal.ts";
import { shell } from "../../lib/shell_command.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";
import { note } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { type DeploymentImpact, fleetImpact } from "./impact.ts";
import { groupsOf, misspelledGroups, misspelledLabels } from "./misspelled_groups.ts";
import { byName, type FleetState, inWriteOrder, keyOf, ofKind, whyOutdated } from "./plan.ts";
import { planAll, removalText } from "./preview.ts";
import { type ChangeOptions, reviewConsequence, willAsk } from "./question.ts";
import { noteRemovals, readPlacement } from "./removals.ts";
import { currentRemoval, predictRemoval } from "./retention.ts";
import { exchangedVolumes, warnOfVolumeExchanges } from "./volume_exchanges.ts";

/**
 * Reports the containers that the manifests would remove, and asks for confirmation on a terminal.
 *
 * @returns the manifests to apply. The operator delays some removals. If the user confirms one, the confirmation is
 * added to the manifest, so that the operator skips the delay
 * @throws {FleetError} `E_NOT_CONFIRMED` if the user declines
 */
export async function reviewRemovals(
  inputs: readonly ManifestInput[],
  options: ChangeOptions,
  context: CommandContext,
): Promise<readonly ManifestInput[]> {
  const { fleet, terminal } = context;
  const placing = inputs.filter(({ kind }) => kind === "Device" || kind === "FleetDeployment");
  if (placing.length === 0) return inputs;
  const before = await readPlacement((deployments) => concernedDevices(placing, deployments), context);
  if (before.length === 0) return inputs;
  const applied = inputsBeforeConflict(placing, before);
  const delayed = [...delayedRemovals(applied, before, fleet.nowMs()).values()];
  const itemized = ofKind(before, "FleetDeployment").map(({ kind, metadata: { name } }) => ({ kind, name }));
  const after = planAll(withConfirmations(applied, delayed), before).after;
  const impact = fleetImpact(before, after, itemized, fleet.nowMs());
  await warnOfVolumeExchanges(impact, terminal);
  const { deployments, removals = 0 } = impact;
  const losses = deployments.filter(({ lost }) => lost > 0);
  const isAsked = removals > 0 && willAsk(options, terminal);
  // Look for misspelled groups and labels only in deployments whose targets are edited or that have a pending removal.
  // The check needs the groups of all devices, and all devices have been read if there is such a deployment.
  const retargeted = byName(retargetedBy(applied, before));
  const narrowed = losses.filter(({ deployment }) => retargeted.has(deployment));
  for (const text of typoWarnings(narrowed, after)) await note(terminal, text);
  const shown = delayed.filter(({ stored }) => losses.some(({ deployment }) => deployment === stored.metadata.name));
  if (isAsked) {
    const details = losses.map((loss) =>
      lossLine(loss, retargeted.size > 0 ? loss.targets : targetsLeft(loss, before))
    );
    const when = shown.length > 0 ? " now, without the hour in which you could undo the edit" : "";
    await reviewConsequence({ action: "Apply", effect: removalText(removals) + when, details }, options, terminal);
    return withConfirmations(inputs, shown);
  }
  if (options.yes || shown.length === 0) {
    await noteRemovals(removals, terminal);
    return options.yes ? withConfirmations(inputs, delayed) : inputs;
  }
  const atOnce = countImmediateRemovals(applied, shown, before, fleet.nowMs());
  await noteRemovals(atOnce, terminal);
  if (removals > atOnce) await note(terminal, `after a delay, this will ${removalText(removals - atOnce)}`);
  for (const { stored, warning } of shown) await note(terminal, `warning: ${keyOf(stored)}: ${warning}`);
  return inputs;
}

/** Counts the devices that lose containers immediately, leaving out the removals that the operator delays. */
function countImmediateRemovals(
  inputs: readonly ManifestInput[],
  delayed: readonly DelayedRemoval[],
  before: FleetState,
  nowMs: number,
): number {
  const waiting = delayed.map(({ stored }) => keyOf(stored));
  const inForce = inputs.filter(({ kind, name }) => !waiting.includes(qualifiedName(kind, name)));
  return fleetImpact(before, planAll(inForce, before).after, [], nowMs).removals ?? 0;
}

/** A removal of a deployment's containers that the operator delays for an hour, unless the user confirms it. */
interface DelayedRemoval {
  readonly stored: FleetDeployment;
  readonly warning: string;
  /** What a dry run with `--yes` says instead of `warning`. */
  readonly confirmedWarning: string;
}

/** Predicts which container removals the operator would delay if `inputs` were applied. Keyed by deployment name. */
export function delayedRemovals(
  inputs: readonly ManifestInput[],
  before: FleetState,
  nowMs: number,
): Map<string, DelayedRemoval> {
  const delayed = new Map<string, DelayedRemoval>();
  const retargeted = retargetedBy(inputs, before);
  if (retargeted.length === 0) return delayed;
  const { after } = planAll(inputs, before);
  const [formerDevices, devices] = [ofKind(before, "Device"), ofKind(after, "Device")];
  const edited = byName(ofKind(after, "FleetDeployment"));
  for (const stored of retargeted) {
    const deployment = edited.get(stored.metadata.name) ?? stored;
    const cause = whyDelayed({ stored, deployment, formerDevices, devices }, nowMs);
    if (cause === undefined) continue;
    const confirmedWarning = `${cause}, and --yes confirms the removal: its containers go at once, without a delay`;
    delayed.set(stored.metadata.name, { stored, warning: waitText(stored, cause), confirmedWarning });
  }
  return delayed;
}

/**
 * One deployment and the fleet's devices, both before (`stored`, `formerDevices`) and after the manifests are applied.
 */
interface Edit {
  readonly stored: FleetDeployment;
  readonly deployment: FleetDeployment;
  readonly formerDevices: readonly Device[];
  readonly devices: readonly Device[];
}

function whyDelayed({ deployment, devices, formerDevices, stored }: Edit, nowMs: number): string | undefined {
  if (!isAccepted(deployment.spec)) return undefined;
  if (!devices.some((device) => isPlacedOn(deployment, device))) {
    // Check the deployment's status as well as the devices' specs. The operator can be configured to read device groups
    // from another source. The specs then do not show whether the deployment runs on any device, but the status does.
    const isRunning = Boolean(stored.status?.targets || stored.status?.retained) ||
      formerDevices.some((device) => isPlacedOn(stored, device));
    return isRunning ? "it is left without targets" : undefined;
  }
  const { placement } = currentRemoval(stored, formerDevices, nowMs);
  if (predictRemoval(deployment, devices, nowMs, placement).reason === undefined) return undefined;
  const granted = new Set(devices.flatMap(grantedGroups));
  const empty = addedGroups(deployment.spec, placement).filter((group) => !granted.has(group));
  if (empty.length === 0) return "the edit of its targets is not confirmed yet";
  return `it loses targets, and no device is in ${empty.join(" or ")}`;
}

function waitText(stored: FleetDeployment, cause: string): string {
  const undo = shell`fleetctl deployment undo ${stored.metadata.name}`;
  // If a removal is already pending, the message gives its deadline, because a further edit does not postpone it.
  const removeAt = pendingRemoval(stored)?.removeAt;
  const stay = removeAt === undefined ? "for an hour, in which" : `only until ${removeAt}, before which`;
  return `${cause}, so the removal is delayed: without --yes, its containers stay ${stay} '${undo}' keeps them`;
}

/**
 * Returns the stored copy of each deployment in `inputs` whose manifest changes which devices it targets, or whose
 * removal from some devices is already pending.
 */
function retargetedBy(inputs: readonly ManifestInput[], fleet: FleetState): FleetDeployment[] {
  const deployments = byName(ofKind(fleet, "FleetDeployment"));
  return inputs.flatMap(({ kind, name, spec }) => {
    const stored = deployments.get(name);
    if (kind !== "FleetDeployment" || stored === undefined) return [];
    return !isSamePlacement(stored.spec, spec) || pendingRemoval(stored) !== undefined ? [stored] : [];
  });
}

/** Returns the names of the devices that must be read to review the manifests, or undefined if all must be read. */
function concernedDevices(inputs: readonly ManifestInput[], deployments: FleetState): string[] | undefined {
  if (retargetedBy(inputs, deployments).length > 0 || renamesVolume(inputs, deployments)) return undefined;
  return inputs.filter(({ kind }) => kind === "Device").map(({ name }) => name);
}

function renamesVolume(inputs: readonly ManifestInput[], fleet: FleetState): boolean {
  const deployments = byName(ofKind(fleet, "FleetDeployment"));
  return inputs.some((input) => {
    const stored = deployments.get(input.name);
    if (input.kind !== "FleetDeployment" || stored === undefined) return false;
    return exchangedVolumes(new Map([[input.name, stored]]), new Map([[input.name, input]])).length > 0;
  });
}

/**
 * Returns the manifests that `apply` will write. `apply` stops with a conflict at the first manifest that is based on
 * an outdated version of its resource.
 */
function inputsBeforeConflict(inputs: readonly ManifestInput[], before: FleetState): ManifestInput[] {
  const stored = new Map(before.map((resource) => [keyOf(resource), resource]));
  const ordered = inWriteOrder(inputs);
  const conflict = ordered.findIndex((input) => {
    const resource = stored.get(qualifiedName(input.kind, input.name));
    return resource !== undefined && whyOutdated(input, resource.metadata) !== undefined;
  });
  return conflict < 0 ? ordered : ordered.slice(0, conflict);
}

/**
 * Records in the manifest of each `confirmed` deployment that the user has agreed to remove its containers. The
 * confirmation is tied to the deployment's next `metadata.generation`, so it covers only this edit.
 */
function withConfirmations(inputs: readonly ManifestInput[], confirmed: readonly DelayedRemoval[]): ManifestInput[] {
  const deployments = byName(confirmed.map(({ stored }) => stored));
  return inputs.map((input) => {
    const stored = deployments.get(input.name);
    if (input.kind !== "FleetDeployment" || stored === undefined) return input;
    const acknowledgedHold = removalId(resourceIdentity(stored.metadata).generation + 1);
    return { ...input, spec: { ...input.spec, acknowledgedHold } };
  });
}

/** Returns warnings about misspelled groups and labels, which are the usual cause of an unintended removal. */
function typoWarnings(losses: readonly DeploymentImpact[], after: FleetState): string[] {
  const devices = ofKind(after, "Device");
  const groups = groupsOf(devices);
  return ofKind(after, "FleetDeployment")
    .filter(({ metadata }) => losses.some(({ deployment }) => deployment === metadata.name))
    .flatMap((one) => {
      const typos = [...misspelledGroups(one.spec.allowedGroups, groups), ...misspelledLabels(one.spec, devices)];
      return typos.map((text) => `warning: ${keyOf(one)}: ${text}`);
    });
}

/**
 * Predicts how many devices a deployment will target after the edit. The current total comes from the deployment's
 * status, because not all devices may have been read. Undefined if there is no status.
 */
function targetsLeft({ deployment, gained, lost }: DeploymentImpact, before: FleetState): number | undefined {
  const { status } = byName(ofKind(before, "FleetDeployment")).get(deployment) ?? {};
  return status && status.targets + gained - lost;
}

function lossLine({ deployment, lost }: DeploymentImpact, targets: number | undefined): string {
  const rest = targets === 0 ? ", and target no device" : "";
  return `${qualifiedName("FleetDeployment", deployment)} would leave ${counted(lost, "device")}${rest}`;
}
