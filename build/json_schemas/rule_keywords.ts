/**
 * Restates the decoders' CEL rules in JSON Schema, where that is possible. JSON Schema cannot compare one value with
 * another, so a rule that does so appears only in its field's description.
 *
 * @module
 */
import { RESOURCE_NAME_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { Rule } from "../../contracts/core/schema.ts";

export type JsonSchema = Readonly<Record<string, unknown>>;

const has = (name: string) => ({ required: [name] });
const hasNone = (...names: string[]) => ({ not: { anyOf: names.map(has) } });
const hasOne = (...names: string[]) => ({ oneOf: names.map(has) });
const fits = (name: string, schema: JsonSchema) => ({ required: [name], properties: { [name]: schema } });
const is = (name: string, ...values: unknown[]) => fits(name, { enum: values });
const HAS_ITEMS = { type: "array", minItems: 1 };
const PATH = { type: "string", pattern: String.raw`^\s*/` };

/** By the rule's message. */
const KEYWORDS: Readonly<Record<string, JsonSchema>> = {
  "must not name a group twice": { uniqueItems: true },
  [`must not have a key prefix longer than ${RESOURCE_NAME_MAX_CHARS} characters`]: {
    propertyNames: { not: { pattern: `^[^/]{${RESOURCE_NAME_MAX_CHARS + 1},}/` } },
  },

  "must be an https or oci URL with a host, and without credentials or a fragment": {
    pattern: "^oci://|^https://[^/?#@]+(?:[/?][^#]*)?$",
  },
  "must name a host, a repository, and either a tag or a digest if it is an oci URL": {
    pattern: "^https://|^oci://[^/@]+/[a-z0-9._/-]+(?::[^/:@]+|@sha256:[0-9a-f]{64})$",
  },

  "ports cannot be published with networkMode host or none": {
    if: fits("ports", HAS_ITEMS),
    then: { not: is("networkMode", "host", "none") },
  },
  "sysctls cannot be set with networkMode host": {
    if: fits("sysctls", { type: "object", minProperties: 1 }),
    then: { not: is("networkMode", "host") },
  },
  "aliases need sharedNetwork": { if: fits("aliases", HAS_ITEMS), then: is("sharedNetwork", true) },
  "sharedNetwork cannot be set with networkMode": { if: is("sharedNetwork", true), then: hasNone("networkMode") },
  "must not have a key that begins with fleet.nationtech.io/": {
    propertyNames: { not: { pattern: "^fleet[.]nationtech[.]io/" } },
  },
  "source must be an absolute path for type bind, and a volume name for type named": {
    allOf: [
      { if: is("type", "bind"), then: fits("source", PATH) },
      { if: is("type", "named"), then: { not: fits("source", PATH) } },
    ],
  },
  "can have uid and gid only with type named": { if: is("type", "bind"), then: hasNone("uid", "gid") },
  "can have checkout only with type named": { if: is("type", "bind"), then: hasNone("checkout") },
  "can have file only with checkout": { if: has("file"), then: has("checkout") },
  "must not have env together with target, mode, uid or gid": {
    if: has("env"),
    then: hasNone("target", "mode", "uid", "gid"),
  },
  "must have exactly one of content, base64 and gzip": hasOne("content", "base64", "gzip"),
  "must have a length that is a multiple of 4": { pattern: "^(?:.{4})*$" },
  "must have label with from: label, and neither label nor default with from: id": {
    allOf: [
      { if: is("from", "label"), then: has("label") },
      { if: is("from", "id"), then: hasNone("label", "default") },
    ],
  },

  "must have exactly one of systemUpgradeV1 and rebootV1": hasOne("systemUpgradeV1", "rebootV1"),
  "must have exactly one of daily, weekly, yearly and cron": hasOne("daily", "weekly", "yearly", "cron"),
};

/** The messages of the rules that are restated by hand. */
export const RESTATED_RULES: readonly string[] = Object.keys(KEYWORDS);

/** A rule that only matches a pattern, or searches for a word, needs no line in the table. */
const PATTERN_RULE_REGEXP = /^(!?)self\.(?:matches\(r?'([^']*)'\)|contains\('([\w=]+)'\))$/;

/** Undefined for a rule that JSON Schema cannot express. */
export function ruleKeywords({ rule, message }: Rule): JsonSchema | undefined {
  const found = PATTERN_RULE_REGEXP.exec(rule);
  if (found === null) return KEYWORDS[message];
  const [, negation, pattern, word] = found;
  const matches = { pattern: pattern ?? word };
  return negation === "" ? matches : { not: matches };
}
