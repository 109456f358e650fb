/**
 * What the process adapter remembers of the agent's process, so that an updater that was killed does not cost the agent
 * a restart: the next one adopts a process that is ready, and stops any other.
 *
 * The record counts only within the boot in which it was written, so it need not survive a power cut: what a failed
 * sync loses is void after the cut anyway. Without a usable record the process is found by its environment, and stopped.
 *
 * @module
 */
import { closeSync, openSync, readSync, renameSync, statSync, truncateSync, writeFileSync } from "node:fs";
import { decodeBytes, type Decoded, flag, integer, object } from "../../../contracts/codec.ts";
import { errorText, isFleetError } from "../../../contracts/errors.ts";
import { shortText } from "../../../contracts/formats.ts";
import {
  AGENT_OUTPUT_KEPT_BYTES,
  AGENT_OUTPUT_MAX_BYTES,
  OUTPUT_TAIL_BYTES,
  PROCESS_RECORD_MAX_BYTES,
} from "../../../contracts/limits.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import type { Logger } from "../../../lib/log.ts";

const RECORD_MODE = 0o600;

const processRecord = object({
  schema: integer(1, 1),
  /** The boot that pid and start belong to. */
  bootId: shortText,
  pid: integer(2),
  /** Start of the process in clock ticks since boot: a later process with the same pid has another. */
  startTicks: integer(0),
  invocationId: shortText,
  /** Whether it had sent READY. */
  ready: flag,
});
/** What is remembered of the agent's process. */
export type ProcessRecord = Decoded<typeof processRecord>;

/** Where the record is kept. All calls are made in order; none throws. */
export class ProcessRecordFile {
  readonly #fs: FileSystem;
  readonly #path: string;
  readonly #log: Logger;
  #last: Promise<void> = Promise.resolve();

  constructor(fs: FileSystem, path: string, log: Logger) {
    this.#fs = fs;
    this.#path = path;
    this.#log = log;
  }

  /** The record, or null when there is none that can be used. */
  async load(): Promise<ProcessRecord | null> {
    try {
      const bytes = await this.#fs.readFile(this.#path, PROCESS_RECORD_MAX_BYTES);
      return bytes === null ? null : decodeBytes(processRecord, bytes, PROCESS_RECORD_MAX_BYTES);
    } catch (error) {
      this.#log.warn("process record not usable", { path: this.#path, error: errorText(error) });
      return null;
    }
  }

  /** Writes a record. A disk that is full must not keep the agent from running. */
  save(record: ProcessRecord): void {
    const bytes = new TextEncoder().encode(`${JSON.stringify(record)}\n`);
    this.#then("written", () => replaceFile(this.#fs, this.#path, bytes, { mode: RECORD_MODE }));
  }

  /** Removes the record. */
  clear(): void {
    this.#then("removed", async () => {
      await this.#fs.remove(this.#path);
    });
  }

  /** Resolves when everything asked for so far is done. */
  settled(): Promise<void> {
    return this.#last;
  }

  #then(what: string, work: () => Promise<void>): void {
    this.#last = this.#last.then(work).catch((error) => {
      // The text names a new temporary file each time, which would make each failure another state.
      const code = isFleetError(error) ? error.code : errorText(error);
      this.#log.state("process record", `process record not ${what}`, { code }, "warn");
    });
  }
}

const OUTPUT_MODE = 0o600;

/** The agent's output. No method throws: output is never a reason not to run the agent. */
export class AgentOutput {
  readonly #path: string;

  constructor(path: string) {
    this.#path = path;
  }

  /**
   * Begins an empty file for a new process and keeps the one before as `.previous`.
   *
   * @param use Called with a descriptor that appends, which is closed afterwards; null when there can be none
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
      // There is none before the first start; what cannot be renamed is in the way below.
    }
    try {
      // Exclusive, so that nothing that was put here, such as a link, is written through.
      return openSync(this.#path, "ax", OUTPUT_MODE);
    } catch {
      return null;
    }
  }

  /** The end of the output. */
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
      // The process appends, so it goes on after whatever is there.
      truncateSync(this.#path, 0);
      writeFileSync(this.#path, kept, { flag: "a" });
    } catch {
      // Removed by hand: the next start makes a new one.
    }
  }
}
