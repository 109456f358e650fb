/**
 * The `FleetDeployment` kind.
 *
 * @module
 */
import { workloadVersion } from "../../contracts/deployments/deployment_rollout.ts";
import {
  type DeploymentPhase,
  type DeploymentStatus,
  type FleetDeployment,
  fleetDeploymentStatus,
} from "../../contracts/deployments/fleet_deployment.ts";
import type { WorkloadContainer } from "../../contracts/containers/podman_workload.ts";
import { resourceIdentity } from "../../contracts/resources/resource_identity.ts";
import { KIND_RULES } from "../../lib/manifest/kind_rules.ts";
import { shell } from "../../lib/shell_command.ts";
import {
  type Advice,
  type Cell,
  type CellValue,
  type Column,
  type Count,
  type Field,
  numberColumn,
  optional,
  section,
  tableBlock,
  toned,
} from "../display/blocks.ts";
import { ageOf, byteSize, counted, joined, withDetail } from "../display/format.ts";
import { stateCell } from "../display/rollout_state.ts";
import { awaitedBy, isAwaited, WAITING_FOR_COLUMN, waitingText } from "../display/waiting_text.ts";
import { canaryAdvice, downloadText, windowAdvice, windowFields } from "../display/window_text.ts";
import { imagesOf } from "../display/images.ts";
import { commandStep, describeAction, rolloutAction } from "../display/suggestions.ts";
import { type DeploymentOnDevice, type FleetAccess, reportedValue } from "../ports/fleet_access.ts";
import { offersUndo } from "../history/rollback_targets.ts";
import {
  ageColumn,
  checkPlacementStep,
  conditionsSection,
  countsSection,
  type Description,
  type KindDefinition,
  LAST_ERROR_COLUMN,
  metadataFields,
  NAME_COLUMN,
  NO_STATUS_ADVICE,
  NOT_ACCEPTED_ADVICE,
  placementColumns,
  placementFields,
  placementWarnings,
} from "../resources/kind.ts";
import { migrationAdvice } from "./migration_advice.ts";
import { procBindWarnings } from "./proc_bind.ts";
import { pendingRemoval } from "./removal.ts";
import { removalAdvice } from "./removal_advice.ts";
import { isUpAfterRollback, upText } from "./rolled_back.ts";
import { valueRollbackOf } from "../secrets/advice.ts";
import { secretText, valueChangeText } from "../secrets/catalog.ts";
import { holdAdvice, pausedAdvice, type Progress, revisionWarnings, rolloutFields } from "../rollout/advice.ts";
import { hasSucceeded, rolloutState } from "../rollout/conditions.ts";
import { settingsSections } from "./container_settings.ts";

export const DEPLOYMENT_KIND: KindDefinition<FleetDeployment> = {
  ...KIND_RULES.FleetDeployment,
  status: fleetDeploymentStatus,

  example: `metadata: {name: web}
spec:
  allowedGroups: [production]
  targetSelector: {matchLabels: {site: lab}}
  podmanV0:
    containers:
      - name: app
        image: registry.example/shop/app:1.4
        ports: [{containerPort: 8080, hostPort: 8080}]`,
  applyWarnings: (spec, stored) =>
    [placementWarnings(spec), revisionWarnings("deployment", spec, stored), procBindWarnings(spec.podmanV0)].flat(),

  singular: "deployment",
  plural: "deployments",
  aliases: ["deploy", "fdeploy"],
  summary: "a set of containers, and the devices that should run them",
  emptyHint: "see 'fleetctl apply --help' for an example",
  deleteHint: "devices remove a deleted deployment's containers as soon as they are online; volumes are kept",

  columns: (nowMs) => [
    NAME_COLUMN,
    optional(3, numberColumn("GEN", ({ metadata }) => metadata.generation)),
    { title: "STATE", cell: (deployment) => stateCell(deploymentState(deployment), deployment.spec.paused) },
    { title: "READY", align: "right", cell: ({ status }) => status && `${status.ready}/${status.targets}` },
    optional(2, numberColumn("PENDING", ({ status }) => status?.pending, "busy")),
    optional(1, numberColumn("FAILED", ({ status }) => status?.failed, "bad")),
    LAST_ERROR_COLUMN,
    ageColumn(nowMs),
    WAITING_FOR_COLUMN,
  ],
  wideColumns: [
    { title: "WORKLOAD", cell: ({ spec }) => workloadVersion(spec.podmanV0) },
    numberColumn("REV", ({ spec }) => spec.revision ?? 1),
    { title: "IMAGES", cell: ({ spec }) => spec.podmanV0?.containers.map(({ image }) => image).join(",") },
    ...placementColumns(({ spec }: FleetDeployment) => spec),
  ],
  describe,
};

export function deploymentState(deployment: FleetDeployment) {
  const { failed = 0, ready = 0, waiting = 0 } = deployment.status ?? {};
  const state = rolloutState(deployment, ready, deployment.spec.paused === true && waiting > 0);
  if (state !== "New" && state !== "Placing" && pendingRemoval(deployment)) return "RemovalPending";
  if (state !== undefined && state !== "Canaries") return state;
  return failed > 0 ? "Degraded" : state ?? "Pending";
}

export function deploymentProgress(deployment: FleetDeployment): Progress {
  const state = deploymentState(deployment);
  if (state === "Ready") return "done";
  if (state === "Degraded") return awaitsDevices(deployment) ? "unfinished" : "blocked";
  return ["NotAccepted", "NoTargets", "RemovalPending", "Paused", "Held"].includes(state) ? "blocked" : "unfinished";
}

/** Whether a device's result is still awaited. `waitForOffline: false` excuses devices that are offline or on hold. */
function awaitsDevices(deployment: FleetDeployment): boolean {
  const { pending = 0 } = deployment.status ?? {};
  if (deployment.spec.waitForOffline !== false) return pending > 0;
  const away = awaitedBy(deployment).filter(({ reason }) => ["Offline", "OffAsUsual", "OnHold"].includes(reason));
  return pending > away.reduce((sum, { devices = 0 }) => sum + devices, 0);
}

const DEFAULT_SOAK = "three heartbeats";

const CONTAINER_COLUMNS: readonly Column<WorkloadContainer>[] = [
  { title: "NAME", cell: ({ name }) => name },
  { title: "IMAGE", cell: ({ image }) => image },
  { title: "PORTS", cuttable: true, cell: portsText },
  { title: "RESTART", cell: ({ restartPolicy }) => restartPolicy ?? "always" },
];

function portsText({ ports = [] }: WorkloadContainer): string | undefined {
  const mappings = ports.map(({ containerPort, hostIp, hostPort, protocol = "tcp" }) => {
    const host = hostIp === undefined ? hostPort : `${hostIp}:${hostPort}`;
    return `${host}->${containerPort}${protocol === "tcp" ? "" : `/${protocol}`}`;
  });
  return joined(mappings, ",");
}

async function describe(deployment: FleetDeployment, nowMs: number, fleet: FleetAccess): Promise<Description> {
  const { metadata, spec, status } = deployment;
  const state = deploymentState(deployment);
  const { generation, uid } = resourceIdentity(metadata);
  const fields: Field[] = [
    ...metadataFields(metadata, nowMs).toSpliced(1, 0, applicationField(deployment)),
    ["UID", metadata.uid],
    ["Generation", String(metadata.generation)],
    ["On devices", uid === metadata.uid ? undefined : `${uid}, generation ${generation}`],
    ...workloadFields(deployment),
    ["Revision", String(spec.revision ?? 1)],
    ...placementFields(spec),
    ["State", stateCell(state, spec.paused)],
    ["Waiting for", waitingText(awaitedBy(deployment))],
    ["Rolling out", status?.valueChange && secretText(status.valueChange)],
    ["Paused", spec.paused ? toned("yes", "busy") : "no"],
    ...rolloutFields(spec, status?.rollout, DEFAULT_SOAK),
    ...windowFields(deployment),
    ["Last error", toned(status?.lastError, "bad")],
  ];
  const counts: Count[] = status === undefined ? [] : [
    ["targets", status.targets],
    ["ready", status.ready, "good"],
    ["pending", status.pending, "busy"],
    ["failed", status.failed, "bad"],
    ...status.unhealthy ? [["unhealthy", status.unhealthy, "bad"] as const] : [],
  ];
  return {
    data: { deployment, state },
    blocks: [
      { fields },
      section("Containers", tableBlock(spec.podmanV0.containers, CONTAINER_COLUMNS)),
      ...settingsSections(spec.podmanV0),
      countsSection(shell`fleetctl deployment devices ${metadata.name}`, counts),
      conditionsSection(status?.conditions, nowMs),
    ],
    advice: deploymentAdvice(deployment, await offersUndo(deployment, fleet)),
  };
}

/**
 * The "Application" line of a deployment's description, which assures the user that the application is still up. It is
 * empty unless devices have rolled back a failed change and none is unhealthy.
 */
export function applicationField({ status }: FleetDeployment): Field {
  return ["Application", toned(upText(status), "good")];
}

function workloadFields({ spec: { podmanV0 } }: FleetDeployment): Field[] {
  return [["Images", imagesOf(podmanV0).join(", ")], ["Workload", workloadVersion(podmanV0)]];
}

/** Builds the short description of a deployment that `fleetctl deployment status` shows. */
export function describeDeploymentProgress(deployment: FleetDeployment, canUndo: boolean): Description {
  const { metadata, spec } = deployment;
  const state = deploymentState(deployment);
  const status = state === "New" ? undefined : deployment.status;
  const counts = status && joined([
    `${status.ready} of ${status.targets} ready`,
    `${status.pending - (status.waiting ?? 0)} changing`,
    `${status.waiting ?? 0} waiting`,
    status.failed > 0 ? `${status.failed} failed` : undefined,
  ]);
  const fields: Field[] = [
    ["Name", metadata.name],
    applicationField(deployment),
    ...workloadFields(deployment),
    ["State", stateCell(state, spec.paused)],
    ["Waiting for", waitingText(awaitedBy(deployment))],
    ["Rolling out", deployment.status?.valueChange && secretText(deployment.status.valueChange)],
    ["Devices", counts],
    ["Unhealthy", status?.unhealthy ? toned(counted(status.unhealthy, "device"), "bad") : undefined],
    ...rolloutFields(spec, status?.rollout, DEFAULT_SOAK),
    ...windowFields(deployment),
  ];
  return { data: { deployment, state }, blocks: [{ fields }], advice: deploymentAdvice(deployment, canUndo) };
}

export function deploymentAdvice(deployment: FleetDeployment, canUndo = false): Advice[] {
  const migration = isAwaited(deployment, "FirstHealthCheck") ? [migrationAdvice(deployment.metadata.name)] : [];
  return [...migration, ...healthAdvice(deployment), ...progressAdvice(deployment, canUndo)];
}

/**
 * Advises the user to list the devices whose containers are unhealthy. Devices on which a change has failed get
 * separate advice, so this one appears only if more devices are unhealthy than have failed. That happens, for example,
 * when containers are down on devices that still wait for the change.
 */
function healthAdvice({ metadata: { name }, status }: FleetDeployment): Advice[] {
  const { failed = 0, unhealthy = 0 } = status ?? {};
  return unhealthy <= failed ? [] : [{
    code: "DevicesUnhealthy",
    problem: `The containers of ${counted(unhealthy, "device")} do not run, or fail their health checks`,
    steps: [commandStep("list them", shell`fleetctl deployment devices ${name} --phase unhealthy`)],
  }];
}

function progressAdvice(deployment: FleetDeployment, canUndo: boolean): Advice[] {
  const { metadata: { name }, spec, status: { failed = 0, pending = 0, rollout, waiting = 0 } = {} } = deployment;
  const change = deployment.status?.valueChange;
  const isTroubled = failed > 0 || rollout?.hold !== undefined || Boolean(rollout?.dying);
  const values = change === undefined || !isTroubled || hasSucceeded(rollout) ? [] : [{
    code: "ValueChanged",
    problem: `What is being rolled out is the ${valueChangeText(change)}`,
    steps: [`set a corrected value; ${valueRollbackOf(change, deployment.status?.secretProblems).text}`],
  }];
  const hold = holdAdvice("deployment", name, rollout, canUndo, waiting > 0);
  const failures: Advice[] = failed === 0 ? [] : [{
    code: "DevicesFailed",
    problem: `${counted(failed, "device")} cannot run this spec; containers that are already running stay up`,
    steps: [
      commandStep("list them", shell`fleetctl deployment devices ${name} --phase failed`),
      commandStep("find the cause", describeAction("device")),
      commandStep("read a container's output", shell`fleetctl logs DEVICE ${name}/CONTAINER`),
      "fix the image, registry or device (the agent retries, except after RolledBack or an overdue health check), or apply a corrected spec",
      ...canUndo && !hasSucceeded(rollout)
        ? [commandStep("or go back", rolloutAction("deployment", "undo", name))]
        : [],
    ],
  }];
  const troubles = [
    ...values,
    ...hold,
    ...failures,
    ...canaryAdvice(name, rollout?.waitingFor),
    ...windowAdvice(deployment.status?.window),
  ];
  switch (deploymentState(deployment)) {
    case "New":
      return [NO_STATUS_ADVICE];
    case "NotAccepted":
      return [NOT_ACCEPTED_ADVICE];
    case "RemovalPending":
      return [...removalAdvice(deployment), ...deployment.status?.targets ? troubles : []];
    case "NoTargets":
      return [{
        code: "NoTargets",
        problem: "No device matches its groups and labels",
        steps: [checkPlacementStep(spec)],
      }];
    case "Paused":
      return [...troubles, pausedAdvice("deployment", name)];
    case "Pending":
      if (deployment.status?.window?.waiting === pending) return troubles;
      // Devices that only wait for an earlier wave need no attention.
      if (waiting === pending && rollout?.waves?.some(({ soaking }) => soaking)) return [];
      if (isAwaited(deployment, "NextWave")) return [];
      return [pendingAdvice(deployment)];
    case "Ready":
    case "Placing":
      return [];
    default:
      return troubles;
  }
}

/**
 * Advises on a deployment whose devices have yet to apply it.
 *
 * @param targetsOnHold How many of its targets are on hold, if the caller has read the devices. The status does not
 *   always tell, because a new secret or label gets no rollout while none of its devices is available
 */
export function pendingAdvice(deployment: FleetDeployment, targetsOnHold = 0): Advice {
  const { metadata: { name }, status: { pending = 0, targets = 0 } = {} } = deployment;
  const awaited = awaitedBy(deployment);
  const awaitedOnHold = awaited.find(({ reason }) => reason === "OnHold")?.devices ?? 0;
  const unhold = commandStep("end the hold of a device", shell`fleetctl device unhold NAME`);
  const devices = counted(pending, "device");
  if (pending > 0 && (awaitedOnHold === pending || targetsOnHold === targets)) {
    return { code: "Pending", problem: `Waiting for ${devices} on hold`, steps: [unhold] };
  }
  return {
    code: "Pending",
    problem: `Waiting for ${devices} to apply this spec and report back`,
    steps: [
      commandStep("check whether they are online", shell`fleetctl deployment devices ${name} --phase pending`),
      ...awaitedOnHold > 0 || (awaited.length === 0 && targetsOnHold > 0) ? [unhold] : [],
    ],
  };
}

const PHASE_TONES = { pending: "busy", progressing: "busy", ready: "good", failed: "bad" } as const;

export function deploymentPhaseCell(phase: DeploymentPhase | undefined): CellValue {
  return phase && toned(phase, PHASE_TONES[phase]);
}

/**
 * The table cell for a device that is up again after a rollback.
 *
 * @param inPipe The text to print instead if the output is piped, such as `failed`
 */
export function upAfterRollbackCell(inPipe: string): Cell {
  return { text: "Up, rolled back", tone: "busy", inPipe };
}

/**
 * The table columns for what a device reports about one deployment.
 *
 * @param isPending Whether the device has yet to report a result for the spec that it should run. If so, a phase of
 *   `ready` or `failed` is marked "(other spec)"
 */
export function deploymentStatusColumns<T extends DeploymentOnDevice>(
  nowMs: number,
  isPending: (row: T) => boolean,
): Column<T>[] {
  return [
    {
      title: "PHASE",
      cell: (row) => {
        if (row.status.kind === "unreadable") return toned("unreadable", "bad");
        const report = reportedValue(row.status);
        const phase = report?.phase;
        const isOfOtherSpec = (phase === "ready" || phase === "failed") && isPending(row);
        if (isOfOtherSpec) return toned(`${phase} (other spec)`, "faint");
        return report && isUpAfterRollback(report) ? upAfterRollbackCell(report.phase) : deploymentPhaseCell(phase);
      },
    },
    {
      title: "REASON",
      cuttable: true,
      cell: ({ status }) =>
        status.kind === "value"
          ? reasonText(status.value) ?? downloadText(status.value) ?? savedEditsText(status.value)
          : undefined,
    },
    { title: "SINCE", optional: 2, cell: ({ status }) => ageOf(reportedValue(status)?.since, nowMs) },
    {
      title: "OK",
      optional: 4,
      align: "right",
      cell: ({ status }) => status.kind === "value" ? okCell(status.value) : undefined,
    },
    {
      title: "ERROR",
      cuttable: true,
      hasErrors: true,
      cell: ({ status }) => status.kind === "unreadable" ? status.problem : problemIn(reportedValue(status)),
    },
  ];
}

function savedEditsText({ moreSavedEdits = 0, savedEdits = [] }: DeploymentStatus): string | undefined {
  return savedEdits.length === 0 ? undefined : counted(savedEdits.length + moreSavedEdits, "saved edit");
}

function problemIn(report: DeploymentStatus | undefined): string | undefined {
  return report?.error ?? report?.failedRerun;
}

/** A report's reason, with what the device is waiting for: `Pulling (12.0 MiB of 100.0 MiB)`, or `stopping api`. */
function reasonText({ containers, overdue, reason, stopping = [] }: DeploymentStatus): string | undefined {
  const pulls = containers.flatMap(({ pull }) => pull ?? [])
    .map(({ receivedBytes, totalBytes }) =>
      totalBytes === undefined ? byteSize(receivedBytes) : `${byteSize(receivedBytes)} of ${byteSize(totalBytes)}`
    );
  const stop = stopping.length === 0 ? undefined : `stopping ${joined(stopping.map(({ container }) => container))}`;
  if (reason === undefined) return stop;
  // Remove duplicates, because containers with the same image report the same pull.
  return withDetail(reason, joined([...new Set(pulls), stop, overdue ? "may be migrating data" : undefined]));
}

function okCell(report: DeploymentStatus): CellValue {
  const { containers, containers: { length } } = report;
  const text = `${containers.filter(({ state }) => state === "running" || state === "completed").length}/${length}`;
  return isUpAfterRollback(report) ? { text: `${length}/${length}`, inPipe: text } : text;
}
