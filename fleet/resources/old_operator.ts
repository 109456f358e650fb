/**
 * Warns when the running operator program is too old for a feature. Old versions cannot decode reboot tasks, and they
 * ignore change windows and newer fields of a container. A resource's status does not show why, so the check reads the
 * list of features that the operator publishes.
 *
 * @module
 */
import { CHECKOUT_ENTRY_SCHEMA, entrySchemaOf } from "../../contracts/deployments/entry_schema.ts";
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { CHANGE_WINDOW_V1, ENTRY_SCHEMA_V6 } from "../../contracts/resources/operator_info.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { REBOOT_V1 } from "../../contracts/updater/reboot.ts";
import type { TaskRunSpec } from "../../contracts/tasks/task_run.ts";
import type { Advice } from "../display/blocks.ts";
import type { FleetAccess } from "../ports/fleet_access.ts";
import type { ResourceOf } from "../ports/resource_store.ts";

type Operator = Pick<FleetAccess, "operatorInfo">;

/** The features that the operator supports. Undefined if it has no readable record; version 0.1.0 writes none. */
export type Capabilities = readonly string[] | undefined;

export const TOO_OLD_FOR_REBOOTS = "fleet-operator is too old for reboots, and starts none";
const TOO_OLD_FOR_WINDOWS = "fleet-operator is too old for change windows, and changes devices at any hour";
const TOO_OLD_FOR_FIELDS = "fleet-operator is too old for init and checkout, and sends containers without them";
export const UPGRADE_OPERATOR = "upgrade fleet-operator, and on Kubernetes its CRDs";

export async function operatorCapabilities(fleet: Operator): Promise<Capabilities> {
  const info = await fleet.operatorInfo();
  return info.kind === "value" ? info.value.capabilities ?? [] : undefined;
}

/** Whether the operator supports a feature. Undefined if its capabilities are unknown. */
export async function hasOperatorCapability(fleet: Operator, capability: string): Promise<boolean | undefined> {
  return (await operatorCapabilities(fleet))?.includes(capability);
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

/** Whether a resource is an unfinished reboot task, or a schedule of reboots, that the operator is too old to decode. */
export function isUndecodableReboot(resource: ResourceOf[ResourceKind], capabilities: Capabilities): boolean {
  if (!lacks(capabilities, REBOOT_V1)) return false;
  if (resource.kind === "TaskSchedule") return resource.spec.template.rebootV1 !== undefined;
  // The status cannot tell: an old operator may refuse the spec, ignore it, or leave what a newer one has written.
  return resource.kind === "TaskRun" && resource.spec.rebootV1 !== undefined &&
    resource.status?.completedAt === undefined;
}

/** Lists the features of a resource that the operator is too old for, each as a sentence that gives the consequence. */
export function oldOperatorProblems(resource: ResourceOf[ResourceKind], capabilities: Capabilities): string[] {
  if (isUndecodableReboot(resource, capabilities)) return [TOO_OLD_FOR_REBOOTS];
  if (resource.kind !== "FleetDeployment") return [];
  const { podmanV0, window } = resource.spec;
  const problems: string[] = [];
  if (lacks(capabilities, CHANGE_WINDOW_V1) && window !== undefined) problems.push(TOO_OLD_FOR_WINDOWS);
  if (lacks(capabilities, ENTRY_SCHEMA_V6) && entrySchemaOf(podmanV0) >= CHECKOUT_ENTRY_SCHEMA) {
    problems.push(TOO_OLD_FOR_FIELDS);
  }
  return problems;
}

/** Returns the advice to upgrade the operator, for each feature of the resource that it is too old for. */
export async function oldOperatorAdvice(resource: ResourceOf[ResourceKind], fleet: Operator): Promise<Advice[]> {
  const problems = oldOperatorProblems(resource, await operatorCapabilities(fleet));
  return problems.map((problem) => ({ code: "NotAccepted", problem, steps: [UPGRADE_OPERATOR] }));
}

function lacks(capabilities: Capabilities, capability: string): boolean {
  return capabilities !== undefined && !capabilities.includes(capability);
}
