/**
 * Predicts how many devices will lose containers through a change. Even non-interactive commands run this check, so it
 * reads as few resources as possible.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import type { FleetDeployment } from "../../contracts/deployments/fleet_deployment.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { qualifiedName } from "../../fleet/kinds/registry.ts";
import type { ResourceOf } from "../../fleet/ports/resource_store.ts";
import { isUnreadable } from "../../fleet/stores/unreadable.ts";
import type { NamedResources } from "../arguments.ts";
import { note, type Terminal, withProgress } from "../render/terminal.ts";
import type { CommandContext } from "../runner.ts";
import { readNamed } from "./batch.ts";
import { type FleetImpact, fleetImpact } from "./impact.ts";
import { changeResources, type FleetState } from "./plan.ts";
import { removalText } from "./preview.ts";
import { placeholderForUnreadable } from "./retention.ts";

/**
 * Reads the deployments and the devices. Resources that the user has no permission to read are left out.
 *
 * @param deviceNames Names the devices that the change concerns, or returns undefined for all
 */
export async function readPlacement(
  deviceNames: (deployments: FleetState) => readonly string[] | undefined,
  context: CommandContext,
): Promise<FleetState> {
  const { fleet: { store }, terminal } = context;
  const deployments: FleetDeployment[] = [];
  try {
    const readable = await store.list("FleetDeployment", ({ remains }) => {
      if (remains !== undefined) deployments.push(...placeholderForUnreadable(remains));
    });
    deployments.push(...readable);
    if (deployments.length === 0) return [];
    const names = deviceNames(deployments);
    if (names === undefined) {
      return [
        ...deployments,
        ...await withProgress(terminal, "reading the fleet", () => store.list("Device", () => {})),
      ];
    }
    const named = await readNamed("Device", names, context);
    return [...deployments, ...named.values().flatMap((one) => one === null || isUnreadable(one) ? [] : [one])];
  } catch (error) {
    if (isFleetError(error, "E_STORE_AUTH")) return deployments;
    throw error;
  }
}

/**
 * Returns a placeholder for each malformed deployment that the command skipped. Devices still run those deployments, so
 * they matter when predicting the effect of a change.
 */
export async function readSkippedDeployments(context: CommandContext): Promise<FleetDeployment[]> {
  const prefix = qualifiedName("FleetDeployment", "");
  const skipped = [...context.malformed?.keys() ?? []].filter((key) => key.startsWith(prefix));
  const found = await readNamed("FleetDeployment", skipped.map((key) => key.slice(prefix.length)), context);
  return [...found.values()].flatMap((one) => one !== null && isUnreadable(one) ? placeholderForUnreadable(one) : []);
}

/**
 * Predicts which containers and volumes a change takes from devices.
 *
 * @param change Returns a named resource as it would be afterwards, or null if it would be deleted
 */
export async function predictLosses<K extends ResourceKind>(
  { kind, names }: NamedResources<K>,
  change: (resource: ResourceOf[K]) => ResourceOf[K] | null,
  context: CommandContext,
): Promise<Pick<FleetImpact, "removals" | "volumeExchanges">> {
  if (kind !== "Device" && kind !== "FleetDeployment") return {};
  const before = await readPlacement(() => kind === "Device" ? names : undefined, context);
  const after = changeResources(before, { kind, names }, change);
  return fleetImpact(before, after, [], context.fleet.nowMs());
}

/** Prints how many devices will lose containers, for a user who was not asked for confirmation. */
export async function noteRemovals(devices: number, terminal: Terminal): Promise<void> {
  if (devices > 0) await note(terminal, `this will ${removalText(devices)}`);
}
