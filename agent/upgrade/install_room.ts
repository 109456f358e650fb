/**
 * How much room there is for a binary that must be written.
 *
 * @module
 */
import type { AgentUpgradeAttempt } from "../../contracts/agent_upgrade.ts";
import { isFleetError } from "../../contracts/errors.ts";
import { ARTIFACT_MAX_BYTES } from "../../contracts/limits.ts";
import { binaryPath, type ManagedPaths } from "../../contracts/managed_paths.ts";
import { digestFile } from "../../lib/sha256_stream.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { installBytes } from "./decide_intent.ts";
import { freeBytes } from "../vitals.ts";

/** Measures the room for attempts. */
export class InstallRoom {
  readonly #fs: FileSystem;
  readonly #paths: ManagedPaths;
  readonly #free: (path: string) => Promise<number | null>;
  /** The installed binary that was read last: one that does not fit is not read at every turn. */
  #read: { readonly path: string; readonly sizeBytes: number; readonly sha256: string } | null = null;

  /**
   * @param fs The file system
   * @param paths Where binaries are
   * @param free Free bytes at a path. Default {@link freeBytes}
   */
  constructor(fs: FileSystem, paths: ManagedPaths, free = freeBytes) {
    this.#fs = fs;
    this.#paths = paths;
    this.#free = free;
  }

  /**
   * Free bytes for the binary of an attempt; null where they are unknown, or where it is installed already: going back to an
   * earlier version must work on a full disk.
   *
   * @param attempt The attempt
   */
  async freeFor(attempt: AgentUpgradeAttempt): Promise<number | null> {
    const free = await this.#free(this.#paths.binariesDirectory);
    if (free === null || free >= installBytes(attempt)) return free;
    return await this.#isInstalled(attempt) ? null : free;
  }

  async #isInstalled({ artifact, targetVersion }: AgentUpgradeAttempt): Promise<boolean> {
    const path = binaryPath(this.#paths, targetVersion);
    try {
      const info = await this.#fs.stat(path);
      if (info?.kind !== "file" || info.sizeBytes > artifact.maxBytes) return false;
      if (this.#read?.path !== path || this.#read.sizeBytes !== info.sizeBytes) {
        const digest = await digestFile(this.#fs, path, { maxBytes: ARTIFACT_MAX_BYTES });
        this.#read = digest === null ? null : { path, ...digest };
      }
      return this.#read?.sha256 === artifact.sha256;
    } catch (error) {
      // What cannot be read must be written anew.
      if (!isFleetError(error)) throw error;
      return false;
    }
  }
}
