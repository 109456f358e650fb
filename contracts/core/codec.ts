/**
 * Strict, size-limited decoding of untrusted JSON.
 *
 * A decoder takes a parsed value and its path. It returns a typed value, or throws a {@link FleetError} with code
 * `E_DECODE` that names the field, the problem and the limit. Unknown members are ignored, so that an older reader
 * accepts a newer writer's document. Every decoder also describes what it accepts: see `schema.ts`.
 *
 * @module
 */
import { defined } from "./defined.ts";
import { FleetError } from "./errors.ts";
import { JSON_DEPTH_MAX } from "./limits.ts";
import { type Schema, schemaOf, withSchema } from "./schema.ts";

/** Turns a parsed JSON value into a `T`, or throws `E_DECODE` with the path of the field. */
export type Decoder<T> = (value: unknown, path: string) => T;

const STRUCTURE = Symbol("structure");

/** The shape that a decoder accepts, used to find unknown members. */
export type Structure =
  | { readonly kind: "object"; readonly members: Readonly<Record<string, Decoder<unknown>>> }
  | { readonly kind: "list"; readonly item: Decoder<unknown> }
  | { readonly kind: "map"; readonly item: Decoder<unknown>; readonly key?: Decoder<string> };

/**
 * The shape that a decoder accepts; undefined for scalars and custom decoders.
 *
 * @param decoder Any decoder
 */
export function structureOf(decoder: Decoder<unknown>): Structure | undefined {
  return STRUCTURE in decoder ? decoder[STRUCTURE] as Structure : undefined;
}

function withStructure<T>(decoder: Decoder<T>, structure: Structure | undefined, schema: Schema): Decoder<T> {
  return Object.assign(withSchema(schema, decoder), { [STRUCTURE]: structure });
}

/**
 * Adds rules or defaults to a decoder and keeps its structure.
 *
 * @param decoder Decodes the members
 * @param refine Checks them against one another, or completes them
 */
export function refined<T, U>(decoder: Decoder<T>, refine: (value: T, path: string) => U): Decoder<U> {
  return withStructure((value, path) => refine(decoder(value, path), path), structureOf(decoder), schemaOf(decoder));
}

/**
 * Limits a document's size as JSON, for documents whose members' limits add up to more than fits.
 *
 * @param decoder Decodes the document
 * @param maxBytes Most bytes of UTF-8
 */
export function boundedJson<T>(decoder: Decoder<T>, maxBytes: number): Decoder<T> {
  return refined(decoder, (value, path) => {
    const sizeBytes = new TextEncoder().encode(JSON.stringify(value)).byteLength;
    if (sizeBytes > maxBytes) throw decodeError(path, `has ${sizeBytes} bytes as JSON, at most ${maxBytes}`);
    return value;
  });
}

/** The type that a decoder returns. */
export type Decoded<D> = D extends Decoder<infer T> ? T : never;

/** A named string format and its length limits. */
export interface StringFormat {
  /** What the text is, for error messages: "a device id". */
  readonly what: string;
  /** Maximum number of characters (UTF-16 code units). */
  readonly maxChars: number;
  /** Minimum number of characters. Default 1. */
  readonly minChars?: number;
  /** What the whole text must match. */
  readonly pattern?: RegExp;
  /** A check that a pattern cannot express; returns the problem, or undefined. */
  readonly check?: (text: string) => string | undefined;
}

/**
 * Creates the `E_DECODE` error for an invalid field.
 *
 * @param path Dotted path of the field
 * @param problem What is wrong with its value, and the limit
 */
export function decodeError(path: string, problem: string): FleetError {
  const field = path === "" ? "document" : path;
  return new FleetError(`${field}: ${problem}`, { code: "E_DECODE", failureClass: "policy", field });
}

function typeName(value: unknown): string {
  if (value === null) return "null";
  return Array.isArray(value) ? "a list" : `a ${typeof value}`;
}

/**
 * Whether a decoder accepts a value.
 *
 * @param decoder The decoder
 * @param value The value
 */
export function accepts<T>(decoder: Decoder<T>, value: unknown): value is T {
  try {
    decoder(value, "");
    return true;
  } catch {
    return false;
  }
}

/**
 * Decodes a string of a format. The length is checked before the pattern.
 *
 * @param format The format
 */
export function text(format: StringFormat): Decoder<string> {
  const { what, maxChars, minChars = 1, pattern, check } = format;
  const limits = defined({ minLength: minChars, maxLength: maxChars, pattern: pattern?.source });
  return withSchema({ type: "string", title: what, ...limits }, (value, path) => {
    if (typeof value !== "string") throw decodeError(path, `must be ${what}, not ${typeName(value)}`);
    if (value.length > maxChars) throw decodeError(path, `has ${value.length} characters, at most ${maxChars}`);
    if (value.length < minChars) throw decodeError(path, `must be ${what} of at least ${minChars} characters`);
    // Canonical JSON (RFC 8785) cannot express a lone surrogate, so the document would have no digest.
    if (!value.isWellFormed()) throw decodeError(path, "contains a lone surrogate");
    if (pattern !== undefined && !pattern.test(value)) throw decodeError(path, `is not ${what}`);
    const problem = check?.(value);
    if (problem !== undefined) throw decodeError(path, problem);
    return value;
  });
}

/**
 * Decodes a safe integer within a range, both ends included.
 *
 * @param min Smallest value
 * @param max Largest value. Defaults to the largest safe integer
 */
export function integer(min: number, max: number = Number.MAX_SAFE_INTEGER): Decoder<number> {
  return withSchema({ type: "integer", format: "int64", minimum: min, maximum: max }, (value, path) => {
    if (typeof value !== "number" || !Number.isSafeInteger(value)) {
      throw decodeError(path, `must be an integer, not ${typeof value === "number" ? value : typeName(value)}`);
    }
    if (value < min || value > max) throw decodeError(path, `is ${value}, must be from ${min} to ${max}`);
    return value;
  });
}

/** Decodes a boolean. */
export const flag: Decoder<boolean> = withSchema({ type: "boolean" }, (value: unknown, path: string): boolean => {
  if (typeof value !== "boolean") throw decodeError(path, `must be true or false, not ${typeName(value)}`);
  return value;
});

/**
 * Decodes one of a closed list of strings or numbers.
 *
 * @param values The list
 */
export function oneOf<const T extends string | number>(values: readonly T[]): Decoder<T> {
  return withSchema({ type: typeof values[0] === "number" ? "integer" : "string", enum: values }, (value, path) => {
    const found = values[values.indexOf(value as T)];
    if (found === undefined) {
      const shown = typeof value === "string" || typeof value === "number"
        ? JSON.stringify(value).slice(0, 64)
        : typeName(value);
      throw decodeError(path, `is ${shown}, must be one of ${values.join(", ")}`);
    }
    return found;
  });
}

/**
 * Decodes one of an open list of strings; unknown ones become `otherwise`. Use it for purely informational values, so
 * that a newer writer cannot make a whole document unreadable.
 *
 * @param values The list
 * @param otherwise The fallback for unknown strings
 */
export function oneOfOr<const T extends string>(values: readonly T[], otherwise: NoInfer<T>): Decoder<T> {
  const known = oneOf(values);
  const isNew = (value: unknown) => typeof value === "string" && !values.includes(value as T);
  return withSchema({ type: "string" }, (value, path) => isNew(value) ? otherwise : known(value, path));
}

/**
 * Decodes a list of at most `maxItems` items.
 *
 * @param item Decoder of one item
 * @param maxItems Maximum number of items
 * @param minItems Minimum number of items. Default 0
 */
export function list<T>(item: Decoder<T>, maxItems: number, minItems = 0): Decoder<T[]> {
  const decoder: Decoder<T[]> = (value, path) => {
    if (!Array.isArray(value)) throw decodeError(path, `must be a list, not ${typeName(value)}`);
    if (value.length > maxItems) throw decodeError(path, `has ${value.length} items, at most ${maxItems}`);
    if (value.length < minItems) throw decodeError(path, `has ${value.length} items, at least ${minItems}`);
    return value.map((entry, index) => item(entry, `${path}[${index}]`));
  };
  return withStructure(decoder, { kind: "list", item }, { type: "array", minItems, maxItems, items: schemaOf(item) });
}

/** Path of a member whose name is known. */
function memberPath(path: string, name: string): string {
  return path === "" ? name : `${path}.${name}`;
}

/** Path of a member whose name is untrusted: escaped and truncated so that it is safe to log. */
export function dataPath(path: string, name: string): string {
  const shown = name.slice(0, 64);
  return memberPath(path, /^[\w./:-]+$/.test(shown) ? shown : JSON.stringify(shown));
}

function requireObject(value: unknown, path: string): Record<string, unknown> {
  if (typeof value !== "object" || value === null || Array.isArray(value)) {
    throw decodeError(path, `must be an object, not ${typeName(value)}`);
  }
  return value as Record<string, unknown>;
}

/**
 * Decodes an object whose keys are data, such as labels.
 *
 * @param key Decoder of a key
 * @param item Decoder of a value
 * @param maxItems Maximum number of members
 */
export function map<T>(key: Decoder<string>, item: Decoder<T>, maxItems: number): Decoder<Record<string, T>> {
  const decoder: Decoder<Record<string, T>> = (value, path) => {
    const entries = Object.entries(requireObject(value, path));
    if (entries.length > maxItems) throw decodeError(path, `has ${entries.length} members, at most ${maxItems}`);
    // fromEntries defines own properties, so that a key such as __proto__ stays data.
    return Object.fromEntries(entries.map(([name, entry]) => {
      const at = dataPath(path, name);
      return [key(name, at), item(entry, at)];
    }));
  };
  const parts = { propertyNames: schemaOf(key), additionalProperties: schemaOf(item) };
  return withStructure(decoder, { kind: "map", item, key }, { type: "object", maxProperties: maxItems, ...parts });
}

/** Marks the decoder of a member that may be absent. */
export const OPTIONAL: unique symbol = Symbol("optional");

/** The decoder of an optional member of an {@link object}. */
export interface OptionalDecoder<T> extends Decoder<T> {
  /** Marks the decoder as that of an optional member. */
  readonly [OPTIONAL]: true;
}

/**
 * Marks a member of {@link object} as one that may be absent. `null` is not absent.
 *
 * @param decoder Decoder of the value when there is one
 */
export function optional<T>(decoder: Decoder<T>): OptionalDecoder<T> {
  return Object.assign(withSchema({}, decoder), { [OPTIONAL]: true as const });
}

/**
 * Whether a decoder marks a member that may be absent.
 *
 * @param decoder Any decoder
 */
export function isOptional(decoder: Decoder<unknown>): boolean {
  return OPTIONAL in decoder;
}

/**
 * Lets a value be `null`.
 *
 * @param decoder Decoder of the value when it is not null
 */
export function nullable<T>(decoder: Decoder<T>): Decoder<T | null> {
  const schema: Schema = { ...schemaOf(decoder), nullable: true };
  return withStructure((value, path) => value === null ? null : decoder(value, path), structureOf(decoder), schema);
}

/** Decoders of an object's members, by name. */
export type Shape = Record<string, Decoder<unknown>>;
/** Names of the members that may be absent. */
export type OptionalKeys<S extends Shape> = {
  [K in keyof S]: S[K] extends OptionalDecoder<unknown> ? K : never;
}[keyof S];
/** Flattens an intersection type, so that editors show it as one list of members. */
export type Simplify<T> = { [K in keyof T]: T[K] };

/** What {@link object} returns for a shape: required members, then those that may be absent. */
export type ObjectOf<S extends Shape> = Simplify<
  & { readonly [K in Exclude<keyof S, OptionalKeys<S>>]: Decoded<S[K]> }
  & { readonly [K in OptionalKeys<S>]?: Decoded<S[K]> }
>;

/**
 * Decodes an object with known members; unknown ones are left out of the result.
 *
 * @param shape Decoder of each member
 */
export function object<S extends Shape>(shape: S): Decoder<ObjectOf<S>> {
  const entries = Object.entries(shape);
  const fields = entries.map(([name, decode]) => ({ name, decode, suffix: `.${name}`, mayLack: isOptional(decode) }));
  const decoder: Decoder<ObjectOf<S>> = (value, path) => {
    const source = requireObject(value, path);
    const result: Record<string, unknown> = {};
    for (const { name, decode, suffix, mayLack } of fields) {
      const member = Object.hasOwn(source, name) ? source[name] : undefined;
      if (member !== undefined) result[name] = decode(member, path === "" ? name : path + suffix);
      else if (!mayLack) throw decodeError(memberPath(path, name), "is missing");
    }
    return result as ObjectOf<S>;
  };
  const required = entries.filter(([, member]) => !isOptional(member)).map(([name]) => name);
  const properties = Object.fromEntries(entries.map(([name, member]) => [name, schemaOf(member)]));
  return withStructure(decoder, { kind: "object", members: shape }, { type: "object", required, properties });
}

const UTF8 = new TextDecoder("utf-8", { ignoreBOM: true });

/** Bounds of {@link parseJson}. */
export interface ParseBounds {
  /** Maximum size in UTF-8 bytes. */
  readonly maxBytes: number;
  /** Maximum nesting of lists and objects. Default 32. */
  readonly maxDepth?: number;
}

/**
 * Parses JSON bytes after checking their size and nesting, which limits what any input can cost.
 *
 * @param bytes UTF-8
 * @param bounds Size and nesting
 * @throws {FleetError} `E_DECODE` when a limit is exceeded, the bytes are not UTF-8 or not JSON, or a name or string
 *   contains a lone surrogate
 */
export function parseJson(bytes: Uint8Array, bounds: ParseBounds): unknown {
  const { maxBytes, maxDepth = JSON_DEPTH_MAX } = bounds;
  if (bytes.byteLength > maxBytes) throw decodeError("", `has ${bytes.byteLength} bytes, at most ${maxBytes}`);
  const source = UTF8.decode(bytes);
  try {
    // A strict decoder is slow, so it runs only to tell a real replacement character from invalid bytes.
    if (source.includes("\uFFFD")) new TextDecoder("utf-8", { fatal: true }).decode(bytes);
  } catch {
    throw decodeError("", "is not UTF-8");
  }
  if (nestingExceeds(source, maxDepth)) throw decodeError("", `is nested deeper than ${maxDepth} levels`);
  let value: unknown;
  try {
    value = JSON.parse(source);
  } catch {
    throw decodeError("", "is not JSON");
  }
  // In valid UTF-8, only an escape can produce a lone surrogate.
  if (source.includes("\\u") && !isWellFormed(value)) throw decodeError("", "contains a lone surrogate");
  return value;
}

/** Whether every name and string is valid Unicode, as a digest requires (RFC 8785). */
function isWellFormed(value: unknown): boolean {
  if (typeof value === "string") return value.isWellFormed();
  if (typeof value !== "object" || value === null) return true;
  return Object.entries(value).every(([name, entry]) => name.isWellFormed() && isWellFormed(entry));
}

/**
 * Whether a JSON text is nested deeper than `maxDepth`. It only counts brackets outside strings. Invalid JSON is left
 * for the parser to reject.
 */
function nestingExceeds(source: string, maxDepth: number): boolean {
  // Count the opening brackets first. That is many times faster than the loop below, and few documents have more than
  // `maxDepth` of them.
  if (count(source, "{", maxDepth) + count(source, "[", maxDepth) <= maxDepth) return false;
  let depth = 0;
  let quoted = false;
  for (let index = 0; index < source.length; index++) {
    const unit = source.charCodeAt(index);
    if (quoted) {
      if (unit === 0x5c) index++;
      else if (unit === 0x22) quoted = false;
    } else if (unit === 0x22) quoted = true;
    else if (unit === 0x7b || unit === 0x5b) {
      if (++depth > maxDepth) return true;
    } else if (unit === 0x7d || unit === 0x5d) depth--;
  }
  return false;
}

/** How often a character occurs; it stops counting past `max`. */
function count(source: string, character: string, max: number): number {
  let found = 0;
  for (let at = source.indexOf(character); at >= 0 && found <= max; at = source.indexOf(character, at + 1)) found++;
  return found;
}

/**
 * Parses and decodes a document in one step.
 *
 * @param decoder The document's decoder
 * @param bytes UTF-8
 * @param maxBytes Maximum size in bytes
 * @throws {FleetError} `E_DECODE` as {@link parseJson} and the decoder do
 */
export function decodeBytes<T>(decoder: Decoder<T>, bytes: Uint8Array, maxBytes: number): T {
  return decoder(parseJson(bytes, { maxBytes }), "");
}
