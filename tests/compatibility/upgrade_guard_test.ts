/** The previous release's guard of system upgrades and today's, each in the middle of the other's trial. */
import { assertEquals } from "@std/assert";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";
import { missingProgram } from "../../testing/find_program.ts";
import { upgradeGuardScript } from "../../updater/system_upgrade/trial/guard_script.ts";
import { badPackages, OFFLINE, TrialDevice, UPGRADE_GUARD } from "../integration/apt/trial_device.ts";
import { withWorkspace } from "../integration/apt/workspace.ts";
import { PREVIOUS_RELEASE, testWithRelease } from "./kept_releases.ts";

function test(title: string, fn: (device: TrialDevice, earlierScript: string) => Promise<void>): void {
  const run = (release: EarlierRelease) =>
    withWorkspace(async (space) => {
      const earlier = await importFrom(release, "updater/system_upgrade/trial/guard_script.ts");
      await fn(await TrialDevice.setUp(space), earlier.upgradeGuardScript());
    });
  testWithRelease(title, run, { only: [PREVIOUS_RELEASE], skip: missingProgram("dpkg") });
}

test("today's guard completes the trial that its guard has begun", async (device, earlierScript) => {
  const { space } = device;
  const before = await device.fingerprint();
  space.write({ "guard.sh": earlierScript });
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  await device.boot({ ...OFFLINE, powerOffS: 1 });
  space.write({ [`${UPGRADE_GUARD}/guard.sh`]: upgradeGuardScript() });
  assertEquals(await device.settle(badPackages), ["new/new", "new/own", "old/own"]);
  assertEquals([await device.fingerprint(), device.record.is_suspect, device.leftovers], [before, "yes", []]);
});

test(
  "its guard completes a rollback that a hold has delayed, and runs the next trial",
  async (device, earlierScript) => {
    const { space } = device;
    const until = new Date(1_000 * (space.bootedAtS + 86_400)).toISOString();
    await device.upgrade();
    space.write({ "device/var/lib/harmony-fleet/updater/hold.json": JSON.stringify({ until }) });
    await device.boot({ ...OFFLINE, powerOffS: 1_000 });
    assertEquals(device.record.awaits_hold, "yes");
    space.write({ "guard.sh": earlierScript, [`${UPGRADE_GUARD}/guard.sh`]: earlierScript });
    assertEquals(await device.settle(badPackages), ["new/own", "old/own"]);
    await device.upgrade();
    assertEquals([await device.settle(() => ({})), device.record.verdict], [["new/own"], "accepted"]);
  },
);
