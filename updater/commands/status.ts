/**
 * `fleet-updater status`: the current or last upgrade, why it is in that state, and what to do next.
 *
 * @module
 */
import { type AgentUpgradeStatus, isTerminalPhase, type PostMortem } from "../../contracts/releases/agent_upgrade.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { isRetrying } from "../../contracts/updater/journal.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { ENVIRONMENT_STEPS, readinessStepOf } from "../../contracts/devices/readiness.ts";
import type { SystemUpgradeStatus, SystemUpgradeSummary } from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../lib/log.ts";
import { printable, printableJsonLine } from "../../lib/printable.ts";
import { EXIT_CODES } from "../../lib/program.ts";
import { shell } from "../../lib/shell_command.ts";
import { readUpdaterStatus } from "../../lib/updater/status.ts";
import type { OutputFormat } from "../command_line.ts";
import type { RepairReport } from "../repair/repair_service.ts";
import { HistoryStore } from "../system_upgrade/trial/history_store.ts";
import { lackingVersions, type UndoneVersion } from "../system_upgrade/trial/undone_versions.ts";
import { versionText } from "../system_upgrade/upgrade_plan.ts";
import { askRepair } from "./socket_client.ts";

/**
 * Exit code of `status`, `idle` and `repair` when root has something to repair. `idle` and `repair` also use it while
 * the updater keeps retrying a rollback, because root can then intervene. `repair` does the same while the switch to a
 * new agent is being retried.
 */
export const EXIT_QUARANTINED = 3;

export async function statusCommand(
  paths: ManagedPaths,
  output: OutputFormat,
  print: (text: string) => void,
  signal: AbortSignal,
): Promise<number> {
  const state = await readUpdaterStatus(paths.updaterSocket, { signal });
  if (output === "json") print(printableJsonLine(state));
  else print(renderState(state, await readAgentService(paths, signal), await readUndoneVersions(paths)));
  return needsRoot(state) ? EXIT_QUARANTINED : EXIT_CODES.ok;
}

/** Reads all undone versions, of which the updater's state names only the first few. Empty for anyone but root. */
async function readUndoneVersions(paths: ManagedPaths): Promise<readonly UndoneVersion[]> {
  const { history } = await HistoryStore.open({ fs: osFileSystem, paths, log: silentLogger });
  return lackingVersions(history.versions);
}

type AgentService = RepairReport["service"];

/**
 * Asks the updater for the state of the agent's service. Undefined if the request fails, as it does for anyone but
 * root, because only root may use the repair socket.
 */
async function readAgentService(
  { repairSocket }: ManagedPaths,
  signal: AbortSignal,
): Promise<AgentService | undefined> {
  try {
    return (await askRepair(repairSocket, { request: "show" }, signal)).service;
  } catch (error) {
    if (!isFleetError(error)) throw error;
    return undefined;
  }
}

/** Whether the updater refuses agent upgrades or system upgrades until root repairs the device. */
export function needsRoot({ quarantined, ledgerProblem, linkProblem, journalProblem }: UpdaterState): boolean {
  return quarantined || [ledgerProblem, linkProblem, journalProblem].some((problem) => problem !== undefined);
}

export function renderState(
  state: UpdaterState,
  service?: AgentService,
  undone: readonly UndoneVersion[] = [],
): string {
  return renderLines([...stateLines(state, service), ...trialLines(state, undone)]);
}

/** Formats a repair report: the updater's state, plus what root needs to know to choose an agent binary. */
export function renderReport(report: RepairReport): string {
  const { selectedPath, binaries, moreBinaries, service, state } = report;
  return renderLines([
    ...stateLines(state, service),
    `selected   ${selectedPath ?? "no managed binary"}`,
    `service    ${serviceText(service)}`,
    "installed",
    ...binaries.map(({ version, path, sizeBytes }) => `  ${version.padEnd(20)} ${sizeBytes} bytes  ${path}`),
    ...(moreBinaries > 0 ? [`  and ${moreBinaries} more`] : []),
  ]);
}

/** Escapes every line, so that text from an agent or candidate cannot control root's terminal. */
function renderLines(lines: readonly string[]): string {
  return lines.map(printable).join("\n");
}

/** A labelled line, or none if there is no value. */
function field(label: string, value: string | undefined): string[] {
  return value === undefined ? [] : [`${label.padEnd(10)} ${value}`];
}

function serviceText({ unit, active, restarts, statusText }: AgentService): string {
  return `${unit}: ${active}, ${restarts} restart${restarts === 1 ? "" : "s"}${
    statusText === undefined ? "" : `, ${statusText}`
  }`;
}

/** Returns lines of advice if the agent is not running, although no upgrade is in progress. */
function troubleLines({ quarantined, transaction }: UpdaterState, service: AgentService | undefined): string[] {
  const isAtRest = !quarantined && (transaction === null || isTerminalPhase(transaction.status.phase));
  if (!isAtRest || service === undefined || service.active === "active") return [];
  const step = readinessStepOf(service.statusText ?? "");
  const repair = shell`fleet-updater repair --select ${transaction?.phase === "committed" ? "previous" : "VERSION"}`;
  const next = step !== undefined && ENVIRONMENT_STEPS.has(step)
    ? `fix what the agent waits for (${step}): another version would wait too`
    : `if it does not start, return to a version that does: run \`${repair}\` as root`;
  return [`agent      not running (${serviceText(service)})`, `next       ${next}`];
}

function stateLines(state: UpdaterState, service: AgentService | undefined): string[] {
  const { systemUpgrade, ledgerProblem, linkProblem, journalProblem, undoneSettings: undone } = state;
  const trouble = troubleLines(state, service);
  return [
    `updater    ${state.updaterVersion} (${state.capabilities.join(", ")})`,
    ...field("package", state.packageProblem),
    ...field(
      "settings",
      undone && `${undone.version} ${undone.verdict}, ${undone.held ? "held " : ""}and undone: ${undone.cause}`,
    ),
    ...field("settings", state.settingsProblem),
    ...field("hold", state.hold && `until ${state.hold.until} or \`fleet-updater unhold\`: ${state.hold.reason}`),
    ...agentUpgradeLines(state),
    ...(trouble.length > 0 ? trouble : field("next", state.transaction === null ? undefined : nextStep(state))),
    ...field("task", state.reboot && `reboot ${state.reboot.attemptId}: ${state.reboot.error ?? "under way"}`),
    ...field("link", linkProblem),
    ...(journalProblem === undefined ? [] : [
      `journal    ${journalProblem}`,
      "next       fix the disk: the device refuses agent upgrades until then",
    ]),
    ...(systemUpgrade === undefined ? [] : systemUpgradeLines(systemUpgrade)),
    ...(ledgerProblem === undefined ? [] : [
      `ledger     ${ledgerProblem}`,
      "next       stop the updater, run `fleet-updater repair --renew-ledger` as root, and start it again: " +
      "the device refuses system upgrades until then",
    ]),
  ];
}

function agentUpgradeLines(state: UpdaterState): string[] {
  const { transaction } = state;
  if (transaction === null) return ["upgrade    none yet"];
  const { status } = transaction;
  return [
    `upgrade    to ${transaction.targetVersion}: ${status.phase} since ${status.updatedAt}`,
    `attempt    ${transaction.attemptId}`,
    `previous   ${transaction.previousPath}`,
    `target     ${transaction.targetPath}`,
    ...failureLines(status),
    ...(status.postMortem === undefined ? [] : postMortemLines(status.postMortem)),
    "history",
    ...status.transitions.map(({ at, phase, code }) => `  ${at}  ${phase}${code === undefined ? "" : ` (${code})`}`),
  ];
}

function systemUpgradeLines(status: SystemUpgradeStatus): string[] {
  const { phase, reason, failureClass, error, detail, failedCommand, journalUnit, summary } = status;
  const ended = failedCommand?.timedOut === true ? "timed out" : failedCommand?.signal ??
    (failedCommand?.exitCode === undefined ? "failed" : `exit code ${failedCommand.exitCode}`);
  return [
    `system     ${phase} since ${status.updatedAt}${reason === undefined ? "" : ` (${reason})`}`,
    `run        ${status.runId}`,
    ...(error === undefined ? [] : [`error      ${failureClass ?? "internal"}: ${error}`]),
    ...field("detail", detail),
    ...field("command", failedCommand && `${failedCommand.command}: ${ended}`),
    ...(failedCommand?.lastLines ?? []).map((line) => `  | ${line}`),
    ...field("packages", summary && packageCounts(summary)),
    ...field("boots", summary?.bootFallback ? "a copy of the earlier kernel, until an upgrade succeeds" : undefined),
    ...field("boot risk", summary?.bootRisk),
    ...field("log", journalUnit && shell`journalctl -u ${journalUnit}`),
  ];
}

function trialLines({ upgradeTrial }: UpdaterState, versions: readonly UndoneVersion[]): string[] {
  if (upgradeTrial === undefined) return [];
  const { nextTrial, obstacle, undone } = upgradeTrial;
  const use = obstacle ? `on, but not used (${obstacle.reason}): ${obstacle.detail}` : "on";
  const trial = field("trial", nextTrial ? `${use}; the next is ${nextTrial}, since the device connects late` : use);
  if (undone === undefined) return trial;
  const named = versions.length > 0 ? versions.map((one) => `${versionText(one)} (${one.standing})`) : undone.packages;
  const more = undone.count - named.length;
  return [
    ...trial,
    `undone     ${undone.count} ${undone.verdict}, because ${undone.cause}`,
    ...named.map((version) => `  ${version}`),
    ...(more > 0 ? [`  and ${more} more, which only root can list`] : []),
  ];
}

function packageCounts(summary: SystemUpgradeSummary): string {
  const { upgraded, installed, removed, kept } = summary;
  const counts = Object.entries({ upgraded, installed, removed, kept }).flatMap(([what, group]) =>
    group === undefined ? [] : [`${group.count} ${what}`]
  );
  if (counts.length === 0) return "not checked yet";
  return summary.undone ? `undone (${counts.join(", ")})` : counts.join(", ");
}

function failureLines({ reason, failureClass, error, detail }: AgentUpgradeStatus): string[] {
  return [
    ...(reason === undefined ? [] : [`reason     ${reason} (${failureClass ?? "internal"}): ${error ?? ""}`]),
    ...field("detail", detail),
  ];
}

function postMortemLines(
  { stage, result, exitCode, signal, statusText, failedCheck, lastLines = [] }: PostMortem,
): string[] {
  const how = exitCode !== undefined ? `, exit code ${exitCode}` : signal !== undefined ? `, ${signal}` : "";
  return [
    `candidate  failed at ${stage}: ${result}${how}`,
    ...(statusText === undefined ? [] : [`  last status   ${statusText}`]),
    ...(failedCheck === undefined ? [] : [`  failed check  ${failedCheck.name}: ${failedCheck.reason}`]),
    ...lastLines.map((line) => `  | ${line}`),
  ];
}

function nextStep({ quarantined, transaction }: UpdaterState): string {
  if (transaction !== null && isRetrying(transaction.status)) {
    return "wait for the next retry, or run `fleet-updater repair --select VERSION` as root to choose a binary";
  }
  if (quarantined) return "run `fleet-updater repair` as root: the device refuses every attempt until then";
  switch (transaction?.status.phase) {
    case undefined:
    case "complete":
      return "nothing";
    case "failed":
      return "nothing here: the previous agent is running; to try again, apply a new release or run `fleetctl release retry`";
    case "rolling-back":
      return "wait: the updater keeps restarting the previous agent until it is ready";
    default:
      return "wait";
  }
}
