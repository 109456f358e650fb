/**
 * A device whose system upgrades and package trial are real, and whose apt, disk and guards are simulated.
 *
 * @module
 */
import { assert } from "@std/assert";
import { SETTINGS_PACKAGE } from "../../contracts/devices/settings.ts";
import { type UpgradeTrial, upgradeTrial } from "../../contracts/devices/upgrade_trial.ts";
import { upgradeFailure } from "../../contracts/updater/ledger.ts";
import { systemUpgradeStatus, type SystemUpgradeSummary } from "../../contracts/updater/system_upgrade.ts";
import { silentLogger } from "../../lib/log.ts";
import { Mutex } from "../../lib/mutex.ts";
import type { GuardRecord } from "../../updater/system_upgrade/guard_record.ts";
import type {
  PackageManager,
  SourceProblems,
  StepResult,
  UpgradeHost,
  UpgradeScope,
} from "../../updater/system_upgrade/ports.ts";
import { openSystemUpgrades, type SystemUpgrades } from "../../updater/system_upgrade/system_upgrade_service.ts";
import { PackageTrial } from "../../updater/system_upgrade/trial/package_trial.ts";
import { type PackageVersion, versionText, without } from "../../updater/system_upgrade/upgrade_plan.ts";
import { MemoryFileSystem } from "../fakes/memory_file_system.ts";
import { LEDGER_START_MS, NO_FALLBACK, runUid, sampleSystemAttempt } from "../samples/ledger_samples.ts";
import { FakeUpgradeGuard, type TrialEnd } from "./fake_upgrade_guard.ts";
import { type Gate, gatedFileSystem } from "./gated_file_system.ts";
import { PATHS } from "./simulated_machine.ts";

const MIB = 1_024 * 1_024;
const ok = <T>(value: T) => Promise.resolve({ ok: true, value } as const);

/** A version for each package's name. */
type Versions = Record<string, string>;

function listOf(versions: Versions): PackageVersion[] {
  return Object.entries(versions).map(([name, version]) => ({ name, version }));
}

export class UpgradingDevice {
  readonly disk = new MemoryFileSystem();
  readonly guard: FakeUpgradeGuard = new FakeUpgradeGuard(() => {
    const copy = { ...this.installed };
    const isUnfinished = this.#unfinished.length > 0;
    return Promise.resolve({ versions: listOf(copy), isUnfinished, restore: () => this.installed = copy });
  });
  installed: Versions = {};
  /** apt's choice. Each archive has 10 MiB. */
  offered: Versions = {};
  /** The packages that the offered settings depend on. */
  settingsNeed: string[] = [];
  settingsRecord: GuardRecord | null = null;
  sources: SourceProblems = {};
  /** What goes wrong in a task. `script` leaves every package finished, and `dpkg` does not. */
  fault: "download" | "script" | "dpkg" | "power cut" | "signal" | undefined;
  /** The archives in apt's cache, as `NAME=VERSION`. */
  readonly downloads = new Set<string>();
  /** How many archives the device has fetched. */
  fetches = 0;
  /** The MiB that each archive in the cache takes from {@link rootFreeMib}. */
  cachedMib = 0;
  /** Free MiB on `/`, of which a kept system takes 30. */
  rootFreeMib = 10_000;
  /** Free MiB on `/boot`. A kernel needs 44, and removing the spare one frees 50. */
  bootFreeMib = 1_000;
  kernelRemovals = 0;
  boots = 0;
  elapsedMs = 0;
  /** Called when dpkg begins. */
  onDpkg = () => {};
  updater!: SystemUpgrades;
  #pins: readonly PackageVersion[] = [];
  #unfinished: string[] = [];
  #tasks = 0;
  #goesDown = Promise.withResolvers<"down">();

  static async create(offered: Versions): Promise<UpgradingDevice> {
    const device = new UpgradingDevice();
    device.offered = offered;
    await device.disk.makeDirectory(PATHS.stateDirectory, 0o700);
    await device.startUpdater();
    return device;
  }

  /** The installed packages, as `NAME=VERSION` in alphabetical order. */
  get packages(): string {
    return listOf(this.installed).map(versionText).sort().join(" ");
  }

  async startUpdater(gate: Gate = () => Promise.resolve()): Promise<void> {
    this.#goesDown = Promise.withResolvers();
    const options = { fs: gatedFileSystem(this.disk, gate), paths: PATHS, log: silentLogger };
    const packages = this.#packageManager();
    const trial = await PackageTrial.open({ ...options, guard: this.guard, packages, versions: packages.versions });
    const settings = { read: () => Promise.resolve(this.settingsRecord), retry: () => this.#retrySettings() };
    this.updater = await openSystemUpgrades({
      ...options,
      context: { packages, settings, trial, host: this.#host(), fallback: NO_FALLBACK },
      boot: { bootId: `boot-${this.boots}`, kernel: "6.1" },
      clock: { nowMs: () => LEDGER_START_MS + this.elapsedMs, monotonicMs: () => this.elapsedMs },
      deviceId: sampleSystemAttempt().deviceId,
      lock: new Mutex(),
      agentSide: () => ({ active: false, quarantined: false }),
      onFatal: this.#goesDown.reject,
    });
    this.updater.proceed();
  }

  /** Asks for a task, by default the latest. Returns the refusal's code, or else the task's reason or phase. */
  async ask(task = this.#tasks): Promise<string> {
    const answer = await this.#request(task);
    if (!answer.ok) return answer.refusal.code;
    const { phase, reason } = systemUpgradeStatus(answer.status, "");
    return reason ?? phase;
  }

  async summaryOf(task: number): Promise<SystemUpgradeSummary | undefined> {
    const answer = await this.#request(task);
    return answer.ok ? systemUpgradeStatus(answer.status, "").summary : undefined;
  }

  #request(task: number) {
    const attempt = sampleSystemAttempt({ attemptId: runUid(task), runId: runUid(task) });
    return this.updater.request(attempt, attempt);
  }

  /** Runs a task, by default a new one, until it has ended or its trial has begun. */
  async upgrade(task = ++this.#tasks): Promise<void> {
    await this.ask(task);
    if (await Promise.race([this.#goesDown.promise, this.updater.settled()]) !== "down") return;
    this.boots++;
    this.#pins = [];
    this.guard.beginTrial();
    await this.startUpdater();
    await this.updater.settled();
  }

  /** Runs a new task through its trial, if it has one, and returns the task's reason. */
  async task(end: TrialEnd = "passes"): Promise<string> {
    await this.upgrade();
    if (this.guard.record?.verdict === "pending") await this.guard.endTrial(end);
    return await this.ask();
  }

  async report(): Promise<UpgradeTrial | undefined> {
    const report = await this.updater.readVerdicts();
    return report.upgradeTrial && upgradeTrial(report.upgradeTrial, "");
  }

  #plan({ settingsVersion }: UpgradeScope = {}): PackageVersion[] {
    const newer = without(listOf(this.offered), listOf(this.installed));
    if (settingsVersion === undefined) {
      return without(newer, this.#pins).filter(({ name }) => name !== SETTINGS_PACKAGE);
    }
    return newer.filter(({ name }) => name === SETTINGS_PACKAGE || this.settingsNeed.includes(name));
  }

  #download(scope?: UpgradeScope): Promise<StepResult<undefined>> {
    const missing = this.#plan(scope).map(versionText).filter((archive) => !this.downloads.has(archive));
    for (const archive of missing) this.downloads.add(archive);
    this.fetches += missing.length;
    return ok(undefined);
  }

  #runDpkg(versions: readonly PackageVersion[]): Promise<StepResult<undefined>> {
    assert(this.guard.kept === undefined || this.guard.isUpgrading, "dpkg runs behind the guard's back");
    this.onDpkg();
    for (const { name, version } of versions) this.installed[name] = version;
    this.#unfinished = this.fault === "dpkg" ? versions.map(({ name }) => name) : [];
    if (this.fault === "power cut") return this.#goDown();
    if (this.fault === "signal") {
      return Promise.resolve({ ok: false, failure: upgradeFailure("Interrupted", "SIGTERM") });
    }
    if (this.fault !== "dpkg" && this.fault !== "script") return ok(undefined);
    return Promise.resolve({ ok: false, failure: upgradeFailure("UpgradeFailed", "a script failed") });
  }

  async #retrySettings(): Promise<void> {
    await this.#runDpkg([]);
    this.settingsRecord &&= { ...this.settingsRecord, verdict: "installed" };
  }

  #packageManager(): PackageManager & Required<Pick<PackageManager, "versions">> {
    const failedDownload = { ok: false, failure: upgradeFailure("DownloadFailed", "the mirror is down") } as const;
    return {
      versions: {
        installed: () => ok(listOf(this.installed)),
        hasUnmetDependencies: () => Promise.resolve(false),
        holdBack: (_, versions) => ok(this.#pins = versions),
      },
      settings: {
        wantedVersion: () => {
          const version = this.offered[SETTINGS_PACKAGE];
          return Promise.resolve(version === this.installed[SETTINGS_PACKAGE] ? undefined : version);
        },
        mayOffer: () => Promise.resolve(true),
        takeSnapshot: () => ok(undefined),
        changes: () => Promise.resolve(undefined),
        install: (change) => this.#runDpkg(this.#plan(change)),
      },
      inspect: () => ok({ readOnly: [], unfinished: this.#unfinished }),
      refresh: () => {
        this.#pins = [];
        return ok(this.sources);
      },
      simulate: (_, scope) => {
        const upgraded = this.#plan(scope).map(({ name, version }) => ({
          name,
          from: this.installed[name] ?? "1",
          to: version,
        }));
        const plan = { upgraded, installed: [], removed: [], kept: [], keptCount: 0 };
        return ok({ plan, archiveBytes: upgraded.length * 10 * MIB, downloadBytes: 0 });
      },
      download: (_, scope) => this.fault === "download" ? Promise.resolve(failedDownload) : this.#download(scope),
      configure: () => this.#runDpkg([]),
      upgrade: (change) => this.#runDpkg(this.#plan(change)),
      removeOldKernels: (_id, _signal, scope) => {
        assert(this.guard.kept === undefined, "a kernel is removed while a system is kept");
        this.kernelRemovals++;
        if (scope?.includesSpare) this.bootFreeMib += 50;
        return Promise.resolve();
      },
      tidy: () => Promise.resolve(this.downloads.clear()),
    };
  }

  #host(): UpgradeHost {
    return {
      spaces: () => {
        const usedMib = (this.guard.kept ? 30 : 0) + this.downloads.size * this.cachedMib;
        const root = { device: 1, freeBytes: (this.rootFreeMib - usedMib) * MIB };
        const boot = { device: 2, freeBytes: this.bootFreeMib * MIB, boot: { kernelBytes: 40 * MIB, initrdBytes: 0 } };
        return Promise.resolve([{ path: "/", ...root }, { path: "/usr", ...root }, { path: "/boot", ...boot }]);
      },
      isRebootDue: () => Promise.resolve(false),
      reboot: () => {
        assert(!this.guard.isUpgrading, "the device reboots before the guard has noted the changes");
        return this.#goDown();
      },
    };
  }

  #goDown(): Promise<never> {
    this.#goesDown.resolve("down");
    return new Promise(() => {});
  }
}
