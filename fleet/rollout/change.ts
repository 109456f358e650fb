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

/** The change that a rollout delivers to devices, such as a new agent version or new containers. */
export interface Change {
  /**
   * `noun`, `attemptNoun`, `title` and `processText` are the words that messages use. For an agent release, they are:
   *
   * - `noun`: "release"
   * - `attemptNoun`: "upgrade"
   * - `title`: "version 1.2.0"
   * - `processText`: "its agent after the upgrade"
   */
  readonly noun: string;
  readonly attemptNoun: string;
  readonly title: string;
  readonly processText: string;
  readonly uid: string;
  /**
   * Names what changes: the agent, a deployment's containers, or a deployment's secrets and labels. Only a change with
   * a different subject can take the blame for this rollout's failures.
   */
  readonly subject: string;
  /** For a deployment, the subjects of both its rollouts: its containers, and its secrets and labels. */
  readonly ownSubjects?: readonly string[];
  /** A digest of the version being rolled out and of `spec.revision`. A new identity starts a new rollout. */
  readonly identity: string;
  /** Whether the rollout's record lists the contents of earlier rollouts. */
  readonly listsEarlier?: boolean;
  /** Identifies the version being rolled out. It does not change when the rollout is retried. */
  readonly content: string;
  readonly settings: RolloutSettings;
  /**
   * The rollout's progress, from the resource's status. The value is `"unguarded"` if an old control plane handled the
   * change: it updated all devices at once and recorded no progress.
   */
  readonly summary: RolloutStatus | "unguarded" | undefined;
  /** Whether this version is on the resource's list of stable versions. */
  readonly isStable?: boolean;
  /** Whether the rollout can succeed with no device to update, as when all devices already have an edited secret. */
  readonly needsNoTargets?: boolean;
}

/** A change that a device has installed. */
export interface TakenChange {
  /** What was changed: the agent, a deployment's containers, or a deployment's secrets and labels. */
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
   * Lists the devices outside the rollout, each with the time at which it went silent, if it did. Once every target has
   * the change, these devices can still reveal a general outage. Former targets that installed the change are excluded.
   */
  readonly others: () => Iterable<Silence>;
  /**
   * Lists the changes that a device has installed. Called only when devices have failed or gone silent, to check
   * whether another change is to blame.
   */
  readonly changesOn: (deviceId: string) => readonly TakenChange[];
  /**
   * How long a device can go without a heartbeat before it is overdue, in ms: 1.5 heartbeat intervals. Uses include:
   * - Devices that fall silent within this time of each other might be victims of the same outage.
   * - A deployment's default soak is twice this time.
   */
  readonly overdueMs: number;
  /**
   * Returns a phrase for messages that says how a device left the fleet, such as "was revoked". Undefined if it has not
   * been retired.
   */
  readonly retirement: (deviceId: string) => string | undefined;
  /**
   * Canaries whose Device resource or groups cannot be read. The rollout cannot tell whether they are targets. Ignoring
   * them could skip a real canary, so it treats them as offline canaries.
   */
  readonly unreadable?: readonly string[];
  /**
   * Whether the rollout must wait before choosing its canaries. `kubectl apply` writes one resource at a time, so
   * devices may get their canary label just after the rollout begins.
   */
  readonly awaitsLabels?: boolean;
}

/** The facts needed to begin a rollout. */
export type StartFacts = Pick<RolloutFacts, "change" | "nowMs" | "targets">;

/**
 * Builds a rollout record's `content` field, which names the version being judged. Attempts to install that version
 * count only from `sinceMs` on.
 */
export function judgedContent({ content: name }: Change, sinceMs: number) {
  return { name, since: new Date(Math.max(0, sinceMs)).toISOString() };
}

/**
 * The length of a soak, in ms. Only a deployment's settings can lack it. Its default is three heartbeats, because an agent
 * may check its containers only once a minute.
 */
export function soakMsOf(
  { change: { settings }, overdueMs }: Pick<RolloutFacts, "change" | "overdueMs">,
): number {
  return settings.soakSeconds === undefined ? 2 * overdueMs : settings.soakSeconds * 1_000;
}

/** Whether the change goes back to a stable version, or to a version that has run well on a target before. */
export function isRollback({ change, targets }: Pick<RolloutFacts, "change" | "targets">): boolean {
  return change.isStable === true || targets.values().some(({ prior }) => prior === "ranWell");
}
