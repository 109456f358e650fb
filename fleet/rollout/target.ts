/**
 * The state of one device in a rollout. Each kind of resource derives it in one function, from stored documents alone,
 * so that every operator and every preview sees the same. Times are the broker's.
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
 * A device's state before its attempt, in the order in which waves choose devices.
 *
 * * `broken`: an earlier change of the same kind, which is not stable, has broken the device, or the device may have
 *   this change already. Choosing it harms no additional device.
 * * `unstable`: the device runs a change that is not stable, and is healthy.
 * * `healthy`: the device runs something stable, or nothing yet.
 * * `failing`, `unfit`: the device fails by itself, or is known to refuse the change. Its result says little.
 * * `ranWell`: the device has run exactly this version successfully, and need not wait for a wave.
 */
export const PRIOR_STATES = ["broken", "unstable", "healthy", "failing", "unfit", "ranWell"] as const;
export type PriorState = (typeof PRIOR_STATES)[number];

export interface Target {
  /**
   * How far the device has got. A `due` device needs an attempt. A `waiting` device cannot start yet, for a temporary
   * reason, and an `incapable` device cannot run the change.
   */
  readonly stage: "waiting" | "due" | "underWay" | "done" | "failed" | "incapable";
  /** Why the device is `failed` or `incapable`, in words that complete "canary NAME …". */
  readonly problem: string | undefined;
  /**
   * What is to blame for the device's failure. `crash` means that the change has started and is down or unhealthy now,
   * and `change` that it did not start or was rolled back. `device` is everything else, such as a failed download or an
   * earlier failure.
   */
  readonly fault: "change" | "crash" | "device" | undefined;
  /** Whether the failure is the restart of a container, which the device will soon stop reporting. */
  readonly hasRestarted?: boolean;
  readonly prior: PriorState;
  /** The group of similar devices whose waves this device joins. See {@link cohortName}. */
  readonly cohort: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly isOnline: boolean;
  readonly isOnHold: boolean;
  /** Whether a change window keeps the device from starting. See `fleet/windows/waiting.ts`. */
  readonly isOutsideWindow?: boolean;
  /** The change window that the device waits for, and whether the device was offline throughout the last one. */
  readonly window?: { readonly opensMs: number; readonly wasAbsent: boolean } | undefined;
  readonly hasMissedWindow?: boolean;
  readonly skipsCanaries?: boolean;
  /** When the device's attempt last made progress. Undefined until the device has been sent this rollout's change. */
  readonly toldAtMs: number | undefined;
  /**
   * When the device installed the change or failed to, or since when it may have installed the change without being
   * able to report that. Devices without this time form the baseline, with which the changed devices are compared.
   */
  readonly tookAtMs: number | undefined;
  /** Set if the device went offline soon after it installed the change, and came back. It may be silent again. */
  readonly comeback?: Comeback | undefined;
  /** When the device began to crash on the version that it ran before this change. */
  readonly failingSinceMs: number | undefined;
  readonly silentSinceMs: number | undefined;
  /** When the device is expected back, if it is switched off at its usual hours. See `usuallyBackByMs`. */
  readonly backByMs?: number | undefined;
  /** How much later than usual the device's silence shows, because a metered device sends fewer heartbeats. */
  readonly extraSilenceMs: number;
  readonly heartbeatAtMs: number | undefined;
  readonly process: Process | undefined;
  /** Why and since when the device is putting off its attempt, such as for a full disk. */
  readonly deferral: { readonly reason: string; readonly sinceMs: number } | undefined;
  /** The device's need for a `maxInFlight` slot: it `uses` the network now, or `wants` to start. */
  readonly slot: "uses" | "wants" | undefined;
  /** Revision of the device's latest report, by which an operator finds out that its own view is stale. */
  readonly reportRevision: number | undefined;
}

export type Targets = ReadonlyMap<string, Target>;

/** The agent or the containers that have to survive the soak. */
export interface Process {
  readonly id: number;
  readonly boot?: number | undefined;
  /** The process has been up since this time, or longer. */
  readonly sinceMs: number;
  /**
   * A token that changes when an operator or a reboot task has the process replaced. The soak then starts over, and the
   * restart is no failure.
   */
  readonly order?: string | undefined;
}

/** Names a cohort, the devices whose waves widen together: the architecture, followed by the variant if any. */
export function cohortName(arch: string | undefined, variant?: string): string {
  const name = arch ?? UNKNOWN_ARCHITECTURE;
  return variant === undefined ? name : `${name} ${variant}`;
}

/** Whether a device has the canary label. Tasks use this rule too. */
export function isCanary({ labels = {} }: { readonly labels?: Readonly<Record<string, string>> }): boolean {
  return Object.hasOwn(labels, CANARY_LABEL) && labels[CANARY_LABEL] === CANARY_VALUE;
}

/**
 * Since when a device has been silent, and when it is expected back. This relies on the operator's liveness verdict,
 * which counts no silence during the operator's own outages. A device without a verdict is not silent.
 */
export function silenceOf({ creationTimestamp }: StoredMetadata, status: DeviceStatus | undefined): Silence {
  const sinceMs = status?.liveness === "Online" ? NaN : Date.parse(status?.livenessSince ?? "");
  // A device that has never sent a heartbeat is treated as silent since time 0. Otherwise many newly enrolled devices
  // would seem to have gone silent at the same moment, which looks like an outage.
  const isNew = status?.liveness === "Unknown" && sinceMs - Date.parse(creationTimestamp) < HEARTBEAT_INTERVAL_MS;
  const silentSinceMs = isNew ? 0 : sinceMs || undefined;
  return { silentSinceMs, backByMs: usuallyBackByMs(status), extraSilenceMs: extraSilenceMs(status) };
}

/**
 * When the device last switched its agent. An unfinished upgrade counts, because a bad version may take the device down
 * before it can report the result.
 */
export function agentChangedAtMs({ upgrade }: Pick<DeviceStatus, "upgrade"> = {}): number | undefined {
  if (upgrade === undefined || upgrade.phase === "preparing") return undefined;
  return upgrade.phase === "complete" || !isTerminalPhase(upgrade.phase) ? Date.parse(upgrade.updatedAt) : undefined;
}

export type Silence = Pick<Target, "silentSinceMs" | "backByMs" | "extraSilenceMs">;

/** Whether the device is switched off at its usual hours. Such silence counts neither for nor against a change. */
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
 * Whether the device went silent after the change and came back, but has not yet stayed online long enough to be
 * trusted. This never applies to a version that the device has run successfully before, so it cannot delay an undo.
 */
export function isOnProbation({ comeback, prior, silentSinceMs }: Target, nowMs: number): boolean {
  return comeback !== undefined && prior !== "ranWell" && (silentSinceMs ?? nowMs) < comeback.probationEndsMs;
}
