/**
 * The records in `task-history` of what people have done to things whose own records have no author. Viewers can read
 * them, so they contain no secret's value or version, no token, and no digest of any of these.
 *
 * @module
 */
import { type Decoded, integer, object, optional } from "../core/codec.ts";
import { detail, deviceId, instant, reason, uuid } from "../core/formats.ts";
import { changeAuthor } from "./history_records.ts";

/** The kinds of things whose changes are recorded as actions. */
export type ActionKind = "schedule" | "task" | "token" | "secret" | "registry-login" | "access-rule";

export const actionRecord = object({
  schema: integer(1),
  at: instant,
  author: changeAuthor,
  /** The kind of the thing, such as `schedule`. Readers also show kinds that they do not know. */
  kind: detail,
  name: detail,
  /** The UID of a created task run, which the operator's record of that run has too. */
  uid: optional(uuid),
  /** The only device that the thing is for, as with a secret that was set for one device. */
  device: optional(deviceId),
  /** What was done, such as `Created` or `Revoked`. */
  action: reason,
  /** The particulars for people, such as `for group shops`. */
  detail: optional(detail),
});
/** One thing that a person has done to a schedule, a task run, a join token, a secret or an access rule. */
export type ActionRecord = Decoded<typeof actionRecord>;

/** The first token of the keys of actions. A random token follows it. */
export const ACTION_PREFIX = "action";
