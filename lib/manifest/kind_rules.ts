/**
 * The rules that a manifest must meet, for each kind of resource. The kinds' definitions in `fleet/` extend these
 * rules.
 *
 * @module
 */
import { type AgentReleaseSpec, agentReleaseSpec, artifactProblems } from "../../contracts/releases/agent_release.ts";
import type { Decoder } from "../../contracts/core/codec.ts";
import { cronValues } from "../../contracts/tasks/cron.ts";
import { defined } from "../../contracts/core/defined.ts";
import { DEVICE_ID_LABEL, type DeviceSpec, deviceSpec } from "../../contracts/membership/device_resource.ts";
import { type FleetError, isFleetError } from "../../contracts/core/errors.ts";
import { type FleetDeploymentSpec, fleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import { deviceId, resourceName } from "../../contracts/core/formats.ts";
import type { ResourceKind } from "../../contracts/resources/resource.ts";
import { type TaskRunSpec, taskRunSpec } from "../../contracts/tasks/task_run.ts";
import { type Recurrence, type TaskScheduleSpec, taskScheduleSpec } from "../../contracts/tasks/task_schedule.ts";
import { workloadProblems } from "../../contracts/containers/workload_rules.ts";
import { packedFileProblems } from "../packed_files.ts";
import { timeZoneProblems } from "../window_times.ts";

export interface KindRules<Spec> {
  readonly name: Decoder<string>;
  readonly spec: Decoder<Spec>;
  /** Labels that are always set, whatever the writer gave. */
  readonly forcedLabels?: (name: string) => Readonly<Record<string, string>>;
  /** The current values of the spec fields that commands set. A manifest that omits such a field keeps its value. */
  readonly commandFields?: (stored: Spec | undefined) => Partial<Spec>;
  /** Rules that a new manifest must meet, although a stored resource may break them. */
  readonly specProblems?: (spec: Spec, path: string) => readonly Pick<FleetError, "field" | "message">[];
}

interface SpecOf {
  readonly Device: DeviceSpec;
  readonly AgentRelease: AgentReleaseSpec;
  readonly FleetDeployment: FleetDeploymentSpec;
  readonly TaskRun: TaskRunSpec;
  readonly TaskSchedule: TaskScheduleSpec;
}

export const KIND_RULES: { readonly [K in ResourceKind]: KindRules<SpecOf[K]> } = {
  Device: {
    // A device's name is stricter than other names, because it becomes part of NATS keys and subjects.
    name: deviceId,
    spec: deviceSpec,
    forcedLabels: (name) => ({ [DEVICE_ID_LABEL]: name }),
    commandFields: (stored) =>
      defined({
        confirmedAt: stored?.confirmedAt,
        hold: stored?.hold,
        metered: stored?.metered,
        retired: stored?.retired,
      }),
  },
  AgentRelease: {
    name: resourceName,
    spec: agentReleaseSpec,
    commandFields: (stored) =>
      defined({
        revision: stored?.revision ?? 1,
        paused: stored?.paused ?? false,
        acknowledgedHold: stored?.acknowledgedHold,
      }),
    specProblems: ({ artifacts }, path) => artifactProblems(artifacts, `${path}.artifacts`),
  },
  FleetDeployment: {
    name: resourceName,
    spec: fleetDeploymentSpec,
    // The fields that commands set have no defaults here. A resource that was stored before these fields existed thus
    // stays unchanged when its manifest is applied again.
    commandFields: (stored) =>
      defined({
        revision: stored?.revision,
        paused: stored?.paused,
        acknowledgedHold: stored?.acknowledgedHold,
        skipWindowFor: stored?.skipWindowFor,
        skipWindowForValuesBefore: stored?.skipWindowForValuesBefore,
      }),
    specProblems: ({ podmanV0, window }, path) =>
      [workloadProblems, packedFileProblems].flatMap((find) => find(podmanV0, `${path}.podmanV0`))
        .concat(timeZoneProblems(window, `${path}.window`)),
  },
  TaskRun: {
    name: resourceName,
    spec: taskRunSpec,
  },
  TaskSchedule: {
    name: resourceName,
    spec: taskScheduleSpec,
    commandFields: (stored) =>
      defined({
        suspend: stored?.suspend,
        runRequestedAt: stored?.runRequestedAt,
        acknowledgedTask: stored?.acknowledgedTask,
      }),
    specProblems: ({ schedule }, path) => scheduleProblems(schedule, `${path}.schedule`),
  },
};

function scheduleProblems(schedule: Recurrence, path: string): FleetError[] {
  try {
    cronValues(schedule, path);
    return [];
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return [error];
  }
}
