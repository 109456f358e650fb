/** Settings pass their trial only if the next task could start. The real apt and dpkg read the device's files. */
import { assertEquals, assertMatch } from "@std/assert";
import { REPOSITORY_ROOT } from "../../../build/bundle.ts";
import { writableCommand } from "../../../updater/system_upgrade/apt/apt_commands.ts";
import { type Boot, SOURCES, test, type Workspace } from "../../integration/apt/workspace.ts";

type Files = Readonly<Record<string, string>>;

const APT_CONF = "etc/apt/apt.conf.d/50site";
/** The only file of dpkg's configuration that a test can move into its folder. */
const DPKG_CONF = "root/.dpkg.cfg";
const PINS = "etc/apt/preferences.d/site";
const VENDOR = "etc/apt/sources.list.d/vendor.list";
const HOOKS = ["APT::Install::Pre-Invoke", "DPkg::Pre-Invoke", "DPkg::Pre-Install-Pkgs", "DPkg::Post-Invoke"];
/** Lets a check fail twice, and not at each of the default's steps. */
const ONE_PAUSE: Boot = { stepS: 600 };

/** Gives the device a vendor's source without lists, hooks of its own, and Debian's lists. Then installs the files. */
async function install(space: Workspace, files: Files): Promise<void> {
  const lists = "device/var/lib/apt/lists/mirror.example_debian_dists_bookworm";
  space.write({
    [`${SOURCES}.d/vendor.sources`]: "Types: deb\nURIs: http://vendor.example/\nSuites: /\nSigned-By: /keys/old.asc\n",
    [SOURCES]: "deb [arch=all] http://mirror.example/debian bookworm main\n",
    [`${lists}_Release`]: "Suite: oldstable\nCodename: bookworm\n",
    [`${lists}_main_binary-all_Packages`]: "Package: tool\nVersion: 1\nArchitecture: all\n",
    "device/etc/apt/apt.conf.d/10snapshot": HOOKS.map((key) => `${key}:: "echo snapshot >>$WORKSPACE/hooks";\n`).join(
      "",
    ),
    "device/boot/vmlinuz-1": "",
    "mirror/Packages": "Package: harmony-fleet-settings\nVersion: 1\nArchitecture: all\n",
  });
  for (const [path, text] of Object.entries(files)) space.write({ [`settings/files/${path}`]: text });
  await space.installInTask();
}

const OBSTACLES: Readonly<Record<string, readonly [Files, RegExp, Boot?]>> = {
  "a source that clashes with one of the device's": [
    { [VENDOR]: "deb [signed-by=/keys/new.asc] http://vendor.example/ /\n" },
    /^the next task could not start: Conflicting values set for option Signed-By/,
  ],
  "a mistyped protocol": [{ [VENDOR]: "deb htps://other.example/ /\n" }, /method driver \S+htps could not be found/],
  "a mistyped default release": [{ [APT_CONF]: 'APT::Default-Release "bookwrom";\n' }, /'bookwrom' is invalid/],
  "a default release that has moved on": [{ [APT_CONF]: 'APT::Default-Release "stable";\n' }, /'stable' is invalid/],
  "a mistyped option in dpkg's files": [{ [DPKG_CONF]: "no-dcos\n" }, /unknown option 'no-dcos'/],
  "a mistyped option for dpkg in apt's files": [{ [APT_CONF]: 'Dpkg::Options { "--no-dcos"; };\n' }, /--no-dcos/],
  "a failing hook in dpkg's files": [{ "etc/dpkg/dpkg.cfg.d/site": "pre-invoke=/missing\n" }, /pre-invoke hook/],
  "a failing hook after dpkg's step": [{ "etc/dpkg/dpkg.cfg.d/site": "post-invoke=/missing\n" }, /post-invoke hook/],
  "a failing hook before dpkg": [{ [APT_CONF]: 'DPkg::Pre-Invoke { "/missing"; };\n' }, /DPkg::Pre-Invoke hook/],
  "a failing hook before a refresh": [{ [APT_CONF]: 'APT::Update::Pre-Invoke:: "false";\n' }, /Update::Pre-Invoke/],
  "a failing hook before an install": [{ [APT_CONF]: 'APT::Install::Pre-Invoke:: "false";\n' }, /Install::Pre-Invoke/],
  "a missing hook for apt's plan": [{ [APT_CONF]: 'DPkg::Pre-Install-Pkgs:: "/missing";\n' }, /Pre-Install-Pkgs hook/],
  "a pin against themselves": [
    { [PINS]: "Package: *\nPin: origin apt.example\nPin-Priority: 50\n" },
    /^a pin would keep apt from installing later settings$/,
  ],
  "a read-only /boot": [{}, /: \/boot is read-only$/, { bootMount: "read-only" }],
  "a /boot that is not mounted": [
    { "etc/fstab": "LABEL=boot /boot ext4 noauto 0 2\n" },
    /: \/boot is not mounted$/,
    { bootMount: "unmounted" },
  ],
};
for (const [title, [files, cause, boot]] of Object.entries(OBSTACLES)) {
  test(`settings with ${title} are rejected`, async (space) => {
    await install(space, files);
    assertEquals([await space.boot({ ...ONE_PAUSE, ...boot }), await space.boot()], ["reboots", "runs on"]);
    const record = await space.record();
    assertEquals(record?.verdict, "rejected");
    assertMatch(record?.cause ?? "", cause);
  });
}

const HARMLESS: Readonly<Record<string, Files>> = {
  "a source that is down, and a pin against another package": {
    [VENDOR]: "deb http://down.example/ /\n",
    [PINS]: "Package: tool\nPin: version 1\nPin-Priority: -1\n",
  },
  "a working hook in dpkg's files": {
    "etc/dpkg/dpkg.cfg.d/site": `pre-invoke="[ $DPKG_HOOK_ACTION = unpack ]"\npost-invoke 'true'\n`,
  },
  "a default release that the device has, by another name": { [APT_CONF]: 'APT::Default-Release "oldstable";\n' },
  "a default release whose source is new": {
    [APT_CONF]: 'APT::Default-Release "trixie";\n',
    [VENDOR]: "deb http://mirror.example/debian trixie main\n",
  },
};
for (const [title, files] of Object.entries(HARMLESS)) {
  test(`settings with ${title} pass with one download in each round`, async (space) => {
    await install(space, files);
    assertEquals([await space.boot(), space.state], ["runs on", "accepted"]);
    assertEquals(space.takeCalls(), ["0 systemd-notify --ready", "0 apt-get", "300 apt-get"]);
  });
}

test("the trial runs the settings' own hooks in each round as apt does, and none of the device's", async (space) => {
  await install(space, {
    [APT_CONF]: `DPkg {
      Pre-Invoke { "echo before >>hooks"; };
      Pre-Install-Pkgs { "grep ^VERSION <&$APT_HOOK_INFO_FD >>$WORKSPACE/hooks"; };
      Tools::Options::grep { Version "3"; InfoFD "7"; };
      Post-Invoke { "echo after >>hooks; false"; };
    };\n`,
  });
  const packages = space.read("device/var/lib/dpkg/status");
  await space.boot();
  assertEquals([space.state, space.read("hooks")], ["accepted", "before\nVERSION 3\nafter\n".repeat(2)]);
  assertEquals(space.read("device/var/lib/dpkg/status"), packages);
});

test("later settings that stop dpkg before it has configured them are rejected, with dpkg's error", async (space) => {
  await install(space, {});
  await space.boot();
  space.write({ [`settings/files/${DPKG_CONF}`]: "no-dcos\n" });
  await space.dpkgInTask("--unpack", await space.publish());
  assertEquals((await space.record())?.verdict, "installed");
  assertEquals([await space.boot(), await space.boot(ONE_PAUSE), await space.boot()], [
    "reboots",
    "reboots",
    "runs on",
  ]);
  assertEquals((await space.dpkgInTask("--configure", "-a")).code, 0);
  const record = await space.record();
  assertEquals(record?.verdict, "rejected");
  assertMatch(record?.cause ?? "", /unknown option 'no-dcos'/);
});

test("a device that is not subscribed also undoes settings that stop apt", async (space) => {
  space.remove(`${SOURCES}.d/harmony-fleet.sources`);
  await install(space, { [VENDOR]: "deb [signed-by=/keys/new.asc] http://vendor.example/ /\n" });
  assertEquals([await space.boot(ONE_PAUSE), space.has(`device/${VENDOR}`)], ["reboots", false]);
});

Deno.test("the guard tests the same folders as the updater", () => {
  const guard = Deno.readTextFileSync(`${REPOSITORY_ROOT}/deploy/apt/guard/next_task.sh`);
  const folders = /^WRITABLE_FOLDERS='(.*)'$/m.exec(guard)?.[1]?.split(" ");
  assertEquals(writableCommand(folders ?? []), writableCommand());
});
