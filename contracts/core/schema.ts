/**
 * Describes what a decoder accepts, as the OpenAPI schema that Kubernetes uses.
 *
 * The CRDs, the JSON Schemas and `fleetctl explain` are made from this schema. It never affects decoding.
 *
 * @module
 */

/** A check that schema keywords cannot express. */
export interface Rule {
  /** A CEL expression that must be true of `self`. */
  readonly rule: string;
  /** A requirement, such as "must not be empty": both the API server's refusal and `explain` show it. */
  readonly message: string;
}

export interface Schema {
  readonly description?: string;
  /** The JSON type. Absent if any type is accepted. */
  readonly type?: "string" | "integer" | "boolean" | "array" | "object";
  readonly nullable?: true;
  /**
   * The default value. The API server stores it, so set it only if the decoder fills it in too. Put other defaults in
   * the description.
   */
  readonly default?: unknown;
  readonly enum?: readonly (string | number)[];
  readonly minimum?: number;
  readonly maximum?: number;
  /** A string's format in words: "a device id". */
  readonly title?: string;
  readonly format?: "date-time" | "int64";
  readonly minLength?: number;
  readonly maxLength?: number;
  /**
   * A regular expression that a string must match. It must also be valid in Go: no flags, lookaround or backreferences.
   */
  readonly pattern?: string;
  readonly items?: Schema;
  readonly minItems?: number;
  readonly maxItems?: number;
  readonly properties?: Readonly<Record<string, Schema>>;
  readonly required?: readonly string[];
  /** The schema of a map's keys. */
  readonly propertyNames?: Schema;
  /** The schema of a map's values. */
  readonly additionalProperties?: Schema;
  readonly maxProperties?: number;
  readonly "x-kubernetes-validations"?: readonly Rule[];
  readonly "x-kubernetes-preserve-unknown-fields"?: true;
  readonly "x-kubernetes-list-type"?: "map";
  readonly "x-kubernetes-list-map-keys"?: readonly string[];
  readonly "x-kubernetes-map-type"?: "atomic";
}

type AnyDecoder = (value: unknown, path: string) => unknown;

const SCHEMA = Symbol("schema");

/** The schema of a decoder. Empty for a plain function that {@link withSchema} has not given a schema. */
export function schemaOf(decoder: AnyDecoder): Schema {
  return SCHEMA in decoder ? decoder[SCHEMA] as Schema : {};
}

/**
 * Returns a copy of a decoder with more keywords in its schema. The original is left alone, since many fields share one
 * decoder.
 */
export function withSchema<D extends AnyDecoder>(keywords: Schema, decoder: D): D {
  return Object.assign(decoder.bind(undefined), decoder, { [SCHEMA]: { ...schemaOf(decoder), ...keywords } });
}

/** Documents a field for users, in whole sentences. Every field of a resource or a configuration needs it. */
export function described<D extends AnyDecoder>(description: string, decoder: D, keywords: Schema = {}): D {
  return withSchema({ description, ...keywords }, decoder);
}

/** Restates in CEL what a decoder checks in code, so that the API server refuses the same documents. */
export function withRules<D extends AnyDecoder>(decoder: D, ...rules: Rule[]): D {
  const earlier = schemaOf(decoder)["x-kubernetes-validations"] ?? [];
  return withSchema({ "x-kubernetes-validations": [...earlier, ...rules] }, decoder);
}

/** Returns the schema keywords for a list in which no two items may have the same value in the field `key`. */
export function keyedBy(key: string): Schema {
  return { "x-kubernetes-list-type": "map", "x-kubernetes-list-map-keys": [key] };
}
