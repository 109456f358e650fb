/** Cuts the power at each sync of the guard of a system upgrade. The lab cuts a real disk. */
import { assert, assertEquals } from "@std/assert";
import { badPackages, OFFLINE, test, type TrialDevice, UPGRADE_GUARD } from "../../integration/apt/trial_device.ts";

/** Runs the step once for each of its syncs, each time from the same disk, and lets the device recover. */
async function cutAtEachSync(
  device: TrialDevice,
  step: () => Promise<unknown>,
  recover: () => Promise<void>,
): Promise<void> {
  const { space } = device;
  await device.sh("rm -rf disk bin/sync; cp -a device disk");
  space.fake("bin/sync");
  for (let syncs = 0;; syncs++) {
    space.write({ syncs: `${syncs}\n` });
    await step();
    if (Number(space.read("syncs")) >= 0) {
      space.write({ syncs: "-1\n" });
      return assert(syncs > 0);
    }
    await recover().catch((cause) => {
      throw new Error(`after a cut at sync ${syncs}`, { cause });
    });
    await device.sh("rm -rf device; cp -a disk device");
  }
}

test("a power cut at any step of keeping or undoing a system ends with the whole old one", async (device, space) => {
  const before = await device.fingerprint();
  const recover = async () => {
    await device.settle(badPackages);
    assertEquals([await device.fingerprint(), device.leftovers], [before, []]);
  };
  await cutAtEachSync(device, () => space.run("sh", "guard.sh", "keep", crypto.randomUUID()), recover);
  await space.dpkg("--install", "new.deb");
  await cutAtEachSync(device, () => space.run("sh", "guard.sh", "finish"), recover);
  const cached = "device/var/cache/apparmor/0a1b.0/dhclient";
  space.write({ "device/etc/network.cfg": "edited", [cached]: "new" });
  await cutAtEachSync(device, () => device.boot(OFFLINE), async () => {
    await recover();
    const saved = space.find(`${UPGRADE_GUARD}/edits/${device.record.task}/etc/network.cfg`);
    assertEquals([saved, space.has(cached)], ["edited", false]);
  });
  await cutAtEachSync(device, () => device.boot(), recover);
});

test("settings that have passed never lose their packages to a power cut and an outage", async (device, space) => {
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  await cutAtEachSync(device, () => device.boot(), async () => {
    const expected = space.state === "accepted" ? "new/new" : "old/own";
    await device.settle((layers) => layers === "old/own" ? {} : OFFLINE);
    assertEquals([device.layers, device.leftovers], [expected, []]);
  });
});

test("a boot that finds dpkg interrupted goes back before any service starts", async (device, space) => {
  const before = await device.fingerprint();
  await device.keep();
  await space.dpkgAs(device.task, "--unpack", await device.publishSettings(), "new.deb");
  assertEquals(await device.boot(), "reboots");
  assertEquals(space.takeCalls().filter((call) => /ready|reboot/.test(call)), ["0 reboot", "0 systemd-notify --ready"]);
  await device.boot();
  assertEquals(await device.fingerprint(), before);
  assertEquals([device.record.verdict, device.record.is_suspect, space.state], ["undecided", "no", "undecided"]);
});
