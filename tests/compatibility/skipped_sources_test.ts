/** Earlier programs read what today's updater writes about an upgrade that has skipped an apt source. */
import { assert, assertEquals } from "@std/assert";
import { statusOfRun } from "../../contracts/updater/ledger.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { LEDGER_START_MS, NEXT_BOOT, SAMPLE_LEDGERS, SKIPPED_SOURCE } from "../../testing/samples/ledger_samples.ts";
import { FIRST_HEARTBEAT } from "../../testing/scripted/scripted_system.ts";
import { recoverRun } from "../../updater/system_upgrade/transitions.ts";
import { FIFTH_RELEASE, FOURTH_RELEASE, testWithRelease } from "./kept_releases.ts";

testWithRelease("its updater and operator take an upgrade that has skipped a source for a failure", async (release) => {
  const { rebooting } = SAMPLE_LEDGERS;
  assert(rebooting?.run);
  const skipping = { ...rebooting, run: { ...rebooting.run, skippedSources: SKIPPED_SOURCE } };
  const { record } = recoverRun(skipping, NEXT_BOOT, LEDGER_START_MS);
  assert(record.run !== null);
  const error = `upgraded without ${SKIPPED_SOURCE}`;

  const updater = await importFrom(release, "contracts/ledger.ts");
  const stored = updater.statusOfRun(updater.ledgerDecoder(record, "").run);
  assertEquals([stored.phase, stored.reason, stored.error], ["failed", "IndexRefreshFailed", error]);

  const { systemUpgrade } = await importFrom(release, "fleet/tasks/system_upgrade.ts");
  const status = systemUpgrade.status({ ...statusOfRun(record.run), firstHeartbeat: FIRST_HEARTBEAT }, "");
  const result = systemUpgrade.judge(status, status, false);
  assertEquals([result.kind, result.error], ["failed", `SourcesSkipped: ${error}`]);
}, { only: [FOURTH_RELEASE] });

testWithRelease("its operator stops a task at a canary that has skipped an unreachable source", async (release) => {
  const { rebooting } = SAMPLE_LEDGERS;
  assert(rebooting?.run);
  const run = { ...rebooting.run, skippedSources: SKIPPED_SOURCE, hasUnreachableSource: true };
  const { record } = recoverRun({ ...rebooting, run }, NEXT_BOOT, LEDGER_START_MS);
  assert(record.run !== null);
  const updater = await importFrom(release, "contracts/updater/ledger.ts");
  assertEquals(updater.ledgerDecoder(record, "").run.phase, "failed");

  const { systemUpgrade } = await importFrom(release, "fleet/tasks/system_upgrade.ts");
  const status = systemUpgrade.status({ ...statusOfRun(record.run), firstHeartbeat: FIRST_HEARTBEAT }, "");
  const { kind, reason, isPartial } = systemUpgrade.judge(status, status, false);
  assertEquals([kind, reason, isPartial], ["failed", "SourcesUnreachable", undefined]);
}, { only: [FIFTH_RELEASE] });
