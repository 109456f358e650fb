/**
 * Validation rules per resource kind. The embedded store applies them to every read and write, like a CRD's schema.
 *
 * @module
 */
import { agentReleaseSpec, agentReleaseStatus } from "../../contracts/agent_release.ts";
import type { Decoder } from "../../contracts/codec.ts";
import { DEVICE_ID_LABEL, deviceSpec, deviceStatus } from "../../contracts/device_resource.ts";
import { fleetDeploymentSpec, fleetDeploymentStatus } from "../../contracts/fleet_deployment.ts";
import { deviceId, resourceName } from "../../contracts/formats.ts";
import type { ResourceKind } from "../../contracts/resource.ts";
import { TASK_RUN_IMMUTABLE, taskRunSpec, taskRunStatus } from "../../contracts/task_run.ts";
import type { ResourceOf } from "./port.ts";

/** Labels of a resource. */
export type Labels = Readonly<Record<string, string>>;

/** The rules of one kind. */
export interface ResourceRules<K extends ResourceKind> {
  readonly name: Decoder<string>;
  readonly spec: Decoder<ResourceOf[K]["spec"]>;
  readonly status: Decoder<NonNullable<ResourceOf[K]["status"]>>;
  /** Labels that override the writer's. */
  readonly forcedLabels: (name: string) => Labels;
  /** Why the spec may not change once the resource is created; absent where it may. */
  readonly immutable?: string;
}

/** The rules of every kind. */
export const RESOURCE_RULES: { readonly [K in ResourceKind]: ResourceRules<K> } = {
  Device: {
    // The name appears in keys and subjects, so it has the stricter format.
    name: deviceId,
    spec: deviceSpec,
    status: deviceStatus,
    forcedLabels: (name) => ({ [DEVICE_ID_LABEL]: name }),
  },
  AgentRelease: {
    name: resourceName,
    spec: agentReleaseSpec,
    status: agentReleaseStatus,
    forcedLabels: () => ({}),
  },
  FleetDeployment: {
    name: resourceName,
    spec: fleetDeploymentSpec,
    status: fleetDeploymentStatus,
    forcedLabels: () => ({}),
  },
  TaskRun: {
    name: resourceName,
    spec: taskRunSpec,
    status: taskRunStatus,
    forcedLabels: () => ({}),
    immutable: TASK_RUN_IMMUTABLE.message,
  },
};
