/**
 * `workloads.json` on the disk, written when it changes.
 *
 * @module
 */
import { canonicalJson } from "../../contracts/canonical_json.ts";
import { decodeBytes } from "../../contracts/codec.ts";
import { errorText, isFleetError } from "../../contracts/errors.ts";
import { KEPT_WORKLOADS_MAX_BYTES } from "../../contracts/limits.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import { type KeptWorkloads, keptWorkloads, NOTHING_KEPT } from "./kept_workloads.ts";

/** What the agent keeps of its containers. Neither call ever fails: the disk of a device may be full, or read-only. */
export interface KeptWorkloadsStore {
  /** What the agent before this one has left. */
  read(): Promise<KeptWorkloads>;
  /** Leaves something else. */
  write(kept: KeptWorkloads): Promise<void>;
}

/** The file. */
export class KeptWorkloadsFile implements KeptWorkloadsStore {
  readonly #fs: FileSystem;
  readonly #path: string;
  readonly #log: Logger;
  #written = canonicalJson(NOTHING_KEPT);

  /**
   * @param fs The file system
   * @param path The file
   * @param log Where it is told that it cannot be read or written
   */
  constructor(fs: FileSystem, path: string, log: Logger) {
    this.#fs = fs;
    this.#path = path;
    this.#log = log;
  }

  async read(): Promise<KeptWorkloads> {
    try {
      const bytes = await this.#fs.readFile(this.#path, KEPT_WORKLOADS_MAX_BYTES);
      const kept = bytes === null ? NOTHING_KEPT : decodeBytes(keptWorkloads, bytes, KEPT_WORKLOADS_MAX_BYTES);
      this.#written = canonicalJson(kept);
      return kept;
    } catch (error) {
      this.#failed("what was kept of the containers cannot be read", error);
      return NOTHING_KEPT;
    }
  }

  async write(kept: KeptWorkloads): Promise<void> {
    const text = canonicalJson(kept);
    if (text === this.#written) return;
    try {
      await replaceFile(this.#fs, this.#path, new TextEncoder().encode(`${text}\n`), { mode: 0o640 });
      this.#written = text;
    } catch (error) {
      this.#failed("what is kept of the containers cannot be written", error);
    }
  }

  #failed(message: string, error: unknown): void {
    if (!isFleetError(error)) throw error;
    this.#log.state("kept-workloads", message, { path: this.#path, error: errorText(error) }, "warn");
  }
}
