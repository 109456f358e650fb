/**
 * Defines `Target`, the state of one device in a rollout. Releases and deployments each compute it in one function,
 * from stored documents alone. So every operator process and every preview gets the same result. All times are by the
 * NATS server's clock.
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
import { rebootDueMs } from "../liveness/ordered_reboot.ts";

export { SOON_AFTER_MS };

/** How long it can take to notice that a device is down, in ms. */
export const UNNOTICED_MS = 300_000;

export const UNKNOWN_ARCHITECTURE = "unknown";

/** Devices with the same value of this label are assumed to share power and network. */
export const SITE_LABEL = "site";

/**
 * The states in which a device can be before it gets a change. Waves pick devices in this order.
 *
 * * `broken`: an earlier, unproven change of the same kind broke it, or it might have this change already. Picking it
 *   harms no additional device.
 * * `unstable`: it is healthy, but runs a version that no rollout has proven yet.
 * * `healthy`: it runs a proven version, or nothing yet.
 * * `failing`: it fails for reasons of its own, so its result says little about the change.
 * * `unfit`: it is known to refuse the change, so its result says little too.
 * * `ranWell`: it has run this exact version successfully before, and need not wait for a wave.
 */
export const PRIOR_STATES = ["broken", "unstable", "healthy", "failing", "unfit", "ranWell"] as const;
export type PriorState = (typeof PRIOR_STATES)[number];

export interface Target {
  /**
   * The device's progress with the change. `waiting` means that something temporary keeps it from starting, `due` that
   * it still has to install the change, and `incapable` that it cannot run the change.
   */
  readonly stage: "waiting" | "due" | "underWay" | "done" | "failed" | "incapable";
  /** Why the device is `failed` or `incapable`, in words that complete "canary NAME …". */
  readonly problem: string | undefined;
  /**
   * What caused the device's failure:
   *
   * - `change`: the new version did not start, or was rolled back.
   * - `crash`: the new version started, but is now down or unhealthy.
   * - `device`: anything else, such as a failed download or a problem that predates the change.
   */
  readonly fault: "change" | "crash" | "device" | undefined;
  /**
   * Whether the failure is that a container has restarted. A device reports that only for a short time, so the rollout
   * has to remember it.
   */
  readonly hasRestarted?: boolean;
  /**
   * Whether the change would have failed its health check by now, had the device not been waiting for a data migration.
   * Only deployments set it.
   */
  readonly isOverdue?: boolean;
  readonly prior: PriorState;
  /** Names the device's cohort: a group of similar devices, with one architecture, that has its own waves. */
  readonly cohort: string;
  readonly labels: Readonly<Record<string, string>>;
  readonly isOnline: boolean;
  /** Since when the device has been online without a break. Only deployments set it, as they do `hasRestarted`. */
  readonly onlineSinceMs?: number | undefined;
  readonly isOnHold: boolean;
  /**
   * Whether the device must wait for its change window, the hours in which changes are allowed. See
   * `fleet/windows/waiting.ts`.
   */
  readonly isOutsideWindow?: boolean;
  /** The change window that the device waits for, and whether the device was offline throughout the last one. */
  readonly window?: { readonly opensMs: number; readonly wasAbsent: boolean } | undefined;
  readonly hasMissedWindow?: boolean;
  readonly skipsCanaries?: boolean;
  /** When the device last made progress with installing the change. Undefined until it has been sent the change. */
  readonly toldAtMs: number | undefined;
  /**
   * When the device installed the change, or failed to. For a device that could not report, this is the earliest time
   * at which it might have done so. Undefined for unchanged devices, which serve as the rollout's control group.
   */
  readonly tookAtMs: number | undefined;
  /**
   * Set if the device went offline soon after installing the change, and came back, even if it is now offline again.
   */
  readonly comeback?: Comeback | undefined;
  /** When the change began to fail on the device. Set only where that can be later than `tookAtMs`. */
  readonly failedAtMs?: number | undefined;
  /** When the device began to crash on the version that it ran before this change. */
  readonly failingSinceMs: number | undefined;
  /**
   * Whether the device's containers are down or unhealthy, even if an earlier change that is not stable explains it.
   * Only deployments set it.
   */
  readonly isCrashing?: boolean;
  readonly silentSinceMs: number | undefined;
  /** When the device is expected back, if it is usually off at this time, such as overnight. See `usuallyBackByMs`. */
  readonly backByMs?: number | undefined;
  /** When the device is overdue, if it is offline because a task has rebooted it. */
  readonly rebootDueMs?: number | undefined;
  /** How much longer than usual it takes to notice that the device is silent. Metered devices send fewer heartbeats. */
  readonly extraSilenceMs: number;
  readonly heartbeatAtMs: number | undefined;
  readonly process: Process | undefined;
  /** Why and since when the device is putting off its attempt, such as for a full disk. */
  readonly deferral: { readonly reason: string; readonly sinceMs: number } | undefined;
  /** `maxInFlight` limits how many devices install at once. A device `uses` one of these slots, or `wants` one. */
  readonly slot: "uses" | "wants" | undefined;
  /** The revision of the device's latest report. The operator uses it to detect that its cached copy is out of date. */
  readonly reportRevision: number | undefined;
}

export type Targets = ReadonlyMap<string, Target>;

/** The agent process, or the set of containers, that must stay up throughout a device's soak. */
export interface Process {
  readonly id: number;
  readonly boot?: number | undefined;
  /** The process started at or before this time. */
  readonly sinceMs: number;
  /**
   * Changes whenever a restart is ordered on purpose, for example by a retry or a reboot task. Such a restart does not
   * count as a failure, but the soak starts over.
   */
  readonly order?: string | undefined;
  /**
   * Identifies the last time that a container exited because its server was away. That is no failure, but the soak
   * starts over, because the container might also exit with a server that serves.
   */
  readonly excusedExit?: number | undefined;
  /**
   * The names of the containers that have yet to start or to pass their health checks after a restart that was no
   * crash. Absent if there are none.
   */
  readonly comingBack?: readonly string[] | undefined;
}

/**
 * Builds a cohort's name from the architecture and an optional variant. A cohort is a group of similar devices that has
 * its own series of waves.
 */
export function cohortName(arch: string | undefined, variant?: string): string {
  const name = arch ?? UNKNOWN_ARCHITECTURE;
  return variant === undefined ? name : `${name} ${variant}`;
}

/** Reads the architecture from a name that {@link cohortName} has built. */
export function architectureOf(cohort: string): string {
  const [architecture = ""] = cohort.split(" ");
  return architecture;
}

/** Whether a device has the canary label. Tasks use this rule too. */
export function isCanary({ labels = {} }: { readonly labels?: Readonly<Record<string, string>> }): boolean {
  return Object.hasOwn(labels, CANARY_LABEL) && labels[CANARY_LABEL] === CANARY_VALUE;
}

/**
 * Returns when a device went silent, and when it is expected back. This reads `status.liveness`, which does not blame a
 * device for heartbeats missed while the operator was down. A device without a status is not silent.
 */
export function silenceOf({ creationTimestamp }: StoredMetadata, status: DeviceStatus | undefined): Silence {
  const sinceMs = status?.liveness === "Online" ? NaN : Date.parse(status?.livenessSince ?? "");
  // Treat a device that has never sent a heartbeat as if it had always been silent. If its silence began at its
  // enrollment, enrolling many devices at once would look like an outage.
  const isNew = status?.liveness === "Unknown" && sinceMs - Date.parse(creationTimestamp) < HEARTBEAT_INTERVAL_MS;
  const silentSinceMs = isNew ? 0 : sinceMs || undefined;
  return {
    silentSinceMs,
    backByMs: usuallyBackByMs(status),
    rebootDueMs: rebootDueMs(status, sinceMs),
    extraSilenceMs: extraSilenceMs(status),
  };
}

/**
 * When the device last switched its agent. An unfinished upgrade counts, because a bad version may take the device down
 * before it can report the result.
 */
export function agentChangedAtMs({ upgrade }: Pick<DeviceStatus, "upgrade"> = {}): number | undefined {
  if (upgrade === undefined || upgrade.phase === "preparing") return undefined;
  return upgrade.phase === "complete" || !isTerminalPhase(upgrade.phase) ? Date.parse(upgrade.updatedAt) : undefined;
}

export type Silence = Pick<Target, "silentSinceMs" | "backByMs" | "rebootDueMs" | "extraSilenceMs">;

/**
 * Whether the device is off at its usual hours or for a reboot that a task ordered, and is not overdue. Such silence
 * counts neither for nor against a change.
 */
export function isExpectedBack({ backByMs = -Infinity, rebootDueMs = -Infinity }: Silence, nowMs: number): boolean {
  return nowMs < Math.max(backByMs, rebootDueMs);
}

export function hasFailedByChange({ fault }: Target): boolean {
  return fault === "change" || fault === "crash";
}

/** Whether the device can take part in a rollout: it is online, and no user has put it on hold. */
export function isPresent({ isOnHold, isOnline }: Target): boolean {
  return isOnline && !isOnHold;
}

/** Whether the device was already failing before the rollout, or cannot run the change. */
export function isImpaired({ prior }: Target): boolean {
  return prior === "failing" || prior === "unfit";
}

/** Whether the device is online and has been sent the change, but has not reported a result yet. */
export function isTrying({ isOnline, stage, toldAtMs }: Target): boolean {
  return isOnline && toldAtMs !== undefined && (stage === "due" || stage === "underWay");
}

/**
 * Whether the device fell silent within its first hour online after it installed the change. Installs before `sinceMs`
 * and devices on hold do not count.
 */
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
