/**
 * Where one device stands in a rollout. Each kind of resource has one function that says so, from stored documents
 * alone, so that every operator and every preview sees the same. Times are the broker's.
 *
 * @module
 */
import { isTerminalPhase } from "../../contracts/releases/agent_upgrade.ts";
import type { DeviceStatus } from "../../contracts/membership/device_resource.ts";
import { HEARTBEAT_INTERVAL_MS } from "../../contracts/core/limits.ts";
import type { StoredMetadata } from "../../contracts/resources/resource.ts";
import { CANARY_LABEL, CANARY_VALUE } from "../../contracts/tasks/task_run.ts";
import { usuallyBackByMs } from "../liveness/absences.ts";
import { type Comeback, SOON_AFTER_MS } from "../liveness/exposure.ts";
import { extraSilenceMs } from "../liveness/liveness.ts";

export { SOON_AFTER_MS };

/** How long a device may have been down before anybody can tell, in ms. */
export const UNNOTICED_MS = 300_000;

export const UNKNOWN_ARCHITECTURE = "unknown";

/** Devices with the same value of this label are assumed to share power and network. */
export const SITE_LABEL = "site";

/**
 * How a device was before its attempt, in the order in which waves take devices.
 *
 * * `broken`: an earlier change of the same kind, which is not stable, has broken it. Or it may have this change already.
 *   Choosing it harms no further device.
 * * `unstable`: it runs such a change, and is well.
 * * `healthy`: it runs something stable, or nothing yet.
 * * `failing`, `unfit`: it fails by itself, or is known to refuse the change. Its result says little about the change.
 * * `ranWell`: it has run exactly this content well, and needs no place.
 */
export const PRIOR_STATES = ["broken", "unstable", "healthy", "failing", "unfit", "ranWell"] as const;
export type PriorState = (typeof PRIOR_STATES)[number];

export interface Target {
  /** `due` needs an attempt. `waiting` cannot take one yet, for a reason that will pass, and `incapable` never can. */
  readonly stage: "waiting" | "due" | "underWay" | "done" | "failed" | "incapable";
  /** Why it is `failed` or `incapable`. Completes "canary NAME …". */
  readonly problem: string | undefined;
  /**
   * Whose fault its failure is. `crash` means that the change has started and is down or unhealthy now, and `change` that
   * it did not start or was rolled back. `device` is everything else, such as a failed download or an earlier failure.
   */
  readonly fault: "change" | "crash" | "device" | undefined;
  /** Whether its failure is the restart of a container, which the device will soon stop reporting. */
  readonly hasRestarted?: boolean;
  readonly prior: PriorState;
  /** See {@link cohortName}. */
  readonly cohort: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly isOnline: boolean;
  readonly isOnHold: boolean;
  /** Set only under a change window. `fleet/windows/waiting.ts` says when. */
  readonly isOutsideWindow?: boolean;
  /** The window that it waits for, and whether it was offline throughout the last one. */
  readonly window?: { readonly opensMs: number; readonly wasAbsent: boolean } | undefined;
  readonly hasMissedWindow?: boolean;
  readonly skipsCanaries?: boolean;
  /** Set once it has been sent this rollout's attempt: the last time that anything happened to it. */
  readonly toldAtMs: number | undefined;
  /** When it installed the change, failed to, or may do so without reporting it. A device without this belongs to the baseline. */
  readonly tookAtMs: number | undefined;
  /** Set if it went offline soon after it took the change, and came back. It may be silent again. */
  readonly comeback?: Comeback | undefined;
  /** When it began to crash on what it ran before. */
  readonly failingSinceMs: number | undefined;
  readonly silentSinceMs: number | undefined;
  /** Set while it is off at its usual hours. See `usuallyBackByMs`. */
  readonly backByMs?: number | undefined;
  /** How much later than usual its silence shows, because a metered device sends fewer heartbeats. */
  readonly extraSilenceMs: number;
  readonly heartbeatAtMs: number | undefined;
  readonly process: Process | undefined;
  /** Why it is putting off its attempt, such as a full disk. */
  readonly deferral: { readonly reason: string; readonly sinceMs: number } | undefined;
  /** Whether it loads the network now, or would as soon as it got its attempt. */
  readonly slot: "uses" | "wants" | undefined;
  /** Revision of its latest report, by which an operator finds out that it lags. */
  readonly reportRevision: number | undefined;
}

export type Targets = ReadonlyMap<string, Target>;

/** The agent or the containers that have to survive the soak. */
export interface Process {
  readonly id: number;
  readonly boot?: number | undefined;
  /** It has been up at least since then. */
  readonly sinceMs: number;
  /** Changes when an operator or a reboot task has the process replaced. Its soak then starts over with a clean record. */
  readonly order?: string | undefined;
}

/** A cohort's name begins with its architecture. */
export function cohortName(arch: string | undefined, variant?: string): string {
  const name = arch ?? UNKNOWN_ARCHITECTURE;
  return variant === undefined ? name : `${name} ${variant}`;
}

/** Tasks share this rule. */
export function isCanary({ labels = {} }: { readonly labels?: Readonly<Record<string, string>> }): boolean {
  return Object.hasOwn(labels, CANARY_LABEL) && labels[CANARY_LABEL] === CANARY_VALUE;
}

/** The operator's liveness counts no silence during its own outages. A device that it has not judged is not silent. */
export function silenceOf({ creationTimestamp }: StoredMetadata, status: DeviceStatus | undefined): Silence {
  const sinceMs = status?.liveness === "Online" ? NaN : Date.parse(status?.livenessSince ?? "");
  // A device without a first heartbeat counts as always silent. Otherwise enrolling many devices would look like an outage.
  const isNew = status?.liveness === "Unknown" && sinceMs - Date.parse(creationTimestamp) < HEARTBEAT_INTERVAL_MS;
  const silentSinceMs = isNew ? 0 : sinceMs || undefined;
  return { silentSinceMs, backByMs: usuallyBackByMs(status), extraSilenceMs: extraSilenceMs(status) };
}

/** When the device last switched its agent. A version may take it down before it can report how that went. */
export function agentChangedAtMs({ upgrade }: Pick<DeviceStatus, "upgrade"> = {}): number | undefined {
  if (upgrade === undefined || upgrade.phase === "preparing") return undefined;
  return upgrade.phase === "complete" || !isTerminalPhase(upgrade.phase) ? Date.parse(upgrade.updatedAt) : undefined;
}

export type Silence = Pick<Target, "silentSinceMs" | "backByMs" | "extraSilenceMs">;

/** Such silence says nothing about a change, either for it or against it. */
export function isOffAsUsual({ backByMs = -Infinity }: Silence, nowMs: number): boolean {
  return nowMs < backByMs;
}

export function hasFailedByChange({ fault }: Target): boolean {
  return fault === "change" || fault === "crash";
}

/** Whether the device is online and not on hold. */
export function isPresent({ isOnHold, isOnline }: Target): boolean {
  return isOnline && !isOnHold;
}

/** Whether the device was failing before, or cannot run the change. */
export function isImpaired({ prior }: Target): boolean {
  return prior === "failing" || prior === "unfit";
}

/** Whether the device has been sent its attempt, is online, and has yet to report a result. */
export function isTrying({ isOnline, stage, toldAtMs }: Target): boolean {
  return isOnline && toldAtMs !== undefined && (stage === "due" || stage === "underWay");
}

/** Whether the device installed the change at or after `sinceMs`, and fell silent in its first hour online with it. */
export function fellSilent(target: Target, sinceMs: number): boolean {
  const { comeback, extraSilenceMs, isOnHold, silentSinceMs, tookAtMs } = target;
  if (silentSinceMs === undefined || tookAtMs === undefined || isOnHold) return false;
  const hourEndsMs = comeback?.hourEndsMs ?? tookAtMs + SOON_AFTER_MS;
  return tookAtMs >= sinceMs && silentSinceMs <= hourEndsMs + extraSilenceMs;
}

/**
 * Whether the device has come back from silence, and has not stayed online for long enough since. A device that returns to
 * content that it has run well needs no probation, so an undo never waits for one.
 */
export function isOnProbation({ comeback, prior, silentSinceMs }: Target, nowMs: number): boolean {
  return comeback !== undefined && prior !== "ranWell" && (silentSinceMs ?? nowMs) < comeback.probationEndsMs;
}
