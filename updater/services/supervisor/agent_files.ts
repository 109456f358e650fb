/**
 * The two files that let the agent outlive the updater: its process record and its output.
 *
 * The record lets the next updater adopt a ready agent instead of restarting it. It is valid for one boot only, so it
 * need not survive a power cut. Without a usable record, the agent is found by its environment and stopped.
 *
 * @module
 */
import { closeSync, openSync, readSync, renameSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { decodeBytes, type Decoded, flag, integer, object } from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { shortText } from "../../../contracts/core/formats.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import type { Logger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";

/** The size above which the agent's output file is trimmed, in bytes. */
export const AGENT_OUTPUT_MAX_BYTES = 4 * 1_024 * 1_024;
/** Bytes of agent output kept after trimming. */
export const AGENT_OUTPUT_KEPT_BYTES = 64 * 1_024;
/** Bytes searched for the last lines of output: enough for 20 lines in any alphabet. */
export const OUTPUT_TAIL_BYTES = 32 * 1_024;
/** Maximum size of the file that identifies the running agent process, in bytes. */
export const PROCESS_RECORD_MAX_BYTES = 4 * 1_024;

const RECORD_MODE = 0o600;

const processRecord = object({
  schema: integer(1, 1),
  bootId: shortText,
  pid: integer(2),
  /** Start time in clock ticks since boot, which detects a reused pid. */
  startTicks: integer(0),
  invocationId: shortText,
  /** Whether the agent had sent READY when this record was written. */
  ready: flag,
});
export type ProcessRecord = Decoded<typeof processRecord>;

/** The file that identifies the running agent process. Writes happen in the order of the calls. No method throws. */
export class ProcessRecordFile {
  readonly #fs: FileSystem;
  readonly #path: string;
  readonly #log: Logger;
  readonly #writes = new Mutex();

  constructor(fs: FileSystem, path: string, log: Logger) {
    this.#fs = fs;
    this.#path = path;
    this.#log = log;
  }

  /** Reads the record of the agent's process. Returns null if it is missing or unusable. */
  async load(): Promise<ProcessRecord | null> {
    try {
      const bytes = await this.#fs.readFile(this.#path, PROCESS_RECORD_MAX_BYTES);
      return bytes === null ? null : decodeBytes(processRecord, bytes, PROCESS_RECORD_MAX_BYTES);
    } catch (error) {
      this.#log.warn("process record not usable", { path: this.#path, error: errorText(error) });
      return null;
    }
  }

  /**
   * Writes the record in the background. A failure is only logged, because a full disk must not keep the agent from
   * running.
   */
  save(record: ProcessRecord): void {
    const bytes = new TextEncoder().encode(`${JSON.stringify(record)}\n`);
    this.#enqueueWrite("written", () => replaceFile(this.#fs, this.#path, bytes, { mode: RECORD_MODE }));
  }

  clear(): void {
    this.#enqueueWrite("removed", async () => {
      await this.#fs.remove(this.#path);
    });
  }

  /** Resolves when all pending writes are done. */
  settled(): Promise<void> {
    return this.#writes.settled();
  }

  #enqueueWrite(what: string, work: () => Promise<void>): void {
    this.#writes.runExclusive(work).catch((error) => {
      // Log the error code instead of the message. The message names a new temporary file each time, so the logger
      // could not deduplicate the warnings.
      const code = isFleetError(error) ? error.code : errorText(error);
      this.#log.state("process record", `process record not ${what}`, { code }, "warn");
    });
  }
}

const OUTPUT_MODE = 0o600;

/**
 * The file that receives the agent's stdout and stderr. A pipe would break when the updater dies, which would kill the
 * agent too. No method throws: a problem with the output must not keep the agent from running.
 */
export class AgentOutput {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Starts an empty output file for a new agent process, and keeps the old file as `.previous`.
   *
   * @param use Gets an append-only descriptor, which is closed afterwards, or null if the file cannot be created
   */
  begin<T>(use: (descriptor: number | null) => T): T {
    const descriptor = this.#open();
    try {
      return use(descriptor);
    } finally {
      if (descriptor !== null) closeSync(descriptor);
    }
  }

  #open(): number | null {
    try {
      renameSync(this.#path, `${this.#path}.previous`);
    } catch {
      // There is no file before the first start. Any other problem makes the open below fail.
    }
    try {
      // Fail if the path exists (`x`), so that we never write through a planted symlink.
      return openSync(this.#path, "ax", OUTPUT_MODE);
    } catch {
      return null;
    }
  }

  tail(maxBytes: number = OUTPUT_TAIL_BYTES): Uint8Array {
    let descriptor: number | undefined;
    try {
      descriptor = openSync(this.#path, "r");
      const { size } = statSync(this.#path);
      const bytes = new Uint8Array(Math.min(size, maxBytes));
      return bytes.subarray(0, readSync(descriptor, bytes, 0, bytes.length, size - bytes.length));
    } catch {
      return new Uint8Array();
    } finally {
      if (descriptor !== undefined) closeSync(descriptor);
    }
  }

  /** Drops the older part of an output that has grown above {@link AGENT_OUTPUT_MAX_BYTES}. */
  trim(): void {
    try {
      if (statSync(this.#path).size <= AGENT_OUTPUT_MAX_BYTES) return;
      const kept = this.tail(AGENT_OUTPUT_KEPT_BYTES);
      // The agent has the file open in append mode, so its output continues at the new end after truncation.
      truncateSync(this.#path, 0);
      writeFileSync(this.#path, kept, { flag: "a" });
    } catch {
      // Someone removed the file; the next start creates a new one.
    }
  }
}
