/**
 * The inputs of the rollout rules. The rules do not depend on the kind of resource: each kind describes its resource as
 * a {@link Change}, and each device as a `Target`.
 *
 * @module
 */
import type { FleetDeploymentSpec } from "../../contracts/deployments/fleet_deployment.ts";
import type { RolloutStatus } from "../../contracts/rollouts/rollout_record.ts";
import type { Silence, Targets } from "./target.ts";

/** The fields of a spec that steer its rollout. */
export type RolloutSettings = Pick<FleetDeploymentSpec, "acknowledgedHold" | "maxInFlight" | "paused" | "soakSeconds">;

/** What a resource wants on its devices. */
export interface Change {
  /**
   * This field and the next three are words for messages, such as `release`, `upgrade`, `version 1.2.0` and `its agent
   * after the upgrade`.
   */
  readonly noun: string;
  readonly attemptNoun: string;
  readonly title: string;
  readonly processText: string;
  readonly uid: string;
  /** Names what changes: the agent, a deployment's workload, or its secrets and labels. See {@link TakenChange}. */
  readonly subject: string;
  /** A digest of the version and the revision. A new identity starts a new rollout. */
  readonly identity: string;
  /** Names the version, and so stays the same through a retry. */
  readonly content: string;
  readonly settings: RolloutSettings;
  /** Lengthens the default soak, for a kind whose devices are slow to notice a failure. */
  readonly defaultSoakFactor?: number;
  /** The rollout's summary in the resource's status. See `summaryIn`. */
  readonly summary: RolloutStatus | "unguarded" | undefined;
  /** Whether the version is among the resource's stable ones. */
  readonly isStable?: boolean;
  /** Whether the rollout can succeed with no device to update, as when all devices already have an edited secret. */
  readonly needsNoTargets?: boolean;
}

/** A change that a device has installed. */
export interface TakenChange {
  /** Names the agent, a deployment's workload, or its values. */
  readonly subject: string;
  /** Identifies the version. It is the same on every device that has installed this change. */
  readonly content: string;
  /** When the device installed the change. Zero if the device has replaced it since. */
  readonly atMs: number;
}

export interface RolloutFacts {
  readonly nowMs: number;
  readonly change: Change;
  readonly targets: Targets;
  /**
   * Lists the devices that are not targets, and since when each has been silent, if it is. They reveal a general outage
   * even when every target has the change. Former targets that installed the change are left out.
   */
  readonly others: () => Iterable<Silence>;
  /** Lists the changes that a device has installed. The analysis calls this only while devices are in trouble. */
  readonly changesOn: (deviceId: string) => readonly TakenChange[];
  /**
   * One and a half heartbeat intervals, in ms. This is the default soak (trial period), and also the longest gap
   * between the times at which two devices are marked silent in the same outage.
   */
  readonly overdueMs: number;
  /** Says how a former target was retired, if it was, in words that complete "canary NAME …". */
  readonly retirement: (deviceId: string) => string | undefined;
  /** Canaries whose resource or groups cannot be read. They may be targets, so they count as offline. */
  readonly unreadable?: readonly string[];
  /**
   * Whether the rollout must wait before choosing its canaries. `kubectl apply` writes one resource at a time, so
   * devices may get their canary label just after the rollout begins.
   */
  readonly awaitsLabels?: boolean;
}

/** The facts needed to begin a rollout. */
export type StartFacts = Pick<RolloutFacts, "change" | "nowMs" | "targets">;

/** Builds a record's `content` field: the version, and the time from which attempts at that version count. */
export function judgedContent({ content: name }: Change, sinceMs: number) {
  return { name, since: new Date(Math.max(0, sinceMs)).toISOString() };
}

export function soakMsOf(
  { change: { defaultSoakFactor = 1, settings }, overdueMs }: Pick<RolloutFacts, "change" | "overdueMs">,
): number {
  return settings.soakSeconds === undefined ? overdueMs * defaultSoakFactor : settings.soakSeconds * 1_000;
}

/** Whether the change is a rollback: its version is stable, or a target has run it successfully before. */
export function isRollback({ change, targets }: Pick<RolloutFacts, "change" | "targets">): boolean {
  return change.isStable === true || targets.values().some(({ prior }) => prior === "ranWell");
}
