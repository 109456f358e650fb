/**
 * Turns a decoder's schema into JSON Schema, draft 7: the newest draft that every common editor reads.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { sha256Hex } from "../../contracts/core/formats.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { constraintsOf } from "../../fleet/kinds/resource_schema.ts";
import { type JsonSchema, ruleKeywords } from "./rule_keywords.ts";

/** Adds the other spellings of a string or a number that the file's reader accepts. */
type Spellings = (exact: JsonSchema) => JsonSchema;

/** A configuration is read as it is written. */
export const AS_WRITTEN: Spellings = (exact) => exact;

const PADDED = { pattern: String.raw`^\s|\s$` };
const QUOTED_NUMBER = { type: "string", pattern: String.raw`^\s*[0-9]{1,15}\s*$` };
const WRITTEN_SHA256 = String.raw`^\s*(?:[Ss][Hh][Aa]-?256:)?[0-9A-Fa-f]{64}\s*$`;

/** `fleetctl apply` trims a string, unquotes a number and normalizes a SHA-256 if the value is invalid as written. */
export const AS_APPLIED: Spellings = (exact) => {
  const { type, ...checks } = exact;
  if (type === "integer" && checks.enum === undefined) return { anyOf: [exact, QUOTED_NUMBER] };
  if (type !== "string") return exact;
  if (checks.pattern === schemaOf(sha256Hex).pattern) return { type, pattern: WRITTEN_SHA256 };
  // A schema cannot trim, so it leaves a padded string unchecked. Editors complete an enum only outside of an `else`.
  return checks.enum === undefined ? { type, if: PADDED, else: checks } : { type, anyOf: [checks, PADDED] };
};

/**
 * Objects refuse unknown members, which is what catches a typo. `nullable` is dropped: it only keeps the API server
 * from removing a null that the decoder must see and refuse.
 *
 * @throws {Error} naming the first field below `path` that has no description
 */
export function jsonSchema(schema: Schema, path: string, spellings: Spellings): JsonSchema {
  const { description, properties, items, propertyNames, additionalProperties } = schema;
  const rules = (schema["x-kubernetes-validations"] ?? []).flatMap((rule) => ruleKeywords(rule) ?? []);
  const fields = Object.entries(properties ?? {}).map(([name, field]) => {
    if (field.description === undefined) {
      throw new Error(`${path}.${name} has no description: wrap its decoder in described()`);
    }
    return [name, jsonSchema(field, `${path}.${name}`, spellings)];
  });
  const exact = defined({
    ...limitsOf(schema),
    items: items && jsonSchema(items, `${path}[]`, spellings),
    propertyNames: propertyNames && jsonSchema(propertyNames, path, AS_WRITTEN),
    additionalProperties: additionalProperties && jsonSchema(additionalProperties, `${path}.*`, spellings),
    ...properties && { properties: Object.fromEntries(fields), additionalProperties: false },
    allOf: rules.length > 0 ? rules : undefined,
  });
  return defined({
    // Editors show only the description, so it repeats the limits and rules.
    description: description && [description, ...constraintsOf(schema)].join(" "),
    default: schema.default,
    ...spellings(exact),
  });
}

/** The keywords that mean the same in both dialects, without those that limit nothing. */
function limitsOf(schema: Schema) {
  const { type, minimum, maximum, minLength, maxLength, pattern, minItems, maxItems, maxProperties, required } = schema;
  return {
    type,
    enum: schema.enum,
    minimum,
    maximum,
    minLength: minLength || undefined,
    maxLength,
    pattern,
    minItems: minItems || undefined,
    maxItems,
    maxProperties,
    required: required?.length ? required : undefined,
  };
}
