/**
 * The access rules in `access-rules`, which say who may use a team's dashboard and its API. Viewers can read them, so
 * they contain only the digests of API tokens.
 *
 * @module
 */
import { type Decoded, flag, integer, list, object, oneOf, optional } from "../core/codec.ts";
import { sha256Hex } from "../core/digest.ts";
import { instant, labels, sha256Hex as digest, shortText } from "../core/formats.ts";
import { changeAuthor } from "../history/history_records.ts";
import { labelsMatch } from "../resources/placement.ts";

export const ACCESS_RULE_SCHEMA = 1;
/** Maximum number of selectors of one rule. */
export const ACCESS_RULE_SELECTORS_MAX = 32;
/** Maximum number of a program's API tokens: the current one, and the one that it replaces. */
export const ACCESS_RULE_TOKENS_MAX = 2;

/** A `reader` gets lists and devices. A `help-desk` also gets logs, usage and restarts. */
export const ACCESS_ROLES = ["reader", "help-desk"] as const;
export type AccessRole = (typeof ACCESS_ROLES)[number];

const apiToken = object({ sha256: digest, createdAt: instant, expiresAt: instant });

/** Decodes a rule strictly: a schema, role or state that a later version has added must admit nobody. */
export const accessRule = object({
  schema: integer(1, ACCESS_RULE_SCHEMA),
  /** The program's name, or the name that the login proxy gives the person. */
  name: shortText,
  holder: oneOf(["person", "program"]),
  role: oneOf(ACCESS_ROLES),
  /** The rule covers a device that has all labels of at least one selector. */
  selectors: list(labels, ACCESS_RULE_SELECTORS_MAX),
  allDevices: optional(flag),
  /** A revoked rule is kept, because a person without any rule may see more than one whose rule is revoked. */
  state: oneOf(["active", "suspended", "revoked"]),
  /** Oldest first. A person has none. */
  tokens: list(apiToken, ACCESS_RULE_TOKENS_MAX),
  changedAt: instant,
  author: changeAuthor,
});
/** What one person or program may do, and on which devices. */
export type AccessRule = Decoded<typeof accessRule>;

/**
 * The key of the rule with this name. Case, invisible characters and repeated spaces do not count. Login services such
 * as LDAP ignore them, and another spelling of a name must not free a person from their rule.
 */
export function accessRuleKey(name: string): string {
  const visible = name.normalize("NFKC").replace(/\p{Default_Ignorable_Code_Point}/gu, "");
  return sha256Hex(visible.replace(/\s+/g, " ").trim().toLowerCase()).slice(0, 32);
}

/** Whether a rule covers a device with these labels. An empty selector covers none. */
export function coversDevice(
  { allDevices, selectors }: Pick<AccessRule, "allDevices" | "selectors">,
  deviceLabels: Readonly<Record<string, string>>,
): boolean {
  return allDevices === true ||
    selectors.some((matchLabels) => Object.keys(matchLabels).length > 0 && labelsMatch({ matchLabels }, deviceLabels));
}
