/**
 * What is known of a device while the demo runs, and how it is put into words. Pure.
 *
 * @module
 */
import type { AgentUpgradeStatus, UpgradePhase } from "../../contracts/releases/agent_upgrade.ts";
import type { DeviceInfo } from "../../contracts/devices/device.ts";
import type { DeploymentStatus } from "../../contracts/deployments/fleet_deployment.ts";
import { isReboot } from "../../contracts/updater/reboot.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { Tone } from "../../fleet/display/blocks.ts";
import { seconds } from "../figures.ts";

/** What is known of a device. */
export interface DeviceNews {
  readonly id: string;
  /** Version of the agent that was READY last; null before the first one. */
  readonly ready: string | null;
  /** Where the start of the agent stands; null before its first word. */
  readonly step: DeviceInfo["step"] | null;
  readonly status: AgentUpgradeStatus | null;
  /** The latest deployment or system upgrade, unless an agent upgrade came after it. */
  readonly job: Job | null;
  /** What the demo itself does to the device; it goes before everything else. */
  readonly note: string | null;
}

/** One row of the table, or one line. */
export interface DeviceRow {
  readonly device: string;
  readonly agent: string;
  readonly phase: string;
  readonly happens: string;
  readonly tone: Tone | undefined;
}

type Job = Pick<DeviceRow, "phase" | "happens" | "tone">;

/** A row that is new, and when it became so on the monotonic clock, in ms. */
export interface DeviceChange {
  readonly row: DeviceRow;
  readonly atMs: number;
}

/**
 * A device of which nothing is known.
 *
 * @param id Its id
 */
export function noNews(id: string): DeviceNews {
  return { id, ready: null, step: null, status: null, job: null, note: null };
}

/**
 * Takes a device info.
 *
 * @param news What was known
 * @param info What it says
 */
export function withInfo(news: DeviceNews, { agentVersion, step }: DeviceInfo): DeviceNews {
  return { ...news, step, ready: step === "ready" ? agentVersion : news.ready };
}

/**
 * Takes an upgrade status, unless what is known is newer: statuses come from the updater and through NATS.
 *
 * @param news What was known
 * @param status What came
 */
export function withStatus(news: DeviceNews, status: AgentUpgradeStatus): DeviceNews {
  if (news.status !== null && !isNewer(status, news.status)) return news;
  const ready = status.phase === "complete" ? status.targetVersion ?? news.ready : news.ready;
  return { ...news, status, job: null, ready };
}

/** Takes a deployment's status once it has an outcome: a simulated Podman passes the other phases in no time. */
export function withDeployment(news: DeviceNews, { phase }: DeploymentStatus): DeviceNews {
  if (phase !== "ready" && phase !== "failed") return news;
  return withJob(news, { phase, happens: "deployment, on simulated Podman", tone: phase === "ready" ? "good" : "bad" });
}

/** Takes a system upgrade's status. A success counts from the first heartbeat after the reboot. */
export function withSystemUpgrade(news: DeviceNews, status: SystemUpgradeStatus): DeviceNews {
  const { phase, firstHeartbeat } = status;
  if (phase === "succeeded" && firstHeartbeat === undefined && !isReboot(status)) return news;
  const tone = phase === "succeeded" ? "good" : phase === "failed" ? "bad" : "busy";
  const happens = isReboot(status) ? "simulated reboot" : "system upgrade, with simulated apt and reboot";
  return withJob(news, { phase, happens, tone });
}

function withJob(news: DeviceNews, job: Job): DeviceNews {
  return job.phase === news.job?.phase && job.happens === news.job.happens ? news : { ...news, job };
}

function isNewer(a: AgentUpgradeStatus, b: AgentUpgradeStatus): boolean {
  if (a.attemptId !== b.attemptId) return a.startedAt > b.startedAt;
  return a.transitions.length > b.transitions.length;
}

/**
 * The row of a device.
 *
 * @param news What is known
 */
export function deviceRow(news: DeviceNews): DeviceRow {
  const { id: device, ready, step, status, job, note } = news;
  const agent = ready ?? "-";
  if (job !== null) return { device, agent, ...job };
  if (status !== null) {
    const row = transitionRow(news, status, status.transitions.length - 1);
    return note === null ? row : { ...row, happens: note, tone: "bad" };
  }
  if (note !== null) return { device, agent, phase: "-", happens: note, tone: "bad" };
  if (step === null) return { device, agent, phase: "-", happens: "not seen yet", tone: "faint" };
  const happens = step === "ready" ? "READY, nothing to do" : `starting, at step ${step}`;
  return { device, agent, phase: "-", happens, tone: undefined };
}

/**
 * What has changed between two looks, a row for each change; phases that were passed in between are not left out.
 *
 * @param before What was known
 * @param after What is known
 */
export function changedRows(before: DeviceNews, after: DeviceNews): DeviceRow[] {
  const { status } = after;
  if (after.note !== null && after.note !== before.note) return [deviceRow(after)];
  if (after.job !== null) return after.job === before.job ? [] : [deviceRow(after)];
  if (status === null) {
    const reported = after.step === before.step || (after.step !== "ready" && before.step !== null);
    return reported ? [] : [deviceRow(after)];
  }
  const known = status.attemptId === before.status?.attemptId ? before.status?.transitions.length ?? 0 : 0;
  return status.transitions.slice(known).map((_, index) => transitionRow(before, status, known + index));
}

/** An agent runs in these phases, and not, or not yet, in the others. */
const PHASES_WITH_AGENT: readonly UpgradePhase[] = ["preparing", "stopping", "complete", "failed"];

function transitionRow(news: DeviceNews, status: AgentUpgradeStatus, index: number): DeviceRow {
  const phase = status.transitions[index]?.phase ?? status.phase;
  const target = status.targetVersion ?? "?";
  const running = phase === "complete" ? target : news.ready ?? "?";
  return {
    device: news.id,
    agent: PHASES_WITH_AGENT.includes(phase) ? running : "-",
    phase,
    happens: happensIn(phase, status, news.ready ?? "the previous one"),
    tone: toneOf(phase),
  };
}

function happensIn(phase: UpgradePhase, status: AgentUpgradeStatus, previous: string): string {
  const { targetVersion: target = "?", reason = "?", failureClass = "?" } = status;
  switch (phase) {
    case "preparing":
      return `${target}: download, verify, self-test; ${previous} keeps running`;
    case "stopping":
      return `${previous} is draining`;
    case "starting":
      return `${target} is starting`;
    case "complete":
      return `${target} is READY and committed`;
    case "rolling-back":
      return `${reason}: ${previous} is being restored`;
    case "failed":
      return wasSwitched(status)
        ? `${reason} (${failureClass}): ${previous} is back and READY`
        : `${reason} (${failureClass}): nothing was switched, ${previous} never stopped`;
    case "rollback-failed":
      return `${reason} (${failureClass}): root must repair the device`;
  }
}

function wasSwitched({ transitions }: AgentUpgradeStatus): boolean {
  return transitions.some(({ phase }) => phase === "rolling-back");
}

function toneOf(phase: UpgradePhase): Tone {
  if (phase === "complete") return "good";
  return phase === "failed" || phase === "rollback-failed" || phase === "rolling-back" ? "bad" : "busy";
}

/**
 * A row as one line for a log.
 *
 * @param row The row
 * @param elapsedMs Since the demo began, in ms
 */
export function changeLine({ device, agent, phase, happens }: DeviceRow, elapsedMs: number): string {
  const columns = [seconds(elapsedMs).padStart(7), device, agent.padEnd(5), phase.padEnd(12), happens];
  return `  ${columns.join("  ")}\n`;
}
