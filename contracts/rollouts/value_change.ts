/**
 * Describes changes of secrets and labels, and problems with secrets, for statuses and the history. These descriptions
 * contain names, never values.
 *
 * @module
 */
import { type Decoder, integer, list, object, oneOf, optional, text } from "../core/codec.ts";
import { deviceId, groupName, reason } from "../core/formats.ts";
import { LABEL_KEY_MAX_CHARS } from "../core/limits.ts";
import { described } from "../core/schema.ts";
import { secretName } from "../containers/secrets.ts";

/** Decodes the edit of a secret or label that has started a rollout. */
export const valueChange: Decoder<ValueChange> = object({
  type: described("What has changed.", oneOf(["secret", "label"])),
  name: described("The secret's name, or the label's key.", text({ what: "a name", maxChars: LABEL_KEY_MAX_CHARS })),
  group: described("The group whose secret it is.", optional(groupName)),
  device: described("The device whose secret or label it is.", optional(deviceId)),
  action: described(
    "Absent for a new value. Devices lose a removed secret, and a restored one is back at an earlier value.",
    optional(oneOf(["removed", "restored"])),
  ),
});
/** The edit of a secret or label that has started a rollout. Other edits may have joined that rollout since. */
export type ValueChange = {
  readonly type: "secret" | "label";
  readonly name: string;
  readonly group?: string;
  readonly device?: string;
  /** Whether the value was removed, or restored to an earlier one. Absent for a new value. */
  readonly action?: "removed" | "restored";
};

/** Maximum number of problems with secrets that a deployment's status lists. */
export const SECRET_PROBLEMS_MAX = 8;

/** Decodes the problems with a deployment's secrets. */
export const secretProblems: Decoder<SecretProblem[]> = list(
  object({
    reason: described("AgentTooOld, GroupsOverlap or NotSet.", reason),
    secret: described("The secret's name.", secretName),
    devices: described("How many targets have this problem.", integer(1)),
  }),
  SECRET_PROBLEMS_MAX,
);
/** A reason why some of a deployment's devices may not have the expected value of a secret. */
export type SecretProblem = { readonly reason: string; readonly secret: string; readonly devices: number };
