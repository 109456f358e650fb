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
import { parseEnvFile, type Variables } from "./variables.ts";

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
): Promise<Map<string, string>> {
  const beside = relative(".", join(folder, ".env"));
  const values = new Map<string, string>();
  for (const place of names ?? ((await statIfPresent(beside))?.isFile ? [beside] : [])) {
    const onUnset = (name: string) =>
      findings.push({ kind: "note", topic: "unsetVariable", place, path: [], message: `pass --env ${name}=VALUE` });
    const read = await readEnvFile(place, { get: (name) => variables.get(name) ?? values.get(name), onUnset, budget });
    for (const [name, value] of read) values.set(name, value);
  }
  budget.spend({ uses: variables.size });
  return new Map([...values, ...variables]);
}

/**
 * Reads and parses one env file, whose values may refer to the `outer` variables.
 *
 * @throws {FleetError} `E_USAGE` or `E_MANIFEST`
 */
export async function readEnvFile(name: string, outer: Variables, parse = parseEnvFile): Promise<Map<string, string>> {
  const bytes = await readInput(name, FILE_MAX_BYTES);
  if (bytes.length > FILE_MAX_BYTES) throw conversionError(`${name}: has more than ${FILE_MAX_BYTES} bytes`);
  outer.budget.spendOnFile(bytes);
  const text = decodeWrittenText(bytes);
  if (/[\0\ufffd]/.test(text)) throw conversionError(`${name}: is not UTF-8`);
  try {
    const values = parse(text, outer);
    outer.budget.spend({ uses: values.size });
    return values;
  } catch (error) {
    throw error instanceof SyntaxError ? conversionError(`${name}: ${error.message}`) : error;
  }
}
