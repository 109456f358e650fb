/** What becomes of a device's own files when the settings overwrite them, and when they leave the settings again. */
import { assert, assertEquals } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { DEBIAN_12, GUARD, SERVICE_LINK, SOURCES, test, type Workspace } from "../../integration/apt/workspace.ts";

/** Installs a package without maintainer scripts, like the settings of 0.3.0 or a package of Debian's. */
async function installPlain(space: Workspace, name: string, files: Record<string, string>): Promise<void> {
  const replaces = name === "firewall" ? "" : "Replaces: firewall\n";
  const { code, err } = await space.dpkg("--install", await space.packPlain(name, files, replaces));
  assertEquals(code, 0, err);
}

function ship(space: Workspace, text: string, ...paths: readonly string[]): void {
  for (const path of paths) space.write({ [`settings/files/${path}`]: text });
}

function onDevice(space: Workspace, paths: readonly string[]): (string | null)[] {
  return paths.map((path) => space.find(`device/${path}`));
}

test("a file that leaves the settings gives way to the original, and only an added file is deleted", async (space) => {
  const paths = ["etc/hosts", "etc/localtime", "home/admin/.ssh/authorized_keys", "etc/added one.conf"];
  space.write({ "device/etc/hosts": "own", "device/etc/zone": "zone", [`device/${paths[2]}`]: "key" });
  await Deno.symlink("zone", `${space.folder}/device/etc/localtime`);
  await runProgram("chmod", ["-R", "go=", `${space.folder}/device/home/admin/.ssh`]);
  for (const text of ["first", "second"]) {
    ship(space, text, ...paths);
    await space.install();
    assertEquals(onDevice(space, paths), paths.map(() => text));
  }
  assert(!space.has(SERVICE_LINK), "an install by hand has no trial");

  space.remove("settings/files");
  await space.install();
  assertEquals(onDevice(space, paths), ["own", "zone", "key", null]);
  assertEquals(await Deno.readLink(`${space.folder}/device/etc/localtime`), "zone");
  assertEquals([space.mode("device/home/admin/.ssh"), space.mode(`device/${paths[2]}`)], ["700", "600"]);
  assertEquals([...Deno.readDirSync(`${space.folder}/${GUARD}/originals/files`)], []);

  // The file is the device's again, so a later edit is the next original.
  space.write({ "device/etc/hosts": "edited" });
  ship(space, "third", "etc/hosts");
  await space.install();
  await space.dpkg("--remove", "harmony-fleet-settings");
  assertEquals([space.read("device/etc/hosts"), space.has(GUARD)], ["edited", false]);
});

test("of the files of a package that saved no originals, those stay that the system needs", async (space) => {
  await Deno.mkdir(`${space.folder}/device/usr/lib`, { recursive: true });
  await Deno.symlink("usr/lib", `${space.folder}/device/lib`);
  await installPlain(space, "firewall", {
    "etc/firewall.conf": "shipped",
    "usr/share/firewall/rules": "shipped",
    "lib/firewall": "shipped",
    "DEBIAN/conffiles": "/etc/firewall.conf\n",
  });
  const vital = ["hosts", "hostname", "fstab", "localtime", "resolv.conf", "ssh/sshd_config"];
  const needed = ["etc/firewall.conf", "usr/share/firewall/rules", ...vital.map((name) => `etc/${name}`)];
  const paths = [...needed, "etc/added.conf", "lib/added"];
  await installPlain(space, "harmony-fleet-settings", Object.fromEntries(paths.map((path) => [path, "of 0.3.0"])));
  // These two leave one version later than the others.
  ship(space, "later", "etc/hosts", "etc/added.conf");
  await space.install();
  space.remove("settings/files");
  await space.install();
  assertEquals(onDevice(space, paths), [
    ...needed.map((path) => path === "etc/hosts" ? "later" : "of 0.3.0"),
    null,
    null,
  ]);
  assertEquals(await Deno.readLink(`${space.folder}/device/lib`), "usr/lib");
});

const REMOVALS: Record<string, (space: Workspace) => Promise<unknown>> = {
  "leave the settings": (space) => space.install(),
  "are removed with the package": (space) => space.dpkg("--remove", "harmony-fleet-settings"),
  "leave in a version that is undone, and again in the next": async (space) => {
    await space.installInTask();
    await space.boot({ isEmergency: true });
    assertEquals(space.read("device/data/app/app.conf"), "shipped");
    await space.install();
  },
};
for (const [title, remove] of Object.entries(REMOVALS)) {
  test(`a device keeps its links to folders and its own empty folders when their files ${title}`, async (space) => {
    space.write({ "device/data/app/app.conf": "own" });
    for (const path of ["opt", "srv/drop", "data/app/spool"]) {
      Deno.mkdirSync(`${space.folder}/device/${path}`, { recursive: true, mode: 0o750 });
    }
    Deno.symlinkSync("../data/app", `${space.folder}/device/opt/app`);
    ship(space, "shipped", "opt/app/app.conf", "opt/app/spool/added", "srv/drop/added", "var/new/added");
    await space.install();
    space.remove("settings/files");
    await remove(space);
    assertEquals(Deno.readLinkSync(`${space.folder}/device/opt/app`), "../data/app");
    assertEquals(space.read("device/data/app/app.conf"), "own");
    assertEquals(["srv/drop", "data/app/spool"].map((path) => space.mode(`device/${path}`)), ["750", "750"]);
    assertEquals(
      ["srv/drop/added", "data/app/spool/added", "var/new/added"].filter((path) => space.has(`device/${path}`)),
      [],
    );
  });
}

test("an apt source that returns follows the move to Debian 13", async (space) => {
  ship(space, DEBIAN_12.replace("mirror", "other"), "etc/apt/sources.list");
  space.write({ "settings/debian-13-devices": "till-1" });
  await space.install();
  space.remove("settings/files");
  await space.install();
  assertEquals(space.read(SOURCES), DEBIAN_12.replace("bookworm", "trixie"));
});

test("an apt source that returns follows a move to Debian 13 that was made without the list", async (space) => {
  ship(space, DEBIAN_12.replace("bookworm", "trixie").replace("mirror", "other"), "etc/apt/sources.list");
  await space.install();
  space.write({ "device/etc/os-release": "VERSION_CODENAME=trixie\n" });
  space.remove("settings/files");
  await space.install();
  assertEquals(space.read(SOURCES), DEBIAN_12.replace("bookworm", "trixie"));
});

test("a version that dpkg refuses to unpack leaves the verdict on the version before", async (space) => {
  await installPlain(space, "firewall", { "etc/firewall.conf": "shipped" });
  await space.installInTask();
  await space.boot({ isEmergency: true });
  await space.boot();
  const rejected = await space.record();
  ship(space, "without Replaces", "etc/firewall.conf");
  assertEquals((await space.dpkgInTask("--install", await space.publish())).code, 1);
  await space.boot();
  assertEquals([await space.record(), rejected?.verdict], [rejected, "rejected"]);
  assertEquals(space.read("device/etc/firewall.conf"), "shipped");
});

test("a package without a guard ends the verdict on the version that it replaces", async (space) => {
  await space.installInTask();
  await installPlain(space, "harmony-fleet-settings", { "etc/motd": "of 0.3.0" });
  assertEquals([await space.boot({ isEmergency: true }), space.state], ["runs on", "accepted"]);
});

test("a package's configuration file that root has deleted does not return with the end of the settings' file", async (space) => {
  await installPlain(space, "firewall", { "etc/firewall.conf": "shipped", "DEBIAN/conffiles": "/etc/firewall.conf\n" });
  space.remove("device/etc/firewall.conf");
  space.write({ "settings/control": "Maintainer: t\nDescription: t\nReplaces: firewall" });
  ship(space, "of the team", "etc/firewall.conf");
  await space.install();
  space.remove("settings/files");
  await space.install();
  assert(!space.has("device/etc/firewall.conf"));
});

const MIRRORS = {
  "has the installed version": ["firewall=0", "shipped"],
  "has only a newer version": ["firewall", "shipped"],
  "lacks the package": ["other", "of the team"],
} as const;
for (const [title, [request, expected]] of Object.entries(MIRRORS)) {
  test(`a package that came after the settings' files keeps such files when the mirror ${title}`, async (space) => {
    const paths = ["etc/firewall.conf", "usr/share/firewall/rules", "etc/by-ucf.conf", "etc/added.conf"];
    space.write({ "settings/control": "Maintainer: t\nDescription: t\nReplaces: firewall" });
    ship(space, "of the team", ...paths);
    await space.install();
    await installPlain(space, "firewall", {
      "etc/firewall.conf": "shipped",
      "usr/share/firewall/rules": "shipped",
      "usr/share/doc/firewall/copyright": "",
      "DEBIAN/conffiles": "/etc/firewall.conf\n",
      "DEBIAN/md5sums": `${"0".repeat(32)}  usr/share/firewall/rules\n`,
    });
    // An upgrade of the package must not hide that it has never had its files.
    await space.dpkg("--install", "firewall.deb");
    space.write({
      "device/var/lib/ucf/registry": "firewall \t /etc/by-ucf.conf\n",
      "device/etc/by-ucf.conf.ucf-dist": "from ucf",
      "mirror/Packages": "",
    });
    Deno.renameSync(`${space.folder}/firewall.deb`, `${space.folder}/mirror/${request}.deb`);
    space.remove("settings/files");
    await space.install();
    assertEquals(onDevice(space, paths), [expected, expected, "from ucf", null]);
  });
}
