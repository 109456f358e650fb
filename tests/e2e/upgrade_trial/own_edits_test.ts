/** What a rollback does with the files that root has edited during the trial. */
import { assert, assertEquals, assertMatch, assertNotEquals } from "@std/assert";
import { TRIAL_TEXT_MAX_CHARS } from "../../../contracts/devices/upgrade_trial.ts";
import { badPackages, OFFLINE, test, type TrialDevice, UPGRADE_GUARD } from "../../integration/apt/trial_device.ts";

/** The saved files, each as `PATH:TEXT`. */
async function savedEdits(device: TrialDevice): Promise<string[]> {
  const folder = `${UPGRADE_GUARD}/edits/${device.task}`;
  if (!device.space.has(folder)) return [];
  return (await device.sh(`cd ${folder}; grep -r . -- *`)).trim().split("\n").sort();
}

/** Installs a package by hand, whose script takes over `/etc/resolv.conf` and appends to `/etc/hosts`. */
async function installResolver({ space }: TrialDevice): Promise<void> {
  space.write({
    "resolver/DEBIAN/postinst":
      '#!/bin/sh -e\ncd "$DPKG_ROOT/etc"; ln -sf ../run/stub resolv.conf; echo " stub" >>hosts\n',
  });
  Deno.chmodSync(`${space.folder}/resolver/DEBIAN/postinst`, 0o755);
  const { code, err } = await space.dpkg("--install", await space.packPlain("resolver", { "etc/resolver.conf": "" }));
  assertEquals(code, 0, err);
}

test(
  "a rollback takes back a package that root has installed, but not root's edits around it",
  async (device, space) => {
    space.write({ "device/etc/resolv.conf": "own" });
    await device.upgrade();
    const edits = ["etc/site.conf", "etc/wifi/shop", "boot/grub/custom.cfg"];
    for (const path of edits) space.write({ [`device/${path}`]: "edited" });
    await installResolver(device);
    space.write({ "device/etc/afterwards": "edited" });
    await device.settle(badPackages);
    assertEquals([...edits, "etc/afterwards"].filter((path) => space.find(`device/${path}`) !== "edited"), []);
    assertEquals([space.find("device/etc/resolv.conf"), space.has("device/etc/resolver.conf")], ["own", false]);
    assertEquals([await savedEdits(device), device.leftovers], [[], []]);
  },
);

test("root's edits stay if root has only put a package on hold", async (device, space) => {
  await device.upgrade();
  space.write({ "device/etc/site.conf": "edited" });
  await device.sh("echo network hold | dpkg --root=device --force-not-root --log=/dev/null --set-selections");
  await device.settle(badPackages);
  assertEquals(device.layers, "old/edited");
});

test("a file that both dpkg and root have changed goes back, and is saved and named", async (device, space) => {
  space.write({ "device/etc/hosts": "own" });
  const before = await device.fingerprint();
  await device.upgrade();
  space.write({ "device/etc/hosts": "printer" });
  await installResolver(device);
  for (const path of ["etc/network.cfg", "etc/new.d/file"]) space.write({ [`device/${path}`]: "edited" });
  await device.boot({ ...OFFLINE, agentStatus: `[network] ${"long ".repeat(50)}` });
  await device.settle(badPackages);
  assertEquals(await device.fingerprint(), before);
  assertEquals(await savedEdits(device), ["etc/hosts:printer stub", "etc/network.cfg:edited", "etc/new.d/file:edited"]);
  const { cause = "" } = device.record;
  assertMatch(
    cause,
    /^the agent .*; edits were saved in \/etc\/harmony-fleet-upgrade\/edits: \/etc\/hosts and 2 more$/,
  );
  assert(cause.length <= TRIAL_TEXT_MAX_CHARS, cause);
});

test("an edit during a download is saved if the upgrade then changes that file", async (device, space) => {
  await device.keep();
  space.write({ "device/etc/hosts": "printer" });
  await device.keep();
  await installResolver(device);
  await device.upgrade();
  await device.settle(badPackages);
  assertEquals([space.has("device/etc/hosts"), await savedEdits(device)], [false, ["etc/hosts:printer stub"]]);
});

test("an edited file is saved on a full disk", async (device, space) => {
  await device.upgrade();
  space.write({ "device/etc/network.cfg": "edited" });
  await device.sh("ln -s /bin/false bin/cp");
  await device.settle(badPackages);
  assertEquals([space.read("device/etc/network.cfg"), await savedEdits(device)], ["old\n", ["etc/network.cfg:edited"]]);
});

test("an edit on another file system that does not fit leaves no partial copy", async (device, space) => {
  await device.upgrade();
  space.write({
    "device/etc/network.cfg": "edited",
    "bin/ln": '#!/bin/sh\ncase $* in */edits/*) exit 1 ;; esac\nexec /bin/ln "$@"\n',
    "bin/cp": '#!/bin/sh\n/bin/cp "$@" && case $* in */edits/*) exit 1 ;; esac\n',
  });
  await device.sh("chmod 755 bin/ln bin/cp");
  await device.settle(badPackages);
  assertEquals([space.read("device/etc/network.cfg"), await device.sh(`find ${UPGRADE_GUARD}/edits -type f`)], [
    "old\n",
    "",
  ]);
});

test("if dpkg has run without the hook, every later change goes back, and is saved", async (device, space) => {
  await device.upgrade();
  space.remove("device/root/.dpkg.cfg");
  space.write({ "device/etc/site.conf": "edited" });
  await space.dpkg("--install", await space.packPlain("tool", { "etc/tool.conf": "tool" }));
  await device.settle(badPackages);
  assertEquals([device.layers, await savedEdits(device)], ["old/own", ["etc/site.conf:edited", "etc/tool.conf:tool"]]);
});

for (const next of ["another run", "a task"]) {
  test(`an edit after an interrupted run of dpkg is saved, although ${next} has followed`, async (device, space) => {
    await device.upgrade();
    space.write({ "killer/DEBIAN/postinst": '#!/bin/sh\n[ -e "$DPKG_ROOT/etc/wifi" ] || kill -KILL $PPID\n' });
    Deno.chmodSync(`${space.folder}/killer/DEBIAN/postinst`, 0o755);
    assertNotEquals((await space.dpkg("--install", await space.packPlain("killer", {}))).code, 0);
    space.write({ "device/etc/wifi": "edited" });
    if (next === "a task") await device.upgrade([]);
    else assertEquals((await space.dpkg("--configure", "--pending")).code, 0);
    await device.settle(badPackages);
    assertEquals([device.layers, await savedEdits(device)], ["old/own", ["etc/wifi:edited"]]);
  });
}

test("an edit stays if it was made during a download that has failed", async (device, space) => {
  await device.upgrade();
  await device.keep();
  space.write({ "device/etc/site.conf": "edited" });
  await device.guard("finish");
  await device.settle(badPackages);
  assertEquals(device.layers, "old/edited");
});

test("root's edits stay after the power has failed between dpkg's end and the task's", async (device, space) => {
  await device.keep();
  await space.dpkg("--install", "new.deb");
  assertEquals(await device.boot({ ...OFFLINE, powerOffS: 1 }), "loses power");
  space.write({ "device/etc/site.conf": "edited" });
  await device.settle(badPackages);
  assertEquals([device.layers, await savedEdits(device)], ["old/edited", []]);
});

test("undone settings do not count as root's edits", async (device) => {
  await device.upgrade([await device.publishSettings(), "new.deb"]);
  await device.settle(badPackages);
  assertEquals([device.layers, await savedEdits(device)], ["old/own", []]);
});
