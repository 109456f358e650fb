/**
 * The system upgrades of one device: the one that runs or ran last in full, the others in a line each.
 *
 * @module
 */
import { SYSTEM_UPGRADES_LISTED_MAX } from "../../contracts/limits.ts";
import {
  type CommandReport,
  isTerminalSystemPhase,
  type PackageGroup,
  type SystemUpgradeStatus,
  type SystemUpgradeSummary,
} from "../../contracts/system_upgrade.ts";
import { age, ageOf, byteSize, duration, instantWithAge } from "../../fleet/display/format.ts";
import type { SystemUpgradeOnDevice } from "../../fleet/fleet_access.ts";
import { printable } from "../../lib/printable.ts";
import { type Field, indented, renderFields } from "../render/description.ts";
import { type Cell, NONE, renderTable } from "../render/table.ts";
import type { Paint } from "../render/terminal.ts";
import { type Described, described } from "./described.ts";
import type { DeviceView } from "./device_view.ts";
import { phaseText, renderPhases } from "./render_phases.ts";

/** A system upgrade of a device, for programs. */
export interface DescribedSystemUpgrade {
  /** UID of the run. */
  readonly runId: string;
  /** Its name; null when its plan is gone. */
  readonly run: string | null;
  readonly intent: Described;
  readonly status: Described;
}

/** The system upgrades as data. */
export function systemUpgradeDescriptions({ nowMs, systemUpgrades }: DeviceView): DescribedSystemUpgrade[] {
  return systemUpgrades.found.map(({ intent, runId, runName, status }) => ({
    runId,
    run: runName ?? null,
    intent: described(intent, nowMs),
    status: described(status, nowMs),
  }));
}

/** The system upgrades as text; nothing when there are none. */
export function renderSystemUpgrades({ nowMs, systemUpgrades }: DeviceView, paint: Paint): string {
  const { found, problem } = systemUpgrades;
  const head = `\n${paint("System upgrade:", "strong")}\n`;
  if (problem !== undefined) return head + renderFields([["Status", `cannot be read: ${problem}`]], paint, "  ");
  if (found.length === 0) return "";
  const isShown = ({ status }: SystemUpgradeOnDevice) => status.kind === "value";
  // One that runs is worth more than a later one that waits for it.
  const shown = found.find(({ status }) => status.kind === "value" && !isTerminalSystemPhase(status.value.phase)) ??
    found.find(isShown);
  const others = found.filter((one) => one !== shown);
  const current = shown?.status.kind === "value" ? renderOne(shown, shown.status.value, nowMs, paint) : "";
  return head + current + renderOthers(others, shown !== undefined, nowMs, paint);
}

function runText({ runId, runName }: SystemUpgradeOnDevice): string {
  return runName === undefined ? runId : `${runName} (${runId})`;
}

function renderOne(
  upgrade: SystemUpgradeOnDevice,
  status: SystemUpgradeStatus,
  nowMs: number,
  paint: Paint,
): string {
  const { completedAt, detail, error, failedCommand, journalUnit, startedAt, summary = {}, transitions } = status;
  const fields: Field[] = [
    ["Run", runText(upgrade)],
    ["Phase", { text: phaseText(status), tone: phaseTone(status.phase) }],
    ["Started", instantWithAge(startedAt, nowMs)],
    [
      "Ended",
      completedAt === undefined
        ? undefined
        : `${instantWithAge(completedAt, nowMs)}, after ${duration(Date.parse(completedAt) - Date.parse(startedAt))}`,
    ],
    ...summaryFields(summary),
    ["Heartbeat", heartbeatText(status)],
    ["Detail", detail],
    ["Error", error === undefined ? undefined : { text: error, tone: "bad" }],
    ["Command", failedCommand === undefined ? undefined : commandText(failedCommand)],
    ["Journal", journalUnit === undefined ? undefined : `journalctl -u ${journalUnit}`],
  ];
  const lines = (failedCommand?.lastLines ?? []).map((line) => `      ${printable(line)}\n`).join("");
  return renderFields(fields, paint, "  ") +
    (lines === "" ? "" : renderFields([["Last lines", ""]], paint, "    ") + lines) +
    renderPhases(transitions.map((one) => ({ ...one, tone: phaseTone(one.phase) })), paint);
}

function phaseTone(phase: SystemUpgradeStatus["phase"]): Cell["tone"] {
  return phase === "succeeded" ? "good" : phase === "failed" ? "bad" : "busy";
}

function summaryFields(summary: SystemUpgradeSummary): Field[] {
  const { downloadedBytes, installed, kept, removed } = summary;
  const names = (group: PackageGroup | undefined): string | undefined => {
    if (group === undefined || group.names.length === 0) return undefined;
    const more = group.count - group.names.length;
    return `${group.names.join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
  };
  return [
    ["Packages", packagesText(summary)],
    ["Installed", names(installed)],
    ["Removed", names(removed)],
    ["Kept back", names(kept)],
    ["Fetched", downloadedBytes === undefined ? undefined : byteSize(downloadedBytes)],
    ["Kernel", kernelText(summary)],
  ];
}

function packagesText({ installed, kept, removed, upgraded }: SystemUpgradeSummary): string | undefined {
  if (upgraded === undefined) return undefined;
  const more = ([[installed, "new"], [removed, "removed"], [kept, "kept back"]] as const)
    .flatMap(([group, word]) => group === undefined || group.count === 0 ? [] : [`${group.count} ${word}`]);
  return [`${upgraded.count} upgraded`, ...more].join(", ");
}

function kernelText({ kernelAfter, kernelBefore }: SystemUpgradeSummary): string | undefined {
  if (kernelBefore === undefined || kernelAfter === undefined) return kernelAfter ?? kernelBefore;
  return kernelBefore === kernelAfter ? `${kernelAfter}, as before` : `${kernelBefore} -> ${kernelAfter}`;
}

/** A success counts only with it. */
function heartbeatText({ firstHeartbeat, phase }: SystemUpgradeStatus): Cell | undefined {
  if (phase !== "succeeded") return undefined;
  if (firstHeartbeat === undefined) return { text: "none since; the run waits for it", tone: "busy" };
  return { text: `the first one after it at ${firstHeartbeat.at}` };
}

function commandText({ command, durationMs, exitCode, signal, timedOut }: CommandReport): string {
  const parts = [
    command,
    exitCode === undefined ? undefined : `exit code ${exitCode}`,
    signal === undefined ? undefined : `signal ${signal}`,
    timedOut === true ? "ended at its time limit" : undefined,
    durationMs === undefined ? undefined : `after ${duration(durationMs)}`,
  ];
  return parts.filter((part) => part !== undefined).join(", ");
}

function renderOthers(
  others: readonly SystemUpgradeOnDevice[],
  isAfterOne: boolean,
  nowMs: number,
  paint: Paint,
): string {
  if (others.length === 0) return "";
  const said = ({ status }: SystemUpgradeOnDevice) => status.kind === "value" ? status.value : undefined;
  const table = renderTable<SystemUpgradeOnDevice>(
    [
      { title: "RUN", cell: ({ runId, runName }) => runName ?? runId },
      { title: "PHASE", cell: (one) => otherPhase(one, nowMs) },
      { title: "REASON", cell: (one) => said(one)?.reason ?? NONE },
      { title: "STARTED", cell: (one) => ageOf(said(one)?.startedAt, nowMs) },
      { title: "PACKAGES", cell: (one) => packagesText(said(one)?.summary ?? {}) ?? NONE },
      { title: "KERNEL", cell: (one) => kernelText(said(one)?.summary ?? {}) ?? NONE },
    ],
    others.slice(0, SYSTEM_UPGRADES_LISTED_MAX),
    { width: null, paint },
  );
  const left = others.length - SYSTEM_UPGRADES_LISTED_MAX;
  return (isAfterOne ? `  ${paint("Others:", "strong")}\n` : "") + indented(table, "    ") +
    (left > 0 ? `    and ${left} more: -o json has them all\n` : "");
}

function otherPhase({ intent, status }: SystemUpgradeOnDevice, nowMs: number): Cell {
  if (status.kind === "value") return { text: status.value.phase, tone: phaseTone(status.value.phase) };
  if (status.kind === "unreadable" || intent.kind === "unreadable") return { text: "unreadable", tone: "bad" };
  const told = intent.kind === "value" ? `, told ${age(nowMs - intent.receivedAtMs)} ago` : "";
  return { text: `unanswered${told}`, tone: "busy" };
}
