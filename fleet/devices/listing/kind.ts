/**
 * Defines how `Device` resources are listed and described. Devices report far more than their resource stores, and
 * `sections.ts` and `advice.ts` add those details to the output of `fleetctl describe`.
 *
 * @module
 */
import { isTerminalPhase } from "../../../contracts/releases/agent_upgrade.ts";
import { type Device, deviceStatus } from "../../../contracts/membership/device_resource.ts";
import { isFleetError } from "../../../contracts/core/errors.ts";
import { CLEAR_LOGIN } from "../../../lib/bus/transport/clear_login.ts";
import { KIND_RULES } from "../../../lib/manifest/kind_rules.ts";
import { conditionOf } from "../../resources/conditions.ts";
import { type Cell, type Column, type Field, section, tableBlock, toned } from "../../display/blocks.ts";
import { age, byteSize, counted, instantWithAge, joined, partialList, withDetail } from "../../display/format.ts";
import { type FleetAccess, type Reported, reportedValue } from "../../ports/fleet_access.ts";
import { deviceHistorySection } from "../../history/device_events.ts";
import { restartsSection } from "../../history/restarts.ts";
import {
  ageColumn,
  conditionsSection,
  type Description,
  type KindDefinition,
  type LoadedRows,
  metadataFields,
  NAME_COLUMN,
  type ResourceRow,
} from "../../resources/kind.ts";
import { deviceReason, deviceState } from "../../releases/device_list.ts";
import { isStopped } from "../../rollout/advice.ts";
import { deviceAdvice } from "../advice/advice.ts";
import {
  APPLICATION_COLUMNS,
  CONTAINER_COLUMNS,
  containersOf,
  deploymentFailures,
  isUpOnPrevious,
  RESTARTS_COLUMN,
  runsPrevious,
} from "./containers.ts";
import { deviceProblems, isSilent } from "../health/health.ts";
import { activeHolds, holdText, whyLeftAlone } from "../holds.ts";
import { type HeartbeatTime, overdueLiveness } from "../../liveness/liveness.ts";
import { isPlacedOn } from "../../resources/placement.ts";
import { hostColumn, machineColumns, machineSection } from "./inventory.ts";
import { absencesSection, clockSkewText, healthSection } from "../health/machine_health.ts";
import { meteringCell } from "../metering.ts";
import { patchedColumn } from "./patching.ts";
import { upgradeTrialField } from "../health/upgrade_trial.ts";
import { DeploymentHistories, readRecentChanges } from "../health/recent_changes.ts";
import { type DeviceDetails, deviceSections } from "../description/sections.ts";
import { supportField } from "../description/support.ts";
import { upAfterRollbackCell } from "../../deployments/kind.ts";

export const DEVICE_KIND: KindDefinition<Device> = {
  ...KIND_RULES.Device,
  status: deviceStatus,

  example: `metadata: {name: device-1, labels: {site: lab}}
spec: {groups: [production]}`,
  applyWarnings: ({ retired }) =>
    retired ? ["it is retired, so its groups have no effect; see 'fleetctl device reinstate'"] : [],

  singular: "device",
  plural: "devices",
  aliases: ["dev", "fdev"],
  summary: "one machine; it appears when its agent first reports",
  emptyHint: "a device appears when its agent first reports",
  deleteHint: "a deleted device loses its containers; if its agent reports again, it reappears without groups",

  columns: (nowMs) => [
    NAME_COLUMN,
    ...livenessColumns(nowMs, (device: ResourceRow<Device>) => device),
    ...APPLICATION_COLUMNS,
    { title: "AGENT", optional: 2, cell: ({ status }) => status?.agentVersion },
    { title: "RELEASE", optional: 5, cell: ({ status }) => status?.desiredRelease },
    { title: "STATE", cell: (device) => stateCell(device, nowMs) },
    {
      title: "REASON",
      cuttable: true,
      cell: (device) =>
        joined([deviceReason(device), ...deploymentFailures(device), leftAloneReason(device, nowMs)], "; "),
    },
    { title: "GROUPS", optional: 4, cuttable: true, cell: ({ spec }) => joined(spec.groups, ",") },
    patchedColumn(nowMs),
    ageColumn(nowMs),
    hostColumn(({ status }: Device) => status?.inventory),
  ],
  wideColumns: [
    { title: "UPDATER", cell: ({ status }) => status?.updaterVersion },
    { title: "ARCH", cell: ({ status }) => status?.arch },
    { title: "BUILD", cell: ({ status }) => status?.form },
    { title: "KERNEL", cell: ({ status }) => status?.os?.kernel },
    { title: "OS", cell: ({ status }) => joined([status?.os?.name, status?.os?.version], " ") },
    { title: "PACKAGE", cell: ({ status }) => toned(status?.packageProblem, "bad") },
    RESTARTS_COLUMN,
    { title: "FINDINGS", cell: findingsCell },
    ...machineColumns(({ status }: Device) => status?.inventory),
  ],
  loadRows,
  listWarnings: clearLoginWarnings,
  describe,
};

/**
 * The states that mean that the agent is fine. If a device in such a state has a failed deployment, the failure is
 * shown instead of the state.
 */
const CALM_STATES: readonly (string | undefined)[] = ["UpToDate", "NoRelease", undefined];

function stateCell(device: ResourceRow<Device>, nowMs: number): Cell | undefined {
  const state = leftAloneState(device, nowMs) ?? deviceState(device);
  const hasFailed = CALM_STATES.includes(state?.text) && deploymentFailures(device).length > 0;
  if (!hasFailed) return state;
  return isUpOnPrevious(device) ? upAfterRollbackCell("DeploymentFailed") : toned("DeploymentFailed", "bad");
}

function findingsCell(device: ResourceRow<Device>): Cell | undefined {
  const failing = deploymentFailures(device).length > 0 ? "DeploymentFailing" : undefined;
  return toned(joined([failing, ...deviceProblems(device).map(({ code }) => code)], ","), "bad");
}

/**
 * Returns the state to show for a device that is retired or on hold, even before its status reflects that. Returns
 * undefined if a device on hold has failed or is upgrading, because that is more important to show.
 */
function leftAloneState(device: Device, nowMs: number): Cell | undefined {
  const why = whyLeftAlone(device, nowMs);
  if (device.spec.retired?.revokedAt !== undefined) return toned("Revoked", "faint");
  const isUrgent = deviceState(device)?.tone === "bad" || !isTerminalPhase(device.status?.upgrade?.phase ?? "complete");
  return why === "OnHold" && isUrgent ? undefined : toned(why, why === "OnHold" ? "busy" : "faint");
}

function leftAloneReason(device: Device, nowMs: number): string | undefined {
  const { reason, replacedBy } = device.spec.retired ?? {};
  const holds = activeHolds(device, nowMs)
    .map((hold) =>
      `${hold.isLocal ? "local hold" : "hold"}, ${age(Date.parse(hold.until) - nowMs)} left: ${hold.reason}`
    );
  return joined([...holds, reason, replacedBy && `replaced by ${replacedBy}`], "; ");
}

const LIVENESS_TONES = { Online: "good", Stale: "busy", Lost: "bad", Unknown: "faint" } as const;
const OPERATOR_SILENT =
  "fleet-operator has not updated liveness, so it is derived from the latest heartbeat; is the operator running?";

/** Builds the columns `LIVENESS` and `SEEN` (the age of the last heartbeat), for any table with one device per row. */
export function livenessColumns<Row>(
  nowMs: number,
  deviceOf: (row: Row) => ResourceRow<Device> | undefined,
): Column<Row>[] {
  const ageText = (atMs: number | undefined) => atMs === undefined ? undefined : age(nowMs - atMs);
  return [
    { title: "LIVENESS", cell: (row) => livenessCell(deviceOf(row)) },
    { title: "SEEN", optional: 3, cell: (row) => ageText(deviceOf(row)?.heartbeatAtMs) },
  ];
}

function livenessCell(device: Device | undefined): Cell {
  const liveness = device?.status?.liveness ?? "Unknown";
  return { text: liveness, tone: LIVENESS_TONES[liveness] };
}

/**
 * Recomputes a device's liveness (such as `Online` or `Lost`) from its last heartbeat, if the control plane is late in
 * updating it. Returns `device` itself if no correction is needed.
 */
function withCurrentLiveness(device: Device, heard: HeartbeatTime | undefined, nowMs: number): Device {
  if (device.status === undefined || heard === undefined) return device;
  const liveness = overdueLiveness(device.status, heard, nowMs);
  if (liveness === undefined) return device;
  return { ...device, status: { ...device.status, liveness, livenessSince: new Date(heard.atMs).toISOString() } };
}

/** Loads device rows with only the data that {@link livenessColumns} show. */
export async function loadLiveness(
  devices: readonly Device[],
  fleet: Pick<FleetAccess, "heartbeatTimes" | "nowMs">,
): Promise<LoadedRows<Device>> {
  const { found, problem } = await fleet.heartbeatTimes(devices.map(({ metadata }) => metadata.name));
  const nowMs = fleet.nowMs();
  const rows = devices.map((device) => {
    const heard = found.get(device.metadata.name);
    return { ...withCurrentLiveness(device, heard, nowMs), heartbeatAtMs: heard?.atMs };
  });
  const notes = problem === undefined ? [] : [`SEEN is empty because heartbeats cannot be read: ${problem}`];
  if (rows.some(({ status }, index) => status !== devices[index]?.status)) notes.push(OPERATOR_SILENT);
  return { rows, notes };
}

async function loadRows(devices: readonly Device[], fleet: FleetAccess): Promise<LoadedRows<Device>> {
  // Heartbeats are read last. Otherwise they would age while a large fleet's statuses are read, and the devices would
  // look stale.
  const { found, problem } = await fleet.deploymentStatuses(devices.map(({ metadata }) => metadata.name));
  const { notes, rows } = await loadLiveness(devices, fleet);
  return {
    rows: rows.map((row) => ({ ...row, deployments: found.get(row.metadata.name) })),
    notes: problem === undefined ? notes : [...notes, `containers and their failures are not shown: ${problem}`],
  };
}

/** The maximum number of devices that a warning lists by name. */
const NAMED_MAX = 3;

function clearLoginWarnings(devices: readonly Device[]): string[] {
  const affected = devices.filter((device) => conditionOf(device, "LoginInClear"));
  if (affected.length === 0) return [];
  const names = partialList(affected.slice(0, NAMED_MAX).map(({ metadata }) => metadata.name), affected.length);
  return [`on ${counted(affected.length, "device")} (${names}), the ${CLEAR_LOGIN}`];
}

async function describe(stored: Device, nowMs: number, fleet: FleetAccess): Promise<Description> {
  const { name } = stored.metadata;
  const [heard, heartbeat, upgradeStatus, upgradeIntent, deployments, systemUpgrades, restarts, history, info] =
    await Promise.all([
      fleet.heartbeatTimes([name]),
      fleet.heartbeat(name),
      fleet.upgradeStatus(name),
      fleet.upgradeIntent(name),
      fleet.deployments({ deviceId: name }),
      fleet.systemUpgrades(name),
      fleet.restarts({ deviceId: name }),
      fleet.deviceHistory(name),
      fleet.info(name),
    ]);
  const support = reportedValue(info)?.support;
  const device = withCurrentLiveness(stored, heard.found.get(name), nowMs);
  const reports = { heartbeat, upgradeStatus, upgradeIntent, deployments, systemUpgrades };
  const recentChanges = device.status && isSilent(device.status)
    ? await readRecentChanges(device, deployments.found, new DeploymentHistories(fleet), nowMs)
    : [];
  const details = { device, recentChanges, ...reports, ...await readRollouts(stored, fleet), nowMs };
  return {
    data: {
      device: stored,
      ...support && { support },
      ...reportsData(details),
      restarts: restarts.found,
      history: history.found,
    },
    blocks: [
      {
        fields: [
          ...identityFields(details),
          supportField(support),
          ...heartbeatFields(details),
          ...releaseFields(details),
        ],
      },
      section("Containers", tableBlock(containersOf(rowOf(details), nowMs), CONTAINER_COLUMNS)),
      healthSection(details),
      machineSection(device),
      ...deviceSections(details),
      deviceHistorySection(history.found, nowMs),
      restartsSection(restarts.found, nowMs),
      absencesSection(device),
      conditionsSection(device.status?.conditions, nowMs),
    ],
    advice: deviceAdvice(details),
    notes: device === stored ? [] : [OPERATOR_SILENT],
  };
}

function rowOf({ deployments: { found }, device }: DeviceDetails): ResourceRow<Device> {
  const deployments = found.flatMap(({ status }) =>
    status.kind === "value" ? { ...status.value, receivedAtMs: status.receivedAtMs } : []
  );
  return { ...device, deployments };
}

async function readRollouts(device: Device, { store }: FleetAccess) {
  // Ignore failed reads. A user without permission to read deployments or releases still gets the rest of the device's
  // description.
  const ignore = (error: unknown) => isFleetError(error) ? null : Promise.reject(error);
  const { phase, releaseName } = device.status?.upgrade ?? {};
  const [deployments, release] = await Promise.all([
    store.list("FleetDeployment", () => {}).catch(ignore),
    phase === "failed" && releaseName !== undefined ? store.get("AgentRelease", releaseName).catch(ignore) : null,
  ]);
  return {
    placed: deployments?.filter((deployment) => isPlacedOn(deployment, device)) ?? [],
    isReleaseStopped: release !== null && isStopped(release),
  };
}

function identityFields(details: DeviceDetails): Field[] {
  const { device, nowMs } = details;
  const up = runsPrevious(rowOf(details)) ? "up on the previous version" : undefined;
  const { metadata, spec, status } = device;
  const { agentVersion, form, arch, step, os, updaterVersion, capabilities = [] } = status ?? {};
  const agent = joined([agentVersion, form, arch], " ");
  const updater = updaterVersion && withDetail(updaterVersion, joined(capabilities));
  const { text: liveness, tone } = livenessCell(device);
  return [
    ...metadataFields(metadata, nowMs).toSpliced(1, 0, ["Application", toned(up, "good")]),
    ["Joined", status?.joined && `${instantWithAge(status.joined.at, nowMs)} with token ${status.joined.tokenId}`],
    ["Groups", joined(spec.groups) ?? toned("none", "busy")],
    ...activeHolds(device, nowMs).map((hold): Field => ["On hold", toned(holdText(hold), "busy")]),
    ["Metered", meteringCell(device)],
    ["Retired", spec.retired && joined([instantWithAge(spec.retired.at, nowMs), leftAloneReason(device, nowMs)])],
    ["Revoked", spec.retired?.revokedAt && instantWithAge(spec.retired.revokedAt, nowMs)],
    ["Agent", agent === undefined ? "unknown" : joined([agent, step && `waiting at step ${step}`])],
    ["Updater", status && (updater ?? toned("unreachable", "bad"))],
    ["System", os && `${os.name} ${os.version}, kernel ${os.kernel}`],
    ["Patched", status?.systemUpgradedAt && instantWithAge(status.systemUpgradedAt, nowMs)],
    upgradeTrialField(device),
    ["Hardware", joined(status?.workloads?.allowedDevices ?? [])],
    ["Lowest port", status?.workloads?.lowestPort?.toString()],
    ["Podman lacks", toned(joined(status?.workloads?.missingPackages ?? []), "busy")],
    ["Cannot use", toned(joined(status?.workloads?.missingFeatures ?? []), "busy")],
    ["Liveness", toned(status ? `${liveness} since ${instantWithAge(status.livenessSince, nowMs)}` : liveness, tone)],
  ];
}

function heartbeatFields({ heartbeat, nowMs }: DeviceDetails): Field[] {
  if (heartbeat.kind === "absent") return [["Heartbeat", "none since NATS started"]];
  if (heartbeat.kind === "unavailable") return [["Heartbeat", `unavailable: ${heartbeat.problem}`]];
  const seen = `${age(nowMs - heartbeat.receivedAtMs)} ago`;
  if (heartbeat.kind === "unreadable") return [["Heartbeat", `${seen}, unreadable: ${heartbeat.problem}`]];
  const { sequence, intervalMs, uptimeMs, vitals, blocked, deferred } = heartbeat.value;
  const { freeBytes, binariesBytes, clockSkewMs, restarts, rssBytes, credentialsExpireAt } = vitals;
  const pace = intervalMs === undefined ? undefined : `one every ${age(intervalMs)}`;
  return [
    ["Heartbeat", joined([seen, pace, `sequence ${sequence}`, `agent up ${age(uptimeMs)}`])],
    ["Free space", joined(Object.entries(freeBytes).map(([mount, free]) => `${mount} ${byteSize(free)}`))],
    ["Binaries", binariesBytes === undefined ? undefined : byteSize(binariesBytes)],
    ["Agent memory", rssBytes === undefined ? undefined : byteSize(rssBytes)],
    ["Clock", clockSkewMs === undefined ? undefined : clockSkewText(clockSkewMs)],
    // Despite its name, `restarts` counts the agent's starts, including the first.
    ["Agent restarts", restarts === undefined ? undefined : `${Math.max(0, restarts - 1)} since boot`],
    ["Credentials", credentialsExpireAt && `valid until ${credentialsExpireAt}`],
    ["Blocked", toned(blocked, "bad")],
    ["Deferred", deferred && `attempt ${deferred.attemptId}, ${deferred.reason} since ${deferred.since}`],
  ];
}

function releaseFields(details: DeviceDetails): Field[] {
  const { nowMs } = details;
  const device = rowOf(details);
  if (device.status === undefined) return [];
  const failures = device.status.failedIdentities.length;
  const { text, inPipe = text, tone }: Cell = stateCell(device, nowMs) ?? { text: "-" };
  const reason = joined([deviceReason(device), ...deploymentFailures(device)], "; ");
  return [
    ["Release", device.status.desiredRelease ?? "none"],
    ["State", { text: withDetail(text, reason), tone, inPipe: withDetail(inPipe, reason) }],
    ["Failed before", failures === 0 ? undefined : `${counted(failures, "release revision")}, not retried`],
  ];
}

function reportsData(details: DeviceDetails) {
  const dataOf = (reported: Reported<unknown>) => reportData(reported, details.nowMs);
  const taskData = (areReboots: boolean) =>
    details.systemUpgrades.found.filter(({ isReboot = false }) => isReboot === areReboots)
      .map(({ runId, runName, intent, status }) => (
        { runId, run: runName ?? null, intent: dataOf(intent), status: dataOf(status) }
      ));
  const reboots = taskData(true);
  return {
    heartbeat: dataOf(details.heartbeat),
    upgradeStatus: dataOf(details.upgradeStatus),
    upgradeIntent: dataOf(details.upgradeIntent),
    systemUpgrades: taskData(false),
    ...reboots.length > 0 && { reboots },
    deployments: details.deployments.found.map(({ deploymentId, desired, status }) => (
      { deploymentId, told: dataOf(desired), status: dataOf(status) }
    )),
  };
}

function reportData(reported: Reported<unknown>, nowMs: number) {
  if (reported.kind === "absent") return { state: "absent" };
  if (reported.kind === "unavailable") return { state: "unavailable", problem: reported.problem };
  const receivedAt = new Date(reported.receivedAtMs).toISOString();
  const ageMs = Math.max(0, nowMs - reported.receivedAtMs);
  return reported.kind === "value"
    ? { state: "present", receivedAt, ageMs, value: reported.value }
    : { state: "unreadable", receivedAt, ageMs, problem: reported.problem };
}
