/**
 * Follows the guard of the settings, and stores its verdict on each system upgrade beside the ledger.
 *
 * The guard knows only the latest version, but the agent asks again for the result of an earlier upgrade after NATS has
 * lost it. A failure must then stay a failure.
 *
 * @module
 */
import { decodeBytes, list, object, oneOfOr } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { detail, uuid } from "../../contracts/core/formats.ts";
import { DETAIL_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { type Ledger, LEDGER_ENTRIES_MAX } from "../../contracts/updater/ledger.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import { type GuardRecord, undoneSettingsOf } from "./guard_record.ts";
import type { SettingsGuard } from "./ports.ts";
import { judgeSettings, type SettingsFailure, type SettingsResult, withSettingsResult } from "./settings_result.ts";

/**
 * How long the updater waits for the guard's verdict in one boot, in ms. The guard needs ten minutes, and then waits for
 * an agent upgrade. A guard that someone has disabled must not keep every later task from the device.
 */
export const VERDICT_WAIT_MS = 60 * 60_000;

/** JSON needs up to six bytes for a character, and an entry's other fields are far shorter than its error. */
const FILE_MAX_BYTES = LEDGER_ENTRIES_MAX * 7 * DETAIL_MAX_CHARS;

const storedFailures = object({
  failures: list(
    object({
      attemptId: uuid,
      reason: oneOfOr(["SettingsNotInstalled", "SettingsRejected", "SettingsUndecided"], "SettingsUndecided"),
      error: detail,
    }),
    LEDGER_ENTRIES_MAX,
  ),
});

/** The part of the updater's state that describes the settings. */
export type SettingsReport = Pick<UpdaterState, "undoneSettings" | "settingsProblem">;

interface SettingsVerdictsOptions {
  readonly guard: Pick<SettingsGuard, "read">;
  readonly fs: FileSystem;
  readonly paths: Pick<ManagedPaths, "stateDirectory">;
  readonly clock: Pick<Clock, "monotonicMs">;
  readonly log: Logger;
}

export class SettingsVerdicts {
  readonly #options: SettingsVerdictsOptions;
  readonly #path: string;
  readonly #refreshes = new Mutex();
  /** The upgrades that have failed because of the settings, by attempt id. */
  readonly #failures = new Map<string, SettingsFailure>();
  #record: GuardRecord | null = null;
  /** Since when the guard has owed a verdict, by the monotonic clock. */
  #owedSinceMs: number | undefined;

  private constructor(options: SettingsVerdictsOptions) {
    this.#options = options;
    this.#path = `${options.paths.stateDirectory}/settings-verdicts.json`;
  }

  /** Reads the stored verdicts. If that fails, the guard's record still decides about the latest upgrade. */
  static async open(options: SettingsVerdictsOptions): Promise<SettingsVerdicts> {
    const verdicts = new SettingsVerdicts(options);
    await verdicts.#load().catch((error) => verdicts.#logFailure("verdicts on settings not read", error));
    return verdicts;
  }

  /** Reads the guard's record, and stores the verdict on the ledger's latest upgrade once that is a failure. */
  refresh(ledger: Ledger): Promise<void> {
    return this.#refreshes.runExclusive(async () => {
      const { clock, guard } = this.#options;
      this.#record = await guard.read();
      if (this.#owesVerdict(ledger)) this.#owedSinceMs ??= clock.monotonicMs();
      else this.#owedSinceMs = undefined;
      const attemptId = ledger.run?.attempt.attemptId;
      if (attemptId === undefined || this.#failures.has(attemptId)) return;
      const result = this.#resultOf(attemptId, ledger);
      if (result.kind !== "failed") return;
      this.#failures.set(attemptId, { reason: result.reason, error: result.error });
      await this.#store(attemptId, ledger).catch((error) => this.#logFailure("verdict on settings not stored", error));
    });
  }

  /** Whether a new system upgrade must wait. It would replace the waiting one, and the guard may reboot at any time. */
  get isTrialUnderWay(): boolean {
    return this.#owedSinceMs !== undefined && !this.#isOverdue;
  }

  report({ run }: Ledger): SettingsReport {
    const undoneSettings = undoneSettingsOf(this.#record, run?.summary);
    return defined({ undoneSettings, settingsProblem: this.#record?.problem });
  }

  /** Corrects the status of any upgrade in the ledger, by what the last {@link refresh} has found. */
  correct(status: SystemUpgradeStatus, ledger: Ledger): SystemUpgradeStatus {
    return withSettingsResult(status, this.#resultOf(status.attemptId, ledger));
  }

  #resultOf(attemptId: string, { run }: Ledger): SettingsResult {
    const failure = this.#failures.get(attemptId);
    if (failure !== undefined) return { kind: "failed", ...failure };
    if (run?.attempt.attemptId !== attemptId) return { kind: "unchanged" };
    return judgeSettings(run, this.#record, this.#isOverdue);
  }

  /** Settings that a failed upgrade has installed owe nothing until the device reboots. */
  #owesVerdict({ run }: Ledger): boolean {
    if (this.#record?.verdict === "pending") return true;
    return run !== null && judgeSettings(run, this.#record, false).kind === "waiting";
  }

  get #isOverdue(): boolean {
    return this.#options.clock.monotonicMs() - (this.#owedSinceMs ?? Infinity) >= VERDICT_WAIT_MS;
  }

  async #load(): Promise<void> {
    const bytes = await this.#options.fs.readFile(this.#path, FILE_MAX_BYTES);
    if (bytes === null) return;
    for (const { attemptId, ...failure } of decodeBytes(storedFailures, bytes, FILE_MAX_BYTES).failures) {
      this.#failures.set(attemptId, failure);
    }
  }

  /** Stores the failures of the upgrades that the ledger still knows. */
  async #store(latestId: string, { entries }: Ledger): Promise<void> {
    const known = new Set([latestId, ...entries.map(({ attemptId }) => attemptId)]);
    for (const attemptId of this.#failures.keys()) if (!known.has(attemptId)) this.#failures.delete(attemptId);
    const failures = Array.from(this.#failures, ([attemptId, failure]) => ({ attemptId, ...failure }));
    const bytes = new TextEncoder().encode(JSON.stringify({ failures }));
    await replaceFile(this.#options.fs, this.#path, bytes, { mode: 0o600 });
  }

  #logFailure(message: string, error: unknown): void {
    if (!isFleetError(error)) throw error;
    this.#options.log.warn(message, { path: this.#path, error: errorText(error) });
  }
}
