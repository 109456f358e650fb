/** The guard on a Raspberry Pi, whose old `/usr` must never meet a changed boot partition. */
import { assertEquals, assertMatch } from "@std/assert";
import { fallbackBlock } from "../../../updater/system_upgrade/raspberry_pi/boot_layout.ts";
import { badPackages, test as testWithDevice, type TrialDevice } from "../../integration/apt/trial_device.ts";
import type { Workspace } from "../../integration/apt/workspace.ts";

const PARTITION = "device/boot/firmware";
const CONFIG = "kernel=vmlinuz-old\n[cm4]\notg_mode=1";
const BLOCK = fallbackBlock(["kernel=vmlinuz-old", "initramfs initrd.img-old"]);
const DEBIAN_CONFIG = "device/etc/default/raspi-firmware-custom";
const FALLBACK = {
  [`${PARTITION}/config.txt`]: CONFIG + BLOCK,
  [`${PARTITION}/fleet-fallback/vmlinuz-old`]: "old",
  [DEBIAN_CONFIG]: BLOCK,
};
const NEW_KERNEL = { [`${PARTITION}/vmlinuz-old`]: "new" };

function test(title: string, fn: (device: TrialDevice, space: Workspace) => Promise<void>): void {
  testWithDevice(title, (device, space) => {
    space.remove("device/boot/grub/grub.cfg");
    space.write({
      [`${PARTITION}/config.txt`]: CONFIG,
      [`${PARTITION}/vmlinuz-old`]: "old",
      [`${PARTITION}/overlays/a b.dtbo`]: "old",
      "device/proc/self/mounts": "/dev/mmcblk0p1 /boot/firmware vfat rw 0 0\n",
    });
    return fn(device, space);
  });
}

/** Runs a task's dpkg, during which these files are written. */
async function install(device: TrialDevice, files: Readonly<Record<string, string>> = {}): Promise<void> {
  await device.keep();
  assertEquals(device.record.verdict, "installed", device.record.cause);
  device.space.write(files);
  assertEquals((await device.space.dpkgAs(device.task, "--install", "new.deb")).code, 0);
}

function assertDropped({ layers, leftovers, record }: TrialDevice, expected: RegExp): void {
  assertMatch(`${record.obstacle}: ${record.cause}`, expected);
  assertEquals([record.verdict, layers, leftovers], ["accepted", "new/own", []]);
}

test("a Pi undoes an upgrade that has only copied the same boot files again", async (device, space) => {
  await install(device, { [`${PARTITION}/vmlinuz-old`]: "old" });
  await device.guard("finish");
  space.write({ [`${PARTITION}/pieeprom.upd`]: "new", [`${PARTITION}/RECOVERY.000`]: "new" });
  const listPartition = () => device.sh(`find ${PARTITION} -mindepth 1 -printf '%p %s %C@\\n'`);
  const before = await listPartition();
  assertEquals(await device.settle(badPackages), ["new/own", "old/own"]);
  assertEquals(await listPartition(), before);
});

test("a Pi drops the kept system before the reboot if a boot file has changed", async (device, space) => {
  for (
    const [name, text] of [
      ["overlays/a b.dtbo", "new"],
      ["kernel_2712.img", "added"],
      ["config.txt", `${CONFIG}${BLOCK}kernel=vmlinuz-new\n`],
    ] as const
  ) {
    await install(device, { [`${PARTITION}/${name}`]: text });
    await device.guard("finish");
    assertDropped(device, new RegExp(`^BootPartitionChanged: /boot/firmware/${name} has changed`));
    assertEquals((await space.dpkg("--install", "old.deb")).code, 0);
    space.remove("device/boot/grub/grub.cfg");
  }
});

test("a Pi drops the kept system between two runs of dpkg, so that the second is planned without it", async (device) => {
  await install(device, NEW_KERNEL);
  await device.guard("keep", device.task);
  assertDropped(device, /^BootPartitionChanged/);
});

test("a Pi that loses power in dpkg goes back, and goes on booting its fallback", async (device, space) => {
  await device.keep();
  space.write(FALLBACK);
  await space.dpkgAs(device.task, "--unpack", "new.deb");
  assertEquals(await device.settle(() => ({})), ["new/own", "old/own"]);
  assertEquals(Object.keys(FALLBACK).map((path) => space.read(path)), Object.values(FALLBACK));
});

test("a Pi that loses power after dpkg has changed its kernel never goes back", async (device, space) => {
  await device.keep();
  space.write({ ...FALLBACK, ...NEW_KERNEL });
  await space.dpkgAs(device.task, "--unpack", "new.deb");
  assertEquals(await device.settle(badPackages), ["new/own"]);
  assertDropped(device, /^BootPartitionChanged/);
});

test("a rollback on a Pi does not bring back the lines of a fallback that has ended", async (device, space) => {
  space.write(FALLBACK);
  await install(device, { [`${PARTITION}/config.txt`]: CONFIG });
  space.remove(`${PARTITION}/fleet-fallback`);
  space.remove(DEBIAN_CONFIG);
  await device.guard("finish");
  assertEquals([await device.settle(badPackages), space.has(DEBIAN_CONFIG)], [["new/own", "old/own"], false]);
});

test("a Pi does not go back if root has changed its kernel since the task", async (device, space) => {
  await device.upgrade();
  space.write(NEW_KERNEL);
  await device.settle(badPackages);
  assertDropped(device, /^GuardFailed: \/boot\/firmware\/vmlinuz-old has changed.*, and the agent/);
});

test("a Pi that cannot mount its boot partition goes back only if it has compared that after dpkg", async (device) => {
  await device.upgrade();
  await device.sh(`mv ${PARTITION} unmounted`);
  assertEquals(await device.settle(badPackages), ["new/own", "old/own"]);

  await device.sh(`mv unmounted ${PARTITION}`);
  await install(device);
  await device.sh(`mv ${PARTITION} unmounted`);
  await device.settle(badPackages);
  assertDropped(device, /^BootPartitionChanged: .* cannot be read/);
});
