/**
 * Reads a file for `fleetctl apply`, and reports every problem with its location.
 *
 * @module
 */
import { defined } from "../../contracts/defined.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { RESOURCE_MAX_BYTES } from "../../contracts/limits.ts";
import { RESOURCE_KINDS } from "../../contracts/resource.ts";
import { hiddenCause } from "../../lib/config/written_text.ts";
import { type DecodedManifest, decodeManifest, type ManifestInput, type ManifestProblem } from "./decode_manifest.ts";
import { MANIFEST_MAX_BYTES } from "./read_input.ts";
import { readYamlDocuments, type YamlBounds, type YamlDocument } from "./yaml_documents.ts";

/** Maximum number of documents per file that `fleetctl apply` reads. */
export const MANIFEST_DOCUMENTS_MAX = 10_000;
/** Maximum number of malformed documents or manifest errors that `fleetctl` lists; more usually share a cause. */
export const FLEETCTL_PROBLEMS_MAX = 20;

interface DocumentPlace {
  /** As given; `-` is standard input. */
  readonly file: string;
  /** Counts from 1 within the file. */
  readonly document: number;
  /** Line of the document or of the field, from 1. */
  readonly line: number;
}

export interface PlacedInput {
  readonly place: DocumentPlace;
  readonly input: ManifestInput;
}

/** A problem with its location. A problem with the whole file has no document or line. */
export interface PlacedProblem extends ManifestProblem {
  readonly file: string;
  readonly document?: number;
  readonly line?: number;
  /** `Kind/name` of the document, if readable. */
  readonly subject?: string;
}

interface ManifestFile {
  readonly inputs: readonly PlacedInput[];
  readonly problems: readonly PlacedProblem[];
}

const MANIFEST_BOUNDS: YamlBounds = { maxBytes: MANIFEST_MAX_BYTES, maxDocuments: MANIFEST_DOCUMENTS_MAX };

/** `bytes` may be truncated to one byte over the size limit. `file` is used only in messages. */
export function readManifest(file: string, bytes: Uint8Array, bounds: YamlBounds = MANIFEST_BOUNDS): ManifestFile {
  const inputs: PlacedInput[] = [];
  const problems: PlacedProblem[] = [];
  let documents: YamlDocument[];
  try {
    documents = readYamlDocuments(bytes, bounds);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    return { inputs, problems: [{ file, path: "", message: error.message }] };
  }
  if (documents.length === 0) problems.push({ file, path: "", message: "file: has no documents" });
  for (const document of documents) readInto(file, document, inputs, problems);
  return { inputs, problems };
}

/** Reports resources that are defined more than once, across all files. */
export function repeatedInputs(inputs: readonly PlacedInput[]): PlacedProblem[] {
  const first = new Map<string, DocumentPlace>();
  return inputs.flatMap(({ place, input }) => {
    const subject = `${input.kind}/${input.name}`;
    const earlier = first.get(subject);
    if (earlier === undefined) {
      first.set(subject, place);
      return [];
    }
    const message = `${subject}: is already defined in ${earlier.file}, line ${earlier.line}`;
    return [{ ...place, subject, path: "metadata.name", message }];
  });
}

function readInto(file: string, document: YamlDocument, inputs: PlacedInput[], problems: PlacedProblem[]): void {
  const { number, value, problem } = document;
  const found: PlacedProblem[] = [];
  if (problem !== undefined) {
    found.push({ file, document: number, line: problem.line, path: "", message: problem.message });
  }
  for (const { item, base } of problem === undefined ? itemsOf(value) : []) {
    const decoded = sizeProblem(item, base) ?? decodeAsMeant(item, base);
    if (decoded.ok) {
      inputs.push({ place: { file, document: number, line: document.lineOf(base) }, input: decoded.input });
      continue;
    }
    const place = defined({ file, document: number, subject: subjectOf(item) });
    for (const wrong of decoded.problems) {
      // Locating a problem walks the document, so only those that will be shown are located.
      if (problems.length + found.length >= FLEETCTL_PROBLEMS_MAX) found.push({ ...wrong, ...place });
      else found.push({ ...withHint(wrong, item, base, document), ...place, line: document.lineOf(wrong.path) });
    }
  }
  const invisible = found.length === 0 ? undefined : document.invisible();
  if (invisible !== undefined) {
    const message = `has a ${invisible.name}, which YAML does not treat as whitespace`;
    const hint = "it probably came from pasted text: retype the line";
    problems.push({ file, document: number, line: invisible.line, path: "", message, hint });
  }
  // Spreading this many arguments could overflow the stack.
  for (const one of found) problems.push(one);
}

/** Decodes a document, correcting invalid values whose meaning is unambiguous. */
function decodeAsMeant(item: unknown, base: string): DecodedManifest {
  const decoded = decodeManifest(item, base);
  if (decoded.ok) return decoded;
  const meant = withClearMeanings(item, base, decoded.problems);
  return meant === null ? decoded : decodeManifest(meant, base);
}

/** Expands a list, as printed by `get --output json` and kubectl. */
function itemsOf(value: unknown): { item: unknown; base: string }[] {
  if (typeof value === "object" && value !== null && !Array.isArray(value)) {
    const { kind, items } = value as Record<string, unknown>;
    const isList = kind === "List" || RESOURCE_KINDS.some((known) => kind === `${known}List`);
    if (isList && Array.isArray(items)) {
      return items.map((item: unknown, index) => ({ item, base: `items[${index}]` }));
    }
  }
  return [{ item: value, base: "" }];
}

function sizeProblem(value: unknown, path: string): { ok: false; problems: ManifestProblem[] } | undefined {
  const sizeBytes = new TextEncoder().encode(JSON.stringify(value) ?? "").byteLength;
  if (sizeBytes <= RESOURCE_MAX_BYTES) return undefined;
  const message = `${path || "document"}: has ${sizeBytes} bytes as JSON, at most ${RESOURCE_MAX_BYTES}`;
  return { ok: false, problems: [{ path, message }] };
}

function subjectOf(value: unknown): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  const { kind, metadata } = value as Record<string, unknown>;
  if (typeof metadata !== "object" || metadata === null) return undefined;
  const { name } = metadata as Record<string, unknown>;
  return typeof kind === "string" && typeof name === "string" ? `${kind}/${name}`.slice(0, 128) : undefined;
}

function withHint(problem: ManifestProblem, item: unknown, base: string, document: YamlDocument): ManifestProblem {
  if (problem.hint !== undefined) return problem;
  const member = memberAt(item, base, problem.path);
  const value = member?.holder[member.key];
  const hint = typeof value === "string" ? hiddenCause(meaningOf(value)) : quotesHint(problem, item, base, document);
  return defined({ ...problem, hint });
}

/** YAML reads `1.10` as the number 1.1. Suggests quotes, but only if they would make the value valid. */
function quotesHint(
  problem: ManifestProblem,
  item: unknown,
  base: string,
  document: YamlDocument,
): string | undefined {
  if (!/, not (?:a number|a boolean|null)$/.test(problem.message)) return undefined;
  const source = document.plainSourceOf(problem.path);
  if (source === undefined || source === "") return undefined;
  const quoted = structuredClone(item);
  replaceAt(quoted, base, problem.path, source);
  const decoded = decodeManifest(quoted, base);
  if (!decoded.ok && decoded.problems.some(({ path }) => path === problem.path)) return undefined;
  return `YAML reads ${source} as a value of that type; put it in quotes: "${source}"`;
}

/**
 * A copy of the document with surrounding whitespace trimmed, quoted numbers unquoted and SHA-256 digests normalised,
 * only in the fields that have problems: a valid value is never changed.
 *
 * @param base Dotted path of the document
 * @returns null when there is nothing to correct
 */
function withClearMeanings(value: unknown, base: string, problems: readonly ManifestProblem[]): unknown {
  let copy: unknown = null;
  for (const { path, message } of problems) {
    const found = memberAt(value, base, path);
    const text = found?.holder[found.key];
    if (typeof text !== "string") continue;
    const meant = message.includes("must be an integer") ? numberOf(text) : meaningOf(text);
    if (meant === text) continue;
    copy ??= structuredClone(value);
    replaceAt(copy, base, path, meant);
  }
  return copy;
}

const SHA256_REGEXP = /^(?:sha-?256:)?([0-9a-f]{64})$/i;

function numberOf(text: string): string | number {
  return /^\s*\d{1,15}\s*$/.test(text) ? Number(text) : text;
}

function meaningOf(text: string): string {
  // The lookbehind keeps this linear on long runs of inner whitespace.
  const trimmed = text.replace(/^[ \t\r\n]+|(?<![ \t\r\n])[ \t\r\n]+$/g, "");
  return SHA256_REGEXP.exec(trimmed)?.[1]?.toLowerCase() ?? trimmed;
}

/** Sets the value at a dotted path, if the path exists. */
function replaceAt(value: unknown, base: string, path: string, replacement: unknown): void {
  const found = memberAt(value, base, path);
  if (found !== undefined) found.holder[found.key] = replacement;
}

interface Member {
  readonly holder: Record<string, unknown>;
  readonly key: string;
}

/** Keys may contain dots, so the longest matching key wins. */
function memberAt(value: unknown, base: string, path: string): Member | undefined {
  if (!path.startsWith(base)) return undefined;
  let rest = path.slice(base.length).replace(/^\./, "");
  let found: Member | undefined;
  let node = value;
  while (rest !== "") {
    if (typeof node !== "object" || node === null) return undefined;
    const holder = node as Record<string, unknown>;
    const index = /^\[(\d+)\]/.exec(rest);
    const key = index?.[1] ?? longestKey(holder, rest);
    if (key === undefined || !Object.hasOwn(holder, key)) return undefined;
    found = { holder, key };
    node = holder[key];
    rest = rest.slice(index?.[0].length ?? key.length).replace(/^\./, "");
  }
  return found;
}

function longestKey(holder: Record<string, unknown>, path: string): string | undefined {
  if (Object.hasOwn(holder, path)) return path;
  for (let end = path.length - 1; end > 0; end--) {
    if ((path[end] === "." || path[end] === "[") && Object.hasOwn(holder, path.slice(0, end))) {
      return path.slice(0, end);
    }
  }
  return undefined;
}
