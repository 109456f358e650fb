/**
 * Refuses YAML that would take far more memory than its size suggests, before it is parsed.
 *
 * The `yaml` library needs about a kibibyte for each value, document and error, and a byte or two can make one of
 * those. Its lexer keeps nothing, so it can count them first.
 *
 * @module
 */
import { CST, Lexer } from "yaml";
import { JSON_DEPTH_MAX } from "../../../contracts/core/limits.ts";

export interface YamlTokenBounds {
  /** The most values and punctuation marks. */
  readonly maxTokens: number;
  readonly maxDocuments: number;
}

/** Spaces, line breaks and comments are cheaper than other tokens, so this many of them count as one. */
const BLANKS_PER_TOKEN = 4;
/** The most spaces, line breaks and comments in a row. */
const BLANKS_MAX = 100_000;
/**
 * The most tokens in one flow collection, such as `[a, b]`, not counting those in the collections within it. That allows
 * a JSON `List` of a hundred thousand resources.
 */
const FLOW_TOKENS_MAX = 200_000;
/** The most brackets that are open at once, or that close nothing. A few are left to the parser, which names the line. */
const BRACKETS_MAX = 1_000;

/** Says which limit the source exceeds, in words that follow the file's name. Undefined if it is safe to parse. */
export function yamlExcess(source: string, { maxDocuments, maxTokens }: YamlTokenBounds): string | undefined {
  let [tokens, blanks, markers, strayBrackets, isScalarNext] = [0, 0, 0, 0, false];
  const open: { tokens: number }[] = [];
  for (const token of new Lexer().lex(source)) {
    // The lexer announces a plain or block scalar, whose text could otherwise pass for another token.
    const type: CST.TokenType | null = isScalarNext ? null : CST.tokenType(token);
    isScalarNext = type === "scalar";
    if (isScalarNext) continue;
    const isBlank = type === "space" || type === "newline" || type === "comment";
    tokens += isBlank ? 1 / BLANKS_PER_TOKEN : 1;
    if (tokens > maxTokens) return `has more than ${maxTokens} values and punctuation marks; split it`;
    blanks = isBlank ? blanks + 1 : 0;
    if (blanks > BLANKS_MAX) return `has more than ${BLANKS_MAX} line breaks, indents and comments in a row`;
    const collection = open.at(-1);
    if (collection !== undefined && !isBlank && ++collection.tokens > FLOW_TOKENS_MAX) {
      return `has more than ${FLOW_TOKENS_MAX} values and punctuation marks between two brackets`;
    }
    if (type === "flow-map-start" || type === "flow-seq-start") open.push({ tokens: 0 });
    else if ((type === "flow-map-end" || type === "flow-seq-end") && open.pop() === undefined) strayBrackets++;
    else if (type === "flow-error-end") open.length = 0;
    else if (type === "doc-start" || type === "doc-end") markers++;
    if (open.length > BRACKETS_MAX) return `is nested deeper than ${JSON_DEPTH_MAX} levels`;
    if (strayBrackets > BRACKETS_MAX) return `has more than ${BRACKETS_MAX} brackets that close nothing`;
    // A document can have a marker at each end.
    if (markers > 2 * maxDocuments) return `has more than ${maxDocuments} documents`;
  }
  return undefined;
}
