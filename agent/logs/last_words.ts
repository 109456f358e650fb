/**
 * Keeps the last log lines of removed containers on disk, because Podman removes a log with its container.
 *
 * Each container name has one file, `SEQUENCE-DIGEST.json`. SEQUENCE counts up, so the oldest file can be found without
 * a clock. DIGEST is a hash of the deployment's and container's names, which could be too long for a file name.
 *
 * A job's failed rerun has a second file, so that it does not replace the lines of the change that was rolled back.
 *
 * The lines are saved whenever a container is removed, whether or not in a rollback. Because the reason does not
 * matter, the code that changes containers does not need to know about logs.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { decodeBytes, type Decoded, list, object, optional } from "../../contracts/core/codec.ts";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { errorText } from "../../contracts/core/errors.ts";
import { detail } from "../../contracts/core/formats.ts";
import { type ContainerPath, LOG_ANSWER_MAX_BYTES, logLine } from "../../contracts/containers/logs.ts";
import { type Clock, withDeadline } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { removeStaleTemps, replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import type { Ending } from "../podman/containers/past_runs.ts";
import { STOPPED_EXIT_CODES } from "../podman/port.ts";
import { isRerun, podmanName } from "../workloads/container_labels.ts";
import type { ContainerOutput, OwnContainer } from "./container_output.ts";
import { NewestLines } from "./newest_lines.ts";

const SAVED_LINES_MAX = 200;
const SAVED_MAX_BYTES = 32 * 1_024;
/** The maximum number of removed containers whose last log lines are kept. Together they take up to 2 MiB. */
const SAVED_CONTAINERS_MAX = 64;
/** Timeout for saving a container's log, in ms. It is short because removals and rollbacks wait for the save. */
const SAVE_TIMEOUT_MS = 2_000;

const savedLines = object({
  origin: detail,
  lines: list(logLine, SAVED_LINES_MAX),
  /** For a rerun, the run of the job's own container that it has repeated. */
  repeats: optional(detail),
});
type SavedLines = Decoded<typeof savedLines>;

interface LastWordsOptions {
  readonly directory: string;
  readonly output: ContainerOutput;
  readonly fileSystem: FileSystem;
  readonly clock: Clock;
  readonly log: Logger;
}

export class LastWords {
  readonly #options: LastWordsOptions;

  constructor(options: LastWordsOptions) {
    this.#options = options;
  }

  /**
   * Saves the last log lines of a container that is about to be removed. Never fails, because a full disk must not stop
   * a rollback.
   */
  async save(id: string, ending: Ending = {}): Promise<void> {
    const { clock, log } = this.#options;
    try {
      await withDeadline(SAVE_TIMEOUT_MS, "save the lines", (signal) => this.#save(id, ending, signal), { clock });
    } catch (error) {
      log.warn("cannot keep a container's last lines", { id: id.slice(0, 12), error: errorText(error) });
    }
  }

  /**
   * Reads the saved lines of a removed container. Returns null if none are saved.
   *
   * @throws {FleetError} `E_FS_*`, `E_DECODE`
   */
  read(container: ContainerPath): Promise<SavedLines | null> {
    return this.#read(suffixOf(container));
  }

  /**
   * Reads the lines of a job's last rerun, if that has failed and the job's container has not run since. Never fails,
   * because a damaged file must not hide the container's own log.
   */
  async readFailedRerun(job: OwnContainer): Promise<SavedLines | null> {
    if (job.state === "running") return null;
    const saved = await this.#read(rerunSuffixOf(job)).catch(() => null);
    return saved?.repeats === latestRunOf(job) ? saved : null;
  }

  async #read(suffix: string): Promise<SavedLines | null> {
    const { directory, fileSystem } = this.#options;
    const name = (await this.#files()).findLast((file) => file.endsWith(suffix));
    const bytes = name === undefined ? null : await fileSystem.readFile(`${directory}/${name}`, LOG_ANSWER_MAX_BYTES);
    return bytes && decodeBytes(savedLines, bytes, LOG_ANSWER_MAX_BYTES);
  }

  async #save(id: string, ending: Ending, signal: AbortSignal): Promise<void> {
    const container = await this.#options.output.open(id, signal);
    if (!container?.hasRun) return;
    if (isRerun(container.owner)) return await this.#saveRerun(container, ending, signal);
    const { container: name, deployment } = container.owner;
    await this.#write(suffixOf({ deployment, name }), await this.#lastLinesOf(container, ending));
  }

  /** Saves the lines of a rerun that has failed. A rerun that has succeeded deletes those of an earlier one. */
  async #saveRerun(copy: OwnContainer, ending: Ending, signal: AbortSignal): Promise<void> {
    const { directory, fileSystem, output } = this.#options;
    const suffix = rerunSuffixOf(copy);
    if (copy.exitCode === 0) {
      for (const file of await this.#files()) {
        if (file.endsWith(suffix)) await fileSystem.remove(`${directory}/${file}`);
      }
      return;
    }
    const job = await output.open(podmanName(copy.owner), signal);
    if (job === null) return;
    const { lines, origin } = await this.#lastLinesOf(copy, ending);
    await this.#write(suffix, { origin: `the failed rerun of ${origin}`, lines, repeats: latestRunOf(job) });
  }

  async #lastLinesOf(container: OwnContainer, ending: Ending): Promise<SavedLines> {
    const { exitCode, owner } = container;
    const log = await container.read(SAVED_LINES_MAX);
    const newest = new NewestLines(SAVED_LINES_MAX, SAVED_MAX_BYTES);
    for (const line of log?.lines ?? []) newest.add(line);
    const origin = `generation ${owner.generation}, which ${exitText(exitCode, ending)}was removed at ` +
      new Date(this.#options.clock.nowMs()).toISOString() + (log === null ? "; it logged to the device's journal" : "");
    return { origin, lines: newest.lines };
  }

  async #write(suffix: string, saved: SavedLines): Promise<void> {
    const { directory, fileSystem } = this.#options;
    await fileSystem.makeDirectory(directory, 0o700);
    await removeStaleTemps(fileSystem, directory);
    const files = await this.#files();
    const path = `${directory}/${parseInt(files.at(-1) ?? "0") + 1}${suffix}`;
    await replaceFile(fileSystem, path, Buffer.from(JSON.stringify(saved)), { mode: 0o600 });
    const staying = files.filter((file) => !file.endsWith(suffix)).slice(1 - SAVED_CONTAINERS_MAX);
    for (const file of files) if (!staying.includes(file)) await fileSystem.remove(`${directory}/${file}`);
  }

  /** Lists the files of saved lines, oldest first. */
  async #files(): Promise<string[]> {
    const names = await this.#options.fileSystem.list(this.#options.directory);
    return names.filter((name) => /^\d+-\w+\.json$/.test(name)).sort((one, other) => parseInt(one) - parseInt(other));
  }
}

/**
 * Describes how a container exited, as part of a sentence. Two exit codes would mislead, and are left out:
 *
 * - 0. Podman resets the code at each restart, so even a container that crashed in a loop can show 0.
 * - The stop signal's code, if the agent stopped the container. It would look like an out-of-memory kill.
 */
function exitText(exitCode: number, { failedWith, wasStopped }: Ending): string {
  const isFromStop = wasStopped && STOPPED_EXIT_CODES.includes(exitCode);
  if (exitCode !== 0 && !isFromStop) return `exited with code ${exitCode} and `;
  return failedWith === undefined ? "" : `last failed with exit code ${failedWith} and `;
}

function suffixOf({ deployment, name }: ContainerPath): string {
  return `-${sha256Hex(`${deployment}/${name}`)}.json`;
}

function rerunSuffixOf({ owner }: OwnContainer): string {
  return suffixOf({ deployment: owner.deployment, name: `${owner.container}/rerun` });
}

function latestRunOf({ id, startedAt = "" }: OwnContainer): string {
  return `${id}@${Date.parse(startedAt)}`;
}
