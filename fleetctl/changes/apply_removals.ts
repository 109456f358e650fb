/**
 * What `apply` says and asks before its documents take containers off devices.
 *
 * @module
 */
import { isSamePlacement } from "../../contracts/placement.ts";
import { counted } from "../../fleet/display/format.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import type { ManifestInput } from "../manifest/decode_manifest.ts";
import type { CommandContext } from "../runner.ts";
import { type DeploymentImpact, fleetImpact } from "./impact.ts";
import { byName, type FleetState, inWriteOrder, keyOf, ofKind, whyOutdated } from "./plan.ts";
import { planAll, removalText } from "./preview.ts";
import { type ChangeOptions, reviewConsequence, willAsk } from "./question.ts";
import { noteRemovals, readPlacement } from "./removals.ts";

/** @throws {FleetError} `E_NOT_CONFIRMED` if the user declines */
export async function reviewRemovals(
  inputs: readonly ManifestInput[],
  options: ChangeOptions,
  context: CommandContext,
): Promise<void> {
  const { fleet, terminal } = context;
  const placing = inputs.filter(({ kind }) => kind === "Device" || kind === "FleetDeployment");
  if (placing.length === 0) return;
  const before = await readPlacement((deployments) => concernedDevices(placing, deployments), context);
  if (before.length === 0) return;
  const after = planUntilConflict(placing, before);
  const itemized = ofKind(before, "FleetDeployment").map(({ kind, metadata: { name } }) => ({ kind, name }));
  const { deployments, removals = 0 } = fleetImpact(before, after, itemized, fleet.nowMs());
  if (removals === 0) return;
  const details = deployments.filter(({ lost }) => lost > 0).map(lossLine);
  await reviewConsequence({ action: "Apply", effect: removalText(removals), details }, options, terminal);
  if (!willAsk(options, terminal)) await noteRemovals(removals, terminal);
}

/** Undefined for all, if a deployment gets other targets. */
function concernedDevices(inputs: readonly ManifestInput[], deployments: FleetState): string[] | undefined {
  const stored = byName(ofKind(deployments, "FleetDeployment"));
  const isRetargeted = inputs.some(({ kind, name, spec }) => {
    const deployment = stored.get(name);
    return kind === "FleetDeployment" && deployment !== undefined && !isSamePlacement(deployment.spec, spec);
  });
  return isRetargeted ? undefined : inputs.filter(({ kind }) => kind === "Device").map(({ name }) => name);
}

/** `apply` writes the documents that come before an outdated one, and only then reports the conflict. */
function planUntilConflict(inputs: readonly ManifestInput[], before: FleetState): FleetState {
  const stored = new Map(before.map((resource) => [keyOf(resource), resource]));
  const ordered = inWriteOrder(inputs);
  const conflict = ordered.findIndex((input) => {
    const resource = stored.get(qualifiedName(input.kind, input.name));
    return resource !== undefined && whyOutdated(input, resource.metadata) !== undefined;
  });
  return planAll(conflict < 0 ? ordered : ordered.slice(0, conflict), before).after;
}

function lossLine({ deployment, lost }: DeploymentImpact): string {
  return `${qualifiedName("FleetDeployment", deployment)} would leave ${counted(lost, "device")}`;
}
