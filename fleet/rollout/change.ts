/**
 * What the rules of a rollout are told. They know no kind of resource: a kind describes its resource as a
 * {@link Change}, and each device as a `Target`.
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
  /** For messages, such as `release`, `upgrade`, `version 1.2.0` and `its agent after the upgrade`. */
  readonly noun: string;
  readonly attemptNoun: string;
  readonly title: string;
  readonly processText: string;
  readonly uid: string;
  /** See {@link TakenChange}. */
  readonly subject: string;
  /** A digest of the version and the revision. Another one starts another rollout. */
  readonly identity: string;
  /** Names the version, and so stays the same through a retry. */
  readonly content: string;
  readonly settings: RolloutSettings;
  /** Lengthens the default soak, for a kind whose devices are slow to notice a failure. */
  readonly defaultSoakFactor?: number;
  /** See `summaryIn`. */
  readonly summary: RolloutStatus | "unguarded" | undefined;
  /** Whether the version is among the resource's stable ones. */
  readonly isStable?: boolean;
  /** Whether it has succeeded if it has no targets, as new values do that every device has already. */
  readonly needsNoTargets?: boolean;
}

/** A change that a device has taken. */
export interface TakenChange {
  /** Names the agent, a deployment's workload, or its values. */
  readonly subject: string;
  /** The same on every device that has taken this change. */
  readonly content: string;
  /** Zero if the device has replaced it since. */
  readonly atMs: number;
}

export interface RolloutFacts {
  readonly nowMs: number;
  readonly change: Change;
  readonly targets: Targets;
  /** The fleet's other devices, unless they took the change as targets. They show an outage even if every target has the change. */
  readonly others: () => Iterable<Silence>;
  /** The analysis asks for these only while devices are in trouble. */
  readonly changesOn: (deviceId: string) => readonly TakenChange[];
  /** A heartbeat and a half: the default soak, and how far apart two devices can turn silent in one outage. */
  readonly overdueMs: number;
  /** Completes "canary NAME …" for a device that is no target any more, if it was retired. */
  readonly retirement: (deviceId: string) => string | undefined;
  /** Canaries whose resource or groups a person must fix. They may be targets, so they count as offline. */
  readonly unreadable?: readonly string[];
  /** Whether the labels of canaries may still be on their way. */
  readonly awaitsLabels?: boolean;
}

/** What it takes to begin a rollout. */
export type StartFacts = Pick<RolloutFacts, "change" | "nowMs" | "targets">;

/** Says in a record that attempts at this content count from a time on. */
export function judgedContent({ content: name }: Change, sinceMs: number) {
  return { name, since: new Date(Math.max(0, sinceMs)).toISOString() };
}

export function soakMsOf(
  { change: { defaultSoakFactor = 1, settings }, overdueMs }: Pick<RolloutFacts, "change" | "overdueMs">,
): number {
  return settings.soakSeconds === undefined ? overdueMs * defaultSoakFactor : settings.soakSeconds * 1_000;
}

/** Whether the change goes back to content that has run well. */
export function isReturn({ change, targets }: Pick<RolloutFacts, "change" | "targets">): boolean {
  return change.isStable === true || targets.values().some(({ prior }) => prior === "ranWell");
}
