/**
 * Parses the documents of a YAML or JSON file within limits, keeping the line of every field.
 *
 * JSON is parsed as YAML, so both get the same errors. The parser follows YAML 1.2, where `yes` and `on` are strings.
 * Unknown tags, duplicate keys and recursive anchors are rejected; other anchors and merge keys (`<<: *anchor`) work.
 *
 * @module
 */
import {
  type Document,
  isMap,
  isNode,
  isScalar,
  isSeq,
  LineCounter,
  Pair,
  parseAllDocuments,
  Scalar,
  visit,
  YAMLMap,
} from "yaml";
import { decodeError } from "../../contracts/core/codec.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { JSON_DEPTH_MAX } from "../../contracts/core/limits.ts";
import { AliasExpander } from "../../fleet/stores/kubernetes/yaml_aliases.ts";
import { yamlExcess } from "../../fleet/stores/kubernetes/yaml_excess.ts";
import { CODE_FENCE_PROBLEM, INVISIBLE, invisibleName, textEncoding } from "../../lib/config/written_text.ts";

/** Maximum amount of data that expanding YAML aliases may add to a file, as a multiple of the file's size limit. */
const EXPANSION_FACTOR = 4;

/** Sets how many tokens a file may have for its size limit. Even a list of devices in compact JSON is less dense. */
const BYTES_PER_TOKEN = 4;
/** This many tokens are cheap, whatever the size limit. */
const TOKENS_MIN = 100_000;

export interface YamlDocument {
  /** Position in the file, from 1, counting empty documents. */
  readonly number: number;
  /** The line of the file on which this document's content starts, counting from 1. */
  readonly line: number;
  /** The parsed value; meaningless when there is a problem. */
  readonly value: unknown;
  /** Why the document could not be parsed. */
  readonly problem?: { readonly line: number; readonly message: string };
  /** Returns the line of a field such as `spec.paused`. If the field is missing, uses its nearest existing parent. */
  readonly lineOf: (path: string) => number;
  /** Searches this document for an invisible character, such as a no-break space, that could explain an error. */
  readonly invisible: () => InvisibleCharacter | undefined;
  /** Returns the source text of the field at `path`, if its value is an unquoted scalar. */
  readonly plainSourceOf: (path: string) => string | undefined;
}

export interface YamlBounds {
  readonly maxBytes: number;
  readonly maxDocuments: number;
  /** Reads a number as the text that it is written as, so that `1.10` and `0440` keep their zeros. */
  readonly numbersAsText?: boolean;
  /** Tags to accept. `!tag VALUE` is read as a mapping with the one key `!tag`. */
  readonly tags?: readonly string[];
}

/**
 * Parses a file, skipping empty documents.
 *
 * @throws {FleetError} `E_DECODE` when the whole file is unreadable
 */
export function readYamlDocuments(bytes: Uint8Array, bounds: YamlBounds): YamlDocument[] {
  if (bytes.byteLength > bounds.maxBytes) throw decodeError("file", `has more than ${bounds.maxBytes} bytes`);
  let source: string;
  try {
    source = new TextDecoder(textEncoding(bytes), { fatal: true }).decode(bytes);
  } catch {
    throw decodeError("file", "is not UTF-8");
  }
  // Any document may start with a byte-order mark, and a lone carriage return ends a line (YAML 1.2, 5.2 and 5.4).
  source = source.replace(/^\ufeff/gm, "").replace(/\r(?!\n)/g, "\n");
  const excess = yamlExcess(source, { ...bounds, maxTokens: Math.max(TOKENS_MIN, bounds.maxBytes / BYTES_PER_TOKEN) });
  if (excess !== undefined) throw decodeError("file", excess);
  const lines = new LineCounter();
  let documents: Document[];
  try {
    // Duplicate keys are checked below, because the library's check is quadratic.
    documents = [...parseAllDocuments(source, {
      lineCounter: lines,
      uniqueKeys: false,
      merge: true,
      stringKeys: true,
      resolveKnownTags: false,
      prettyErrors: false,
      logLevel: "error",
    })];
  } catch (error) {
    // The library recurses once per level, so extreme nesting overflows the stack.
    if (error instanceof RangeError) throw decodeError("file", `is nested deeper than ${JSON_DEPTH_MAX} levels`);
    throw error;
  }
  if (documents.length > bounds.maxDocuments) {
    throw decodeError("file", `has ${documents.length} documents, at most ${bounds.maxDocuments}`);
  }
  const lineOf = (offset: number) => lines.linePos(offset).line;
  const aliases = new AliasExpander(EXPANSION_FACTOR * bounds.maxBytes);
  let texts: string[] | undefined;
  return documents.flatMap((document, index) => {
    if (document.errors.length === 0 && isEmpty(document)) return [];
    const [start = 0, , end = source.length] = document.range ?? [];
    const invisible = () => invisibleCharacter(texts ??= source.split("\n"), lineOf(start), lineOf(end));
    if (bounds.numbersAsText) keepNumbersAsText(document);
    if (bounds.tags !== undefined) wrapTagged(document, bounds.tags, source);
    return [{ ...readDocument(document, index + 1, source, lineOf, aliases), invisible }];
  });
}

function keepNumbersAsText(document: Document): void {
  visit(document, {
    Scalar: (_, node) => {
      if (typeof node.value === "number") node.value = node.source;
    },
  });
}

/**
 * Represents `!tag VALUE` as the mapping `{"!tag": VALUE}`, so that aliases and merge keys keep the tag. The extra
 * `!tag` key does not appear in field paths.
 */
class TagWrapper extends YAMLMap {}

function wrapTagged(document: Document, tags: readonly string[], source: string): void {
  document.warnings = document.warnings.filter(({ code, pos }) =>
    code !== "TAG_RESOLVE_FAILED" || !tags.includes(source.slice(...pos))
  );
  visit(document, {
    Value: (key, node) => {
      if (key === "key" || node.tag === undefined || !tags.includes(node.tag)) return undefined;
      const wrapper = new TagWrapper();
      Object.assign(wrapper, { anchor: node.anchor, range: node.range });
      wrapper.items.push(new Pair(new Scalar(node.tag), node));
      delete node.tag;
      delete node.anchor;
      return wrapper;
    },
  });
}

function isEmpty(document: Document): boolean {
  return document.contents === null || (isScalar(document.contents) && document.contents.value === null);
}

type LineOf = (offset: number) => number;

function readDocument(
  document: Document,
  number: number,
  source: string,
  lineOfOffset: LineOf,
  aliases: AliasExpander,
): Omit<YamlDocument, "invisible"> {
  const contents = document.contents;
  const line = lineOfOffset(offsetOf(contents) ?? document.range?.[0] ?? 0);
  const problem = problemOf(document, source, lineOfOffset);
  const partial = {
    number,
    line,
    lineOf: (path: string) => {
      const offset = locate(document, path).offset;
      return offset === undefined ? line : lineOfOffset(offset);
    },
    plainSourceOf: (path: string) => locate(document, path).plainSource,
  };
  if (problem !== undefined) return { ...partial, value: undefined, problem };
  try {
    aliases.expand(document);
    const value: unknown = document.toJS();
    const depthProblem = nestingProblem(value);
    return depthProblem === undefined
      ? { ...partial, value }
      : { ...partial, value: undefined, problem: { line, message: depthProblem } };
  } catch (error) {
    // This happens if an alias cannot be expanded, or if the value of a merge key (`<<`) is not a mapping.
    return { ...partial, value: undefined, problem: { line, message: errorText(error) } };
  }
}

function problemOf(document: Document, source: string, lineOfOffset: LineOf): YamlDocument["problem"] {
  const found = document.errors[0] ?? document.warnings[0];
  if (found !== undefined) {
    const [offset] = found.pos;
    const cause = foreignSyntax(source.slice(offset, offset + 3)) ?? found.message.split("\n")[0];
    return { line: lineOfOffset(offset), message: `cannot be read as YAML: ${cause}` };
  }
  const duplicate = duplicateKey(document);
  if (duplicate === undefined) return undefined;
  return { line: lineOfOffset(duplicate.offset), message: `${duplicate.key.slice(0, 64)}: is written twice` };
}

/**
 * Returns an error message if `start` begins a Markdown code fence or a JavaScript comment. The YAML parser's own
 * message for these mistakes is misleading.
 */
function foreignSyntax(start: string): string | undefined {
  if (start === "```") return CODE_FENCE_PROBLEM;
  return /^\/[/*]/.test(start) ? "comments must start with #" : undefined;
}

function duplicateKey(document: Document): { key: string; offset: number } | undefined {
  let found: { key: string; offset: number } | undefined;
  visit(document, {
    Map: (_, map) => {
      const seen = new Set<string>();
      for (const { key } of map.items) {
        const name = isScalar(key) ? String(key.value) : String(key);
        if (seen.has(name)) {
          found = { key: name, offset: offsetOf(key) ?? 0 };
          return visit.BREAK;
        }
        seen.add(name);
      }
      return undefined;
    },
  });
  return found;
}

function nestingProblem(value: unknown, depth = 0): string | undefined {
  if (typeof value !== "object" || value === null) return undefined;
  if (depth >= JSON_DEPTH_MAX) return `is nested deeper than ${JSON_DEPTH_MAX} levels`;
  for (const inner of Object.values(value)) {
    const problem = nestingProblem(inner, depth + 1);
    if (problem !== undefined) return problem;
  }
  return undefined;
}

function offsetOf(node: unknown): number | undefined {
  return isNode(node) ? node.range?.[0] : undefined;
}

/** Follows a dotted path as far as it exists. Keys may contain dots, so the longest matching key wins. */
function locate(document: Document, path: string): { offset: number | undefined; plainSource: string | undefined } {
  let node: unknown = document.contents;
  let offset = offsetOf(node);
  let rest = path;
  while (rest !== "") {
    if (node instanceof TagWrapper) node = node.items[0]?.value;
    const step = isMap(node) ? mapStep(node.items, rest) : isSeq(node) ? listStep(node.items, rest) : undefined;
    if (step === undefined) return { offset, plainSource: undefined };
    offset = step.offset ?? offset;
    node = step.value;
    rest = step.rest;
  }
  const plain = isScalar(node) && node.type === "PLAIN" ? node.source : undefined;
  return { offset, plainSource: plain };
}

interface Step {
  readonly offset: number | undefined;
  readonly value: unknown;
  readonly rest: string;
}

function mapStep(items: readonly { key: unknown; value: unknown }[], path: string): Step | undefined {
  let best: Step | undefined;
  for (const { key, value } of items) {
    const name = isScalar(key) ? String(key.value) : undefined;
    if (name === undefined || !path.startsWith(name)) continue;
    const rest = path.slice(name.length);
    if (rest !== "" && !/^[.[]/.test(rest)) continue;
    if (best === undefined || rest.length < best.rest.length) {
      best = { offset: offsetOf(key), value, rest: rest.replace(/^\./, "") };
    }
  }
  return best;
}

function listStep(items: readonly unknown[], path: string): Step | undefined {
  const found = /^\[(\d+)\]\.?/.exec(path);
  if (found === null) return undefined;
  const value = items[Number(found[1])];
  return value === undefined ? undefined : { offset: offsetOf(value), value, rest: path.slice(found[0].length) };
}

/** Matches an invisible character at either end of a line, after a colon, comma or hyphen, or before a colon. */
const MISPLACED_REGEXP = new RegExp(
  `^[ \\t]*(${INVISIBLE})|[:,-][ \\t]*(${INVISIBLE})|(${INVISIBLE})[ \\t]*(?::|\\r?$)`,
);

interface InvisibleCharacter {
  readonly line: number;
  /** The character's name for error messages, such as `no-break space (U+00A0)`. */
  readonly name: string;
}

/**
 * Finds an invisible character in lines `from` to `to` (1-based, inclusive). Text pasted from web pages and chats
 * contains them, YAML treats them as content, and nobody can see why the line is rejected.
 */
function invisibleCharacter(
  lines: readonly string[],
  from: number,
  to: number,
): InvisibleCharacter | undefined {
  for (let line = from; line <= Math.min(to, lines.length); line++) {
    const found = MISPLACED_REGEXP.exec(lines[line - 1] ?? "")?.slice(1).find((character) => character !== undefined);
    if (found !== undefined) return { line, name: invisibleName(found) };
  }
  return undefined;
}
