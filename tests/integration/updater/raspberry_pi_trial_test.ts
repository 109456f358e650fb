/** How a Raspberry Pi plans with the real apt, so that a version which has failed a trial never goes without one. */
import { assertEquals, assertMatch } from "@std/assert";
import { AptDevice } from "./apt_device.ts";
import { testWithApt } from "./temporary_apt.ts";

/** A Pi whose package `kernel` changes the boot partition, and that has undone version 2 of `bad` once. */
async function piWithSuspect(fields?: string): Promise<AptDevice> {
  const device = await AptDevice.create({ bad: {}, kernel: {}, library: {} });
  device.upgradeGuard.setting = "requested";
  device.upgradeGuard.bootPackages = ["kernel"];
  await device.publish("bad", "2", fields === undefined ? {} : { fields });
  if (fields !== undefined) await device.publish("library", "2");
  device.packageTrialEnd = "fails";
  assertEquals(await task(device), "PackagesUndecided: bad=1 kernel=1 library=1");
  return device;
}

async function task(device: AptDevice): Promise<string> {
  const { reason } = await device.task();
  return `${reason}: ${await device.installed()}`;
}

testWithApt("a Pi retries a suspect version without the new kernels, and so can still reject it", async () => {
  await using device = await piWithSuspect();
  for (const version of ["2", "3"]) await device.publish("kernel", version);
  assertEquals(await task(device), "PackagesRejected: bad=1 kernel=1 library=1");
  assertEquals(device.upgradeGuard.record?.brought, [{ name: "bad", version: "2" }]);
  assertEquals(await task(device), "PackagesHeldBack: bad=1 kernel=3 library=1");
});

testWithApt("a Pi's retry that passes fails its task, and the next task says why the kernel had no trial", async () => {
  await using device = await piWithSuspect();
  await device.publish("kernel", "2");
  device.packageTrialEnd = "passes";
  assertEquals(await task(device), "PackagesHeldBack: bad=2 kernel=1 library=1");
  assertMatch(device.updater.status?.error ?? "", /^a Raspberry Pi retries .*: kernel=2$/);
  assertEquals(await task(device), "Upgraded: bad=2 kernel=2 library=1");
  assertEquals(device.updater.status?.detail, "the upgrade had no trial (BootPartitionChanged: kernel has changed it)");
  assertEquals((await device.updater.readVerdicts()).upgradeTrial?.obstacle?.reason, "BootPartitionChanged");
});

testWithApt("a Pi first installs the other patches if its suspect version needs one of them", async () => {
  await using device = await piWithSuspect("Depends: library (>= 2)");
  await device.publish("library", "3");
  await device.publish("kernel", "2");
  assertEquals(await task(device), "PackagesHeldBack: bad=1 kernel=2 library=3");
  assertEquals(await task(device), "PackagesRejected: bad=1 kernel=2 library=3");
});

testWithApt("a Pi's settings bring a suspect version only alone, and no patch follows it", async () => {
  await using device = await piWithSuspect();
  await device.publish("kernel", "2");
  device.packageTrialEnd = "outage";
  await device.publishSettings("7", { fields: "Depends: bad (>= 2), kernel (>= 2)" });
  assertMatch(await task(device), /: bad=1 kernel=1 library=1$/);
  assertEquals(device.upgradeGuard.record?.brought.map(({ name }) => name), ["bad"]);

  await device.publishSettings("8", { fields: "Depends: bad (>= 2)" });
  assertMatch(await task(device), /: bad=1 kernel=1 library=1$/);
  assertEquals(device.upgradeGuard.record?.brought.map(({ name }) => name), ["bad", "harmony-fleet-settings"]);
});

testWithApt("a Pi whose settings have changed the boot partition holds its suspect version back", async () => {
  await using device = await piWithSuspect();
  await device.publish("kernel", "2");
  await device.publishSettings("7", { fields: "Depends: kernel (>= 2)" });
  assertEquals(await task(device), "PackagesHeldBack: bad=1 settings=7 kernel=2 library=1");
});
