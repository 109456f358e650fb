/** How the updater waits, and what it reports, while a local hold delays a rollback. */
import { assertEquals } from "@std/assert";
import { UpgradingDevice } from "../../../testing/updater/upgrading_device.ts";
import { HOLD_DELAY_MAX_MS } from "../../../updater/system_upgrade/guard_record.ts";
import { VERDICT_WAIT_MS } from "../../../updater/system_upgrade/guard_verdicts.ts";
import { parseUpgradeRecord } from "../../../updater/system_upgrade/trial/upgrade_guard.ts";

/** A device in the middle of a trial, whose guard has stored these fields. */
async function deviceOnTrial(fields: string): Promise<UpgradingDevice> {
  const device = await UpgradingDevice.create({ bad: "2" });
  await device.upgrade();
  const task = device.guard.record?.task;
  device.guard.record = parseUpgradeRecord(`verdict=pending\ntask=${task}\ncause=NATS was down\n${fields}`);
  return device;
}

for (const [seconds, delayMs] of [["600", 600_000], ["999999", HOLD_DELAY_MAX_MS], ["many", 0]] as const) {
  Deno.test(`the updater waits ${delayMs} ms longer for a guard that was held for ${seconds} seconds`, async () => {
    const device = await deviceOnTrial(`held_seconds=${seconds}`);
    device.elapsedMs += VERDICT_WAIT_MS + delayMs - 1;
    assertEquals(await device.ask(), "rebooting");
    device.elapsedMs++;
    assertEquals(await device.ask(), "PackagesUndecided");
  });
}

Deno.test("the task's status names the hold and the failed check, but only while the guard waits", async () => {
  const details = {
    yes: "a local hold delays the rollback by two hours at most; the trial has failed, because NATS was down",
    no: "the upgraded packages are on trial",
  };
  for (const [awaitsHold, detail] of Object.entries(details)) {
    const device = await deviceOnTrial(`held_seconds=120\nawaits_hold=${awaitsHold}`);
    assertEquals([await device.ask(), device.updater.status?.detail], ["rebooting", detail]);
  }
});
