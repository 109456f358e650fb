/** Earlier programs read what today's updater writes about an upgrade whose packages were undone. */
import { assert, assertEquals } from "@std/assert";
import { statusOfRun } from "../../contracts/updater/ledger.ts";
import { systemClock } from "../../lib/deadline.ts";
import { silentLogger } from "../../lib/log.ts";
import { importFrom } from "../../testing/builds/earlier_release.ts";
import { PATHS } from "../../testing/updater/simulated_machine.ts";
import { UpgradingDevice } from "../../testing/updater/upgrading_device.ts";
import { EIGHTH_RELEASE, testWithRelease } from "./kept_releases.ts";

testWithRelease(
  "its updater opens the files of a device with rejected packages, and reports a failure",
  async (release) => {
    const device = await UpgradingDevice.create({ bad: "2" });
    await device.task("fails");
    assertEquals(await device.task("fails"), "PackagesRejected");
    const { status } = device.updater;
    assert(status !== undefined);

    const { LedgerStore } = await importFrom(release, "updater/system_upgrade/ledger_store.ts");
    const { SettingsVerdicts } = await importFrom(release, "updater/system_upgrade/settings_verdicts.ts");
    const { record } = await LedgerStore.open(device.disk, PATHS);
    const guard = { read: () => Promise.resolve(null) };
    const verdicts = await SettingsVerdicts.open({
      fs: device.disk,
      paths: PATHS,
      guard,
      clock: systemClock,
      log: silentLogger,
    });
    await verdicts.refresh(record);
    const { phase, reason, error } = verdicts.correct(statusOfRun(record.run), record);
    assertEquals([phase, reason, error], ["failed", "SettingsUndecided", status.error]);

    await device.startUpdater();
    assertEquals([await device.task(), device.packages], ["PackagesRejected", ""]);
  },
  { only: [EIGHTH_RELEASE] },
);
