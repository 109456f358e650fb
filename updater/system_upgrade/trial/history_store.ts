/**
 * Stores the history of trials in a file beside the ledger, which earlier updaters ignore.
 *
 * @module
 */
import {
  decodeBytes,
  type Decoder,
  flag,
  integer,
  list,
  object,
  oneOfOr,
  optional,
} from "../../../contracts/core/codec.ts";
import { errorText, isFleetError } from "../../../contracts/core/errors.ts";
import { detail, shortText } from "../../../contracts/core/formats.ts";
import type { ManagedPaths } from "../../../contracts/core/managed_paths.ts";
import { TRIAL_OBSTACLES } from "../../../contracts/devices/upgrade_trial.ts";
import type { FileSystem } from "../../../lib/durable/file_system.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import type { Logger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { EMPTY_HISTORY, type TrialHistory } from "./trial_history.ts";
import { STANDINGS, UNDONE_VERSIONS_MAX } from "./undone_versions.ts";

/** Maximum size of the file, in bytes. It has three lists of versions, and an item has at most 340 bytes. */
const FILE_MAX_BYTES = UNDONE_VERSIONS_MAX * 1_024;

const VERSION_FIELDS = { name: detail, version: detail };
const versionList = list(object(VERSION_FIELDS), UNDONE_VERSIONS_MAX);

const trialHistory: Decoder<TrialHistory> = object({
  task: optional(object({
    attemptId: shortText,
    trial: oneOfOr(["off", "on", "obstructed"], "obstructed"),
    awaitsCheck: optional(flag),
    awaitsTrial: optional(flag),
    upgradeBootId: optional(shortText),
    outcome: optional(oneOfOr(["undone", "overdue"], "undone")),
    heldBack: versionList,
    substitutes: versionList,
  })),
  judgedTask: optional(shortText),
  firstPartialTask: optional(shortText),
  obstacle: optional(object({ reason: oneOfOr(TRIAL_OBSTACLES, "GuardFailed"), detail })),
  cause: optional(detail),
  rejectionCause: optional(detail),
  lateness: optional(object({ rollbacks: integer(0), usualSeconds: integer(0), isLate: flag, hasRestored: flag })),
  versions: list(
    object({ ...VERSION_FIELDS, standing: oneOfOr(STANDINGS, "suspect"), isWanted: flag, isInstalled: flag }),
    UNDONE_VERSIONS_MAX,
  ),
});

export interface HistoryStoreOptions {
  readonly fs: FileSystem;
  readonly paths: Pick<ManagedPaths, "stateDirectory">;
  readonly log: Logger;
}

function pathOf({ paths }: HistoryStoreOptions): string {
  return `${paths.stateDirectory}/upgrade-trial.json`;
}

export class HistoryStore {
  readonly #options: HistoryStoreOptions;
  readonly #writes = new Mutex();
  #history: TrialHistory;
  #stored: TrialHistory;

  private constructor(options: HistoryStoreOptions, history: TrialHistory) {
    this.#options = options;
    this.#history = history;
    this.#stored = history;
  }

  /** Reads the history. One that cannot be read counts as empty, which only gives bad versions more trials. */
  static async open(options: HistoryStoreOptions): Promise<HistoryStore> {
    const path = pathOf(options);
    try {
      const bytes = await options.fs.readFile(path, FILE_MAX_BYTES);
      if (bytes !== null) return new HistoryStore(options, decodeBytes(trialHistory, bytes, FILE_MAX_BYTES));
    } catch (error) {
      if (!isFleetError(error)) throw error;
      options.log.warn("history of upgrade trials not read", { path, error: errorText(error) });
    }
    return new HistoryStore(options, EMPTY_HISTORY);
  }

  get history(): TrialHistory {
    return this.#history;
  }

  /** Changes the history. If the disk refuses, the change stays in memory, and the next call writes it. */
  async update(change: (history: TrialHistory) => TrialHistory): Promise<void> {
    this.#history = change(this.#history);
    try {
      await this.flush();
    } catch (error) {
      if (!isFleetError(error)) throw error;
      this.#options.log.state("trial-history", "history of upgrade trials not stored", { code: error.code }, "warn");
    }
  }

  /**
   * Writes the history, unless the file has it already.
   *
   * @throws {FleetError} `E_FS_*` if the disk refuses
   */
  flush(): Promise<void> {
    return this.#writes.runExclusive(async () => {
      const history = this.#history;
      if (history === this.#stored) return;
      const text = JSON.stringify(history);
      if (text !== JSON.stringify(this.#stored)) {
        await replaceFile(this.#options.fs, pathOf(this.#options), new TextEncoder().encode(text), { mode: 0o600 });
      }
      this.#stored = history;
    });
  }
}
