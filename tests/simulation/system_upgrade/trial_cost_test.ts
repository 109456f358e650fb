/** What the trial costs a device that nobody has prepared for it: downloads, space and findings. */
import { assertEquals } from "@std/assert";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import { UpgradingDevice } from "../../../testing/updater/upgrading_device.ts";

Deno.test("the downloads stay until a trial has passed, so that an undone upgrade is fetched once", async () => {
  const device = await UpgradingDevice.create({ good: "2" });
  await device.task("outage");
  await device.upgrade();
  assertEquals([await device.ask(), [...device.downloads]], ["rebooting", ["good=2"]]);
  await device.guard.endTrial("passes");
  assertEquals([await device.ask(), device.fetches, device.downloads.size], ["Upgraded", 1, 0]);
});

Deno.test("a failed download between two trials does not remove the downloads", async () => {
  const device = await UpgradingDevice.create({ good: "2" });
  await device.task("outage");
  device.fault = "download";
  assertEquals([await device.task(), [...device.downloads]], ["DownloadFailed", ["good=2"]]);
});

Deno.test("a task that has no trial of packages keeps no downloads", async () => {
  const [off, settings] = [await UpgradingDevice.create({ good: "2" }), await UpgradingDevice.create({})];
  off.guard.setting = "off";
  settings.offered[SETTINGS_PACKAGE] = "7";
  for (const device of [off, settings]) {
    await device.upgrade();
    assertEquals([device.fetches, device.downloads.size], [1, 0]);
  }
});

Deno.test("an upgrade that has left the disk short of space keeps no downloads for its trial", async () => {
  for (const [freeMib, kept] of [[286, 1], [285, 0]] as const) {
    const device = await UpgradingDevice.create({ good: "2" });
    device.onDpkg = () => device.rootFreeMib = freeMib;
    await device.upgrade();
    assertEquals(device.downloads.size, kept, `${freeMib} MiB`);
  }
});

Deno.test("kept downloads cost a later task neither its trial nor its patches", async () => {
  // A trial of one archive needs 386 MiB, the archive alone needs 306, and any task needs 256.
  const cases = [["requested", 386, 40], ["requested", 386, 200], ["off", 306, 40]] as const;
  for (const [setting, rootFreeMib, cachedMib] of cases) {
    const device = await UpgradingDevice.create({ bad: "2" });
    await device.task("fails");
    Object.assign(device, { offered: { good: "2" }, rootFreeMib, cachedMib });
    device.guard.setting = setting;
    assertEquals([await device.task(), (await device.report())?.obstacle], ["Upgraded", undefined]);
  }
});

Deno.test("a device that can never have a trial reports that only if root has asked for one", async () => {
  const cases = [
    ["requested", "UsrNotSwappable", true],
    ["default", "UsrNotSwappable", false],
    ["default", "KernelOutsideBoot", false],
    ["default", "TooLittleSpace", true],
  ] as const;
  for (const [setting, obstacle, isReported] of cases) {
    const device = await UpgradingDevice.create({ good: "2" });
    Object.assign(device.guard, { setting, obstacle });
    const report = isReported ? { obstacle: { reason: obstacle, detail: "a test says so" } } : undefined;
    assertEquals([await device.task(), await device.report()], ["Upgraded", report]);
  }
});

Deno.test("a device whose trial is only a default still reports the versions that it holds back", async () => {
  const device = await UpgradingDevice.create({ bad: "2" });
  device.guard.setting = "default";
  await device.task("fails");
  device.guard.obstacle = "UsrNotSwappable";
  assertEquals([await device.task(), (await device.report())?.undone?.packages], ["PackagesHeldBack", ["bad=2"]]);
});

Deno.test("a lack of space does not hide that a device can never have a trial", async () => {
  for (const [setting, expected] of [["default", undefined], ["requested", "UsrNotSwappable"]] as const) {
    const device = await UpgradingDevice.create({ good: "2" });
    device.rootFreeMib = 306;
    Object.assign(device.guard, { setting, obstacle: "UsrNotSwappable" });
    assertEquals([await device.task(), (await device.report())?.obstacle?.reason], ["Upgraded", expected]);
  }
});
