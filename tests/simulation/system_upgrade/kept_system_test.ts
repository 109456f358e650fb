/** When a task keeps the system, when it drops it, and when it runs without a trial. */
import { assert, assertEquals, assertFalse, assertStringIncludes } from "@std/assert";
import { SETTINGS_PACKAGE } from "../../../contracts/devices/settings.ts";
import { PATHS } from "../../../testing/updater/simulated_machine.ts";
import { UpgradingDevice } from "../../../testing/updater/upgrading_device.ts";
import { VERDICT_WAIT_MS } from "../../../updater/system_upgrade/guard_verdicts.ts";

const KERNEL = "linux-image-6.1.0-30-amd64";

/** Runs a task whose trial would fail, and returns its reason and its obstacle. */
async function failingTask(device: UpgradingDevice): Promise<(string | undefined)[]> {
  return [await device.task("fails"), (await device.report())?.obstacle?.reason];
}

/** A device that still keeps its system, because dpkg has failed. */
async function afterFailedDpkg(): Promise<UpgradingDevice> {
  const device = await UpgradingDevice.create({ first: "2" });
  device.fault = "dpkg";
  await device.upgrade();
  assertEquals(await device.ask(), "rebooting");
  device.guard.passWithoutBoot();
  assertEquals([await device.ask(), device.boots], ["UpgradeFailed", 0]);
  assert(device.guard.kept);
  device.fault = undefined;
  return device;
}

Deno.test("a device whose trial is off runs no guard and stores nothing, and a grant counts from the next task", async () => {
  const device = await UpgradingDevice.create({ [SETTINGS_PACKAGE]: "7", good: "2" });
  device.guard.setting = "off";
  device.onDpkg = () => device.guard.setting = "requested";
  assertEquals([await device.task("fails"), device.guard.record], ["Upgraded", null]);
  assertFalse(await device.disk.stat(`${PATHS.stateDirectory}/upgrade-trial.json`));
  device.offered["bad"] = "2";
  assertEquals(await device.task("fails"), "PackagesUndecided");
});

Deno.test("the system is kept before the settings' run, and settings that turn the trial off do not end it", async () => {
  const device = await UpgradingDevice.create({ [SETTINGS_PACKAGE]: "7", bad: "2" });
  device.onDpkg = () => device.guard.setting = "off";
  assertEquals([await device.task("fails"), device.packages], ["PackagesUndecided", ""]);
});

Deno.test("the system is kept before undecided settings are tried again, and forgotten if no patch follows", async () => {
  const device = await UpgradingDevice.create({});
  device.settingsRecord = { verdict: "undecided", version: "7", cause: "NATS was down" };
  device.onDpkg = () => assert(device.guard.kept);
  await device.upgrade();
  assertEquals([device.settingsRecord.verdict, device.boots, device.guard.kept], ["installed", 1, undefined]);
});

Deno.test("a task with nothing to do keeps nothing, and a failed download leaves nothing kept", async () => {
  const device = await UpgradingDevice.create({});
  assertEquals([await device.task(), device.guard.record], ["NothingToDo", null]);
  Object.assign(device, { offered: { good: "2" }, fault: "download" });
  assertEquals([await device.task(), device.guard.kept, device.boots], ["DownloadFailed", undefined, 0]);
});

Deno.test("a task that breaks off and reboots keeps its own reason, unless its packages are undone", async () => {
  for (const [fault, reason] of [["script", "UpgradeFailed"], ["power cut", "Interrupted"]] as const) {
    const device = await UpgradingDevice.create({ good: "2" });
    device.fault = fault;
    assertEquals([await device.task("outage"), await device.task(), device.boots], ["PackagesUndecided", reason, 2]);
  }
});

Deno.test("a failed dpkg that the guard undoes without a trial boot is undecided, and its error says both", async () => {
  const device = await UpgradingDevice.create({ bad: "2" });
  device.fault = "dpkg";
  await device.upgrade();
  await device.startUpdater();
  await device.guard.endTrial("fails");
  assertEquals(await device.ask(), "PackagesUndecided");
  assertStringIncludes(
    device.updater.status?.error ?? "",
    "after UpgradeFailed (a script failed), the upgrade was undone",
  );
});

Deno.test("a failed dpkg that has been reported keeps its reason through the trial of a later boot", async () => {
  const device = await afterFailedDpkg();
  device.guard.beginTrial();
  await device.startUpdater();
  assertEquals([await device.ask(), await device.ask(2)], ["UpgradeFailed", "E_BUSY"]);
  await device.guard.endTrial("fails");
  assertEquals([await device.ask(), (await device.report())?.undone?.packages], ["UpgradeFailed", ["first=2"]]);
});

Deno.test("a task whose apt was stopped waits for a boot, and is Interrupted if none comes", async () => {
  const device = await UpgradingDevice.create({ good: "2" });
  device.fault = "signal";
  assertEquals(await device.task(), "rebooting");
  device.elapsedMs += VERDICT_WAIT_MS;
  assertEquals([await device.ask(), await device.ask()], ["Interrupted", "Interrupted"]);
  device.fault = undefined;
  assertEquals(await device.task(), "Rebooted");
});

Deno.test("the system from before a failed dpkg stays the rollback target, even if the trial is turned off", async () => {
  for (const setting of ["requested", "off"] as const) {
    const device = await afterFailedDpkg();
    device.guard.setting = setting;
    device.offered["second"] = "2";
    assertEquals([await device.task("fails"), device.packages], ["PackagesUndecided", ""]);
  }
});

Deno.test("a kept system never causes DiskFull", async () => {
  // The reserve is 256 MiB. The archive needs 50 more without a trial, and 100 beside the 30 of a kept system.
  const outcomes = [
    [386, "PackagesUndecided", undefined],
    [385, "Upgraded", "TooLittleSpace"],
    [306, "Upgraded", "TooLittleSpace"],
    [305, "DiskFull", "TooLittleSpace"],
  ] as const;
  for (const [freeMib, ...outcome] of outcomes) {
    const device = await UpgradingDevice.create({ good: "2" });
    device.rootFreeMib = freeMib;
    assertEquals(await failingTask(device), outcome, `${freeMib} MiB`);
  }
  const device = await afterFailedDpkg();
  device.rootFreeMib = 256;
  assertEquals(await failingTask(device), ["Rebooted", "TooLittleSpace"]);
});

Deno.test("room for a kernel is made before the settings' run keeps the system", async () => {
  const device = await UpgradingDevice.create({ [SETTINGS_PACKAGE]: "7", [KERNEL]: "2" });
  device.bootFreeMib = 10;
  assertEquals(await failingTask(device), ["PackagesUndecided", undefined]);
});

Deno.test("a kept system is dropped, and not replaced, if one of its kernels must go", async () => {
  const device = await afterFailedDpkg();
  device.offered[KERNEL] = "2";
  device.bootFreeMib = 10;
  assertEquals(await failingTask(device), ["Upgraded", "KernelRemoved"]);
});

Deno.test("old kernels stay during a trial, and the next task removes them", async () => {
  const device = await UpgradingDevice.create({ [KERNEL]: "2" });
  assertEquals([await device.task(), device.kernelRemovals], ["Upgraded", 1]);
  assertEquals([await device.task(), device.kernelRemovals], ["NothingToDo", 2]);
});

Deno.test("a point release has a trial, and a new release has none", async () => {
  const device = await UpgradingDevice.create({ "base-files": "12.4+deb12u12" });
  device.installed["base-files"] = "12.4+deb12u11";
  assertEquals(await failingTask(device), ["PackagesUndecided", undefined]);
  device.offered = { [SETTINGS_PACKAGE]: "7", "base-files": "13.8" };
  assertEquals(await failingTask(device), ["Upgraded", "ReleaseChange"]);
});

Deno.test("an obstacle of the guard blocks no patch, and is reported until a system is kept again", async () => {
  for (const obstacle of ["RaspberryPi", "GuardFailed"] as const) {
    const device = await UpgradingDevice.create({ good: "2" });
    device.guard.obstacle = obstacle;
    assertEquals(await failingTask(device), ["Upgraded", obstacle]);
    assertEquals(await failingTask(device), ["NothingToDo", obstacle]);
    device.guard.obstacle = undefined;
    device.offered["good"] = "3";
    assertEquals(await failingTask(device), ["PackagesUndecided", undefined]);
  }
});

Deno.test("the task that completes a change of release has no trial either, and the next one has", async () => {
  const device = await UpgradingDevice.create({ "base-files": "13.8" });
  device.fault = "dpkg";
  assertEquals(await failingTask(device), ["UpgradeFailed", "ReleaseChange"]);
  device.fault = undefined;
  device.offered["systemd"] = "257";
  assertEquals(await failingTask(device), ["Upgraded", "ReleaseChange"]);
  device.offered["bad"] = "2";
  assertEquals(await failingTask(device), ["PackagesUndecided", undefined]);
});
