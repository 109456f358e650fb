/**
 * The folder in which the agent and the container of a transfer hand files to each other. The agent's sandbox cannot
 * write to Podman's storage, so even an archive arrives here first.
 *
 * @module
 */
import { readdirSync } from "node:fs";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { writeAll } from "../../../lib/byte_io.ts";
import { engineError } from "../engine_error.ts";

export class ExchangeFolder {
  readonly path: string;

  constructor(path: string) {
    this.path = path;
  }

  create(): Promise<void> {
    return onDisk(() => Deno.mkdir(this.path, { recursive: true }));
  }

  /** Deletes the files. The folder stays, because a recovery needs it even on a full disk. */
  async clear(): Promise<void> {
    for (const name of this.#names()) await onDisk(() => Deno.remove(`${this.path}/${name}`));
  }

  writeJson(name: string, document: unknown): Promise<void> {
    return onDisk(() => Deno.writeTextFile(`${this.path}/${name}`, `${JSON.stringify(document, null, 1)}\n`));
  }

  async writeChunks(name: string, chunks: AsyncIterable<Uint8Array>): Promise<void> {
    using file = await onDisk(() => Deno.create(`${this.path}/${name}`));
    for await (const chunk of chunks) await onDisk(() => writeAll(file, chunk));
  }

  /** Reads a file and deletes it. Undefined if it is missing. */
  async take(name: string): Promise<string | undefined> {
    if (!this.#names().includes(name)) return undefined;
    const text = await onDisk(() => Deno.readTextFile(`${this.path}/${name}`));
    await onDisk(() => Deno.remove(`${this.path}/${name}`));
    return text;
  }

  #names(): string[] {
    try {
      return readdirSync(this.path);
    } catch {
      return [];
    }
  }
}

/** Turns the runtime's errors into the engine's. The workload loop takes any other error for a bug, and ends. */
export async function onDisk<T>(step: () => Promise<T>): Promise<T> {
  try {
    return await step();
  } catch (error) {
    throw isFleetError(error) ? error : engineError("E_ENGINE_REFUSED", errorText(error), error);
  }
}
