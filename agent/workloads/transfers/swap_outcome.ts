/**
 * Decides whether a deployment has come up on swapped data. This module has no side effects.
 *
 * @module
 */
import { MIGRATION_WAIT_MS } from "../plan/deployment_record.ts";
import type { DeploymentView } from "../report/deployment_view.ts";

/** A deployment that is starting after a swap. The times are on the monotonic clock. */
export interface Starting {
  readonly swappedMs: number;
  /** Since when every pass has found the deployment ready. */
  readonly readySinceMs?: number;
}

type SwapOutcome =
  | { readonly kind: "starting"; readonly starting: Starting }
  | { readonly kind: "ended"; readonly problem?: string };

/**
 * Judges a deployment as a startup check does: its jobs must succeed, and its other containers must stay up.
 *
 * @param provenMs How long the deployment must stay ready
 */
export function swapOutcome(
  { readySinceMs, swappedMs }: Starting,
  { error, phase }: Pick<DeploymentView, "error" | "phase">,
  provenMs: number,
  nowMs: number,
): SwapOutcome {
  if (phase === "failed") return { kind: "ended", problem: error ?? "a container has failed" };
  if (phase === "ready") {
    const sinceMs = readySinceMs ?? nowMs;
    if (nowMs - sinceMs >= provenMs) return { kind: "ended" };
    return { kind: "starting", starting: { swappedMs, readySinceMs: sinceMs } };
  }
  if (nowMs - swappedMs < MIGRATION_WAIT_MS) return { kind: "starting", starting: { swappedMs } };
  return { kind: "ended", problem: `it is still starting after ${MIGRATION_WAIT_MS / 60_000} minutes` };
}
