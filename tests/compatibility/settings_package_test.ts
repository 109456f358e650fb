/** Earlier settings packages and the previous updater, each together with today's. */
import { assertEquals } from "@std/assert";
import { REPOSITORY_ROOT } from "../../build/bundle.ts";
import { osFileSystem } from "../../lib/durable/os_file_system.ts";
import { silentLogger } from "../../lib/log.ts";
import { type EarlierRelease, importFrom } from "../../testing/builds/earlier_release.ts";
import { missingProgram } from "../../testing/find_program.ts";
import { badPackages, TrialDevice } from "../integration/apt/trial_device.ts";
import { GUARD, withWorkspace, type Workspace } from "../integration/apt/workspace.ts";
import { PREVIOUS_RELEASE, RELEASE_0_4_0, testWithRelease } from "./kept_releases.ts";

/** A package stays in its repository and on its devices, so by default the first with a trial takes part too. */
function test(
  title: string,
  fn: (space: Workspace, release: EarlierRelease) => Promise<void>,
  only = [RELEASE_0_4_0, PREVIOUS_RELEASE],
): void {
  const options = { only, skip: missingProgram("dpkg") };
  testWithRelease(title, (release) => withWorkspace((space) => fn(space, release)), options);
}

test("its settings and today's replace each other, and each guard can undo its own", async (space, release) => {
  space.write({ "device/etc/site.conf": "own" });
  const steps = [
    [release.source, "accepted", "1"],
    [REPOSITORY_ROOT, "rejected", "1"],
    [REPOSITORY_ROOT, "accepted", "3"],
    [release.source, "rejected", "3"],
  ] as const;
  for (const [index, [source, verdict, text]] of steps.entries()) {
    space.source = source;
    space.write({ "settings/files/etc/site.conf": `${index + 1}` });
    await space.installInTask();
    if (verdict === "rejected") await space.boot({ isEmergency: true });
    await space.boot();
    assertEquals([(await space.record())?.verdict, space.read("device/etc/site.conf")], [verdict, text]);
  }
  await space.dpkg("--purge", "harmony-fleet-settings");
  assertEquals(space.read("device/etc/site.conf"), "own");
});

test("a package that came with its settings gets its own file back from today's", async (space, release) => {
  const server = await space.packPlain("server", {
    "etc/server.conf": "shipped",
    "usr/share/doc/server/copyright": "",
    "DEBIAN/conffiles": "/etc/server.conf\n",
  });
  space.write({
    "settings/control": "Maintainer: t\nDescription: t\nDepends: server\nReplaces: server",
    "settings/files/etc/server.conf": "of the team",
    "mirror/Packages": "",
  });
  space.source = release.source;
  await space.dpkgInTask("--install", server, await space.publish());
  await space.boot();
  Deno.renameSync(`${space.folder}/${server}`, `${space.folder}/mirror/server=0.deb`);
  space.source = REPOSITORY_ROOT;
  space.remove("settings/files");
  await space.installInTask();
  assertEquals(space.read("device/etc/server.conf"), "shipped");
});

test(
  "its updater reads the verdicts of today's guard, and has an undecided version tried again",
  async (space, release) => {
    const { packageGuard } = await importFrom(release, "updater/system_upgrade/package_guard.ts");
    const command = async (words: readonly string[]) => ({
      succeeded: (await space.run(...words)).code === 0,
      lines: [],
    });
    const guard = packageGuard({ fs: osFileSystem, log: silentLogger, command, folder: `${space.folder}/${GUARD}` });
    const menu = "device/boot/grub/grub.cfg";
    space.fake("device/usr/sbin/update-grub");
    space.write({ [menu]: "", "settings/files/etc/default/grub.d/site.cfg": "new" });
    const steps = [
      [() => space.installInTask(), "installed", "new"],
      [() => space.boot({ isEmergency: true }), "pending", ""],
      [() => space.boot({ agentReadyS: 300 }), "undecided", ""],
      [() => guard.retry(crypto.randomUUID(), new AbortController().signal), "installed", "new"],
      [() => space.boot(), "accepted", "new"],
    ] as const;
    for (const [step, verdict, text] of steps) {
      await step();
      assertEquals([(await guard.read()).verdict, space.read(menu)], [verdict, text]);
    }
  },
  [PREVIOUS_RELEASE],
);

test("its settings are the upper layer of a trial of packages, whose guard outlasts them", async (space, release) => {
  space.source = release.source;
  const device = await TrialDevice.setUp(space);
  const settings = await device.publishSettings();
  await device.upgrade([settings, "new.deb"]);
  assertEquals([await device.settle(badPackages), space.state], [["new/new", "new/own", "old/own"], "undecided"]);
  await device.upgrade([settings, "new.deb"]);
  await space.dpkg("--purge", "harmony-fleet-settings");
  assertEquals(await device.settle(badPackages), ["new/own", "old/own"]);
});
