/**
 * Tells from apt's files whether a failed fetch has made progress. apt keeps a partial file, and resumes it.
 *
 * @module
 */
import { APT_LOOK_TIMEOUT_MS } from "../linux_host.ts";
import type { UnitCommand } from "../ports.ts";
import { fetchedFilesCommand } from "./apt_commands.ts";

export class FetchProgress {
  readonly #command: UnitCommand;
  readonly #folder: string;
  /**
   * The largest size seen of each file. A file that keeps starting over counts as progress only while it exceeds that
   * size.
   */
  readonly #sizes = new Map<string, number>();

  private constructor(command: UnitCommand, folder: string) {
    this.#command = command;
    this.#folder = folder;
  }

  /** Starts tracking apt's downloads into a folder. Files that are already there do not count as progress. */
  static async begin(command: UnitCommand, folder: string, signal: AbortSignal): Promise<FetchProgress> {
    const progress = new FetchProgress(command, folder);
    await progress.hasGrown(signal);
    return progress;
  }

  /** Whether any file is larger than at every earlier check. */
  async hasGrown(signal: AbortSignal): Promise<boolean> {
    const { stdout } = await this.#command(fetchedFilesCommand(this.#folder), APT_LOOK_TIMEOUT_MS, signal);
    let hasGrown = false;
    for (const [, size, path = ""] of stdout.matchAll(/^(\d+) (.+)$/gm)) {
      if (Number(size) <= (this.#sizes.get(path) ?? 0)) continue;
      this.#sizes.set(path, Number(size));
      hasGrown = true;
    }
    return hasGrown;
  }
}
