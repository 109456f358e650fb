/**
 * What a status and its advice say about a removal that waits.
 *
 * @module
 */
import type { FleetDeployment } from "../contracts/fleet_deployment.ts";
import type { RetainedDevices } from "../contracts/removal.ts";
import { shell } from "../lib/shell_command.ts";
import { type ConditionInput, stalled } from "./conditions.ts";
import type { Advice } from "./display/blocks.ts";
import { counted } from "./display/format.ts";
import { pendingRemoval, removalId } from "./removal.ts";

export function removalProblem({ devices, removeAt }: RetainedDevices): string {
  return `An edit left it without targets, so ${counted(devices, "device")} will remove its containers at ${removeAt}`;
}

/** `Stalled` makes Helm and Flux fail, and roll the edit back if they are set to. */
export function removalConditions(retained: RetainedDevices | undefined): ConditionInput[] {
  if (retained?.removeAt === undefined) return [];
  const choice = `revert the edit, or set spec.acknowledgedHold to ${
    removalId(retained.generation)
  } to remove them now`;
  return [stalled("RemovalPending", `${removalProblem(retained)}; ${choice}`)];
}

export function removalAdvice(deployment: FleetDeployment): Advice[] {
  const removal = pendingRemoval(deployment);
  if (removal === undefined) return [];
  const { name } = deployment.metadata;
  return [{
    code: "RemovalPending",
    problem: removalProblem(removal),
    steps: [
      `to keep them running, revert the edit, or run: ${shell`fleetctl deployment undo ${name}`}`,
      `if you meant it, remove them now: ${shell`fleetctl deployment proceed ${name}`}`,
    ],
  }];
}
