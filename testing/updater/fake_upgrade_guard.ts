/**
 * An upgrade guard in memory, whose verdicts a test chooses.
 *
 * @module
 */
import { SETTINGS_PACKAGE } from "../../contracts/devices/settings.ts";
import type { TrialObstacleReason } from "../../contracts/devices/upgrade_trial.ts";
import { LASTING_OBSTACLES } from "../../updater/system_upgrade/trial/trial_history.ts";
import {
  type AgentStart,
  parseUpgradeRecord,
  type TrialSetting,
  type UpgradeGuard,
  type UpgradeRecord,
} from "../../updater/system_upgrade/trial/upgrade_guard.ts";
import type { Obstacle } from "../../updater/system_upgrade/trial_port.ts";
import { type PackageVersion, without } from "../../updater/system_upgrade/upgrade_plan.ts";

/** The packages of a system at one time, and the way back to them. */
export interface SystemCopy {
  readonly versions: readonly PackageVersion[];
  readonly isUnfinished?: boolean;
  restore(): void;
}

/** How a trial ends. In an `outage`, the old system fails the check too. With `stuck`, it cannot return. */
export type TrialEnd = "passes" | "fails" | "outage" | "stuck";

export class FakeUpgradeGuard implements UpgradeGuard {
  setting: TrialSetting = "requested";
  /** What prevents keeping the system. With `GuardFailed`, the guard fails before it writes its record. */
  obstacle: TrialObstacleReason | undefined;
  /** The packages that change a Raspberry Pi's boot partition. Undefined on any other device. */
  bootPackages: readonly string[] | undefined;
  record: UpgradeRecord | null = null;
  kept: SystemCopy | undefined;
  /** Whether the guard expects dpkg to run: after `keep`, and before `finish`. */
  isUpgrading = false;
  /** How long after this boot the agent has become ready, in seconds. A usual trial has 600. */
  readySeconds = 3_000;
  #boots = 0;
  #isLong = false;
  readonly #copySystem: () => Promise<SystemCopy>;

  constructor(copySystem: () => Promise<SystemCopy>) {
    this.#copySystem = copySystem;
  }

  readSetting(): Promise<TrialSetting> {
    return Promise.resolve(this.setting);
  }

  isRaspberryPi(): Promise<boolean> {
    return Promise.resolve(this.bootPackages !== undefined);
  }

  read(): Promise<UpgradeRecord | null> {
    return Promise.resolve(this.record);
  }

  findLastingObstacle(): Promise<Obstacle | undefined> {
    const reason = LASTING_OBSTACLES.find((lasting) => lasting === this.obstacle);
    return Promise.resolve(reason && { reason, detail: "a test says so" });
  }

  readAgentStart(): Promise<AgentStart> {
    return Promise.resolve({ bootId: `${this.#boots}`, readySeconds: this.readySeconds });
  }

  async keep(attemptId: string, _signal?: AbortSignal, isLong = false): Promise<string | undefined> {
    if (this.obstacle === "GuardFailed") return "perl: not found";
    if (this.kept === undefined) this.#isLong = isLong;
    if (this.obstacle === undefined) this.kept ??= await this.#copySystem();
    this.isUpgrading = this.kept !== undefined;
    const fields = this.kept
      ? "verdict=installed"
      : `verdict=accepted\nobstacle=${this.obstacle}\ncause=a test says so`;
    this.record = this.#recordWith(fields, attemptId);
    await this.#dropForBootPartition();
    return undefined;
  }

  async finish(): Promise<void> {
    await this.#dropForBootPartition();
    if (!this.isUpgrading) return;
    this.isUpgrading = false;
    if ((await this.#copySystem()).isUnfinished) return this.beginTrial();
    const brought = await this.#brought();
    if (brought.every(({ name }) => name === SETTINGS_PACKAGE)) await this.drop();
  }

  drop(): Promise<void> {
    if (this.kept) this.#end(this.#recordWith("verdict=accepted"));
    return Promise.resolve();
  }

  /** Begins the trial of a kept system, as a boot does. */
  beginTrial(): void {
    this.#boots++;
    if (this.kept) this.record = this.#recordWith("verdict=pending");
  }

  /** Passes the check that follows a failed run of dpkg. The system stays kept for the next boot. */
  passWithoutBoot(): void {
    this.record = this.#recordWith("verdict=installed");
  }

  async endTrial(end: TrialEnd): Promise<void> {
    if (this.kept === undefined) return;
    if (end === "passes") return await this.drop();
    if (end === "stuck") {
      return this.#end(this.#recordWith("verdict=accepted\nobstacle=GuardFailed\ncause=/boot is full"));
    }
    const brought = await this.#brought();
    this.kept.restore();
    const fields = end === "fails" ? "is_suspect=yes\ncause=the network was down" : "cause=NATS was down\nis_late=yes";
    this.#end({ ...this.#recordWith(`verdict=undecided\n${fields}`), brought });
  }

  async #dropForBootPartition(): Promise<void> {
    if (this.kept === undefined || this.bootPackages === undefined) return;
    const changer = (await this.#brought()).find(({ name }) => this.bootPackages?.includes(name));
    if (changer === undefined) return;
    this.#end(
      this.#recordWith(`verdict=accepted\nobstacle=BootPartitionChanged\ncause=${changer.name} has changed it`),
    );
  }

  async #brought(): Promise<PackageVersion[]> {
    const { versions } = await this.#copySystem();
    return without(versions, this.kept?.versions ?? versions);
  }

  #recordWith(fields: string, task = this.record?.task): UpgradeRecord {
    return parseUpgradeRecord(
      `task=${task}\nboot=${this.#boots}\nis_long=${this.#isLong ? "yes" : "no"}\nusual_seconds=600\n${fields}`,
    );
  }

  #end(record: UpgradeRecord): void {
    this.record = record;
    this.kept = undefined;
    this.isUpgrading = false;
  }
}
