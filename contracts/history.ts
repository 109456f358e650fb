/**
 * What `task-history` keeps about releases and schedules, and the parts that the records of runs share.
 *
 * Their keys have several tokens, so a reader that lists the runs with `*` never sees them.
 *
 * @module
 */
import { agentReleaseSpec } from "./agent_release.ts";
import { type Decoded, flag, integer, list, object, optional } from "./codec.ts";
import { canonicalDigest } from "./digest.ts";
import { detail, deviceId, instant, reason, resourceName, shortText, uuid, version } from "./formats.ts";
import { HISTORY_REASONS_MAX, PROGRESS_POINTS_MAX } from "./limits.ts";

/** Schema version of the documents in this file. */
export const HISTORY_SCHEMA = 1;

/** Decodes the running totals of finished devices, oldest first. */
export const progressCurve = list(
  object({ at: instant, succeeded: integer(0), failed: integer(0) }),
  PROGRESS_POINTS_MAX,
);
export type ProgressPoint = Decoded<typeof progressCurve>[number];

/** Decodes failures by reason, most frequent first. `deviceId` and `error` are one example. */
export const failureReasons = list(
  object({ reason, devices: integer(1), deviceId: optional(deviceId), error: optional(detail) }),
  HISTORY_REASONS_MAX,
);
export type FailureReason = Decoded<typeof failureReasons>[number];

/** Decodes how far one version and revision of a release got. */
export const rolloutHistoryRecord = object({
  schema: integer(1),
  name: resourceName,
  uid: uuid,
  /** The release's generation when the rollout was first recorded. */
  generation: integer(1),
  version,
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
  /** `Replaced`, `Changed` or `Deleted`. Absent while the rollout has targets. */
  end: optional(object({ reason, at: instant })),
});
export type RolloutHistoryRecord = Decoded<typeof rolloutHistoryRecord>;

/** Decodes who made a change, as their client reported it. */
export const changeAuthor = object({
  name: optional(shortText),
  /** The NATS user, or the name of the credentials file. */
  login: optional(shortText),
  command: shortText,
});
export type ChangeAuthor = Decoded<typeof changeAuthor>;

/** Decodes one change of a release's spec, or the release's deletion. */
export const releaseChangeRecord = object({
  schema: integer(1),
  name: resourceName,
  uid: uuid,
  generation: integer(1),
  at: instant,
  /** Absent if only the operator recorded the change. `at` is then when it noticed. */
  author: optional(changeAuthor),
  /** Absent for a new release, or if the writer had not seen it. */
  previous: optional(agentReleaseSpec),
  /** Absent for a deletion. */
  spec: optional(agentReleaseSpec),
});
export type ReleaseChangeRecord = Decoded<typeof releaseChangeRecord>;

/** Decodes a schedule's tick, or a request for an extra run. It has either `run` or `skipped`. */
export const tickRecord = object({
  schema: integer(1),
  name: resourceName,
  uid: uuid,
  dueAt: instant,
  manual: flag,
  /** The name of the run, whose own record has the outcome. */
  run: optional(resourceName),
  skipped: optional(object({ reason, message: detail })),
});
export type TickRecord = Decoded<typeof tickRecord>;

type RecordType = "rollout" | "change" | "tick";

/** A name may have dots and be too long for a key, so its digest stands in. */
function keyPrefix(type: RecordType, name: string): string {
  return `${type}.${canonicalDigest({ name })}`;
}

/** Key filter for the records of one name, or of all. */
export function historyFilter(type: RecordType, name?: string): string {
  return `${name === undefined ? type : keyPrefix(type, name)}.>`;
}

export function rolloutHistoryKey({ generation, name, uid }: RolloutHistoryRecord): string {
  return `${keyPrefix("rollout", name)}.${uid}.${generation}`;
}

export function releaseChangeKey({ generation, name, spec, uid }: ReleaseChangeRecord): string {
  return `${keyPrefix("change", name)}.${uid}.${spec === undefined ? "deleted" : generation}`;
}

/** A day's skips with one reason share a key, so that a suspended schedule that ticks often cannot fill the bucket. */
export function tickKey({ dueAt, manual, name, skipped, uid }: TickRecord): string {
  const when = skipped === undefined ? Date.parse(dueAt) : `${dueAt.slice(0, 10)}-${skipped.reason}`;
  return `${keyPrefix("tick", name)}.${uid}.${when}${manual ? "-manual" : ""}`;
}
