/**
 * The trial of upgraded packages, as the updater runs it: it commands the guard, and keeps the history of its verdicts.
 *
 * @module
 */
import { defined } from "../../../contracts/core/defined.ts";
import type { UpgradeTrial } from "../../../contracts/devices/upgrade_trial.ts";
import type { LedgerRun } from "../../../contracts/updater/ledger.ts";
import { Mutex } from "../../../lib/mutex.ts";
import type { HoldDelay } from "../guard_record.ts";
import type { PackageManager, PackageVersions } from "../ports.ts";
import type { AptChoice, Obstacle, PlanDifference, TrialSteps, TrialVerdicts } from "../trial_port.ts";
import type { TrialResult } from "../trial_result.ts";
import type { PackageVersion } from "../upgrade_plan.ts";
import { HistoryStore, type HistoryStoreOptions } from "./history_store.ts";
import {
  isJustAccepted,
  judgePackages,
  reportFor,
  withChoice,
  withLateness,
  withNewTask,
  withTaskChange,
  withVerdict,
} from "./trial_history.ts";
import { afterAgentStart, afterSkip, nextTrial } from "./lateness.ts";
import { afterAcceptance, afterInstall, lackingVersions, versionsToHold } from "./undone_versions.ts";
import {
  type AgentStart,
  isKept,
  type TrialSetting,
  trialText,
  type UpgradeGuard,
  type UpgradeRecord,
} from "./upgrade_guard.ts";

/** A refresh cannot be aborted. Each command that it runs is short, and has a timeout. */
const NO_ABORT = new AbortController().signal;

const CONNECTS_LATE: Obstacle = {
  reason: "ConnectsLate",
  detail: "after two rollbacks in a row, the old system did not pass its checks either",
};

interface PackageTrialOptions extends HistoryStoreOptions {
  readonly guard: UpgradeGuard;
  readonly packages: Pick<PackageManager, "tidy">;
  readonly versions: Pick<PackageVersions, "installed">;
}

export class PackageTrial implements TrialSteps, TrialVerdicts {
  readonly #options: PackageTrialOptions;
  readonly #store: HistoryStore;
  /** Keeps a status request from adding a record that a task has replaced meanwhile. */
  readonly #reads = new Mutex();
  #record: UpgradeRecord | null = null;
  #setting: TrialSetting = "off";
  #agentStart: AgentStart | undefined;

  private constructor(options: PackageTrialOptions, store: HistoryStore) {
    this.#options = options;
    this.#store = store;
  }

  static async open(options: PackageTrialOptions): Promise<PackageTrial> {
    return new PackageTrial(options, await HistoryStore.open(options));
  }

  get hasTrial(): boolean {
    return this.#store.history.task?.trial === "on";
  }

  get hasUndoneVersions(): boolean {
    return this.#store.history.versions.length > 0;
  }

  get versionsToHold(): readonly PackageVersion[] {
    return versionsToHold(this.#store.history.versions, this).map(({ name, version }) => ({ name, version }));
  }

  get lackingVersions(): readonly PackageVersion[] {
    return lackingVersions(this.#store.history.versions);
  }

  get lastObstacle(): Obstacle | undefined {
    return this.#store.history.obstacle;
  }

  get isPending(): boolean {
    return this.#record?.verdict === "pending";
  }

  get isLong(): boolean {
    return isKept(this.#record) && this.#record?.isLong === true;
  }

  get holdDelay(): HoldDelay | undefined {
    return this.#record?.holdDelay;
  }

  get report(): UpgradeTrial | undefined {
    return reportFor(this.#setting, this.#store.history);
  }

  refresh(): Promise<void> {
    return this.#reads.runExclusive(async () => {
      const { guard, packages } = this.#options;
      this.#setting = await guard.readSetting();
      this.#record = await guard.read();
      // After a rollback, the downloads stay for the next task.
      if (isJustAccepted(this.#store.history, this.#record)) await packages.tidy(NO_ABORT);
      await this.#store.update((history) => withVerdict(history, this.#record));
      await this.#noteAgentStart();
    });
  }

  judge(run: LedgerRun, isOverdue: boolean): TrialResult {
    return judgePackages(run, this.#store.history, this.#record, isOverdue);
  }

  async noteOverdue(): Promise<void> {
    if (isKept(this.#record)) await this.#store.update((history) => withTaskChange(history, { outcome: "overdue" }));
  }

  async isSystemKept(): Promise<boolean> {
    await this.refresh();
    return isKept(this.#record);
  }

  async readLoneVersions(): Promise<readonly PackageVersion[]> {
    if (!this.hasTrial || !await this.#options.guard.isRaspberryPi()) return [];
    return versionsToHold(this.#store.history.versions, { hasTrial: false }).filter(({ isInstalled }) => !isInstalled)
      .map(({ name, version }) => ({ name, version }));
  }

  async begin(attemptId: string, signal: AbortSignal): Promise<void> {
    await this.refresh();
    const isOn = this.#setting !== "off";
    const { task } = this.#store.history;
    if (task?.attemptId === attemptId) return;
    if (!isOn && task === undefined && this.#record === null) return;
    // Turning the trial off must free a device whose guard gives no verdict.
    if (!isOn && task?.outcome === "overdue") await this.#drop(signal);
    if (isOn && !isKept(this.#record)) await this.#compareWithInstalled(afterAcceptance, signal);
    await this.#store.update((history) => withNewTask(history, attemptId, isOn));
  }

  async keep(signal: AbortSignal): Promise<void> {
    const { task } = this.#store.history;
    if (task?.trial !== "on") return await this.#extend(signal);
    const next = nextTrial(this.#store.history.lateness);
    if (next === "skipped") return await this.giveUp(CONNECTS_LATE, signal);
    // The guard overwrites its last verdict, so that must be on disk first.
    await this.flush();
    const failure = await this.#options.guard.keep(task.attemptId, signal, next === "long");
    await this.refresh();
    const record = this.#record?.task === task.attemptId ? this.#record : null;
    if (failure === undefined && record?.verdict === "installed") {
      await this.#store.update((history) => defined({ ...history, obstacle: undefined }));
      return;
    }
    const detail = failure ?? "the guard did not keep the system";
    await this.giveUp(record?.obstacle ?? { reason: "GuardFailed", detail }, signal);
  }

  async beginInstall(signal: AbortSignal): Promise<void> {
    // A task that fails before this point has not used up the one upgrade without a trial.
    if (!this.hasTrial) await this.#store.update((history) => withLateness(history, afterSkip));
    await this.#extend(signal);
  }

  async #extend(signal: AbortSignal): Promise<void> {
    const { task } = this.#store.history;
    if (task !== undefined && await this.isSystemKept()) await this.#options.guard.keep(task.attemptId, signal);
  }

  async giveUp(met: Obstacle, signal: AbortSignal): Promise<void> {
    // The obstacle is stored first. Otherwise a restarted updater could keep a system that has passed no trial.
    if (this.hasTrial) {
      const { reason, detail } = await this.#lastingBehind(met, signal) ?? met;
      const obstacle = { reason, detail: trialText(detail) };
      this.#options.log.warn("system upgrade runs without a trial", obstacle);
      await this.#store.update((history) => withTaskChange({ ...history, obstacle }, { trial: "obstructed" }));
    }
    await this.#drop(signal);
  }

  async noteUpgraded(): Promise<void> {
    if (await this.isSystemKept()) {
      const change = defined({ awaitsTrial: true, upgradeBootId: this.#record?.bootId || undefined });
      await this.#store.update((history) => withTaskChange(history, change));
    }
  }

  async finish(signal: AbortSignal): Promise<void> {
    await this.#compareWithInstalled(afterInstall, signal);
    await this.refresh();
    if (this.#record?.verdict === "installed") {
      await this.#options.guard.finish(signal);
      await this.refresh();
    }
    if (this.isPending) await this.#store.update((history) => withTaskChange(history, { awaitsCheck: true }));
  }

  reviewChoice(choice: AptChoice): Promise<void> {
    return this.#store.update((history) => withChoice(history, choice));
  }

  notePlan(difference: PlanDifference): Promise<void> {
    return this.#store.update((history) => withTaskChange(history, difference));
  }

  flush(): Promise<void> {
    return this.#store.flush();
  }

  /** The updater checks the space before it asks the guard, so a device may be short of space that would not help. */
  async #lastingBehind({ reason }: Obstacle, signal: AbortSignal): Promise<Obstacle | undefined> {
    if (reason !== "TooLittleSpace" || await this.isSystemKept()) return undefined;
    return await this.#options.guard.findLastingObstacle(signal);
  }

  async #noteAgentStart(): Promise<void> {
    if (nextTrial(this.#store.history.lateness) === undefined || isKept(this.#record)) return;
    const start = this.#agentStart ??= await this.#options.guard.readAgentStart(NO_ABORT);
    if (start === undefined) return;
    await this.#store.update((history) => withLateness(history, (late) => afterAgentStart(late, start, this.#record)));
  }

  async #drop(signal: AbortSignal): Promise<void> {
    if (!await this.isSystemKept()) return;
    await this.#options.guard.drop(signal);
    await this.refresh();
  }

  /** Applies a rule to the undone and the installed versions. If dpkg cannot list those, the next task does it. */
  async #compareWithInstalled(rule: typeof afterInstall, signal: AbortSignal): Promise<void> {
    if (!this.hasUndoneVersions) return;
    const installed = await this.#options.versions.installed(signal);
    if (!installed.ok) return;
    await this.#store.update((history) => ({ ...history, versions: rule(history.versions, installed.value) }));
  }
}
