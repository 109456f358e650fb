/** What the guard of a system upgrade keeps, what it puts back, and where it cannot. */
import { assertEquals, assertMatch } from "@std/assert";
import { badPackages, KEPT, OFFLINE, STAYING, test, UPGRADE_GUARD } from "../../integration/apt/trial_device.ts";
import { CONFIG } from "../../integration/apt/workspace.ts";

test(
  "a rollback restores the packages and what their scripts changed, but no data or accounts",
  async (device, space) => {
    const before = await device.fingerprint();
    await device.upgrade();
    assertEquals([space.mode(KEPT), space.read(`${UPGRADE_GUARD}/brought`)], ["700", "network all 2\n"]);
    await device.settle(badPackages);
    assertEquals(await device.fingerprint(), before);
    assertEquals(STAYING.filter((path) => space.read(`device/${path}`) !== "{}\n"), []);
    assertEquals([(await space.dpkg("--verify")).out, device.leftovers], ["", []]);
  },
);

test("a rollback undoes an edit in place that keeps the file's size and time", async (device, space) => {
  const path = "etc/a  back\\slash";
  const write = (text: string) => `printf ${text} >'${path}'; touch -d @0 '${path}'`;
  space.write({ "new/DEBIAN/postinst": `#!/bin/sh -e\ncd "$DPKG_ROOT"; ${write("new")}\n` });
  // Reading the pipe would block the guard.
  await device.sh(
    `chmod 755 new/DEBIAN/postinst; dpkg-deb -Znone --build new; cd device; mkfifo etc/pipe; ${write("old")}`,
  );
  await device.upgrade();
  assertEquals(space.read(`device/${path}`), "new");
  await device.settle(badPackages);
  assertEquals(space.read(`device/${path}`), "old");
});

test("a deleted folder returns with its ACLs", async (device) => {
  // Unlike setfacl, tar is on every machine.
  await device.sh(
    `cd device/etc; acl=$(printf 'user::rwx\\nuser:%s:r-x\\ngroup::---\\nmask::r-x\\nother::---' "$(id -u)")
    tar -c --format=posix --pax-option="SCHILY.acl.access:=$acl,SCHILY.acl.default:=$acl" --no-recursion deleted |
      tar -xp --acls`,
  );
  const acls = () => device.sh("tar -c --acls -C device/etc deleted | tar -tvv --acls | grep ' a: '");
  const before = await acls();
  assertMatch(before, /user:[^:]+:r-x.*default:user:[^:]+:r-x/s);
  await device.upgrade();
  await device.settle(badPackages);
  assertEquals(await acls(), before);
});

test("the guard shows the checksum of a secret to no other user", async (device, space) => {
  space.write({ "device/etc/password": "1234" });
  const [checksum] = (await device.sh("cksum device/etc/password")).split(" ");
  // The guard deletes its temporary files when it exits, so each of its syncs looks at them.
  space.remove("bin/sync");
  space.write({
    "bin/sync": `#!/bin/sh\ngrep -rlwZ ${checksum} "$TMPDIR" | xargs -0 -r stat -c %a >>"$WORKSPACE/modes"\n`,
  });
  await device.sh("chmod +x bin/sync");
  await device.upgrade();
  await device.settle(badPackages);
  assertEquals(new Set(space.read("modes").trim().split("\n")), new Set(["600"]));
});

test("a rollback leaves alone what others edit before and after dpkg", async (device, space) => {
  await device.keep();
  await space.dpkg("--install", await space.packPlain("dependency", {}));
  await device.keep();
  space.write({ "device/etc/during-download": "kept" });
  await device.upgrade();
  space.write({ "device/etc/site.conf": "edited" });
  await device.settle(badPackages);
  assertEquals([device.layers, space.read("device/etc/during-download")], ["old/edited", "kept"]);
});

test("links to a package's files in /opt go back with it, but links to data do not", async (device, space) => {
  const link = (age: string) =>
    device.sh(`cd device/opt; ln -sfn vendor/${age} app; cd vendor; ln -sfn ${age}/program run
      touch ${age}.log; ln -sfn ${age}.log log`);
  await link("old");
  await device.keep();
  await space.dpkg("--install", "new.deb");
  await link("new");
  await device.guard("finish");
  await device.settle(badPackages);
  const targets = ["app", "vendor/run", "vendor/log"].map((path) =>
    Deno.readLinkSync(`${space.folder}/device/opt/${path}`)
  );
  assertEquals(targets, ["vendor/old", "old/program", "new.log"]);
});

test("a rollback of both layers gives no withdrawn access back, and nor does a later try", async (device, space) => {
  const keys = "etc/ssh/authorized_keys/root";
  const support = `${CONFIG}/support.json`;
  space.write({ [support]: "{}", [`settings/files/${keys}`]: "ssh-ed25519 AAAA", "settings/grants": "--allow-exec" });
  await space.install();
  space.write({ [`settings/files/${keys}`]: "# nobody", "settings/grants": "--no-exec" });
  await device.upgrade(["new.deb", await device.publishSettings()]);
  await device.settle(badPackages);
  assertEquals([device.layers, space.read(`device/${keys}`)], ["old/own", "# nobody"]);
  await space.retryInTask();
  assertEquals([device.layers, JSON.parse(space.read(support)).exec ?? false], ["old/new", false]);
});

test("a rollback needs no space, not even for its record", async (device) => {
  const before = await device.fingerprint();
  await device.upgrade();
  await device.sh("ln -s /bin/false bin/cp");
  await device.settle(badPackages);
  assertEquals([await device.fingerprint(), device.record.is_suspect], [before, "yes"]);
});

test("a rollback completes although the upgrade has brought the system's awk", async (device, space) => {
  const before = await device.fingerprint();
  await device.upgrade();
  space.write({ "bin/awk": '#!/bin/sh\n[ -e "$DPKG_ROOT/usr/bin/new" ] && exec /usr/bin/awk "$@"\n' });
  await device.sh("chmod +x bin/awk");
  await device.settle(badPackages);
  assertEquals(await device.fingerprint(), before);
});

for (const next of ["boot", "task"]) {
  test(
    `after root's repair of a failed dpkg, the next ${next} goes back, but spares root's edits`,
    async (device, space) => {
      const before = await device.fingerprint();
      space.write({ "device/fails": "" });
      await device.upgrade();
      await device.startService();
      space.remove("device/fails");
      await space.dpkg("--configure", "network");
      space.write({ "device/etc/site.conf": "edited", "device/boot/initrd.img-new": "" });
      if (next === "task") await device.upgrade([await space.packPlain("later", {})]);
      assertEquals(await device.settle(badPackages), ["new/edited", "old/edited"]);
      space.write({ "device/etc/site.conf": "own" });
      assertEquals(await device.fingerprint(), before);
    },
  );
}

test("if the new system cannot mount /var, the old one completes the rollback", async (device, space) => {
  space.write({ "device/etc/fstab": "/dev/mapper/var /var ext4 defaults 0 2\n" });
  const before = await device.fingerprint();
  await device.upgrade();
  await device.sh("mv device/var var; mkdir device/var");
  assertEquals(await device.boot({ ...OFFLINE, isEmergency: true, bootMount: "broken" }), "reboots");
  await device.sh("rmdir device/var; mv var device/var");
  assertEquals(await device.settle(badPackages), ["old/own", "old/own"]);
  assertEquals([await device.fingerprint(), device.record.is_suspect], [before, "yes"]);
});

test("the new system stays if its kernel would, because /boot cannot be mounted", async (device, space) => {
  space.write({ "device/etc/fstab": "/dev/sda1 /boot ext2 defaults 0 2\n" });
  await device.upgrade();
  assertEquals(await device.settle(() => ({ bootMount: "broken" })), ["new/own"]);
  assertEquals([device.record.verdict, device.record.obstacle, device.leftovers], ["accepted", "GuardFailed", []]);
});

test("the guard never goes back across a release that root has installed meanwhile", async (device, space) => {
  await device.upgrade();
  space.remove("device/usr/lib/os-release");
  space.write({ "device/usr/lib/os-release": "VERSION_CODENAME=trixie\n" });
  assertEquals([await device.settle(badPackages), device.record.obstacle], [["new/own"], "ReleaseChange"]);
});

test("a device that cannot have a trial says why, and keeps nothing", async (device, space) => {
  space.remove("device/boot/grub/grub.cfg");
  const assertObstacle = async (expected: RegExp) => {
    await device.keep();
    assertMatch(`${device.record.obstacle}: ${device.record.cause}`, expected);
    assertEquals([device.record.verdict, device.leftovers], ["accepted", []]);
  };
  const obstacles = [
    ["boot/config.txt", "", /^RaspberryPi/],
    ["boot/efi/loader/entries/debian.conf", "", /^KernelOutsideBoot/],
    ["proc/self/mounts", "overlay / overlay rw 0 0", /^UsrNotSwappable: .* overlay/],
    ["proc/self/mounts", "/dev/sda2 /usr ext4 rw 0 0", /^UsrNotSwappable: .* in \/usr/],
    ["proc/self/mounts", "/dev/sda2 /usr/local ext4 rw 0 0", /^UsrNotSwappable: .* in \/usr/],
  ] as const;
  for (const [path, text, expected] of obstacles) {
    space.write({ [`device/${path}`]: text });
    for (const freeSpace of ["1000000 100000 50000", "65536 100000 50000"]) {
      space.powerOn({ freeSpace });
      await assertObstacle(expected);
    }
    space.remove(`device/${path}`);
  }
  for (const freeSpace of ["65536 100000 50000", "1000000 100000 10"]) {
    space.powerOn({ freeSpace });
    await assertObstacle(/^TooLittleSpace/);
  }
  space.powerOn({ freeSpace: "1000000 0 0" });
  await device.keep();
  assertEquals([device.record.verdict, device.record.obstacle], ["installed", ""]);
  await device.guard("drop");
  await space.dpkg("--unpack", await space.packPlain("linux-image-2", {}));
  await assertObstacle(/^GuardFailed: .* may not boot/);
  await space.installInTask();
  await assertObstacle(/^GuardFailed: the settings of an earlier task/);
});

test(
  "a rollback waits for a new updater's takeover, and keeps the hook that it has installed",
  async (device, space) => {
    const hook = "device/usr/share/containers/oci/hooks.d/harmony-fleet.json";
    await device.upgrade();
    space.write({ [hook]: "new" });
    await device.boot({ ...OFFLINE, takeoverEndS: 900 });
    assertEquals([space.uptimeS, device.layers, space.find(hook)], [900, "old/own", "new"]);
  },
);
