/**
 * Reads a file for `fleetctl apply`, and reports every problem with its location.
 *
 * @module
 */
import { defined } from "../../contracts/core/defined.ts";
import { isFleetError } from "../../contracts/core/errors.ts";
import { joined } from "../../fleet/display/format.ts";
import { checkManifest, listItems, type ManifestProblem } from "../../lib/manifest/check_manifest.ts";
import { memberAt, replaceAt } from "../../lib/manifest/member_at.ts";
import { validateManifestAt } from "../../lib/manifest/validate_manifest.ts";
import { inputOf, type ManifestInput } from "./decode_manifest.ts";
import { MANIFEST_MAX_BYTES } from "./read_input.ts";
import { readYamlDocuments, type YamlBounds, type YamlDocument } from "./yaml_documents.ts";

/** The maximum number of YAML documents in one manifest file. */
export const MANIFEST_DOCUMENTS_MAX = 10_000;
/** `fleetctl` lists at most this many malformed documents or manifest errors. Long lists usually have one cause. */
export const FLEETCTL_PROBLEMS_MAX = 20;

interface DocumentPlace {
  /** The file's name as the user gave it. `-` is standard input. Undefined for the text of a form. */
  readonly file: string | undefined;
  /** The document's position in the file, from 1. */
  readonly document: number;
  /** The line number on which the YAML document or field starts, counting from 1. */
  readonly line: number;
}

export interface PlacedInput {
  readonly place: DocumentPlace;
  readonly input: ManifestInput;
}

/** A problem with its location. A problem with the whole file has no document or line. */
export interface PlacedProblem extends ManifestProblem {
  readonly file?: string | undefined;
  readonly document?: number;
  readonly line?: number;
  /** The document's kind and name as `Kind/name`, if they can be read. */
  readonly subject?: string;
}

interface ManifestFile {
  readonly inputs: readonly PlacedInput[];
  readonly problems: readonly PlacedProblem[];
}

const MANIFEST_BOUNDS: YamlBounds = { maxBytes: MANIFEST_MAX_BYTES, maxDocuments: MANIFEST_DOCUMENTS_MAX };

/**
 * Parses and validates the documents of one file.
 *
 * @param file The file's name, used only in messages. Undefined for the text of a form
 * @param bytes The file's content. The caller can stop reading one byte past the size limit, which proves the file too
 * large
 */
export function readManifest(
  file: string | undefined,
  bytes: Uint8Array,
  bounds: YamlBounds = MANIFEST_BOUNDS,
): ManifestFile {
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
    const message = `${subject}: is already defined in ${joined([earlier.file, `line ${earlier.line}`], ", ")}`;
    return [{ ...place, subject, path: "metadata.name", message }];
  });
}

function readInto(
  file: string | undefined,
  document: YamlDocument,
  inputs: PlacedInput[],
  problems: PlacedProblem[],
): void {
  const { number, value, problem } = document;
  const found: PlacedProblem[] = [];
  if (problem !== undefined) {
    found.push({ file, document: number, line: problem.line, path: "", message: problem.message });
  }
  for (const { item, base } of problem === undefined ? itemsOf(value) : []) {
    const decoded = validateManifestAt(item, base);
    if (decoded.ok) {
      inputs.push({ place: { file, document: number, line: document.lineOf(base) }, input: inputOf(decoded.resource) });
      continue;
    }
    const place = defined({ file, document: number, subject: subjectOf(item) });
    for (const wrong of decoded.problems) {
      // Finding a problem's line number walks the whole document, so do it only for the problems that will be shown.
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
  // `problems.push(...found)` could overflow the stack, because `found` can be very long.
  for (const one of found) problems.push(one);
}

function itemsOf(value: unknown): { item: unknown; base: string }[] {
  return listItems(value)?.map((item, index) => ({ item, base: `items[${index}]` })) ?? [{ item: value, base: "" }];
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
  return defined({ ...problem, hint: quotesHint(problem, item, base, document) });
}

/** YAML reads `1.10` as the number 1.1. Suggests quotes, but only if they would make the value valid. */
function quotesHint(
  problem: ManifestProblem,
  item: unknown,
  base: string,
  document: YamlDocument,
): string | undefined {
  const member = memberAt(item, base, problem.path);
  const value = member?.parent[member.key];
  if (typeof value !== "number" && typeof value !== "boolean" && value !== null) return undefined;
  const source = document.plainSourceOf(problem.path);
  if (source === undefined || source === "") return undefined;
  const quoted = structuredClone(item);
  replaceAt(quoted, base, problem.path, source);
  const decoded = checkManifest(quoted, base);
  if (!decoded.ok && decoded.problems.some(({ path }) => path === problem.path)) return undefined;
  return `YAML reads ${source} as a value of that type; put it in quotes: "${source}"`;
}
