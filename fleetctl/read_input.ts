/**
 * Reads what a person applies.
 *
 * @module
 */
import { join } from "node:path";
import { errorText, FleetError } from "../contracts/errors.ts";
import { MANIFEST_MAX_BYTES } from "../contracts/limits.ts";

const MANIFEST_NAME_REGEXP = /^[^.].*\.(?:ya?ml|json)$/i;

/**
 * The files that a name stands for: itself, or the manifests of a folder in order of name. As with kubectl, folders below it and
 * files of another kind are left out; so are hidden ones, which editors and systems leave behind.
 *
 * @param name A file, a folder, or `-`
 * @throws {FleetError} `E_USAGE` when it is a folder without a manifest, or cannot be read
 */
export async function listInputs(name: string): Promise<string[]> {
  if (name === "-") return [name];
  try {
    if (!(await Deno.stat(name)).isDirectory) return [name];
    const found: string[] = [];
    for await (const entry of Deno.readDir(name)) {
      if (!entry.isDirectory && MANIFEST_NAME_REGEXP.test(entry.name)) found.push(join(name, entry.name));
    }
    if (found.length > 0) return found.sort();
  } catch (error) {
    throw new FleetError(`Cannot read ${name}: ${errorText(error)}`, { code: "E_USAGE", cause: error });
  }
  throw new FleetError(`Cannot apply ${name}: the folder has no .yaml, .yml or .json file`, { code: "E_USAGE" });
}

/**
 * Reads a file, or the standard input for `-`, up to one byte over the bound.
 *
 * @param file Its name
 * @throws {FleetError} `E_USAGE` when it cannot be read
 */
export async function readInput(file: string): Promise<Uint8Array> {
  if (file === "-") return await readBounded(Deno.stdin);
  try {
    using opened = await Deno.open(file, { read: true });
    return await readBounded(opened);
  } catch (error) {
    throw new FleetError(`Cannot read ${file}: ${errorText(error)}`, { code: "E_USAGE", cause: error });
  }
}

async function readBounded(source: { read(buffer: Uint8Array): Promise<number | null> }): Promise<Uint8Array> {
  const buffer = new Uint8Array(MANIFEST_MAX_BYTES + 1);
  let length = 0;
  while (length < buffer.length) {
    const count = await source.read(buffer.subarray(length));
    if (count === null) break;
    length += count;
  }
  return buffer.slice(0, length);
}
