/** Builds the example of a settings package, and installs it with the real dpkg into a temporary folder. */
import { assert, assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { permissionsFile, readPermissions } from "../../../agent/support/permissions_file.ts";
import { schemaOf } from "../../../contracts/core/schema.ts";
import { findProgram } from "../../../testing/find_program.ts";
import { runProgram } from "../../../testing/run_program.ts";
import { CONFIG, DEBIAN_12, PIN, SOURCES, test, withWorkspace } from "./workspace.ts";

const HOST_FILE = "etc/systemd/journald.conf.d/50-fleet-settings.conf";
const WPA_PIN = "Package: src:wpa\nPin: version 2.10\nPin-Priority: -1\n";

test("the example as shipped brings its file and its package, and leaves grants and sources alone", async (space) => {
  space.write({ [`device/${HOST_FILE}`]: "by hand", [`${CONFIG}/allowed-devices`]: "/dev/snd\n" });
  assertEquals((await space.install()).match(/.*failed.*/), null);
  assertEquals(space.read(`device/${HOST_FILE}`), space.read(`settings/files/${HOST_FILE}`));
  assertMatch(space.read("device/var/lib/dpkg/status"), /^Pre-Depends: usbutils$/m);
  assertEquals([space.read(SOURCES), space.read(`${CONFIG}/allowed-devices`)], [DEBIAN_12, "/dev/snd\n"]);
  assertEquals([PIN, `${CONFIG}/support.json`, "device/etc/sysctl.d"].filter((path) => space.has(path)), []);
});

test("the example enables its timer, with a link that the build has made of a text file", async (space) => {
  await space.install();
  const units = `${space.folder}/device/etc/systemd/system`;
  const link = `${units}/timers.target.wants/delete-old-logs.timer`;
  assertEquals(await Deno.realPath(link), await Deno.realPath(`${units}/delete-old-logs.timer`));
});

test("files get the modes that their programs need, and the build warns of a mode that git would lose", async (space) => {
  const modes = {
    "etc/NetworkManager/system-connections/shop.nmconnection": [0o644, "600"],
    "etc/netplan/50-shop.yaml": [0o644, "600"],
    "etc/sudoers.d/support": [0o644, "440"],
    "home/admin/.ssh/authorized_keys": [0o600, "644"],
    "usr/local/bin/tool": [0o775, "755"],
    "etc/harmony-fleet/support.json": [0o600, "644"],
    "etc/plain.conf": [0o664, "644"],
    "etc/wireguard/wg0.conf": [0o600, "600"],
  } as const;
  for (const [path, [mode]] of Object.entries(modes)) {
    space.write({ [`settings/files/${path}`]: path.endsWith(".json") ? "{}" : "# text\n" });
    await Deno.chmod(`${space.folder}/settings/files/${path}`, mode);
  }
  const { err, out } = await space.build();
  assertMatch(err, /^[^\n]*warning: settings\/files\/etc\/wireguard\/wg0.conf has the mode 600, which git[^\n]*\n$/);
  await space.dpkg("--install", out.trim());
  for (const [path, [, mode]] of Object.entries(modes)) assertEquals(space.mode(`device/${path}`), mode, path);
});

test("the list of CAs is rebuilt when a certificate comes or goes, and the build warns of a useless one", async (space) => {
  const certificate = "settings/files/usr/local/share/ca-certificates/shop.crt";
  const rebuilds = () => space.takeCalls().filter((call) => call.endsWith("device update-ca-certificates")).length;
  space.write({ [certificate]: "-----BEGIN CERTIFICATE-----\n" });
  await space.install();
  assertMatch(space.read("device/var/lib/dpkg/status"), /^Pre-Depends: usbutils, ca-certificates$/m);
  assertEquals(rebuilds(), 1);
  space.remove(certificate);
  for (const expected of [1, 0]) {
    await space.install();
    assertEquals(rebuilds(), expected);
  }
  space.write({ [certificate.replace(".crt", ".pem")]: "-----BEGIN CERTIFICATE-----\n" });
  assertStringIncludes((await space.build()).err, "shop.pem: it must be a PEM certificate named *.crt");
});

test("the example's grants work when saved on Windows, and a later version withdraws them", async (space) => {
  const fromWindows = (text: string) => `\ufeff${text.trim().replaceAll("\n", "\r\n")}`;
  space.write({
    "settings/grants": fromWindows(space.read("settings/grants").replaceAll(/^# (--[^,\n]+)$/gm, "$1 # why")),
    "settings/control": fromWindows(space.read("settings/control")),
  });
  await space.install();
  const sysctl = "device/etc/sysctl.d/60-harmony-fleet.conf";
  assertStringIncludes(space.read(`${CONFIG}/allowed-devices`), "/dev/ttyUSB*\n");
  assertEquals(space.read(sysctl), "net.ipv4.ip_unprivileged_port_start = 80\n");
  assertEquals(JSON.parse(space.read(`${CONFIG}/support.json`)), { exec: true, ports: [22] });

  space.write({ "settings/grants": "--allow-device 'none' --lowest-port=1024\n--no-exec\n--allow-port none" });
  await space.install();
  assertEquals([space.has(`${CONFIG}/allowed-devices`), space.has(sysctl)], [false, false]);
  assertEquals(JSON.parse(space.read(`${CONFIG}/support.json`)), { exec: false, ports: [] });
});

test("binary files, an application's data and valid settings of apt and dpkg arrive unchanged", async (space) => {
  const files = {
    "etc/apt/keyrings/vendor.gpg": "\0\r\n",
    "etc/apt/apt.conf.d/50release": 'APT::Default-Release "bookworm";\n',
    "etc/apt/preferences.d/wpa": WPA_PIN,
    "etc/apt/preferences.d/wpa-2.10.pref": WPA_PIN,
    "etc/dpkg/dpkg.cfg.d/docs": "path-exclude=/usr/share/doc/*\n",
    "etc/dpkg/dpkg.cfg.d/README.md": "dpkg ignores this file\n",
    "srv/prices.csv": "tea,3\r\n",
  };
  for (const [path, text] of Object.entries(files)) space.write({ [`settings/files/${path}`]: text });
  await space.install();
  for (const [path, text] of Object.entries(files)) assertEquals(space.read(`device/${path}`), text);
});

test("the example's Replaces field works once its # is removed", async (space) => {
  space.write({ "settings/control": space.read("settings/control").replace(/#(?= *Replaces)/, "") });
  await space.install();
  assertMatch(space.read("device/var/lib/dpkg/status"), /^Replaces: vendor-archive-keyring$/m);
});

test("a grant that cannot be applied fails neither dpkg nor the change of sources", async (space) => {
  space.write({
    "settings/grants": "--allow-exec",
    "settings/debian-13-devices": "till-1",
    [`${CONFIG}/support.json`]: "{",
  });
  assertMatch(await space.install(), /apply_grants failed: .*support.json: it is not a JSON object/);
  assertStringIncludes(space.read(SOURCES), "trixie");
  assertMatch((await space.record())?.problem ?? "", /^apply_grants failed: cannot change .*support.json: it is not/);

  space.write({ "settings/files/etc/harmony-fleet/support.json": "{}" });
  await space.install();
  assertEquals((await space.record())?.problem, undefined);
});

test("a listed device gets Debian 13's suites in both formats, and keeps its URLs, keys and fleet source", async (space) => {
  const stanza = (suite: string) =>
    `URIs: http://mirror.example/bookworm\nSuites: ${suite} ${suite}-updates\nSigned-By: /keys/bookworm-key.gpg\n`;
  const kept = {
    [`${SOURCES}.d/harmony-fleet.sources`]: stanza("bookworm"),
    [`${SOURCES}.d/vendor.list`]: `# keep-suites\n${DEBIAN_12}`,
  };
  space.write({
    ...kept,
    [`${SOURCES}.d/debian.sources`]: stanza("bookworm"),
    [`${CONFIG}/agent.json`]: '{ "join": { "fleetId": "f" } }',
    "device/var/lib/harmony-fleet/agent/membership.json": '{"fleetId":"f","deviceId":"joined-1"}',
    "settings/debian-13-devices": "till-7\r\ndevice/joined-1\r\n",
  });
  await Deno.chmod(`${space.folder}/${SOURCES}`, 0o600);
  await space.install();
  assertEquals(space.read(SOURCES), DEBIAN_12.replace("bookworm", "trixie"));
  assertEquals(await runProgram("stat", ["-c", "%a", `${space.folder}/${SOURCES}`]), "600\n");
  assertEquals(space.read(`${SOURCES}.d/debian.sources`), stanza("trixie"));
  for (const [path, text] of Object.entries(kept)) assertEquals(space.read(path), text);
  assertMatch(space.read("device/var/lib/dpkg/status"), /^Pre-Depends: usbutils, passt .*, nftables$/m);
  assertMatch(space.read(PIN), /^Package: exim4\* /m);
});

test("a device keeps its sources if it is not listed, or does not run Debian 12", async (space) => {
  space.write({
    "settings/debian-13-devices": "till-10\n\n# till-1\n",
    "settings/control": space.read("settings/control").replace("usbutils", ""),
  });
  await space.install();
  space.write({ "settings/debian-13-devices": "till-1", "device/etc/os-release": "VERSION_CODENAME=bullseye\n" });
  await space.install();
  assertEquals([space.read(SOURCES), space.has(PIN)], [DEBIAN_12, false]);
});

test("a device that is taken off the list keeps Debian 13's suites, and keeps the pin until it has moved", async (space) => {
  const debian13 = DEBIAN_12.replace("bookworm", "trixie");
  space.write({ "settings/debian-13-devices": "till-1", "settings/files/etc/apt/sources.list": DEBIAN_12 });
  await space.install();
  space.write({ "settings/debian-13-devices": "" });
  await space.install();
  assertEquals([space.read(SOURCES), space.has(PIN)], [debian13, true]);
  space.write({ "device/etc/os-release": "VERSION_CODENAME=trixie\n" });
  await space.install();
  assertEquals([space.read(SOURCES), space.has(PIN)], [debian13, false]);
});

test("the pin against a mail server forbids Debian 13's gpg-wks-server, but not a patch for Debian 12's", async (space) => {
  space.write({ "settings/debian-13-devices": "till-1", "apt.conf": `Dir "${space.folder}/device/";\n` });
  await space.install();
  for (const [suite, candidate] of [["bookworm", "2"], ["bookworm-security", "2"], ["trixie", "(none)"]]) {
    const lists = `device/var/lib/apt/lists/mirror.example_dists_${suite}`;
    space.write({
      [SOURCES]: `deb [arch=all] http://mirror.example ${suite} main\n`,
      [`${lists}_Release`]: `Codename: ${suite}\n`,
      [`${lists}_main_binary-all_Packages`]: "Package: gpg-wks-server\nVersion: 2\nArchitecture: all\n",
    });
    const env = { APT_CONFIG: `${space.folder}/apt.conf`, LC_ALL: "C" };
    const args = ["policy", "gpg-wks-server", "-o", "Dir::Cache::pkgcache=", "-o", "Dir::Cache::srcpkgcache="];
    assertStringIncludes(await runProgram("apt-cache", args, { env }), `Candidate: ${candidate}\n`, suite);
  }
});

test("a device that has exim4 gets no pin against it", async (space) => {
  const exim = "Package: exim4-base\nStatus: install ok installed\nVersion: 4\nArchitecture: all\n";
  space.write({ "settings/debian-13-devices": "till-1", "device/var/lib/dpkg/status": exim });
  await space.install();
  assertStringIncludes(space.read(SOURCES), "trixie");
  assert(!space.has(PIN));
});

test("the build refuses a mistake in one line, and publishes nothing", async (space) => {
  const mistakes = [
    ["grants", "--lowest-port 2000", "settings/grants: --lowest-port: must be a number from 0 to 1024"],
    ["grants", "--allow-device modem", "settings/grants: --allow-device: must be a class"],
    ["grants", "--uninstall", "settings/grants: --uninstall is not --allow-device"],
    ["grants", "--no-upgrade-trial\n--upgrade-trial", "--upgrade-trial cannot be combined with --no-upgrade-trial"],
    ["grants", "--no-exec\n--allow-exec", "settings/grants: --allow-exec cannot be combined with --no-exec"],
    ["debian-13-devices", "till-*", `"till-*" must be a device's name`],
    [
      "files/etc/apt/sources.list",
      `\ufeff${DEBIAN_12}`,
      "files/etc/apt/sources.list: it has CRLF line endings or a byte",
    ],
    ["files/etc/default/till", "PORT=80\r\n", "files/etc/default/till: it has CRLF"],
    ["files/opt/start till", "#!/bin/sh\r\n", "files/opt/start till: it has CRLF"],
    ["files/etc/apt/sources.list.d/a.list", "deb http://mirror.example bookworm", "etc/apt/sources.list.d/a.list"],
    ["files/etc/apt/sources.list.d/a.sources", "Types: deb\n", "etc/apt/sources.list.d/a.sources"],
    ["files/etc/apt/apt.conf.d/50retries", 'Acquire::Retries "3"\n', "etc/apt/apt.conf.d/50retries"],
    ["files/etc/apt/preferences.d/pin", "Pin: version *\n", "etc/apt/preferences.d/pin"],
    ["files/etc/apt/preferences.d/wpa", WPA_PIN.replace("version ", ""), 'version, release or origin, not "2.10"'],
    ["files/etc/apt/preferences.d/wpa", `${WPA_PIN}\n${WPA_PIN.replace("Pin: version", "Version:")}`, "without a line"],
    ["files/etc/apt/preferences.d/wpa-2.10", WPA_PIN, "preferences.d/wpa-2.10: apt would ignore it"],
    ["files/etc/apt/preferences.d/wpa+1.pref", WPA_PIN, "preferences.d/wpa+1.pref: apt would ignore it"],
    ["files/etc/dpkg/dpkg.cfg.d/docs", "# why\nno-dcos\n", "dpkg.cfg.d/docs: line 2: unknown option 'no-dcos'"],
    ["grants.txt", "", "cannot use settings/grants.txt"],
    ["control", "Depends: one two", "'Depends' field"],
  ] as const;
  for (const [name, text, message] of mistakes) {
    space.write({ [`settings/${name}`]: text });
    const { code, err } = await space.build();
    assertStringIncludes(err, message);
    assertEquals([code, err.trim().split("\n").length, space.has("apt")], [1, 1, false]);
    await Deno.remove(`${space.folder}/settings/${name}`);
  }
});

test("the build warns about a mistyped field and a name that sudo ignores", async (space) => {
  space.write({
    "settings/control": `${space.read("settings/control")}Depend: curl\nX-Team: tills\n`,
    "settings/files/etc/sudoers.d/tills.conf": "",
  });
  const { code, err } = await space.build();
  assertEquals([code, err.trim().split("\n")], [0, [
    "build-settings.sh: warning: sudo ignores settings/files/etc/sudoers.d/tills.conf, because its name has a . or a ~",
    "build-settings.sh: warning: settings/control has the field Depend, which apt does not know",
  ]]);
});

test("the build refuses a version that is not higher than every published one", async (space) => {
  space.write({ "settings/control": "Version: 7" });
  assertEquals((await space.build()).out, "apt/harmony-fleet-settings_7_all.deb\n");
  for (const version of [7, 6]) {
    space.write({ "settings/control": `Version: ${version}` });
    assertStringIncludes((await space.build()).err, "not higher than that of apt/harmony-fleet-settings_7_all.deb");
  }
  space.write({ "settings/control": "Version: 10" });
  assertEquals((await space.build()).code, 0);
});

test("the build joins all dependencies in Pre-Depends, however the team has written them", async (space) => {
  const fields = {
    "Pre-Depends: a (>= 1)\ndepends: b | c,\n d,\nReplaces: e": "a (>= 1), b | c, d",
    "Depends:\n\ta\nPre-Depends:": "a",
    "Depends:": "",
  };
  for (const [written, expected] of Object.entries(fields)) {
    space.write({ "settings/control": `Maintainer: t\n${written}\nDescription: t\n more` });
    const args = ["--show", "--showformat=${Pre-Depends};${Depends}", await space.publish()];
    assertEquals(await runProgram("dpkg-deb", args, { cwd: space.folder }), `${expected};`);
  }
});

test("the build refuses exactly those support.json that the agent cannot use", async (space) => {
  const ports = (count: number) => JSON.stringify({ ports: Array.from({ length: count }, (_, index) => index + 1) });
  const fields = Object.keys(schemaOf(permissionsFile).properties ?? {});
  const problems = {
    "{}": "",
    '{ "$schema": "s", "exec": false, "ports": [1, 65535] }': "",
    '{"ports":[]}': "",
    '{ "ports": [22, 22] }': "",
    [ports(32)]: "",
    [ports(33)]: "ports must be a list of at most 32 numbers from 1 to 65535",
    '{ "ports": [0] }': "ports must be",
    '{ "ports": [65536] }': "ports must be",
    '{ "ports": ["22"] }': "ports must be",
    '{ "ports": 22 }': "ports must be",
    '{ "ports": [22.5] }': "ports must be",
    '{ "exec": "true" }': "exec must be true or false",
    '{ "exec": true, "exec": false }': "exec appears twice",
    '{ "port": [22] }': `it has the field port, but may have only ${fields.join(" and ")}`,
    '{ "exec": true, }': "it is not a JSON object",
    "// why\n{}": "it is not a JSON object",
    "": "it is not a JSON object",
  };
  for (const [text, problem] of Object.entries(problems)) {
    space.write({ "settings/files/etc/harmony-fleet/support.json": text });
    const isUsable = (await readPermissions(`${space.folder}/settings/files`)).problem === undefined;
    const { code, err } = await space.build();
    assertEquals([code === 0, isUsable], [problem === "", problem === ""], text);
    if (isUsable) space.remove("apt");
    else assertStringIncludes(err, `cannot use settings/files/etc/harmony-fleet/support.json: ${problem}`);
  }
});

const lacksVisudo = findProgram("visudo") === null || findProgram("dpkg") === null;

Deno.test(
  `the build refuses sudoers that sudo cannot read${lacksVisudo ? " (skipped: needs visudo and dpkg)" : ""}`,
  { ignore: lacksVisudo },
  () =>
    withWorkspace(async (space) => {
      space.write({
        "settings/files/etc/sudoers": "Cmnd_Alias LOGS = /usr/bin/journalctl\n@include /etc/only-on-devices\n",
        "settings/files/etc/sudoers.d/support": "# Support\nsupport ALL = NOPASSWD: LOGS\n",
      });
      await space.publish();
      space.write({ "settings/files/etc/sudoers.d/support": "# Support\nsupport ALL NOPASSWD: LOGS\n" });
      const { code, err } = await space.build();
      assertMatch(err, /^build-settings.sh: cannot use settings\/files\/etc\/sudoers.d\/support: line 2\b.*error\n$/);
      assertEquals(code, 1);
    }),
);

test("the build leaves out editors' backups, and warns where the name could be meant", async (space) => {
  const backups = ["site.conf~", "#site.conf#", ".site.conf.swp", "site.conf.save", "site.conf.bak"];
  for (const name of backups) space.write({ [`settings/files/etc/site/${name}`]: "old\r\n" });
  space.write({
    "settings/files/etc/site/site.conf": "",
    "settings/files/etc/site/.hidden": "",
    "settings/#grants#": "",
  });
  Deno.symlinkSync("admin@laptop.1", `${space.folder}/settings/files/etc/site/.#site.conf`);
  const { err, out } = await space.build();
  assertEquals(
    err.match(/\S+(?= is left out)/g)?.sort(),
    ["bak", "save"].map((end) => `settings/files/etc/site/site.conf.${end}`),
  );
  await space.dpkg("--install", out.trim());
  const installed = Array.from(Deno.readDirSync(`${space.folder}/device/etc/site`), ({ name }) => name);
  assertEquals(installed.sort(), [".hidden", "site.conf"]);
});
