/**
 * Validates a parsed manifest, for `fleetctl apply` and for other tools.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { RESOURCE_MAX_BYTES } from "../../contracts/core/limits.ts";
import { type Schema, schemaOf } from "../../contracts/core/schema.ts";
import { RESOURCE_KINDS } from "../../contracts/resources/resource.ts";
import { hiddenCause } from "../config/written_text.ts";
import { checkManifest, documentDecoder, type ManifestProblem, type ManifestResult } from "./check_manifest.ts";
import { memberAt, replaceAt } from "./member_at.ts";

/**
 * Validates a manifest of any kind with the code that `fleetctl apply` runs before it connects. It returns the typed
 * resource, or the problems with their paths. Unlike the decoders of specs, it refuses unknown fields.
 *
 * Like `apply`, it corrects a value whose meaning is clear, such as a port in quotes. The document is not changed. It
 * cannot check what depends on the fleet, such as an edit of a `TaskRun` that exists already.
 *
 * The document counts as the JSON that it would be sent as: a `Date` is its text, and an `undefined` member is absent.
 *
 * @param document One parsed YAML or JSON document. For a `List`, pass each of its `items`. `apply` resolves YAML's merge
 * keys, so let your parser do that too: `parse(text, { merge: true })` with the npm package `yaml`
 * @example
 * ```ts
 * import { validateManifest } from "@nationtech/harmony-fleet/essentials";
 * import { assertEquals } from "@std/assert";
 *
 * const header = { apiVersion: "fleet.nationtech.io/v1alpha1", kind: "Device", metadata: { name: "till-7" } };
 * assertEquals(validateManifest({ ...header, spec: { groups: ["shops"] } }).ok, true);
 * assertEquals(validateManifest({ ...header, spec: { group: ["shops"] } }), {
 *   ok: false,
 *   problems: [{ path: "spec.group", message: "spec.group: is not a known field", hint: "did you mean groups?" }],
 * });
 * ```
 */
export function validateManifest(document: unknown): ManifestResult {
  let json: string;
  try {
    json = JSON.stringify(document, refuseCollections) ?? "null";
  } catch {
    const message = "document: is not JSON: it contains itself, a BigInt, a Map or a Set, or is nested too deeply";
    return { ok: false, problems: [{ path: "", message }] };
  }
  return validateManifestAt(JSON.parse(json), "");
}

/**
 * A replacer for `JSON.stringify` that throws on a Map or a Set. JSON would write either as `{}`, and an empty selector
 * selects every device.
 */
function refuseCollections(_name: string, value: unknown): unknown {
  if (value instanceof Map || value instanceof Set) throw new TypeError("JSON has no Map or Set");
  return value;
}

/**
 * Like {@link validateManifest}, for a document that has only the types of JSON. `base` is its dotted path within a
 * list.
 */
export function validateManifestAt(document: unknown, base: string): ManifestResult {
  const unfit = sizeProblem(document);
  if (unfit !== undefined) return { ok: false, problems: [{ path: base, message: `${base || "document"}: ${unfit}` }] };
  const asWritten = checkManifest(document, base);
  if (asWritten.ok) return asWritten;
  const meant = correctObviousMistakes(document, base, asWritten.problems);
  const result = meant === null ? asWritten : checkManifest(meant, base);
  if (result.ok) return result;
  return { ok: false, problems: result.problems.map((problem) => withHiddenCause(problem, document, base)) };
}

function sizeProblem(document: unknown): string | undefined {
  const sizeBytes = new TextEncoder().encode(JSON.stringify(document)).byteLength;
  return sizeBytes > RESOURCE_MAX_BYTES ? `has ${sizeBytes} bytes as JSON, at most ${RESOURCE_MAX_BYTES}` : undefined;
}

/** Adds a hint to a problem if the rejected value contains an invisible character. */
function withHiddenCause(problem: ManifestProblem, document: unknown, base: string): ManifestProblem {
  if (problem.hint !== undefined) return problem;
  const member = memberAt(document, base, problem.path);
  const value = member?.parent[member.key];
  return typeof value === "string" ? defined({ ...problem, hint: hiddenCause(normalizeText(value)) }) : problem;
}

/**
 * A copy of the document with surrounding whitespace trimmed, quoted numbers unquoted and SHA-256 digests normalised,
 * only in the fields that have problems: a valid value is never changed.
 *
 * @param base Dotted path of the document
 * @returns null when there is nothing to correct
 */
function correctObviousMistakes(value: unknown, base: string, problems: readonly ManifestProblem[]): unknown {
  let copy: unknown = null;
  for (const { path } of problems) {
    const found = memberAt(value, base, path);
    const text = found?.parent[found.key];
    if (typeof text !== "string") continue;
    const meant = schemaAt(value, base, path)?.type === "integer" ? numberOf(text) : normalizeText(text);
    if (meant === text) continue;
    copy ??= structuredClone(value);
    replaceAt(copy, base, path, meant);
  }
  return copy;
}

/** The schema of one field of a manifest. Undefined for an unknown kind or field, and for an entry of a map. */
function schemaAt(document: unknown, base: string, path: string): Schema | undefined {
  const kind = RESOURCE_KINDS.find((known) => known === (document as { kind?: unknown }).kind);
  let schema = kind && schemaOf(documentDecoder(kind));
  for (const key of path.slice(base.length).match(/[^.[\]]+/g) ?? []) {
    schema = schema?.items ?? schema?.properties?.[key];
  }
  return schema;
}

const SHA256_REGEXP = /^(?:sha-?256:)?([0-9a-f]{64})$/i;

function numberOf(text: string): string | number {
  return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : text;
}

function normalizeText(text: string): string {
  // The lookbehind keeps the regular expression from taking quadratic time on long runs of inner whitespace.
  const trimmed = text.replace(/^[ \t\r\n]+|(?<![ \t\r\n])[ \t\r\n]+$/g, "");
  return SHA256_REGEXP.exec(trimmed)?.[1]?.toLowerCase() ?? trimmed;
}
