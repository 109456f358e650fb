/**
 * Turns a decoder's schema into one that a CRD may contain.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import type { Rule, Schema } from "../../contracts/core/schema.ts";
import { constraintsOf } from "../../fleet/kinds/resource_schema.ts";

/** @throws {Error} naming the first field below `path` that has no type or no description */
export function structuralSchema(schema: Schema, path: string): Schema {
  const { description, title: _, propertyNames, properties, items, additionalProperties, ...keywords } = schema;
  if (schema.type === undefined && !schema["x-kubernetes-preserve-unknown-fields"]) {
    throw new Error(`${path} has no type: give its decoder one with withSchema()`);
  }
  const rules = [...keyRules(propertyNames), ...schema["x-kubernetes-validations"] ?? []];
  return defined({
    // kubectl explain shows no limits or defaults, except in the description.
    description: description && [description, ...constraintsOf(schema)].join(" "),
    ...keywords,
    minLength: schema.minLength || undefined,
    minItems: schema.minItems || undefined,
    required: schema.required?.length ? schema.required : undefined,
    pattern: schema.pattern && goPattern(schema.pattern),
    "x-kubernetes-validations": rules.length > 0 ? rules : undefined,
    items: items && structuralSchema(items, `${path}[]`),
    additionalProperties: additionalProperties && structuralSchema(additionalProperties, `${path}.*`),
    properties: properties && Object.fromEntries(
      Object.entries(properties).map(([name, field]) => [name, fieldSchema(field, `${path}.${name}`)]),
    ),
  });
}

function fieldSchema(field: Schema, path: string): Schema {
  if (field.description === undefined) throw new Error(`${path} has no description: wrap its decoder in described()`);
  return structuralSchema(field, path);
}

/** CRDs do not support `propertyNames`. */
function keyRules(key: Schema | undefined): Rule[] {
  if (key?.pattern === undefined) return [];
  return [{
    rule: `self.all(key, size(key) <= ${key.maxLength} && key.matches(r'${goPattern(key.pattern)}'))`,
    message: `each key must be ${key.title}, of at most ${key.maxLength} characters`,
  }];
}

function goPattern(pattern: string): string {
  return pattern.replaceAll(/\\u([0-9a-f]{4})/gi, "\\x{$1}");
}
