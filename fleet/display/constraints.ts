/**
 * A field's format, limits, rules and default in words, as `fleetctl explain` and `kubectl explain` show them.
 *
 * @module
 */
import type { Schema } from "../../contracts/schema.ts";

/** Whole sentences. The values of an enum are left to the caller. */
export function constraintsOf(schema: Schema): string[] {
  const { items, propertyNames, additionalProperties } = schema;
  const each = (part: string, inner: Schema = {}) => limitsOf(inner).map((limits) => `each ${part}: ${limits}`);
  return [
    ...limitsOf(schema),
    ...each("item", items),
    ...each("key", propertyNames),
    ...each("value", additionalProperties),
    ...[schema, items].flatMap((part) => part?.["x-kubernetes-validations"] ?? []).map(({ message }) => message),
    ...schema.default === undefined ? [] : [`default ${JSON.stringify(schema.default)}`],
  ].map((text) => `${text.charAt(0).toUpperCase()}${text.slice(1)}.`);
}

function limitsOf(schema: Schema): string[] {
  const { title, format, maxLength, minimum, maximum, minItems, maxItems, maxProperties } = schema;
  if (title !== undefined) return [format === "date-time" ? title : `${title}, up to ${maxLength} characters`];
  if (maximum === Number.MAX_SAFE_INTEGER) return minimum === 0 ? [] : [`at least ${minimum}`];
  if (maximum !== undefined) return [`from ${minimum} to ${maximum}`];
  if (maxItems !== undefined) return [`${minItems || "up"} to ${maxItems} items`];
  return maxProperties ? [`up to ${maxProperties} entries`] : [];
}
