/**
 * The agent's startup steps before `READY=1` and their `STATUS=` format, which lets the updater distinguish a bad
 * network from a bad binary. The guards of 0.5.0 read that text too, and match two messages of the step `podman`.
 *
 * @module
 */
import { STATUS_TEXT_MAX_CHARS } from "../core/limits.ts";
import { bounded } from "../core/formats.ts";

/** Steps before READY, in order, except that the agent runs `config` before `lock`. */
export const READINESS_STEPS = [
  "lock",
  "config",
  "podman",
  "clock",
  "dns",
  "network",
  "tls",
  "nats",
  "buckets",
  "device-info",
  "updater",
  "version",
  "snapshot",
  "status",
  "ready",
] as const;
/** One of {@link READINESS_STEPS}. */
export type ReadinessStep = (typeof READINESS_STEPS)[number];

/**
 * The startup steps that depend on the agent's environment. If one fails, that does not show that the binary is bad.
 */
export const ENVIRONMENT_STEPS: ReadonlySet<ReadinessStep> = new Set([
  "podman",
  "clock",
  "dns",
  "network",
  "tls",
  "nats",
  "buckets",
  "device-info",
  "snapshot",
  "status",
]);

/** Exit code of an agent that could not reach NATS in time: `EX_TEMPFAIL` of sysexits.h. */
export const EXIT_ENVIRONMENT = 75;

/**
 * The `STATUS=` text of a step that waits or fails.
 *
 * @param step The current startup step
 * @param message What it waits for, or what went wrong
 */
export function formatReadinessStatus(step: ReadinessStep, message: string): string {
  return bounded(`[${step}] ${message.replaceAll(/\s+/g, " ").trim()}`, STATUS_TEXT_MAX_CHARS);
}

/**
 * The step that a `STATUS=` text names, or undefined for any other text.
 *
 * @param statusText The last status of the process
 */
export function readinessStepOf(statusText: string): ReadinessStep | undefined {
  const name = /^\[([a-z-]+)\](?: |$)/.exec(statusText)?.[1];
  return READINESS_STEPS.find((step) => step === name);
}
