/**
 * Decides whether a deployment has come up after a transfer. This module has no side effects.
 *
 * @module
 */
import { MIGRATION_WAIT_MS } from "../plan/deployment_record.ts";
import type { DeploymentView } from "../report/deployment_view.ts";

/** A deployment that is starting after a transfer's stop. The times are on the monotonic clock. */
export interface Starting {
  readonly beganMs: number;
  /** Since when every pass has found the deployment ready. */
  readonly readySinceMs?: number;
}

/** Since when a deployment is ready, or why it is not. */
export type StartEnd = { readonly readySinceMs: number } | { readonly problem: string };

type StartOutcome =
  | { readonly kind: "starting"; readonly starting: Starting }
  | { readonly kind: "ended"; readonly end: StartEnd };

/**
 * Judges a deployment as a startup check does: its jobs must succeed, and its other containers must stay up.
 *
 * @param provenMs How long the deployment must stay ready
 */
export function startOutcome(
  { readySinceMs, beganMs }: Starting,
  { error, phase }: Pick<DeploymentView, "error" | "phase">,
  provenMs: number,
  nowMs: number,
): StartOutcome {
  if (phase === "failed") return { kind: "ended", end: { problem: error ?? "a container has failed" } };
  if (phase === "ready") {
    const sinceMs = readySinceMs ?? nowMs;
    if (nowMs - sinceMs >= provenMs) return { kind: "ended", end: { readySinceMs: sinceMs } };
    return { kind: "starting", starting: { beganMs, readySinceMs: sinceMs } };
  }
  if (nowMs - beganMs < MIGRATION_WAIT_MS) return { kind: "starting", starting: { beganMs } };
  return { kind: "ended", end: { problem: `it is still starting after ${MIGRATION_WAIT_MS / 60_000} minutes` } };
}
