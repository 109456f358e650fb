/**
 * The records that the bucket `task-history` keeps about releases, deployments and schedules. The records of task runs
 * reuse some of their parts.
 *
 * Their keys have several tokens, so a reader that lists the task runs with `*` never sees them.
 *
 * @module
 */
import {
  type AgentReleaseSpec,
  agentReleaseSpec,
  type ReleaseArtifact,
  releaseArtifact,
} from "../releases/agent_release.ts";
import { type Decoder, flag, integer, list, object, optional } from "../core/codec.ts";
import { canonicalDigest } from "../core/digest.ts";
import { type FleetDeploymentSpec, fleetDeploymentSpec } from "../deployments/fleet_deployment.ts";
import { detail, deviceId, instant, reason, resourceName, shortText, uuid, version } from "../core/formats.ts";
import { HISTORY_DEAD_MAX, HISTORY_REASONS_MAX, PROGRESS_POINTS_MAX, RELEASE_ARTIFACTS_MAX } from "../core/limits.ts";
import { type PodmanV0, podmanV0 } from "../containers/podman_workload.ts";
import { type ValueChange, valueChange } from "../rollouts/value_change.ts";

/** Schema version of the documents in this file. */
export const HISTORY_SCHEMA = 1;

/**
 * Decodes the progress of a rollout or task run: how many devices had succeeded and failed at each time, oldest first.
 */
export const progressCurve: Decoder<ProgressPoint[]> = list(
  object({ at: instant, succeeded: integer(0), failed: integer(0) }),
  PROGRESS_POINTS_MAX,
);
/** How many devices had finished at one time. */
export type ProgressPoint = { readonly at: string; readonly succeeded: number; readonly failed: number };

/**
 * Decodes the number of failed devices for each reason, most frequent first. `deviceId` and `error` give one example of
 * each.
 */
export const failureReasons: Decoder<FailureReason[]> = list(
  object({ reason, devices: integer(1), deviceId: optional(deviceId), error: optional(detail) }),
  HISTORY_REASONS_MAX,
);
/** How many devices failed for one reason. */
export type FailureReason = {
  readonly reason: string;
  readonly devices: number;
  readonly deviceId?: string;
  readonly error?: string;
};

const rollout = {
  schema: integer(1),
  name: resourceName,
  uid: uuid,
  generation: integer(1),
  revision: integer(1),
  targets: integer(0),
  current: integer(0),
  failed: integer(0),
  rolledBack: integer(0),
  quarantined: integer(0),
  lost: integer(0),
  ineligible: integer(0),
  reasons: failureReasons,
  progress: progressCurve,
  startedAt: instant,
  end: optional(object({ reason, at: instant })),
  good: optional(flag),
  died: optional(object({ at: instant, devices: list(deviceId, HISTORY_DEAD_MAX, 1) })),
  heldBy: optional(reason),
  atCanaries: optional(integer(0)),
  artifacts: optional(list(releaseArtifact, RELEASE_ARTIFACTS_MAX, 1)),
  podmanV0: optional(podmanV0),
};

/** Decodes the history record of a release's rollout, for one version and revision. */
export const rolloutHistoryRecord: Decoder<RolloutHistoryRecord> = object({
  ...rollout,
  version,
});
/** Decodes the history record of a deployment's rollout, for one workload and revision. */
export const deploymentRolloutRecord: Decoder<RolloutHistoryRecord> = object({
  ...rollout,
  version: shortText,
});
/** The history record of a rollout. It says how far one version and revision of a release or deployment got. */
export type RolloutHistoryRecord = {
  readonly schema: number;
  readonly name: string;
  readonly uid: string;
  /** The resource's generation when the rollout was first recorded. */
  readonly generation: number;
  /** The agent version of a release, or a short digest of a deployment's workload. */
  readonly version: string;
  readonly revision: number;
  readonly targets: number;
  readonly current: number;
  readonly failed: number;
  readonly rolledBack: number;
  readonly quarantined: number;
  readonly lost: number;
  readonly ineligible: number;
  readonly reasons: FailureReason[];
  readonly progress: ProgressPoint[];
  readonly startedAt: string;
  /** When and why the rollout ended: `Replaced`, `Changed` or `Deleted`. Absent while the rollout has targets. */
  readonly end?: { readonly reason: string; readonly at: string };
  /**
   * Whether the version passed its soak and reached its devices without a rollout hold. Earlier operators did not
   * record this.
   */
  readonly good?: boolean;
  /**
   * Some or all of the devices that caused the last rollout hold by going offline or crashing, and when the last of
   * them did. The command `proceed` removes this field.
   */
  readonly died?: { readonly at: string; readonly devices: string[] };
  /**
   * The reason of the hold that stops the rollout, or that stopped it when it ended, such as `CanaryFailed`. A canary's
   * failure stays here if that canary is then put on hold. Earlier operators did not record this.
   */
  readonly heldBy?: string;
  /**
   * How many canaries the rollout has chosen, if it has not got past them. Absent once the other devices may start.
   * Earlier operators did not record this.
   */
  readonly atCanaries?: number;
  /** The agent binaries that a release rolled out. Earlier operators did not record them. */
  readonly artifacts?: ReleaseArtifact[];
  /**
   * The containers that a deployment rolled out. They are stored under a separate key, and readers fill this field in
   * from there.
   */
  readonly podmanV0?: PodmanV0;
};

/** Decodes who made a change, as their client reported it. */
export const changeAuthor: Decoder<ChangeAuthor> = object({
  name: optional(shortText),
  login: optional(shortText),
  command: shortText,
});
/** Who made a change. */
export type ChangeAuthor = {
  readonly name?: string;
  /** The NATS user, or the name of the credentials file. */
  readonly login?: string;
  readonly command: string;
};

const change = {
  schema: integer(1),
  name: resourceName,
  uid: uuid,
  generation: integer(1),
  at: instant,
  author: optional(changeAuthor),
  tooLarge: optional(flag),
};

/** Decodes one change of a release's spec, or the release's deletion. */
export const releaseChangeRecord: Decoder<ReleaseChangeRecord> = object({
  ...change,
  previous: optional(agentReleaseSpec),
  spec: optional(agentReleaseSpec),
});
/** One change or deletion of a release. */
export type ReleaseChangeRecord = ChangeRecord<AgentReleaseSpec>;

/** Decodes one change of a deployment's spec, or the deployment's deletion. */
export const deploymentChangeRecord: Decoder<DeploymentChangeRecord> = object({
  ...change,
  previous: optional(fleetDeploymentSpec),
  spec: optional(fleetDeploymentSpec),
  valueChange: optional(valueChange),
});
/**
 * One change or deletion of a deployment. With `valueChange` and no spec, it records the start of a rollout of secrets
 * or labels instead.
 */
export type DeploymentChangeRecord = ChangeRecord<FleetDeploymentSpec> & { readonly valueChange?: ValueChange };

/** One change or deletion of a resource. */
export type ChangeRecord<Spec> = {
  readonly schema: number;
  readonly name: string;
  readonly uid: string;
  readonly generation: number;
  readonly at: string;
  /**
   * Who made the change. Absent if only the operator recorded it; `at` is then when the operator noticed the change.
   */
  readonly author?: ChangeAuthor;
  /**
   * The spec before the change. Absent for a new resource, if the writer had not seen that spec, or if there is no room
   * for it.
   */
  readonly previous?: Spec;
  /** The spec after the change. Absent for a deletion. */
  readonly spec?: Spec;
  /** Set if `spec` is left out although the change is not a deletion. */
  readonly tooLarge?: boolean;
};

/**
 * Decodes the record of a time at which a schedule was due (a tick), or of a request for an extra task run. It has
 * either `run` or `skipped`.
 */
export const tickRecord: Decoder<TickRecord> = object({
  schema: integer(1),
  name: resourceName,
  uid: uuid,
  dueAt: instant,
  manual: flag,
  run: optional(resourceName),
  skipped: optional(object({ reason, message: detail })),
});
/** The record of one time at which a schedule was due. */
export type TickRecord = {
  readonly schema: number;
  readonly name: string;
  readonly uid: string;
  readonly dueAt: string;
  readonly manual: boolean;
  /** The name of the task run that the schedule started. The run's own record has the outcome. */
  readonly run?: string;
  readonly skipped?: { readonly reason: string; readonly message: string };
};

/** The first token of the key of a record about a release or a schedule. */
export type HistoryRecordType = "rollout" | "change" | "tick";

/**
 * The key prefix of one resource's records. It uses the digest of the name, which may have dots and be too long for a
 * key.
 */
function keyPrefix(type: Parameters<typeof historyFilter>[0], name: string): string {
  return `${type}.${canonicalDigest({ name })}`;
}

/** Key filter for the history records of one type. If `name` is given, it matches only that resource's records. */
export function historyFilter(
  type: HistoryRecordType | "deployment-rollout" | "deployment-change" | "deployment-values",
  name?: string,
): string {
  return `${name === undefined ? type : keyPrefix(type, name)}.>`;
}

/** The key of a rollout in `task-history`. */
export function rolloutHistoryKey(
  { generation, name, uid }: RolloutHistoryRecord,
  type: "rollout" | "deployment-rollout" = "rollout",
): string {
  return `${keyPrefix(type, name)}.${uid}.${generation}`;
}

/** The key of a change in `task-history`. */
export function changeKey(record: ChangeRecord<unknown>, type: "change" | "deployment-change"): string {
  const { generation, name, spec, tooLarge, uid } = record;
  return `${keyPrefix(type, name)}.${uid}.${spec === undefined && !tooLarge ? "deleted" : generation}`;
}

/**
 * The key in `task-history` of a time at which a schedule was due (a tick). Ticks that are skipped on the same day for
 * the same reason share a key, so that a frequent schedule cannot fill the bucket while it is suspended.
 */
export function tickKey({ dueAt, manual, name, skipped, uid }: TickRecord): string {
  const when = skipped === undefined ? Date.parse(dueAt) : `${dueAt.slice(0, 10)}-${skipped.reason}`;
  return `${keyPrefix("tick", name)}.${uid}.${when}${manual ? "-manual" : ""}`;
}

/**
 * The key of the operator's heartbeat. Only the time of the entry matters. It is kept in `task-history`, which survives
 * a restart of NATS.
 */
export const OPERATOR_HEARTBEAT_KEY = "operator.heartbeat";
