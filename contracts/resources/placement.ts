/**
 * The placement rule shared by releases, deployments and tasks: a device must be in at least one allowed group and
 * match every `matchLabels` pair.
 *
 * @module
 */
import { decodeError, type Decoder, list, object, optional, refined } from "../core/codec.ts";
import { groupName, labels } from "../core/formats.ts";
import { GROUPS_MAX } from "../core/limits.ts";
import { described, schemaOf, withRules, withSchema } from "../core/schema.ts";

const anything: Decoder<unknown> = (value) => value;

/**
 * Decodes `matchLabels`. Its values are nullable in the schema. Otherwise the Kubernetes API server would drop a label
 * written as `site:`, and the selector would match too many devices.
 */
const selectedLabels = withRules(
  withSchema({ additionalProperties: { ...schemaOf(labels).additionalProperties, nullable: true } }, labels),
  { rule: "self.all(key, type(self[key]) == string)", message: "each label must have a value" },
);

/**
 * Decodes a selector. `matchExpressions` is unsupported. It is kept only so that a selector that uses it matches no
 * device, instead of too many.
 */
export const targetSelector: Decoder<TargetSelector> = described(
  "Selects among the devices of allowedGroups; {} selects them all.",
  object({
    // Nullable, so that an empty `matchLabels:` reaches the admission policy instead of being dropped.
    matchLabels: described("A device must have all of these labels.", optional(selectedLabels), { nullable: true }),
    // Nullable, because the API server would otherwise drop an empty `matchExpressions:`, and the selector would match
    // devices instead of none.
    matchExpressions: described(
      "Not supported: if present, even empty, no device matches. A deployment stays where it runs.",
      optional(anything),
      {
        nullable: true,
        "x-kubernetes-preserve-unknown-fields": true,
      },
    ),
  }),
  // If server-side apply merged two writers' selectors, the result would be one that neither has asked for. The lists
  // of groups, artifacts and containers are atomic too: otherwise two writers would authorize both their groups, and a
  // new version could keep an old artifact.
  { "x-kubernetes-map-type": "atomic" },
);
/** A selector. */
export type TargetSelector = { readonly matchLabels?: Record<string, string>; readonly matchExpressions?: unknown };

const distinctGroups = refined(list(groupName, GROUPS_MAX, 1), (names, path) => {
  if (new Set(names).size !== names.length) throw decodeError(path, "names a group twice");
  return names;
});
const describedGroups = withRules(
  described("Only devices in at least one of these groups are targeted.", distinctGroups),
  // The list is not declared as a Kubernetes set, because server-side apply would then merge two writers' groups, and
  // authorize both.
  { rule: "self.all(a, self.exists_one(b, a == b))", message: "must not name a group twice" },
);
/** Decodes `allowedGroups`, which requires at least one group. */
export const allowedGroups: Decoder<string[]> = (value: unknown, path: string): string[] =>
  describedGroups(value, path);
// Copy the decoder's schema and structure. `knownProblems` needs the structure to report every invalid group.
Object.assign(allowedGroups, describedGroups);

/** The fields that say which devices a release, deployment or task run targets. */
export interface PlacementRule {
  /** The device must be in at least one of these groups. */
  readonly allowedGroups: readonly string[];
  /** The labels that the device must have. */
  readonly targetSelector: TargetSelector;
}

/** The device attributes that placement uses. */
export interface PlacementSubject {
  /** Groups that authorize the device now. */
  readonly groups: readonly string[];
  /** Labels of the device, `device-id` included. */
  readonly labels: Readonly<Record<string, string>>;
}

/** Whether a placement rule targets a device, and if not, why. */
export type Placement =
  | { readonly placed: true }
  | { readonly placed: false; readonly reason: "NotInAllowedGroup" | "LabelsDiffer" | "MatchExpressionsUnsupported" };

/**
 * Applies the placement rule to one device.
 *
 * @param rule Allowed groups and selector
 * @param subject The device
 */
export function place(rule: PlacementRule, subject: PlacementSubject): Placement {
  // Target no device if `matchExpressions` is set, even to an empty list. An old operator must not ignore what a newer
  // one would enforce.
  if (rule.targetSelector.matchExpressions !== undefined) {
    return { placed: false, reason: "MatchExpressionsUnsupported" };
  }
  if (!rule.allowedGroups.some((group) => subject.groups.includes(group))) {
    return { placed: false, reason: "NotInAllowedGroup" };
  }
  return labelsMatch(rule.targetSelector, subject.labels)
    ? { placed: true }
    : { placed: false, reason: "LabelsDiffer" };
}

/**
 * Whether labels contain every `matchLabels` pair. Groups are not checked.
 *
 * @param selector The selector; `matchExpressions` is ignored
 * @param labels Labels of the device, `device-id` included
 */
export function labelsMatch({ matchLabels = {} }: TargetSelector, labels: Readonly<Record<string, string>>): boolean {
  for (const key in matchLabels) if (!Object.hasOwn(labels, key) || labels[key] !== matchLabels[key]) return false;
  return true;
}
