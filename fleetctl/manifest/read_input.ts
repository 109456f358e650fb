/**
 * Reads the files, folders and standard input that `apply -f` names.
 *
 * @module
 */
import { join } from "node:path";
import { errorText } from "../../contracts/core/errors.ts";
import { readPastLimit } from "../../lib/byte_io.ts";
import { inputError } from "../../lib/program.ts";

/**
 * Maximum size of one file that `fleetctl apply` reads, in bytes: ten thousand devices with their groups and labels.
 */
export const MANIFEST_MAX_BYTES = 4 * 1_024 * 1_024;

const MANIFEST_NAME_REGEXP = /^[^.].*\.(?:ya?ml|json)$/i;

/**
 * Expands a folder to its manifests, sorted by name. Like kubectl, it skips subfolders and other file types. It also
 * skips the hidden files that editors leave behind.
 *
 * @throws {FleetError} `E_USAGE` if the path is unreadable, or is a folder without manifests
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
    throw inputError(`Cannot read ${name}: ${errorText(error)}`, error);
  }
  throw inputError(`Cannot apply ${name}: the folder has no .yaml, .yml or .json file`);
}

/**
 * Reads a file, or standard input for `-`. Reads at most one byte more than the limit, so that the caller can detect an
 * oversized file.
 *
 * @throws {FleetError} `E_USAGE` if the file is unreadable
 */
export async function readInput(file: string, maxBytes = MANIFEST_MAX_BYTES): Promise<Uint8Array> {
  if (file === "-") return await readPastLimit(Deno.stdin, maxBytes);
  try {
    // A folder can have thousands of small files, for which asynchronous calls cost more than the parsing. Other
    // inputs, such as a pipe, may block, and must stay interruptible.
    if (isRegularFile(file)) {
      using opened = Deno.openSync(file, { read: true });
      return await readPastLimit({ read: (buffer) => Promise.resolve(opened.readSync(buffer)) }, maxBytes);
    }
    using opened = await Deno.open(file, { read: true });
    return await readPastLimit(opened, maxBytes);
  } catch (error) {
    throw inputError(`Cannot read ${file}: ${errorText(error)}`, error);
  }
}

function isRegularFile(path: string): boolean {
  try {
    return Deno.statSync(path).isFile;
  } catch {
    return false;
  }
}
