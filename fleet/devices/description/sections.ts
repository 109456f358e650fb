/**
 * The sections of a device's description: its agent upgrade, its system upgrades and its deployments.
 *
 * @module
 */
import type { AgentUpgradeAttempt, AgentUpgradeStatus, PostMortem } from "../../../contracts/releases/agent_upgrade.ts";
import type { Heartbeat } from "../../../contracts/devices/device.ts";
import type { Device } from "../../../contracts/membership/device_resource.ts";
import type { FleetDeployment } from "../../../contracts/deployments/fleet_deployment.ts";
import {
  type CommandReport,
  isTerminalSystemPhase,
  type PackageGroup,
  type SystemUpgradeStatus,
  type SystemUpgradeSummary,
} from "../../../contracts/updater/system_upgrade.ts";
import { entryState, foundReport } from "../../deployments/reports.ts";
import { deploymentStatusColumns } from "../../deployments/kind.ts";
import {
  type Block,
  type CellValue,
  type Field,
  section,
  tableBlock,
  toned,
  unlistedBlock,
} from "../../display/blocks.ts";
import {
  age,
  ageOf,
  byteSize,
  duration,
  instantWithAge,
  joined,
  partialList,
  withDetail,
} from "../../display/format.ts";
import { logsAction } from "../../display/suggestions.ts";
import { savedEditsSection } from "./saved_edits.ts";
import {
  type DeploymentListing,
  type DeploymentOnDevice,
  type Listing,
  type Reported,
  reportedValue,
  type SystemUpgradeOnDevice,
} from "../../ports/fleet_access.ts";
import { phaseTone } from "../../resources/kind.ts";
import type { RecentChange } from "../health/recent_changes.ts";

/** Maximum number of system upgrades per device that `fleetctl describe` lists; JSON has all that are kept. */
export const SYSTEM_UPGRADES_LISTED_MAX = 10;

/** A device and its documents in NATS. */
export interface DeviceDetails {
  readonly device: Device;
  readonly heartbeat: Reported<Heartbeat>;
  readonly upgradeStatus: Reported<AgentUpgradeStatus>;
  readonly upgradeIntent: Reported<AgentUpgradeAttempt>;
  readonly deployments: DeploymentListing;
  /** The deployments that target the device. */
  readonly placed: readonly FleetDeployment[];
  /**
   * Whether the agent release that the device last tried has been paused or has stopped by itself. False if unknown.
   */
  readonly isReleaseStopped: boolean;
  /** What the device installed shortly before it fell silent, latest first. Empty unless it is silent. */
  readonly recentChanges?: readonly RecentChange[];
  readonly systemUpgrades: Listing<readonly SystemUpgradeOnDevice[]>;
  readonly nowMs: number;
}

export function deviceSections(details: DeviceDetails): Block[] {
  return [
    section("Deployments", deploymentsBlock(details)),
    ...savedEditsOf(details),
    section("Upgrade", ...agentUpgradeBlocks(details)),
    section("System upgrade", ...systemUpgradeBlocks(details)),
    section("Reboots", rebootsBlock(details)),
  ];
}

function agentUpgradeBlocks(details: DeviceDetails): Block[] {
  const { upgradeStatus, nowMs } = details;
  if ("problem" in upgradeStatus) return [problemBlock(upgradeStatus.kind, upgradeStatus.problem)];
  const waiting: Field = ["Waiting", unansweredIntent(details)];
  if (upgradeStatus.kind === "absent") return [{ fields: [waiting] }];
  const status = upgradeStatus.value;
  const { attemptId, rejectedRevision, downloadedBytes, drainMs, journalUnit, postMortem } = status;
  const fields: Field[] = [
    phaseField(status),
    ["Target", status.targetVersion],
    ["Attempt", attemptId ?? (rejectedRevision === undefined ? undefined : `intent at revision ${rejectedRevision}`)],
    ["Started", instantWithAge(status.startedAt, nowMs)],
    ["Updated", instantWithAge(status.updatedAt, nowMs)],
    ["Downloaded", downloadedBytes === undefined ? undefined : byteSize(downloadedBytes)],
    ["Drained in", drainMs === undefined ? undefined : duration(drainMs)],
    ["Detail", status.detail || undefined],
    ["Error", toned(status.error, "bad")],
    ["Journal", journalUnit && logsAction(details.device.metadata.name, { host: "agent" }).command],
    waiting,
  ];
  return [{ fields }, timeline(status), ...(postMortem === undefined ? [] : [postMortemSection(postMortem)])];
}

function unansweredIntent({ upgradeIntent, upgradeStatus, nowMs }: DeviceDetails): string | undefined {
  if (upgradeIntent.kind === "unreadable" && upgradeStatus.kind === "absent") return "an unreadable intent";
  if (upgradeIntent.kind !== "value") return undefined;
  const { attemptId, targetVersion } = upgradeIntent.value;
  if (reportedValue(upgradeStatus)?.attemptId === attemptId) return undefined;
  return `attempt ${attemptId} for ${targetVersion}, sent ${age(nowMs - upgradeIntent.receivedAtMs)} ago`;
}

function postMortemSection(postMortem: PostMortem): Block {
  const { stage, result, statusText, failedCheck, lastLines = [], unit } = postMortem;
  const fields: Field[] = [
    ["Stage", stage === "probe" ? "self-test" : "startup"],
    ["Result", joined([result, exitText(postMortem)])],
    ["Status", statusText],
    ["Check", failedCheck && `${failedCheck.name}: ${failedCheck.reason}`],
    ["Unit", unit],
  ];
  return section("Post-mortem", { fields }, section("Last lines", { lines: lastLines }));
}

/** Describes a device's system upgrades: the running or latest one in full, and the others as one table row each. */
function systemUpgradeBlocks({ device, systemUpgrades: { found: tasks, problem }, nowMs }: DeviceDetails): Block[] {
  if (problem !== undefined) return [problemBlock("unavailable", problem)];
  const found = tasks.filter(({ isReboot }) => !isReboot);
  const main = found.find(({ status }) => status.kind === "value" && !isTerminalSystemPhase(status.value.phase)) ??
    found.find(({ status }) => status.kind === "value");
  const others = found.filter((upgrade) => upgrade !== main);
  const table = tableBlock(others.slice(0, SYSTEM_UPGRADES_LISTED_MAX), [
    { title: "TASK", cell: ({ runId, runName }) => runName ?? runId },
    { title: "PHASE", cell: (upgrade) => systemPhaseCell(upgrade, nowMs) },
    { title: "REASON", cell: ({ status }) => reportedValue(status)?.reason },
    { title: "STARTED", cell: ({ status }) => ageOf(reportedValue(status)?.startedAt, nowMs) },
    { title: "PACKAGES", cuttable: true, cell: ({ status }) => packagesText(reportedValue(status)?.summary) },
    { title: "KERNEL", cuttable: true, cell: ({ status }) => kernelText(reportedValue(status)?.summary) },
  ]);
  const more = unlistedBlock(others, SYSTEM_UPGRADES_LISTED_MAX);
  if (main?.status.kind !== "value") return [table, more];
  const status = main.status.value;
  return [
    { fields: systemUpgradeFields(device.metadata.name, main, status, nowMs) },
    section("Last lines", { lines: status.failedCommand?.lastLines ?? [] }),
    timeline(status),
    section("Others", table, more),
  ];
}

function rebootsBlock({ systemUpgrades: { found }, nowMs }: DeviceDetails): Block {
  return tableBlock(found.filter(({ isReboot }) => isReboot).slice(0, SYSTEM_UPGRADES_LISTED_MAX), [
    { title: "TASK", cell: ({ runId, runName }) => runName ?? runId },
    { title: "PHASE", cell: (task) => systemPhaseCell(task, nowMs) },
    { title: "REASON", cell: ({ status }) => reportedValue(status)?.reason },
    { title: "STARTED", cell: ({ status }) => ageOf(reportedValue(status)?.startedAt, nowMs) },
    { title: "ERROR", cuttable: true, cell: ({ status }) => toned(reportedValue(status)?.error, "bad") },
  ]);
}

function systemUpgradeFields(
  device: string,
  task: SystemUpgradeOnDevice,
  status: SystemUpgradeStatus,
  nowMs: number,
): Field[] {
  const { completedAt, failedCommand, firstHeartbeat, journalUnit, startedAt, summary = {} } = status;
  const namesText = (group?: PackageGroup) => group?.names.length ? partialList(group.names, group.count) : undefined;
  const elapsed = completedAt && duration(Date.parse(completedAt) - Date.parse(startedAt));
  // A system upgrade counts as successful only once the device has sent a heartbeat after it.
  const heartbeat = firstHeartbeat === undefined
    ? toned("none yet; the task is waiting for one", "busy")
    : `${firstHeartbeat.at} (first after the upgrade)`;
  return [
    ["Task", task.runName === undefined ? task.runId : `${task.runName} (${task.runId})`],
    phaseField(status),
    ["Started", instantWithAge(startedAt, nowMs)],
    ["Ended", completedAt && `${instantWithAge(completedAt, nowMs)}, after ${elapsed}`],
    ["Packages", packagesText(summary)],
    ["Upgraded", summary.undone ? undefined : namesText(summary.upgraded)],
    ["Installed", summary.undone ? undefined : namesText(summary.installed)],
    ["Removed", summary.undone ? undefined : namesText(summary.removed)],
    ["Kept back", namesText(summary.kept)],
    ["Settings", summary.heldSettings && `${summary.heldSettings.version} is undone, and held by apt-mark`],
    ["Downloaded", summary.downloadedBytes === undefined ? undefined : byteSize(summary.downloadedBytes)],
    ["Kernel", kernelText(summary)],
    ["Boots", summary.bootFallback ? "a copy of the earlier kernel, until an upgrade succeeds" : undefined],
    ["Boot risk", toned(summary.bootRisk, "busy")],
    ["Heartbeat", status.phase === "succeeded" ? heartbeat : undefined],
    ["Detail", status.detail],
    ["Error", toned(status.error, "bad")],
    ["Command", failedCommand && joined([failedCommand.command, exitText(failedCommand)])],
    ["Journal", journalUnit && logsAction(device, { host: "system-upgrade" }).command],
  ];
}

function systemPhaseCell({ intent, status }: SystemUpgradeOnDevice, nowMs: number): CellValue {
  if (status.kind === "value") return toned(status.value.phase, phaseTone(status.value.phase));
  if (status.kind === "unreadable" || intent.kind === "unreadable") return toned("unreadable", "bad");
  const sent = intent.kind === "value" ? `, sent ${age(nowMs - intent.receivedAtMs)} ago` : "";
  return toned(`unanswered${sent}`, "busy");
}

function packagesText({ installed, kept, removed, undone, upgraded }: SystemUpgradeSummary = {}): string | undefined {
  if (upgraded === undefined) return undefined;
  const countText = (group: PackageGroup | undefined, what: string) =>
    group?.count ? `${group.count} ${what}` : undefined;
  const counts = joined([
    `${upgraded.count} upgraded`,
    countText(installed, "new"),
    countText(removed, "removed"),
    countText(kept, "kept back"),
  ]);
  return undone ? `undone (${counts})` : counts;
}

function kernelText({ kernelAfter, kernelBefore, undone }: SystemUpgradeSummary = {}): string | undefined {
  if (kernelBefore === undefined || kernelAfter === undefined) return kernelAfter ?? kernelBefore;
  if (kernelBefore === kernelAfter) return `${kernelAfter} (unchanged)`;
  return undone ? `undone (${kernelBefore} -> ${kernelAfter})` : `${kernelBefore} -> ${kernelAfter}`;
}

function savedEditsOf({ deployments, device, nowMs, placed }: DeviceDetails): Block[] {
  const statuses = deployments.found.flatMap(({ status }) => reportedValue(status) ?? []);
  return savedEditsSection(device.metadata.name, statuses, placed, nowMs);
}

function deploymentsBlock({ deployments: { found, isUncounted, problem }, nowMs }: DeviceDetails): Block {
  if (problem !== undefined) return problemBlock("unavailable", problem);
  return tableBlock(found, [
    {
      title: "NAME",
      cell: (row) => reportedValue(row.desired)?.name ?? reportedValue(row.status)?.name ?? row.deploymentId,
    },
    { title: "DESIRED", cell: (row) => desiredCell(row, isUncounted) },
    ...deploymentStatusColumns(nowMs, isReportOutdated),
  ]);
}

/** Whether a device has yet to report a result for the version of the deployment that it was last sent. */
export function isReportOutdated({ desired, entry, status }: DeploymentOnDevice): boolean {
  return desired.kind === "value" &&
    entryState(entry ?? { generation: desired.value.generation }, foundReport({ status })) === "pending";
}

function desiredCell({ desired }: DeploymentOnDevice, isUncounted = false): CellValue {
  if (desired.kind === "value") return `generation ${desired.value.generation}`;
  if (desired.kind === "unreadable") return toned("unreadable", "bad");
  // A device without a generation removes nothing, and may only be waiting for this deployment's wave.
  return toned(isUncounted ? "kept for now" : "to remove", "busy");
}

type AnyUpgradeStatus = AgentUpgradeStatus | SystemUpgradeStatus;

function phaseField({ phase, reason, failureClass }: AnyUpgradeStatus): Field {
  const why = joined([reason, failureClass && `class ${failureClass}`]);
  return ["Phase", toned(withDetail(phase, why), phaseTone(phase))];
}

function timeline({ transitions }: AnyUpgradeStatus): Block {
  const rows = transitions.map((transition, index) => {
    const previous = transitions[index - 1];
    return { ...transition, after: previous ? duration(Date.parse(transition.at) - Date.parse(previous.at)) : "" };
  });
  const table = tableBlock(rows, [
    { title: "AT", cell: ({ at }) => at },
    { title: "AFTER", align: "right", cell: ({ after }) => after },
    { title: "PHASE", cell: ({ phase }) => toned(phase, phaseTone(phase)) },
    { title: "CODE", cell: ({ code }) => code ?? "" },
  ]);
  return section("Timeline", table);
}

function exitText(process: PostMortem | CommandReport): string | undefined {
  const { exitCode, signal, durationMs } = process;
  return joined([
    exitCode === undefined ? undefined : `exit code ${exitCode}`,
    signal === undefined ? undefined : `signal ${signal}`,
    "timedOut" in process && process.timedOut ? "timed out" : undefined,
    durationMs === undefined ? undefined : `after ${duration(durationMs)}`,
  ]);
}

function problemBlock(state: "unavailable" | "unreadable", problem: string): Block {
  return { fields: [["Status", `${state}: ${problem}`]] };
}
