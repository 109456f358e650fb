/**
 * Reads the YAML documents of Compose files.
 *
 * @module
 */
import { isFleetError } from "../../contracts/core/errors.ts";
import { readInput } from "../manifest/read_input.ts";
import { readYamlDocuments, type YamlDocument } from "../manifest/yaml_documents.ts";
import { conversionError, FILE_MAX_BYTES } from "./budget.ts";
import type { ComposeFile, Layer } from "./field.ts";
import type { Finding } from "./findings.ts";
import { extractResets, type Resets, TAGS } from "./resets.ts";

const YAML_BOUNDS = { maxBytes: FILE_MAX_BYTES, maxDocuments: 16, numbersAsText: true, tags: TAGS };

export interface ComposeDocument {
  readonly layer: Layer;
  readonly resets: Resets | undefined;
}

/**
 * Reads and parses the YAML documents of the named Compose files.
 *
 * @throws {FleetError} `E_USAGE` or `E_MANIFEST` if a file cannot be read at all
 */
export async function readDocuments(
  names: readonly string[],
  project: Pick<ComposeFile, "budget" | "folder" | "project" | "variables">,
  findings: Finding[],
): Promise<ComposeDocument[]> {
  const documents: ComposeDocument[] = [];
  for (const name of names) {
    const bytes = await readInput(name, FILE_MAX_BYTES);
    project.budget.spendOnFile(bytes);
    for (const document of parse(name, bytes)) {
      check(name, document, findings);
      // Count the parsed document towards the size limit too. YAML aliases can make it much larger than the file.
      project.budget.spendOnText(JSON.stringify(document.value));
      const { resets, value } = extractResets(document.value);
      documents.push({ layer: { value, path: [], file: { ...project, name, lineOf: document.lineOf } }, resets });
    }
  }
  return documents;
}

function parse(name: string, bytes: Uint8Array): YamlDocument[] {
  try {
    return readYamlDocuments(bytes, YAML_BOUNDS);
  } catch (error) {
    if (!isFleetError(error, "E_DECODE")) throw error;
    throw conversionError(error.field === "file" ? name + error.message.slice(error.field.length) : error.message);
  }
}

function check(name: string, { invisible, problem, value }: YamlDocument, findings: Finding[]): void {
  const pasted = invisible();
  if (pasted !== undefined) {
    const place = `${name}:${pasted.line}`;
    const isRecognized = ["services", "include"].some((key) => Object.hasOwn(value ?? {}, key));
    if (!isRecognized) throw conversionError(`${place}: has a ${pasted.name}, which is not whitespace in YAML`);
    // The file has an invisible character, but the parser still found `services` or `include`. So only add a note. The
    // character might be harmless, for example in a comment.
    findings.push({ kind: "note", topic: "invisibleCharacter", place, path: [], message: `has a ${pasted.name}` });
  }
  if (problem !== undefined) throw conversionError(`${name}:${problem.line}: ${problem.message}`);
}
