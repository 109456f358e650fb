/** Earlier programs read what today's updater writes about an upgrade whose settings are missing or on trial. */
import { assert, assertEquals } from "@std/assert";
import { statusOfRun } from "../../contracts/updater/ledger.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { LEDGER_START_MS, NEXT_BOOT, SAMPLE_LEDGERS } from "../../testing/samples/ledger_samples.ts";
import { FIRST_HEARTBEAT } from "../../testing/scripted/scripted_system.ts";
import { judgeSettings } from "../../updater/system_upgrade/settings_result.ts";
import { withTrialResult } from "../../updater/system_upgrade/trial_result.ts";
import { recoverRun } from "../../updater/system_upgrade/transitions.ts";
import { EIGHTH_RELEASE, SEVENTH_RELEASE, testWithRelease } from "./kept_releases.ts";

testWithRelease("its updater opens the ledger, and its operator passes no canary without settings", async (release) => {
  const { rebooting } = SAMPLE_LEDGERS;
  assert(rebooting?.run);
  const missing = { ...rebooting, run: { ...rebooting.run, missingSettings: "a mistyped dependency" } };
  const { record, record: { run } } = recoverRun(missing, NEXT_BOOT, LEDGER_START_MS);
  assert(run !== null);
  const updater = await importFrom(release, "contracts/updater/ledger.ts");
  assertEquals(updater.ledgerDecoder(record, "").run.phase, "succeeded");

  const { systemUpgrade } = await importFrom(release, "fleet/tasks/system_upgrade.ts");
  const results = (["pending", "accepted"] as const).map((verdict) => {
    const result = judgeSettings(run, { verdict, version: "7", cause: "none" }, false);
    const reported = { ...withTrialResult(statusOfRun(run), result), firstHeartbeat: FIRST_HEARTBEAT };
    const { kind, reason, isPartial } = systemUpgrade.judge(systemUpgrade.status(reported, ""), reported, false);
    return [kind, reason, isPartial];
  });
  assertEquals(results, [["accepted", undefined, undefined], ["failed", "SettingsNotInstalled", undefined]]);
}, { only: [SEVENTH_RELEASE] });

testWithRelease(
  "its programs read the ledger and the status in each state of an upgrade with held settings",
  async (release) => {
    const { ledgerDecoder } = await importFrom(release, "contracts/updater/ledger.ts");
    const { systemUpgradeStatus } = await importFrom(release, "contracts/updater/system_upgrade.ts");
    for (const [state, ledger] of Object.entries(SAMPLE_LEDGERS)) {
      if (ledger.run === null) continue;
      const run = { ...ledger.run, summary: { ...ledger.run.summary, heldSettings: { version: "7", offered: true } } };
      const phases = [ledgerDecoder({ ...ledger, run }, "").run.phase, systemUpgradeStatus(statusOfRun(run), "").phase];
      assertEquals(phases, [run.phase, run.phase], state);
    }
  },
  { only: [EIGHTH_RELEASE] },
);
