/**
 * What a dry run has found, as data. `fleetctl` reports it to a dashboard, which asks for the confirmation.
 *
 * @module
 */
import type { ResourceKind } from "../../contracts/resources/resource.ts";

/** What a command would do to devices through one release, deployment or task. */
export interface Effect {
  readonly kind: ResourceKind;
  readonly name: string;
  /** Changes with the devices that are affected, and with what they would get. A rollout's progress does not change it. */
  readonly digest: string;
}

/** Why `apply` would refuse without `--yes`. */
export interface YesNeed {
  /** What must be confirmed, worded to follow "because". */
  readonly reasons: readonly string[];
  /** The deployments whose containers `--yes` removes at once, instead of after an hour. */
  readonly undelayed: readonly string[];
}

export interface Forecast {
  readonly effects: readonly Effect[];
  /** Whether all that the command would do is start a task which finds no device. */
  readonly hasNoTargets?: boolean;
  readonly yesNeed?: YesNeed | undefined;
}
