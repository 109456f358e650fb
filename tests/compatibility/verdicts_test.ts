/** The previous programs come to today's verdict about a system upgrade, from what today's updater stores and reports. */
import { assert, assertEquals } from "@std/assert";
import { mirroredSystemStatus } from "../../agent/upgrade/system_rules.ts";
import { statusOfRun } from "../../contracts/updater/ledger.ts";
import { systemUpgrade } from "../../fleet/tasks/system_upgrade.ts";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { runUid, SAMPLE_LEDGERS } from "../../testing/samples/ledger_samples.ts";
import { FIRST_HEARTBEAT, systemStatus } from "../../testing/scripted/scripted_system.ts";
import { PATHS } from "../../testing/updater/simulated_machine.ts";
import { UpgradingDevice } from "../../testing/updater/upgrading_device.ts";
import { testWithRelease } from "./kept_releases.ts";

const ATTEMPT = { attemptId: runUid(1), runId: runUid(1), deviceId: "canary" };
const REASONS = [
  "SourcesSkipped",
  "SourcesUnreachable",
  "SettingsNotInstalled",
  "SettingsUndecided",
  "SettingsRejected",
  "PackagesUndecided",
  "PackagesRejected",
  "PackagesHeldBack",
];

testWithRelease("its updater reads today's ledger in each state of an upgrade", async (release) => {
  const earlier = await importFrom(release, "contracts/updater/ledger.ts");
  for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
    if (ledger.run === null) continue;
    const [read, written] = [earlier.statusOfRun(earlier.ledgerDecoder(ledger, "").run), statusOfRun(ledger.run)];
    assertEquals([read.phase, read.reason], [written.phase, written.reason], state);
  }
});

testWithRelease("its updater opens the files of a device with rejected packages", async (release) => {
  const device = await UpgradingDevice.create({ bad: "2" });
  await device.task("fails");
  assertEquals(await device.task("fails"), "PackagesRejected");
  const { status } = device.updater;
  assert(status !== undefined);

  const { LedgerStore } = await importFrom(release, "updater/system_upgrade/ledger_store.ts");
  const { GuardVerdicts } = await importFrom(release, "updater/system_upgrade/guard_verdicts.ts");
  const { record } = await LedgerStore.open(device.disk, PATHS);
  const ports = { fs: device.disk, paths: PATHS, clock: systemClock, log: silentLogger };
  const verdicts = await GuardVerdicts.open(ports);
  await verdicts.refresh(record);
  const { phase, reason, error } = verdicts.correct(statusOfRun(record.run), record);
  assertEquals([phase, reason, error], ["failed", "PackagesRejected", status.error]);

  await device.startUpdater();
  assertEquals([await device.task(), device.packages], ["PackagesRejected", ""]);
});

testWithRelease("a failed upgrade gets the same verdict through its agent, and from its operator", async (release) => {
  const agent = await importFrom(release, "agent/upgrade/system_rules.ts");
  const { systemUpgrade: earlier } = await importFrom(release, "fleet/tasks/system_upgrade.ts");
  const verdict = (operator: typeof systemUpgrade, mirror: typeof mirroredSystemStatus, reason: string) => {
    const status = systemStatus(ATTEMPT, "failed", { reason, error: "ifupdown was undone" });
    const published = operator.status(mirror({ published: null, heartbeat: FIRST_HEARTBEAT, nowMs: 0, status }), "");
    return { result: operator.judge(published, ATTEMPT, false), effects: operator.effects?.(published) };
  };
  for (const reason of REASONS) {
    const today = verdict(systemUpgrade, mirroredSystemStatus, reason);
    assertEquals(today.result.kind, "failed", reason);
    assertEquals(verdict(systemUpgrade, agent.mirroredSystemStatus, reason), today, reason);
    assertEquals(verdict(earlier, mirroredSystemStatus, reason), today, reason);
  }
});
