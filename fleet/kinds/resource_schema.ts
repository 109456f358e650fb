/**
 * Builds the schema of a whole resource, and describes each field's format, limits, rules and default in words. The
 * Kubernetes CRDs, `kubectl explain` and `fleetctl explain` use the results.
 *
 * @module
 */
import { type Decoder, object, oneOf, optional } from "../../contracts/core/codec.ts";
import { API_VERSION, type ResourceKind, storedMetadata } from "../../contracts/resources/resource.ts";
import { described, type Schema, schemaOf, withRules } from "../../contracts/core/schema.ts";
import { KINDS } from "./registry.ts";

export function resourceSchema(kind: ResourceKind): Schema {
  const { name, status, summary } = KINDS[kind];
  const stored = schemaOf(storedMetadata).properties;
  const resource = object({
    apiVersion: described("The API group and version.", oneOf([API_VERSION])),
    kind: described("The kind of resource.", oneOf([kind])),
    metadata: described("The name and labels, and the fields that the store sets.", storedMetadata, {
      required: ["name"],
      properties: { ...stored, name: { ...stored?.name, ...schemaOf(name) } },
    }),
    spec: describedSpec(kind),
    status: described("The observed state. Only the operator writes it.", optional<unknown>(status)),
  });
  return { description: `${summary.charAt(0).toUpperCase()}${summary.slice(1)}.`, ...schemaOf(resource) };
}

function describedSpec(kind: ResourceKind): Decoder<unknown> {
  const { spec, immutable } = KINDS[kind];
  const desired = described("The desired state.", spec);
  if (immutable === undefined) return desired;
  // Forbid edits with one rule on the whole spec. Kubernetes would skip a rule on a single field when that field is
  // added or removed.
  return withRules(desired, { rule: "self == oldSelf", message: immutable.replace(/^spec: /, "") });
}

/** Describes a schema's limits, rules and default, one sentence each. The values of an enum are left to the caller. */
export function constraintsOf(schema: Schema): string[] {
  const { items, propertyNames, additionalProperties } = schema;
  const limitsOfEach = (part: string, inner: Schema = {}) => limitsOf(inner).map((limits) => `each ${part}: ${limits}`);
  return [
    ...limitsOf(schema),
    ...limitsOfEach("item", items),
    ...limitsOfEach("key", propertyNames),
    ...limitsOfEach("value", additionalProperties),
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
