/**
 * Decides whether a canary's deployments have survived a task, such as a system upgrade. The canary's own result does
 * not prove that the task is safe for other devices, because its agent can start although no container does.
 *
 * @module
 */
import type { EntryContent } from "../../contracts/deployments/deployment_rollout.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { isDownOn } from "../deployments/health.ts";
import type { Report } from "../deployments/reports.ts";

/** How long a canary's deployments get to become healthy, unless a container has a longer start period, in ms. */
const RECOVERY_MS = 15 * 60_000;
/**
 * How long to wait for a canary to report a failure after a task, in ms. This wait applies only if the canary's report
 * leaves it unclear whether its containers are running.
 */
const REPORT_WAIT_MS = 2 * 60_000;
/**
 * How long to wait before trusting a `ready` report, in ms. A container without a health check is reported ready as
 * soon as it starts. If it then crashes at once, the agent needs a few seconds to notice.
 */
const READY_FOR_MS = 10_000;

/** What is known about one deployment on one canary device, for judging whether it has survived a task. */
export interface CanaryDeployment {
  /** The status of the canary, which shows whether its agent reaches Podman. */
  readonly status?: DeviceStatus | undefined;
  readonly entry: EntryContent | undefined;
  /**
   * The canary's latest report on the deployment. `boot` is the device's hashed boot ID at the time of the report.
   * Older agents do not send it.
   */
  readonly report: Report & { readonly boot?: number } | undefined;
}

/** A canary that has finished its task. */
export interface FinishedCanary {
  /** When the broker received the canary's result. */
  readonly resultAtMs: number;
  /** The hashed boot ID that the canary had when it finished the task. */
  readonly boot: number | undefined;
  /** When the canary went offline. Undefined while it is online. */
  readonly silentSinceMs: number | undefined;
}

/**
 * Whether the latest report shows that the canary runs some version of the deployment, and is not down. Before a task,
 * this selects the deployments that must survive it. Afterwards, it is one condition of {@link hasRecovered}.
 */
export function isServing({ entry, report, status }: CanaryDeployment): boolean {
  if (report === undefined || isDownOn(status, entry, report)) return false;
  if (report.phase === "ready" || report.phase === "failed") return true;
  // The canary is still installing a change. Assume that an earlier version is serving meanwhile, if one ran well.
  return (entry?.ranWell.length ?? 0) > 0;
}

/** Whether a deployment is known to be healthy after the task. A report from before the task is no evidence. */
export function hasRecovered(deployment: CanaryDeployment, canary: FinishedCanary, nowMs: number): boolean {
  const { report } = deployment;
  if (report === undefined || !isServing(deployment) || awaitsContainers(report)) return false;
  if (report.boot !== undefined) {
    const isAfterTask = report.boot === canary.boot || report.receivedAtMs > canary.resultAtMs;
    if (!isAfterTask) return false;
    if (report.phase === "ready") return nowMs - report.receivedAtMs >= READY_FOR_MS;
  }
  // This report does not prove that the containers run, for one of two reasons:
  // - It comes from an older agent, which sends no boot ID. So it could predate the task.
  // - It describes a change in progress, and so mentions the previous containers only if they fail.
  // Assume recovery once the canary has been online for `REPORT_WAIT_MS` after the task without reporting a failure.
  const onlineUntilMs = canary.silentSinceMs ?? nowMs;
  return onlineUntilMs - canary.resultAtMs >= REPORT_WAIT_MS;
}

/**
 * Whether some of a deployment's containers are not up yet.
 *
 * Downloading images or waiting for a change window does not count by itself, because the previous containers usually
 * keep running. But a device also downloads images after a system upgrade has wiped Podman's storage, and then nothing
 * runs. `isStarting` catches that case.
 */
function awaitsContainers({ isStarting, phase, reason }: Report): boolean {
  if (isStarting) return true;
  const isUnderWay = phase === "pending" || phase === "progressing";
  return isUnderWay && reason !== "Pulling" && reason !== "WaitingForWindow";
}

/** How long a deployment may take to recover, in ms. */
export function recoveryLimitMs({ entry }: CanaryDeployment): number {
  const containers = entry?.document.podmanV0.containers ?? [];
  const startPeriodsMs = containers.map(({ healthCheck }) => (healthCheck?.startPeriodSeconds ?? 0) * 1_000);
  return Math.max(RECOVERY_MS, ...startPeriodsMs);
}
