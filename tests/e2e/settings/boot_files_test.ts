/** GRUB's menu and the initramfs follow the settings. Their fakes hold the text of the files that they were built from. */
import { assertEquals, assertMatch } from "@std/assert";
import { type Boot, GUARD, NEVER, test, type Workspace } from "../../integration/apt/workspace.ts";

const OPTION = "etc/default/grub.d/site.cfg";
const LINK = "etc/systemd/network/10-site.link";
const RULES = "etc/udev/rules.d/70-site.rules";
const MENU = "device/boot/grub/grub.cfg";
const INITRAMFS = "device/boot/initrd.img-1";
const EMERGENCY: Boot = { isEmergency: true, agentReadyS: NEVER };

/** Declares a test on a device with an empty initramfs, and with an empty menu unless it is a Raspberry Pi. */
function testOn(kind: "a PC" | "a Raspberry Pi", title: string, fn: (space: Workspace) => Promise<void>): void {
  test(`on ${kind}, ${title}`, (space) => {
    space.fake("device/usr/sbin/update-initramfs", "device/usr/sbin/update-grub");
    // Some PCs have the Pi's firmware package too.
    space.write({ [INITRAMFS]: "", "device/boot/firmware/config.txt": "" });
    space.write({ "device/etc/fstab": "LABEL=boot /boot ext4 defaults 0 2\n" });
    if (kind === "a PC") space.write({ [MENU]: "" });
    return fn(space);
  });
}

function ship(space: Workspace, files: Readonly<Record<string, string>>): void {
  for (const [path, text] of Object.entries(files)) space.write({ [`settings/files/${path}`]: text });
}

/** Says what the menu and the initramfs hold. */
function built(space: Workspace): string {
  return `menu: ${space.find(MENU)}, initramfs: ${space.read(INITRAMFS)}`;
}

/** The programs that have rebuilt something since the last call or boot. */
function rebuilds(space: Workspace): string[] {
  return space.takeCalls().join("\n").match(/update-(grub|initramfs)/g) ?? [];
}

async function assertBoot(space: Workspace, boot: Boot, expected: string): Promise<void> {
  assertEquals(`${await space.boot(boot)}: ${space.state}, ${built(space)}`, expected);
}

testOn("a PC", "each boot file is rebuilt only when a file that it reads comes, changes or goes", async (space) => {
  const steps: [() => void, string[]][] = [
    [() => ship(space, { "etc/systemd/network/site.network": "" }), []],
    [() => ship(space, { [OPTION]: "a", [LINK]: "b" }), ["update-initramfs", "update-grub"]],
    [() => space.write({ "settings/grants": "--allow-device serial" }), []],
    [() => ship(space, { [OPTION]: "c" }), ["update-grub"]],
    [() => Deno.chmodSync(`${space.folder}/settings/files/${OPTION}`, 0o755), ["update-grub"]],
    [() => space.remove(`settings/files/${LINK}`), ["update-initramfs"]],
  ];
  for (const [change, expected] of steps) {
    change();
    await space.installInTask();
    assertEquals(rebuilds(space), expected, String(change));
    assertEquals([await space.boot(), space.state, rebuilds(space)], ["runs on", "accepted", []]);
  }
  assertEquals(space.read(MENU), "c");
  await space.installInTask();
  assertEquals([await space.boot(EMERGENCY), rebuilds(space)], ["reboots", []]);
});

testOn("a PC", "the boot files follow an install by hand and a removal", async (space) => {
  space.write({ [`device/${OPTION}`]: "own" });
  ship(space, { [OPTION]: "new", [RULES]: "new" });
  await space.install();
  assertEquals(built(space), "menu: new, initramfs: new");
  await space.dpkg("--remove", "harmony-fleet-settings");
  assertEquals(built(space), "menu: own, initramfs: ");
});

testOn("a PC", "the boot files follow a rollback and the next try", async (space) => {
  ship(space, { [OPTION]: "new", [LINK]: "new" });
  await space.installInTask();
  await assertBoot(space, EMERGENCY, "reboots: restored, menu: , initramfs: ");
  await assertBoot(space, { agentReadyS: 300 }, "runs on: undecided, menu: , initramfs: ");
  await space.retryInTask();
  await assertBoot(space, {}, "runs on: accepted, menu: new, initramfs: new");
});

for (const bootMount of ["unmounted", "read-only"] as const) {
  testOn("a PC", `a rollback mounts a /boot that is ${bootMount}`, async (space) => {
    ship(space, { [OPTION]: "new" });
    await space.installInTask();
    await assertBoot(space, { ...EMERGENCY, bootMount }, "reboots: restored, menu: , initramfs: ");
    await assertBoot(space, {}, "runs on: rejected, menu: , initramfs: ");
  });
}

testOn("a PC", "a rollback without /boot rebuilds at the next boot, and reboots before it compares", async (space) => {
  ship(space, { [OPTION]: "new" });
  await space.installInTask();
  await assertBoot(space, { ...EMERGENCY, bootMount: "broken" }, "reboots: restored, menu: new, initramfs: ");
  await assertBoot(space, {}, "reboots: restored, menu: , initramfs: ");
  assertMatch(space.takeCalls()[0] ?? "", /systemd-notify EXTEND_TIMEOUT_USEC=/);
  await assertBoot(space, {}, "runs on: rejected, menu: , initramfs: ");
});

testOn("a PC", "a device that stays offline repeats a failed rebuild at each boot", async (space) => {
  const stuck = { agentReadyS: NEVER, canRebuild: false, powerOffS: 1 };
  ship(space, { [LINK]: "new" });
  await space.installInTask();
  await space.boot({ ...EMERGENCY, canRebuild: false });
  for (const _ of [1, 2]) await assertBoot(space, stuck, "loses power: offline, menu: , initramfs: new");
  await assertBoot(space, { ...stuck, canRebuild: true }, "reboots: restored, menu: , initramfs: ");
});

testOn("a PC", "a version that update-grub cannot read is undone before a kernel can fail over it", async (space) => {
  ship(space, { [OPTION]: "typo", [LINK]: "new" });
  await space.dpkgInTask("--install", await space.publish());
  assertEquals([space.has(`device/${OPTION}`), built(space)], [false, "menu: , initramfs: "]);
  const cause = "update-grub failed: site.cfg: 1: Syntax error";
  assertEquals(await space.record(), { verdict: "rejected", version: "1", cause });
  ship(space, { [OPTION]: "corrected" });
  await space.installInTask();
  await assertBoot(space, {}, "runs on: accepted, menu: corrected, initramfs: new");
});

testOn("a PC", "a full /boot leaves a version undecided, and keeps back none that needs no rebuild", async (space) => {
  const full = { canRebuild: false };
  space.powerOn(full);
  ship(space, { [LINK]: "new" });
  await space.dpkgInTask("--install", await space.publish());
  await assertBoot(space, full, "runs on: undecided, menu: , initramfs: ");
  space.remove(`settings/files/${LINK}`);
  await space.dpkgInTask("--install", await space.publish());
  await assertBoot(space, full, "runs on: accepted, menu: , initramfs: ");
  assertEquals((await space.record())?.problem, "update-initramfs failed: No space left on device");
  space.powerOn();
  await space.install();
  assertEquals([rebuilds(space), (await space.record())?.problem], [["update-initramfs"], undefined]);
});

testOn("a PC", "settings that come in one run of dpkg with a kernel take effect before their trial", async (space) => {
  await space.dpkg("--unpack", await space.packPlain("linux-image-2", {}));
  ship(space, { [OPTION]: "new" });
  await space.installInTask();
  await space.dpkg("--configure", "-a");
  await assertBoot(space, {}, "reboots: applied, menu: new, initramfs: ");
  await assertBoot(space, {}, "runs on: accepted, menu: new, initramfs: ");
});

testOn("a PC", "a kernel that a power cut has left unfinished never gets into the menu", async (space) => {
  ship(space, { [OPTION]: "new" });
  await space.dpkgInTask("--unpack", await space.publish(), await space.packPlain("linux-image-2", {}));
  assertEquals([await space.boot(), rebuilds(space)], ["reboots", []]);
  assertEquals([await space.boot(), rebuilds(space), space.state], ["runs on", [], "undecided"]);
});

testOn("a Raspberry Pi", "only a version that changes the initramfs is refused, with the reason", async (space) => {
  space.write({ "device/etc/modprobe.d/own.conf": "own" });
  ship(space, { "etc/modprobe.d/own.conf": "own", [OPTION]: "unread", [RULES]: 'KERNEL=="ttyS0", MODE="0666"' });
  await space.installInTask();
  assertEquals(rebuilds(space), []);
  assertEquals([await space.boot(EMERGENCY), rebuilds(space)], ["reboots", []]);
  await space.boot();
  for (const [path, text] of [[LINK, "new"], [RULES, 'SUBSYSTEM=="net", NAME="lan0"']] as const) {
    ship(space, { [path]: text });
    await space.installInTask();
    assertEquals([space.state, space.has(`device/${path}`), rebuilds(space)], ["rejected", false, []]);
    assertMatch((await space.record())?.cause ?? "", new RegExp(`^they change /${path}, .* Raspberry Pi`));
    space.remove(`settings/files/${path}`);
  }
  await space.installInTask();
  assertEquals([rebuilds(space), await space.boot(), space.state], [[], "runs on", "accepted"]);
});

testOn("a Raspberry Pi", "a refused file leaves an initramfs that a kernel has built meanwhile", async (space) => {
  ship(space, { [LINK]: "new" });
  await space.dpkgInTask("--unpack", await space.publish());
  space.write({ [INITRAMFS]: "new" });
  Deno.utimeSync(`${space.folder}/${GUARD}/initramfs/paths`, 0, 0);
  await space.dpkgInTask("--configure", "-a");
  assertEquals([space.state, space.read(INITRAMFS)], ["rejected", ""]);
});

testOn(
  "a PC",
  "a change to an initramfs that root has frozen is refused, unless the version thaws it",
  async (space) => {
    const conf = "etc/initramfs-tools/update-initramfs.conf";
    space.write({ [`device/${conf}`]: "update_initramfs=no\n" });
    ship(space, { [LINK]: "new" });
    await space.installInTask();
    assertMatch((await space.record())?.cause ?? "", /update-initramfs.conf forbids its rebuild$/);
    ship(space, { [conf]: "update_initramfs=yes\n" });
    await space.installInTask();
    await assertBoot(space, {}, "runs on: accepted, menu: , initramfs: new");
  },
);
