/** Whatever a boot would load in place of a returned file goes back with that file, and so do a file's attributes. */
import { assertEquals } from "@std/assert";
import { findProgram } from "../../../testing/find_program.ts";
import { badPackages, badSettings, test, TrialDevice } from "../../integration/apt/trial_device.ts";
import { withWorkspace } from "../../integration/apt/workspace.ts";

const COMPILED_PROFILE = "device/var/cache/apparmor/0a1b.0/dhclient";

test("a rollback of packages empties AppArmor's cache", async (device, space) => {
  await device.upgrade();
  space.write({ [COMPILED_PROFILE]: "new" });
  await device.settle(badPackages);
  assertEquals(space.has(COMPILED_PROFILE), false);
});

test("new and undone settings renew the caches of their files, and no others", async (device, space) => {
  const regenerated = () => space.takeCalls().flatMap((call) => / chroot .*\/device (.*)/.exec(call)?.[1] ?? []);
  space.write({ [COMPILED_PROFILE]: "own", "device/usr/lib/udev/hwdb.bin": "" });
  await device.upgrade([await device.publishSettings()]);
  await device.settle(badSettings);
  assertEquals(space.has(COMPILED_PROFILE), true);

  for (const path of ["apparmor.d/dhclient", "ld.so.conf.d/site.conf", "udev/hwdb.d/70-site.hwdb"]) {
    space.write({ [`settings/files/etc/${path}`]: "new" });
  }
  const expected = [false, ["ldconfig -X", "systemd-hwdb --usr update"]];
  await device.upgrade([await device.publishSettings()]);
  assertEquals([space.has(COMPILED_PROFILE), regenerated()], expected);
  space.write({ [COMPILED_PROFILE]: "new" });
  await device.boot(badSettings(device.layers));
  assertEquals([space.has(COMPILED_PROFILE), regenerated()], expected);
});

test("an initramfs goes back although dracut has rewritten it in place", async (device, space) => {
  const image = "device/boot/initrd.img-old";
  space.write({ [image]: "old", "device/usr/bin/dracut": "", "device/usr/sbin/mkinitramfs": "" });
  await device.keep();
  space.write({ [image]: "rebuilt" });
  await device.upgrade();
  await device.settle(badPackages);
  assertEquals(space.read(image), "old");
});

test("the image of initramfs-tools is kept without a copy", async (device, space) => {
  space.write({ "device/boot/initrd.img-old": "old", "device/usr/sbin/mkinitramfs": "" });
  await device.keep();
  assertEquals(Deno.statSync(`${space.folder}/device/boot/initrd.img-old`).nlink, 2);
});

test("a hardware database that a boot has built from the new packages goes back", async (device, space) => {
  await device.upgrade();
  space.write({ "device/etc/udev/hwdb.bin": "new" });
  await device.settle(badPackages);
  assertEquals(space.has("device/etc/udev/hwdb.bin"), false);
});

const canSetCapabilities = Deno.uid() === 0 && findProgram("setcap") !== null && findProgram("dpkg") !== null;

Deno.test(
  `files keep their owners, times and capabilities${
    canSetCapabilities ? "" : " (skipped: needs root, dpkg and setcap)"
  }`,
  { ignore: !canSetCapabilities },
  () =>
    withWorkspace(async (space) => {
      const device = await TrialDevice.setUp(space);
      const paths = "usr/bin/network usr/bin/su etc/network.cfg opt/vendor/helper usr/share/site usr/share/site/link";
      await device.sh(`cd device; mkdir -p usr/share/site; ln -s .. usr/share/site/link; chown -h 5:6 ${paths}
        chmod 6755 usr/bin/su usr/share/site; for path in ${paths}; do [ -d $path ] || setcap cap_net_raw+p $path; done`);
      const attributes = () => device.sh(`cd device; stat -c '%n %a %u:%g %y' ${paths}; getcap ${paths}`);
      const before = await attributes();
      await device.keep();
      assertEquals(await attributes(), before);
      await device.upgrade();
      await device.settle(badPackages);
      assertEquals(await attributes(), before);
    }),
);
