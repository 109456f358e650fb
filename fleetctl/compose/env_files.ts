/**
 * Reads the files that define variables: `.env`, `--env-file` and `env_file`.
 *
 * @module
 */
import { join, relative } from "node:path";
import { decodeWrittenText } from "../../lib/config/written_text.ts";
import { readInput } from "../manifest/read_input.ts";
import { conversionError, FILE_MAX_BYTES } from "./budget.ts";
import type { ComposeFile } from "./field.ts";
import type { Finding } from "./findings.ts";
import { statIfPresent } from "./local_files.ts";
import { markPasswords } from "./password_patterns.ts";
import { type Value, valueOf } from "./values.ts";
import { howToSet, parseEnvFile, type Variables } from "./variables.ts";

/**
 * Reads a project's env files, and returns all its variables. Variables that are already set (`variables`) override
 * those in the files.
 *
 * @param names The env files. The default is `.env` in the project's folder
 */
export async function readVariables(
  { budget, folder, variables }: Pick<ComposeFile, "budget" | "folder" | "variables">,
  names: readonly string[] | undefined,
  findings: Finding[],
): Promise<Map<string, Value>> {
  const beside = relative(".", join(folder, ".env"));
  const values = new Map<string, Value>();
  for (const place of names ?? ((await statIfPresent(beside))?.isFile ? [beside] : [])) {
    const onUnset = (name: string) =>
      findings.push({ kind: "note", topic: "unsetVariable", place, path: [], message: howToSet(name) });
    const read = await readEnvFile(place, { get: (name) => variables.get(name) ?? values.get(name), onUnset, budget });
    for (const [name, value] of read) values.set(name, value);
  }
  budget.spend({ uses: variables.size });
  return new Map([...values, ...variables]);
}

/** The variables of `--env`. */
export function flagVariables(flags: ReadonlyMap<string, string> = new Map()): Map<string, Value> {
  return withMarkedPasswords(
    new Map(Array.from(flags, ([name, text]) => [name, valueOf(text, { name, passwords: new Set() })])),
  );
}

function withMarkedPasswords(values: Map<string, Value>): Map<string, Value> {
  for (const [name, value] of values) markPasswords(value, name);
  return values;
}

/** Parses an env file in the format of `docker run --env-file`, which gives quotes and variables no special meaning. */
export function parseRawEnvFile(source: string, _outer: Variables, file: string): Map<string, Value> {
  const lines = [...source.matchAll(/^[ \t]*([^\s#=]+)=(.*)/gm)];
  return new Map(lines.map(([, name = "", text = ""]) => [name, valueOf(text, { name, file, passwords: new Set() })]));
}

/**
 * Reads and parses one env file, whose values may refer to the `outer` variables.
 *
 * @throws {FleetError} `E_USAGE` or `E_MANIFEST`
 */
export async function readEnvFile(name: string, outer: Variables, parse = parseEnvFile): Promise<Map<string, Value>> {
  const bytes = await readInput(name, FILE_MAX_BYTES);
  if (bytes.length > FILE_MAX_BYTES) throw conversionError(`${name}: has more than ${FILE_MAX_BYTES} bytes`);
  outer.budget.spendOnFile(bytes);
  const text = decodeWrittenText(bytes);
  if (/[\0\ufffd]/.test(text)) throw conversionError(`${name}: is not UTF-8`);
  try {
    const values = parse(text, outer, name);
    outer.budget.spend({ uses: values.size });
    return withMarkedPasswords(values);
  } catch (error) {
    throw error instanceof SyntaxError ? conversionError(`${name}: ${error.message}`) : error;
  }
}
