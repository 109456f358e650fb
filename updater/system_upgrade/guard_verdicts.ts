/**
 * Follows the guards of the settings and the packages, and stores their verdict on each system upgrade beside the ledger.
 *
 * A guard knows only its latest trial, but the agent asks again for the result of an earlier upgrade after NATS has
 * lost it. A failure must then stay a failure.
 *
 * @module
 */
import { decodeBytes, flag, list, object, oneOfOr, optional } from "../../contracts/core/codec.ts";
import { defined } from "../../contracts/core/defined.ts";
import { errorText, isFleetError } from "../../contracts/core/errors.ts";
import { detail, instant, uuid } from "../../contracts/core/formats.ts";
import { DETAIL_MAX_CHARS } from "../../contracts/core/limits.ts";
import type { ManagedPaths } from "../../contracts/core/managed_paths.ts";
import { isUpgrading, type Ledger, LEDGER_ENTRIES_MAX, type LedgerRun } from "../../contracts/updater/ledger.ts";
import type { SystemUpgradeStatus } from "../../contracts/updater/system_upgrade.ts";
import type { UpdaterState } from "../../contracts/updater/updater_protocol.ts";
import type { Clock } from "../../lib/deadline.ts";
import type { FileSystem } from "../../lib/durable/file_system.ts";
import { replaceFile } from "../../lib/durable/replace_file.ts";
import type { Logger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import { type GuardRecord, type HoldDelay, undoneSettingsOf } from "./guard_record.ts";
import type { SettingsGuard } from "./ports.ts";
import { judgeSettings } from "./settings_result.ts";
import type { TrialVerdicts } from "./trial_port.ts";
import {
  combineResults,
  TRIAL_FAILURES,
  type TrialFailure,
  type TrialResult,
  withHoldDelay,
  withTrialResult,
  withVerdictTime,
} from "./trial_result.ts";

/**
 * How long the updater waits for the guard's verdict in one boot, in ms. The guard needs up to 22 minutes for each of
 * settings and packages, and then waits half an hour for an agent upgrade. A guard that someone has disabled must not
 * keep every later task from the device.
 */
export const VERDICT_WAIT_MS = 90 * 60_000;
/** The wait during a long trial, in ms. Each of the four rounds of checks may take 50 minutes more. */
export const LONG_VERDICT_WAIT_MS = VERDICT_WAIT_MS + 4 * 50 * 60_000;

/** JSON needs up to six bytes for a character, and an entry's other fields and time are far shorter than its error. */
const FILE_MAX_BYTES = LEDGER_ENTRIES_MAX * 7 * DETAIL_MAX_CHARS;

const storedVerdicts = object({
  failures: list(
    object({
      attemptId: uuid,
      reason: oneOfOr(Object.keys(TRIAL_FAILURES) as TrialFailure["reason"][], "SettingsUndecided"),
      error: detail,
      isUndone: optional(flag),
    }),
    LEDGER_ENTRIES_MAX,
  ),
  times: optional(list(object({ attemptId: uuid, at: instant }), LEDGER_ENTRIES_MAX)),
});

/** The part of the updater's state that describes the trials. */
export type VerdictReport = Pick<UpdaterState, "undoneSettings" | "settingsProblem" | "upgradeTrial">;

interface GuardVerdictsOptions {
  readonly settings?: Pick<SettingsGuard, "read"> | undefined;
  readonly trial?: TrialVerdicts | undefined;
  readonly fs: FileSystem;
  readonly paths: Pick<ManagedPaths, "stateDirectory">;
  readonly clock: Pick<Clock, "monotonicMs" | "nowMs">;
  readonly log: Logger;
}

export class GuardVerdicts {
  readonly #options: GuardVerdictsOptions;
  readonly #path: string;
  readonly #refreshes = new Mutex();
  /** The upgrades that have failed because of a verdict, by attempt id. */
  readonly #failures = new Map<string, TrialFailure>();
  /** When each upgrade has got its verdict, by attempt id. The ledger has only the boot that began the trial. */
  readonly #times = new Map<string, string>();
  /** The id of the attempt that was waiting for a verdict at the last refresh. */
  #waitingId: string | undefined;
  /** The record of the settings' guard. */
  #record: GuardRecord | null = null;
  /** Since when a guard has owed a verdict, by the monotonic clock. */
  #owedSinceMs: number | undefined;
  /** How long a hold has delayed that verdict. It outlasts the settings' record of it, since the packages pass later. */
  #delayMs = 0;

  private constructor(options: GuardVerdictsOptions) {
    this.#options = options;
    // Updater 0.4.0 reads this file too, and takes a reason that it does not know for `SettingsUndecided`.
    this.#path = `${options.paths.stateDirectory}/settings-verdicts.json`;
  }

  /** Reads the stored verdicts. If that fails, the guards' records still decide about the latest upgrade. */
  static async open(options: GuardVerdictsOptions): Promise<GuardVerdicts> {
    const verdicts = new GuardVerdicts(options);
    await verdicts.#load().catch((error) => verdicts.#logFailure("verdicts on upgrades not read", error));
    return verdicts;
  }

  /** Reads the guards' records, and stores the verdict on the ledger's latest upgrade once it has one. */
  refresh(ledger: Ledger): Promise<void> {
    return this.#refreshes.runExclusive(async () => {
      const { clock, settings, trial } = this.#options;
      // The packages get their verdict last. Once they have one, the settings' record that is read next is final too.
      await trial?.refresh();
      this.#record = await settings?.read() ?? null;
      if (this.#owesVerdict(ledger)) {
        this.#owedSinceMs ??= clock.monotonicMs();
        this.#delayMs = Math.max(this.#delayMs, ...this.#holdDelays.map(({ durationMs }) => durationMs));
      } else {
        this.#owedSinceMs = undefined;
        this.#delayMs = 0;
      }
      if (this.#isOverdue && !isUpgrading(ledger)) await trial?.noteOverdue();
      const attemptId = ledger.run?.attempt.attemptId;
      if (attemptId === undefined || this.#failures.has(attemptId)) return;
      const result = this.#resultOf(attemptId, ledger);
      const hasWaited = this.#waitingId === attemptId;
      this.#waitingId = result.kind === "waiting" ? attemptId : undefined;
      if (result.kind === "waiting" || result.kind === "unchanged" && !hasWaited) return;
      if (result.kind === "failed") {
        const { error, isUndone, reason } = result;
        this.#failures.set(attemptId, defined({ reason, error, isUndone }));
      }
      this.#times.set(attemptId, new Date(clock.nowMs()).toISOString());
      await this.#store(attemptId, ledger).catch((error) => this.#logFailure("verdict on upgrade not stored", error));
    });
  }

  /** Whether a new system upgrade must wait. It would replace the waiting one, and the guard may reboot at any time. */
  get isTrialUnderWay(): boolean {
    return this.#owedSinceMs !== undefined && !this.#isOverdue;
  }

  report({ run }: Ledger): VerdictReport {
    const undoneSettings = undoneSettingsOf(this.#record, run?.summary);
    return defined({
      undoneSettings,
      settingsProblem: this.#record?.problem,
      upgradeTrial: this.#options.trial?.report,
    });
  }

  /** Corrects the status of any upgrade in the ledger, by what the last {@link refresh} has found. */
  correct(status: SystemUpgradeStatus, ledger: Ledger): SystemUpgradeStatus {
    const { attemptId } = status;
    return withTrialResult(withVerdictTime(status, this.#times.get(attemptId)), this.#resultOf(attemptId, ledger));
  }

  #resultOf(attemptId: string, { run }: Ledger): TrialResult {
    const failure = this.#failures.get(attemptId);
    if (failure !== undefined) return { kind: "failed", ...failure };
    if (run?.attempt.attemptId !== attemptId) return { kind: "unchanged" };
    return withHoldDelay(this.#judge(run, this.#isOverdue), this.#holdDelays);
  }

  #judge(run: LedgerRun, isOverdue: boolean): TrialResult {
    const settings = judgeSettings(run, this.#record, isOverdue);
    const packages = this.#options.trial?.judge(run, isOverdue);
    return packages === undefined ? settings : combineResults(settings, packages);
  }

  /** What a failed upgrade has installed is owed no verdict until the device reboots. */
  #owesVerdict({ run }: Ledger): boolean {
    if (this.#record?.verdict === "pending" || this.#options.trial?.isPending) return true;
    return run !== null && this.#judge(run, false).kind === "waiting";
  }

  get #holdDelays(): HoldDelay[] {
    return [this.#record?.holdDelay, this.#options.trial?.holdDelay].filter((delay) => delay !== undefined);
  }

  get #isOverdue(): boolean {
    const { clock, trial } = this.#options;
    const waitMs = trial?.isLong ? LONG_VERDICT_WAIT_MS : VERDICT_WAIT_MS;
    return clock.monotonicMs() - (this.#owedSinceMs ?? Infinity) >= waitMs + this.#delayMs;
  }

  async #load(): Promise<void> {
    const bytes = await this.#options.fs.readFile(this.#path, FILE_MAX_BYTES);
    if (bytes === null) return;
    const { failures, times = [] } = decodeBytes(storedVerdicts, bytes, FILE_MAX_BYTES);
    for (const { attemptId, ...failure } of failures) this.#failures.set(attemptId, failure);
    for (const { attemptId, at } of times) this.#times.set(attemptId, at);
  }

  /** Stores the verdicts on the upgrades that the ledger still knows. */
  async #store(latestId: string, { entries }: Ledger): Promise<void> {
    const known = new Set([latestId, ...entries.map(({ attemptId }) => attemptId)]);
    for (const stored of [this.#failures, this.#times]) {
      for (const attemptId of stored.keys()) if (!known.has(attemptId)) stored.delete(attemptId);
    }
    const failures = Array.from(this.#failures, ([attemptId, failure]) => ({ attemptId, ...failure }));
    const times = Array.from(this.#times, ([attemptId, at]) => ({ attemptId, at }));
    const bytes = new TextEncoder().encode(JSON.stringify({ failures, times }));
    await replaceFile(this.#options.fs, this.#path, bytes, { mode: 0o600 });
  }

  #logFailure(message: string, error: unknown): void {
    if (!isFleetError(error)) throw error;
    this.#options.log.warn(message, { path: this.#path, error: errorText(error) });
  }
}
