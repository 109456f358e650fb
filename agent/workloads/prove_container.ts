/**
 * Whether a container that has just started runs as it should, before the one that it replaces goes.
 *
 * @module
 */
import { containerContent, type ContentHealthCheck } from "../../contracts/container_content.ts";
import { CONTAINER_LOOK_MS, WORKLOAD_SETTLE_MS } from "../../contracts/limits.ts";
import type { WorkloadContainer } from "../../contracts/podman_workload.ts";
import type { Clock } from "../../lib/deadline.ts";
import { LABELS, type Ownership } from "./container_labels.ts";
import { shouldStart } from "./plan_containers.ts";
import type { ContainerEngine } from "../podman/port.ts";
import { StepFailure } from "./step_failure.ts";

/** What a proof works with. */
export interface ProofOptions {
  readonly engine: ContainerEngine;
  readonly clock: Clock;
  /** Time for which a container must run, in ms. */
  readonly provenMs: number;
  /** Called before each request. */
  readonly turned: () => void;
  /** Told to end: no health check is waited for any longer. */
  readonly signal: AbortSignal;
}

/**
 * Waits until a container has run for a while and its health check, if it has one, has succeeded; or until it has done its
 * work.
 *
 * @param id The container
 * @param owner Whose it is
 * @param wanted What it is made from
 * @param options What the proof works with
 * @returns false when it was told to end before the health check had said anything
 * @throws {StepFailure} when the container does not run as it should
 */
export async function isProven(
  id: string,
  owner: Ownership,
  wanted: WorkloadContainer,
  { clock, engine, provenMs, signal, turned }: ProofOptions,
): Promise<boolean> {
  const labels = {
    [LABELS.device]: owner.deviceId,
    [LABELS.deploymentId]: owner.deploymentId,
    [LABELS.container]: owner.container,
  };
  const { healthCheck } = containerContent(wanted);
  const sinceMs = clock.monotonicMs();
  let startedAtS: number | null = null;
  while (true) {
    turned();
    const container = (await engine.list(labels)).find((found) => found.id === id);
    if (container === undefined) throw new StepFailure("ContainerFailed", "was removed right after its start");
    if (container.phase === "exited") {
      if (!shouldStart(container, wanted) && container.exitCode === 0) return true;
      throw new StepFailure("ContainerFailed", `ended with code ${container.exitCode} right after its start`);
    }
    startedAtS ??= container.startedAtS;
    if (container.startedAtS !== startedAtS) {
      throw new StepFailure("ContainerRestarts", "ended right after its start, and was started again by Podman");
    }
    const runsMs = clock.monotonicMs() - sinceMs;
    if (runsMs < provenMs) {
      await clock.sleep(CONTAINER_LOOK_MS);
      continue;
    }
    if (healthCheck === undefined || container.health === "healthy") return true;
    if (container.health === "unhealthy" || runsMs > longestStartMs(healthCheck)) {
      throw new StepFailure("ContainerUnhealthy", "its health check fails after its start");
    }
    // It may take longer than a drain has.
    if (signal.aborted) return false;
    await clock.sleep(WORKLOAD_SETTLE_MS, signal).catch(() => {});
  }
}

/** Time after which a health check must have said something, in ms. */
function longestStartMs({ intervalS, retries, startPeriodS, timeoutS }: ContentHealthCheck): number {
  return (startPeriodS + (retries + 1) * (intervalS + timeoutS)) * 1_000;
}
