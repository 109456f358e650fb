/**
 * A folder of small text files with secrets. Changes are collected and then saved together, so that bad input and a dry
 * run change nothing.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import type { Decoder } from "../../../contracts/core/codec.ts";
import { errorText, FleetError } from "../../../contracts/core/errors.ts";
import { decodeWrittenText, parseWrittenJson } from "../../../lib/config/written_text.ts";
import { syncDirectory } from "../../../lib/durable/fsync.ts";
import { osFileSystem } from "../../../lib/durable/os_file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { inputError } from "../../../lib/program.ts";

/**
 * Only the owner can access a new folder. The installer later grants access to the Unix group of the service that uses
 * the folder, and new files in it inherit that group.
 */
const FOLDER_MODE = 0o700;
const FILE_MODE = 0o640;

export class Folder {
  readonly path: string;
  /** The new text of each changed file, keyed by its name. Null removes a file or folder. */
  readonly changes = new Map<string, string | null>();

  constructor(path: string) {
    this.path = resolve(path);
  }

  /** Reads a file, including its unsaved changes. Null if there is no such file. */
  read(name: string): string | null {
    const changed = this.changes.get(name);
    return changed !== undefined
      ? changed
      : this.#ifPresent(name, (path) => decodeWrittenText(Deno.readFileSync(path)));
  }

  /** Reads and decodes a JSON file. Null if there is no such file. */
  readJson<T>(name: string, decoder: Decoder<T>): T | null {
    const text = this.read(name);
    try {
      return text === null ? null : decoder(parseWrittenJson(text).value, "");
    } catch (error) {
      throw this.unusableError(name, error);
    }
  }

  /** The names in a subfolder, sorted. */
  list(name: string): string[] {
    const saved = this.#ifPresent(name, (path) => Array.from(Deno.readDirSync(path), (entry) => entry.name)) ?? [];
    const added = [...this.changes.keys()].flatMap((path) =>
      path.startsWith(`${name}/`) ? path.slice(name.length + 1).split("/", 1) : []
    );
    return [...new Set([...saved, ...added])].sort();
  }

  write(name: string, text: string): string {
    if (this.read(name) !== text) this.changes.set(name, text);
    return text;
  }

  /** Reads a secret from a file, and trims it. If the file is missing, creates it with a value from `generate`. */
  ensureSecret(name: string, generate: () => string): string {
    const secret = (this.read(name) ?? this.write(name, `${generate().trim()}\n`)).trim();
    if (secret === "") throw this.unusableError(name, "it is empty; delete it to generate a new one");
    return secret;
  }

  remove(name: string): void {
    this.changes.set(name, null);
  }

  unusableError(name: string, problem: unknown): FleetError {
    return inputError(`Cannot use ${join(this.path, name)}: ${errorText(problem)}`);
  }

  /** Replaces each file atomically and durably, in the order of the changes. */
  async save(mode = FILE_MODE): Promise<void> {
    for (const [name, text] of this.changes) {
      const path = join(this.path, name);
      try {
        await makeFolder(dirname(path));
        if (text === null) await removeDurably(path);
        else await replaceFile(osFileSystem, path, new TextEncoder().encode(text), { mode });
      } catch (error) {
        throw this.unusableError(name, error);
      }
    }
  }

  #ifPresent<T>(name: string, read: (path: string) => T): T | null {
    try {
      return read(join(this.path, name));
    } catch (error) {
      if (error instanceof Deno.errors.NotFound || error instanceof Deno.errors.NotADirectory) return null;
      throw this.unusableError(name, error);
    }
  }
}

export async function makeFolder(path: string): Promise<void> {
  if (existsSync(path)) return;
  await makeFolder(dirname(path));
  await Deno.mkdir(path, { recursive: true, mode: FOLDER_MODE });
  await syncDirectory(osFileSystem, dirname(path));
}

async function removeDurably(path: string): Promise<void> {
  if (existsSync(path)) await Deno.remove(path, { recursive: true });
  await syncDirectory(osFileSystem, dirname(path));
}
