/** How the updater reports system upgrades while the guard of the settings tries, undoes and retries a version. */
import { assert, assertEquals, assertStringIncludes } from "@std/assert";
import { managedPaths } from "../../../contracts/core/managed_paths.ts";
import { systemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import { replaceFile } from "../../../lib/durable/replace_file.ts";
import { silentLogger } from "../../../lib/log.ts";
import { Mutex } from "../../../lib/mutex.ts";
import { FakeClock } from "../../../testing/fakes/fake_clock.ts";
import { LEDGER_START_MS, NO_FALLBACK, runUid, sampleSystemAttempt } from "../../../testing/samples/ledger_samples.ts";
import { MemoryFileSystem } from "../../../testing/fakes/memory_file_system.ts";
import { waitUntil } from "../../../testing/wait_until.ts";
import { aborted } from "../../../lib/async.ts";
import { type GuardRecord, parseGuardRecord } from "../../../updater/system_upgrade/guard_record.ts";
import { LedgerStore } from "../../../updater/system_upgrade/ledger_store.ts";
import type { SourceProblems } from "../../../updater/system_upgrade/ports.ts";
import { VERDICT_WAIT_MS } from "../../../updater/system_upgrade/guard_verdicts.ts";
import { openSystemUpgrades, type SystemUpgrades } from "../../../updater/system_upgrade/system_upgrade_service.ts";

const PATHS = managedPaths("");
const ok = <T>(value: T) => Promise.resolve({ ok: true, value } as const);

/** A device whose updater is real, and whose apt and guard do what the test says. */
class Device {
  readonly disk = new MemoryFileSystem();
  readonly clock = new FakeClock();
  verdict: GuardRecord["verdict"] = "accepted";
  /** The package that the next upgrade installs. */
  offered: "settings" | "patch" | undefined;
  missingSettings: string | undefined;
  sources: SourceProblems = {};
  failsToInstall = false;
  unfinished: string[] = [];
  isRebooting = false;
  updater!: SystemUpgrades;
  #boots = 0;

  static async create(): Promise<Device> {
    const device = new Device();
    await device.disk.makeDirectory(PATHS.stateDirectory, 0o700);
    await device.boot("accepted");
    return device;
  }

  async boot(verdict: GuardRecord["verdict"]): Promise<void> {
    await this.updater?.stop();
    Object.assign(this, { verdict, isRebooting: false });
    const plan = () => {
      const upgraded = this.offered === undefined ? [] : [{ name: this.offered, from: "1", to: "2" }];
      return { upgraded, installed: [], removed: [], kept: [], keptCount: 0 };
    };
    this.updater = await openSystemUpgrades({
      fs: this.disk,
      paths: PATHS,
      clock: { nowMs: () => LEDGER_START_MS, monotonicMs: () => this.clock.monotonicMs() },
      log: silentLogger,
      deviceId: "device-1",
      lock: new Mutex(),
      agentSide: () => ({ active: false, quarantined: false }),
      onFatal: (error) => assert(false, String(error)),
      boot: { bootId: `boot-${++this.#boots}`, kernel: "6.1" },
      context: {
        packages: {
          inspect: () => ok({ readOnly: [], unfinished: this.unfinished }),
          refresh: () => ok(this.sources),
          simulate: () => ok({ plan: plan(), archiveBytes: 1, downloadBytes: 1 }),
          download: () => ok(undefined),
          configure: () => ok(undefined),
          upgrade: () => {
            if (this.offered === "settings") this.verdict = "installed";
            this.offered = undefined;
            this.unfinished = this.failsToInstall ? ["patch"] : [];
            const failure = { reason: "UpgradeFailed", failureClass: "policy", error: "a script failed" } as const;
            return this.failsToInstall ? Promise.resolve({ ok: false, failure }) : ok(undefined);
          },
          missingSettings: () => Promise.resolve(this.missingSettings),
          removeOldKernels: () => Promise.resolve(),
          tidy: () => Promise.resolve(),
        },
        fallback: NO_FALLBACK,
        host: {
          spaces: () => Promise.resolve([]),
          isRebootDue: () => Promise.resolve(false),
          reboot: async (signal) => {
            this.isRebooting = true;
            await aborted(signal);
            throw signal.reason;
          },
        },
        settings: {
          read: () => Promise.resolve({ verdict: this.verdict, version: "7", cause: "the agent was not ready" }),
          retry: () => {
            if (this.verdict === "undecided") this.verdict = "installed";
            return Promise.resolve();
          },
        },
      },
    });
  }

  /** Asks for the task with this number, and returns the refusal's code, or the phase and reason of the answer. */
  async ask(task: number): Promise<string> {
    const attempt = sampleSystemAttempt({ attemptId: runUid(task), runId: runUid(task) });
    const answer = await this.updater.request(attempt, attempt);
    return answer.ok ? `${answer.status.phase} ${answer.status.reason}` : answer.refusal.code;
  }

  /** Runs a task until it ends or reboots the device. */
  async run(task: number, offered?: Device["offered"]): Promise<void> {
    this.offered = offered;
    assertEquals(await this.ask(task), "checking undefined");
    await waitUntil("the task to end or reboot", () => this.isRebooting || !this.updater.active);
  }

  /** The phase and reason that the updater reports. */
  async result(): Promise<string> {
    await this.updater.readVerdicts();
    const { phase, reason, transitions } = systemUpgradeStatus(this.updater.status, "");
    assertEquals([transitions.at(-1)?.phase, transitions.at(-1)?.code], [phase, reason]);
    return `${phase} ${reason}`;
  }
}

Deno.test("only the task's result waits for the trial, and the next task waits with it", async () => {
  const device = await Device.create();
  await device.run(1, "settings");
  await device.boot("pending");
  assertEquals(await device.result(), "rebooting undefined");
  assertEquals(device.updater.status?.detail, "settings 7 are on trial");
  assertEquals([device.updater.active, await device.ask(1), await device.ask(2)], [
    false,
    "rebooting undefined",
    "E_BUSY",
  ]);
  device.verdict = "accepted";
  assertEquals([await device.result(), await device.updater.readVerdicts()], ["succeeded Upgraded", {}]);
});

Deno.test("a rejection fails its task and each later one, which still patches, until a new version passes", async () => {
  const device = await Device.create();
  await device.run(1, "settings");
  await device.boot("rejected");
  assertEquals(await device.result(), "failed SettingsRejected");
  assertEquals(device.updater.status?.error, "settings 7 were undone, because the agent was not ready");
  assertEquals((await device.updater.readVerdicts()).undoneSettings?.verdict, "rejected");
  assertEquals((await LedgerStore.read(device.disk, PATHS)).run?.phase, "succeeded");

  await device.run(2);
  assertEquals([device.isRebooting, await device.result()], [false, "failed SettingsRejected"]);
  // A skipped source alone would let the canary pass.
  device.sources = { skippedSources: ["vendor (gone)"] };
  await device.run(3, "patch");
  await device.boot("rejected");
  assertEquals([device.offered, await device.result()], [undefined, "failed SettingsRejected"]);

  device.sources = {};
  await device.run(4, "settings");
  await device.boot("accepted");
  assertEquals([await device.result(), await device.ask(1)], ["succeeded Upgraded", "failed SettingsRejected"]);
});

Deno.test("an undecided version fails its task for good, and the next task reboots for another trial", async () => {
  const device = await Device.create();
  await device.run(1, "settings");
  await device.boot("undecided");
  await device.boot("pending");
  assertEquals(await device.result(), "failed SettingsUndecided");
  await device.boot("undecided");
  await device.run(2);
  assertEquals([device.isRebooting, device.verdict], [true, "installed"]);
  await device.boot("accepted");
  assertEquals(await device.result(), "succeeded Rebooted");
});

Deno.test("a task that leaves a package unfinished keeps its reason, and the next one awaits their trial", async () => {
  const device = await Device.create();
  device.failsToInstall = true;
  await device.run(1, "settings");
  assertEquals(await device.result(), "failed UpgradeFailed");
  device.failsToInstall = false;
  await device.run(2);
  await device.boot("pending");
  assertEquals(await device.result(), "rebooting undefined");
  await device.boot("rejected");
  assertEquals([await device.result(), await device.ask(1)], ["failed SettingsRejected", "failed UpgradeFailed"]);
});

Deno.test("settings that did not arrive fail the task, after it has patched and rebooted", async () => {
  const device = await Device.create();
  device.missingSettings = "settings 8 were not installed: Depends: typo";
  await device.run(1, "patch");
  assert(device.isRebooting);
  await device.boot("accepted");
  assertEquals(await device.result(), "failed SettingsNotInstalled");
  assertStringIncludes(device.updater.status?.error ?? "", "Depends: typo");
  await device.run(2);
  assertEquals([device.isRebooting, await device.result()], [false, "failed SettingsNotInstalled"]);
  device.sources = { skippedSources: ["own (access refused)"] };
  await device.run(3);
  assertStringIncludes(device.updater.status?.error ?? "", "typo; skipped sources: own (access refused)");
  device.sources = {};
  device.missingSettings = undefined;
  await device.run(4);
  assertEquals(await device.result(), "succeeded NothingToDo");
});

Deno.test("a guard that gives no verdict holds up tasks for 90 minutes, and no longer", async () => {
  const device = await Device.create();
  await device.run(1, "settings");
  await device.boot("installed");
  await device.clock.advance(VERDICT_WAIT_MS - 1);
  assertEquals([await device.result(), await device.ask(2)], ["rebooting undefined", "E_BUSY"]);
  await device.clock.advance(1);
  assertEquals(await device.result(), "failed SettingsUndecided");
  await device.run(2, "patch");
  await device.updater.stop();
});

Deno.test("damaged verdicts or an unknown one let no canary pass, and disable no upgrade", async () => {
  const device = await Device.create();
  await device.run(1, "settings");
  await replaceFile(device.disk, `${PATHS.stateDirectory}/settings-verdicts.json`, new Uint8Array(3), { mode: 0o600 });
  await device.boot(parseGuardRecord("verdict=of-a-later-guard\n").verdict);
  assertEquals(await device.result(), "failed SettingsUndecided");
});
