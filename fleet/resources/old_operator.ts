/**
 * Warns when the running operator program is too old for a feature. Old versions cannot decode reboot tasks, and they
 * ignore change windows and newer fields of a container. No resource's status shows this, so the check reads the list of
 * features that the operator publishes.
 *
 * @module
 */
import { CHECKOUT_ENTRY_SCHEMA, entrySchemaOf } from "../../contracts/deployments/entry_schema.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { CHANGE_WINDOW_V1, ENTRY_SCHEMA_V6 } from "../../contracts/resources/operator_info.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import type { TaskRun, TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import type { TaskSchedule } from "../../contracts/tasks/task_schedule.ts";
import type { Advice } from "../display/blocks.ts";
import type { FleetAccess } from "../ports/fleet_access.ts";
import { isRefusal } from "./conditions.ts";

type Operator = Pick<FleetAccess, "operatorInfo">;

export const TOO_OLD_FOR_REBOOTS = "fleet-operator is too old for reboots, and starts none";
export const UPGRADE_OPERATOR = "upgrade fleet-operator, and on Kubernetes its CRDs";

/** Whether the operator supports a feature. Undefined if it has no readable record; version 0.1.0 writes none. */
export async function hasOperatorCapability(fleet: Operator, capability: string): Promise<boolean | undefined> {
  const info = await fleet.operatorInfo();
  return info.kind === "value" ? info.value.capabilities?.includes(capability) === true : undefined;
}

/** A warning if any of these task specs is a reboot, and the operator may be too old for reboots. */
export async function rebootWarning(specs: readonly TaskRunSpec[], fleet: Operator): Promise<string | undefined> {
  if (specs.every(({ rebootV1 }) => rebootV1 === undefined)) return undefined;
  const canReboot = await hasOperatorCapability(fleet, REBOOT_V1);
  if (canReboot === undefined) {
    return `the operator's version is unknown; if the reboot does not start, ${UPGRADE_OPERATOR}`;
  }
  return canReboot ? undefined : `${TOO_OLD_FOR_REBOOTS}; ${UPGRADE_OPERATOR}`;
}

/** A warning if any of these deployment specs has a change window, and the operator may be too old for windows. */
export async function windowWarning(
  specs: readonly FleetDeploymentSpec[],
  fleet: Operator,
): Promise<string | undefined> {
  if (specs.every(({ window }) => window === undefined)) return undefined;
  const hasWindows = await hasOperatorCapability(fleet, CHANGE_WINDOW_V1);
  if (hasWindows) return undefined;
  const problem = hasWindows === undefined
    ? "the operator's version is unknown; if it is too old for change windows, it"
    : "fleet-operator is too old for change windows, so it";
  return `${problem} ignores spec.window and changes devices at any hour; ${UPGRADE_OPERATOR}`;
}

/**
 * Says why the operator might hand a workload to devices without some of its fields, and then call it ready.
 *
 * @returns undefined if it would not. `isCertain` is false if the operator's version is unknown
 */
export async function droppedFieldsProblem(
  { podmanV0 }: FleetDeploymentSpec,
  fleet: Operator,
): Promise<{ text: string; isCertain: boolean } | undefined> {
  if (entrySchemaOf(podmanV0) < CHECKOUT_ENTRY_SCHEMA) return undefined;
  const hasFields = await hasOperatorCapability(fleet, ENTRY_SCHEMA_V6);
  if (hasFields) return undefined;
  const isCertain = hasFields === false;
  const problem = isCertain
    ? "fleet-operator is too old for init and checkout, so it would run"
    : "the operator's version is unknown; if it is too old for init and checkout, it runs";
  return { text: `${problem} the containers without them; ${UPGRADE_OPERATOR}`, isCertain };
}

/**
 * Whether a resource is a reboot task, or a schedule of reboots, that no operator has decoded yet. An operator that is
 * too old for reboots either ignores such a resource, or writes a status that refuses its spec.
 */
export function isUndecodedReboot(resource: TaskRun | TaskSchedule): boolean {
  const { rebootV1 } = resource.kind === "TaskRun" ? resource.spec : resource.spec.template;
  const { metadata, status } = resource;
  if (rebootV1 === undefined) return false;
  if (status === undefined || isRefusal(status)) return true;
  return resource.kind === "TaskSchedule" && status.observedGeneration !== metadata.generation;
}

/**
 * Returns the advice to upgrade the operator, if it starts no reboot because it is too old. Callers show this
 * instead of the usual advice, which is to check that the operator is running, or to correct the spec.
 */
export async function oldOperatorAdvice(
  resource: TaskRun | TaskSchedule,
  fleet: Operator,
): Promise<Advice[] | undefined> {
  if (!isUndecodedReboot(resource) || await hasOperatorCapability(fleet, REBOOT_V1) !== false) return undefined;
  return [{ code: "NotAccepted", problem: TOO_OLD_FOR_REBOOTS, steps: [UPGRADE_OPERATOR] }];
}
