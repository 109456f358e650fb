/** How the real apt treats the versions that a device has undone. */
import { assertEquals, assertStringIncludes } from "@std/assert";
import type { TrialEnd } from "../../../testing/updater/fake_upgrade_guard.ts";
import { AptDevice } from "./apt_device.ts";
import { testWithApt } from "./temporary_apt.ts";

function pin(name: string, version: string, priority: number): string {
  return `Package: ${name}\nPin: version ${version}\nPin-Priority: ${priority}\n\n`;
}

/** Runs a task with the trial on, and returns its reason and the packages afterwards. */
async function task(device: AptDevice, end: TrialEnd = "passes"): Promise<string> {
  device.upgradeGuard.setting = "requested";
  device.packageTrialEnd = end;
  const { reason } = await device.task();
  return `${reason}: ${await device.installed()}`;
}

testWithApt("apt holds back exactly the rejected versions, until settings pin the bad one", async () => {
  await using device = await AptDevice.create({ "bad": {}, "frozen": {}, "g++": {}, "other": {}, "rival": {} });
  await device.write({
    "etc/apt/preferences": pin("frozen", "1", 1001) + pin("g++", "2*", 990),
    "etc/apt/preferences.d/site": pin("bad", "1:*", 1001),
  });
  await device.publish("bad", "1:2~a+b-1");
  for (const name of ["frozen", "g++"]) await device.publish(name, "2");
  await task(device, "fails");
  await task(device, "fails");

  await device.publish("other", "2");
  await device.publish("rival", "2", { fields: "Priority: required\nBreaks: g++ (<< 2)" });
  assertEquals(await task(device), "PackagesRejected: bad=1 frozen=1 g++=1 other=2 rival=1");
  assertStringIncludes(await device.run("apt-get", "full-upgrade", "--simulate"), "Inst bad");

  await device.publishSettings("7", { files: { "etc/apt/preferences.d/fleet": pin("bad", "1:2~a+b-1", -1) } });
  assertEquals(await task(device), "Upgraded: bad=1 frozen=1 g++=2 settings=7 other=2 rival=2");
  assertEquals((await device.updater.readVerdicts()).upgradeTrial, {});
});

testWithApt(
  "an older bad version that apt takes instead is rejected too, also for a foreign architecture",
  async () => {
    await using device = await AptDevice.create({ other: {} });
    await device.write({
      "etc/apt/apt.conf.d/foreign": 'APT::Architectures { "m68k"; }; DPkg::Options { "--force-architecture"; };',
    });
    for (const version of ["1", "2", "3"]) await device.publish("bad", version, { architecture: "m68k" });
    await device.run("apt-get", "update");
    await device.run("apt-get", "install", "--assume-yes", "bad:m68k=1");
    for (const version of ["3", "3", "2", "2"]) {
      await task(device, "fails");
      assertEquals(device.upgradeGuard.record?.brought, [{ name: "bad", version }]);
    }
    await device.publish("other", "2");
    assertEquals(await task(device), "PackagesRejected: bad=1 other=2");
  },
);

testWithApt("a half-installed upgrade gets an undone version that it cannot do without", async () => {
  await using device = await AptDevice.create({ library: {}, program: {} });
  await device.publish("library", "2");
  await device.publish("program", "2", { fields: "Depends: library (= 2)" });
  await task(device, "fails");
  const { root } = device;
  const options = [`--root=${root}`, "--force-not-root", "--force-unsafe-io", "--log=/dev/null"];
  await device.run("dpkg", ...options, "--force-depends", "--install", `${root}/debian/program_2_all.deb`);
  device.upgradeGuard.obstacle = "TooLittleSpace";
  assertEquals(await task(device), "Upgraded: library=2 program=2");
});
