/**
 * Finds every problem in a document, so that a person editing a file gets one complete list. That includes unknown
 * members: programs ignore them, but in a handwritten file they are usually typos.
 *
 * @module
 */
import { dataPath, decodeError, type Decoder, isOptional, structureOf } from "./codec.ts";
import { type FleetError, isFleetError } from "./errors.ts";

/**
 * Lists the members that a decoder does not know, as problems.
 *
 * @param decoder The decoder of the value
 * @param value A parsed value
 * @param path Dotted path of the value. Defaults to the document itself
 */
export function unknownProblems(decoder: Decoder<unknown>, value: unknown, path = ""): FleetError[] {
  return unknownMembers(decoder, value, path).map((member) =>
    decodeError(member.path.slice(0, 256), `is unknown, expected one of ${member.known.join(", ")}`)
  );
}

function problemOf(decoder: Decoder<unknown>, value: unknown, path: string): FleetError[] {
  try {
    decoder(value, path);
    return [];
  } catch (error) {
    if (isFleetError(error, "E_DECODE")) return [error];
    throw error;
  }
}

/**
 * Lists what is wrong with a value, unknown members left out.
 *
 * @param decoder The decoder of the value
 * @param value A parsed value
 * @param path Dotted path of the value
 */
export function knownProblems(decoder: Decoder<unknown>, value: unknown, path: string): FleetError[] {
  const whole = problemOf(decoder, value, path);
  // The decoder stops at the first problem, so descend into the parts to find the rest.
  if (whole.length === 0) return [];
  const structure = structureOf(decoder);
  // People copy short forms from other tools, such as `devices: [/dev/ttyUSB0]`, so the message names the required
  // fields.
  if (structure?.kind === "object" && typeof value === "string" && path !== "") {
    const names = Object.entries(structure.members).filter(([, member]) => !isOptional(member)).map(([name]) => name);
    if (names.length > 0) return [decodeError(path, `must be an object with ${names.join(", ")}, not a string`)];
  }
  const parts = partProblems(decoder, value, path);
  if (parts.length === 0) return whole;
  // Keep the value's own problems as well as those of its parts: a list or a map can be too long and also have wrong
  // items.
  const own = whole.filter(({ field }) => field === (path || "document"));
  return [...own, ...parts];
}

function partProblems(decoder: Decoder<unknown>, value: unknown, path: string): FleetError[] {
  const structure = structureOf(decoder);
  if (structure === undefined || typeof value !== "object" || value === null) return [];
  if (structure.kind === "list") {
    if (!Array.isArray(value)) return [];
    return value.flatMap((entry, index) => knownProblems(structure.item, entry, `${path}[${index}]`));
  }
  if (Array.isArray(value)) return [];
  const at = (name: string) => path === "" ? name : `${path}.${name}`;
  if (structure.kind === "map") {
    const { key, item } = structure;
    return Object.entries(value).flatMap(([name, entry]) => [
      ...key === undefined ? [] : problemOf(key, name, dataPath(path, name)),
      ...knownProblems(item, entry, at(name)),
    ]);
  }
  return Object.entries(structure.members).flatMap(([name, member]) => {
    const entry: unknown = Object.hasOwn(value, name) ? Reflect.get(value, name) : undefined;
    if (entry !== undefined) return knownProblems(member, entry, at(name));
    return isOptional(member) ? [] : [decodeError(at(name), "is missing")];
  });
}

/** A member that a decoder does not know. */
export interface UnknownMember {
  /** Dotted path of the member. */
  readonly path: string;
  /** Its own name, the last part of the path. */
  readonly name: string;
  /** Names that the decoder knows at the same place. */
  readonly known: readonly string[];
}

/**
 * Lists the members of a value that its decoder ignores, in document order.
 *
 * @param decoder The decoder of the value
 * @param value A parsed value, valid or not; parts of the wrong type are skipped
 * @param path Dotted path of the value. Defaults to the document itself
 */
export function unknownMembers(decoder: Decoder<unknown>, value: unknown, path = ""): UnknownMember[] {
  const structure = structureOf(decoder);
  if (structure === undefined || typeof value !== "object" || value === null) return [];
  if (structure.kind === "list") {
    if (!Array.isArray(value)) return [];
    return value.flatMap((entry, index) => unknownMembers(structure.item, entry, `${path}[${index}]`));
  }
  if (Array.isArray(value)) return [];
  return Object.entries(value).flatMap(([name, entry]) => {
    const at = path === "" ? name : `${path}.${name}`;
    if (structure.kind === "map") return unknownMembers(structure.item, entry, at);
    const member = Object.hasOwn(structure.members, name) ? structure.members[name] : undefined;
    if (member === undefined) return [{ path: at, name, known: Object.keys(structure.members) }];
    return unknownMembers(member, entry, at);
  });
}
