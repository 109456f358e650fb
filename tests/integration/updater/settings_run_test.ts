/** A task installs the settings before its patches, with the real apt and dpkg in a temporary folder. */
import { assertEquals, assertMatch } from "@std/assert";
import { upgradeUnit } from "../../../contracts/updater/ledger.ts";
import type { SystemUpgradeStatus } from "../../../contracts/updater/system_upgrade.ts";
import { AptDevice, SETTINGS } from "./apt_device.ts";
import { testWithApt } from "./temporary_apt.ts";

const PIN_PATH = "etc/apt/preferences.d/bad-wifi";
const PIN = { [PIN_PATH]: "Package: wifi\nPin: version 2\nPin-Priority: -1\n" };

function resultOf({ error, phase, reason }: SystemUpgradeStatus): string {
  return `${phase} ${reason}${error === undefined ? "" : `: ${error}`}`;
}

/** The packages that a task says it has upgraded, installed and removed. */
function changesOf({ summary }: SystemUpgradeStatus): (string | undefined)[] {
  return [summary?.upgraded, summary?.installed, summary?.removed].map((group) => group?.names.join(" "));
}

/** A device that has version 1 of `tool` and `wifi`, whose source offers version 2. */
async function deviceWithPatches(others = {}): Promise<AptDevice> {
  const device = await AptDevice.create({ tool: {}, wifi: {}, ...others });
  for (const name of ["tool", "wifi"]) await device.publish(name, "2");
  return device;
}

testWithApt(
  "a pin in new settings keeps a bad package out of the same task, even one that no task may install",
  async () => {
    await using device = await AptDevice.create({ tool: {}, wifi: {}, sudo: {} });
    await device.publish("tool", "2");
    await device.publish("wifi", "2", { fields: "Conflicts: sudo" });
    await device.publish("extra", "1");
    await device.publishSettings("7", { files: PIN, fields: "Pre-Depends: extra" });
    const status = await device.task();
    assertEquals([resultOf(status), device.reboots], ["succeeded Upgraded", 1]);
    assertEquals(await device.installed(), "extra=1 settings=7 sudo=1 tool=2 wifi=1");
    assertEquals(changesOf(status), ["tool", `extra ${SETTINGS}`, ""]);
    assertEquals(device.units, Array(2).fill(upgradeUnit(status.attemptId)));
  },
);

testWithApt(
  "the patches come from the sources that the task has refreshed, and the next task uses the new ones",
  async () => {
    await using device = await deviceWithPatches();
    await device.publish("tool", "13", { repository: "next" });
    await device.write({ "next/Release": "Suite: next\n" });
    const files = {
      "etc/apt/sources.list": `deb [trusted=yes] copy:${device.root}/next ./\n`,
      "etc/apt/apt.conf.d/release": 'APT::Default-Release "next";\n',
    };
    await device.publishSettings("7", { files });
    assertEquals(resultOf(await device.task()), "succeeded Upgraded");
    assertEquals(await device.installed(), "settings=7 tool=2 wifi=2");
    // The default release is one that the fleet's repository lacks.
    await device.publishSettings("8", { files });
    assertEquals(resultOf(await device.task()), "succeeded Upgraded");
    assertEquals(await device.installed(), "settings=8 tool=13 wifi=2");
  },
);

testWithApt("settings that dpkg or the updater refuses stop no patch, and the task says why", async () => {
  const config = { "etc/firewall.conf": "" };
  await using device = await AptDevice.create({ tool: {}, firewall: { files: config }, "systemd-timesyncd": {} });
  await device.publish("chrony", "1", { fields: "Conflicts: systemd-timesyncd" });
  const refusing = { "DEBIAN/preinst": `#!/bin/sh\necho '${SETTINGS}: no room for a copy' >&2\nexit 1\n` };
  const cases = [
    [{ files: config }, /trying to overwrite '\/etc\/firewall.conf', which is also in package firewall/],
    [{}, undefined],
    [{ files: refusing }, /installed: no room for a copy$/],
    [{ fields: "Depends: chrony" }, /installed: they would remove systemd-timesyncd,/],
    [{ fields: "Pre-Depends: typo" }, / : Depends: typo but it is not installable$/],
  ] as const;
  for (const [index, [content, error]] of cases.entries()) {
    const version = `${index + 2}`;
    await device.publish("tool", version);
    await device.publishSettings(version, content);
    const status = await device.task();
    const settings = index === 0 ? "" : "settings=3 ";
    assertEquals(await device.installed(), `firewall=1 ${settings}systemd-timesyncd=1 tool=${version}`);
    assertEquals(device.reboots, index + 1);
    if (error === undefined) continue;
    assertMatch(resultOf(status), new RegExp(`^failed SettingsNotInstalled: settings ${version} were not installed: `));
    assertMatch(resultOf(status), error);
    assertEquals(changesOf(status), ["tool", "", ""]);
  }
});

testWithApt(
  "if the patches cannot start, the device reboots into the trial, and the task keeps their reason",
  async () => {
    await using device = await deviceWithPatches();
    device.trialVerdict = "rejected";
    await device.publishSettings("7", { files: { "etc/apt/apt.conf.d/hook": 'DPkg::Pre-Invoke { "false"; };\n' } });
    const status = await device.task();
    assertMatch(resultOf(status), /^failed UpgradeFailed: E: Problem executing scripts DPkg::Pre-Invoke/);
    assertEquals([device.reboots, changesOf(status)], [1, ["", SETTINGS, ""]]);
  },
);

testWithApt(
  "a failed download keeps back the patches that the settings may pin, and counts no planned package",
  async () => {
    await using device = await deviceWithPatches();
    await device.publishSettings("7", { files: PIN });
    await Deno.remove(`${device.root}/fleet/${SETTINGS}_7_all.deb`);
    const stopped = await device.task();
    assertEquals([stopped.reason, await device.installed()], ["DownloadFailed", "tool=1 wifi=1"]);
    assertEquals([...changesOf(stopped), stopped.summary?.downloadedBytes], Array(4).fill(undefined));

    await device.publishSettings("8", { files: PIN });
    await Deno.remove(`${device.root}/debian/tool_2_all.deb`);
    const unpatched = await device.task();
    assertEquals([unpatched.reason, device.reboots, changesOf(unpatched)], ["DownloadFailed", 1, ["", SETTINGS, ""]]);
  },
);

testWithApt("settings that dpkg cannot configure still get their trial", async () => {
  await using device = await AptDevice.create({ tool: {} });
  const postinst = `#!/bin/sh\necho verdict=installed >${device.root}/guard/record\nexit 1\n`;
  await device.publishSettings("7", { files: { "DEBIAN/postinst": postinst } });
  assertMatch(resultOf(await device.task()), /^failed UpgradeFailed: /);
  assertEquals(device.reboots, 1);
});

testWithApt(
  "a patch that stays unfinished keeps the device from rebooting, and a pin still arrives afterwards",
  async () => {
    await using device = await AptDevice.create({ tool: {}, wifi: {} });
    await device.publish("tool", "2", { files: { "DEBIAN/postinst": "#!/bin/sh\nexit 1\n" } });
    await device.publishSettings("7");
    assertMatch(resultOf(await device.task()), /^failed UpgradeFailed: /);
    assertEquals(device.reboots, 0);
    await device.publish("tool", "3");
    await device.publish("wifi", "2");
    await device.publishSettings("8", { files: PIN });
    assertEquals(resultOf(await device.task()), "succeeded Upgraded");
    assertEquals(await device.installed(), "settings=8 tool=3 wifi=1");
  },
);

testWithApt("undecided settings return before the patches are planned, unless root holds them", async () => {
  await using device = await AptDevice.create({ tool: {}, wifi: {} });
  const { root } = device;
  const retry = `mv ${root}/guard/pin ${root}/${PIN_PATH}; sed -i s/undecided/installed/ ${root}/guard/record`;
  await device.publishSettings("7", { files: { ...PIN, "guard/guard.sh": retry } });
  device.trialVerdict = "undecided";
  assertMatch(resultOf(await device.task()), /^failed SettingsUndecided: /);
  await Deno.rename(`${root}/${PIN_PATH}`, `${root}/guard/pin`);
  const undone = async () => (await device.updater.readVerdicts()).undoneSettings;

  await device.run("apt-mark", "hold", SETTINGS);
  assertEquals([(await undone())?.held, device.updater.status?.reason], [true, "SettingsUndecided"]);
  const held = await device.task();
  assertEquals([resultOf(held), held.summary?.heldSettings], ["succeeded NothingToDo", {
    version: "7",
    offered: true,
  }]);
  assertEquals([(await undone())?.verdict, (await undone())?.superseded], ["undecided", undefined]);

  await device.run("apt-mark", "unhold", SETTINGS);
  assertEquals([(await undone())?.held, device.updater.status?.reason], [undefined, "NothingToDo"]);
  for (const name of ["tool", "wifi"]) await device.publish(name, "2");
  device.trialVerdict = "accepted";
  const retried = await device.task();
  assertEquals([resultOf(retried), retried.summary?.heldSettings], ["succeeded Upgraded", undefined]);
  assertEquals(await device.installed(), "settings=7 tool=2 wifi=1");
});

testWithApt(
  "a held device is patched, and tells when the repository stops offering the version that it rejected",
  async () => {
    await using device = await AptDevice.create({ tool: {} });
    device.trialVerdict = "rejected";
    await device.publishSettings("7");
    assertMatch(resultOf(await device.task()), /^failed SettingsRejected: /);
    await device.run("apt-mark", "hold", SETTINGS);
    await device.publish("tool", "2");
    await device.publishSettings("8");
    const status = await device.task();
    assertEquals([resultOf(status), status.summary?.heldSettings], ["succeeded Upgraded", {
      version: "7",
      offered: false,
    }]);
    assertEquals([await device.installed(), status.summary?.kept?.count], ["settings=7 tool=2", 0]);
    assertEquals((await device.updater.readVerdicts()).undoneSettings?.superseded, true);
  },
);

testWithApt(
  "a task repairs the unmet dependency that an interrupted upgrade has left, and installs new settings",
  async () => {
    await using device = await AptDevice.create({ tool: {}, library: {} });
    await device.publish("tool", "2", { fields: "Depends: library (>= 2)" });
    await device.publish("library", "2");
    await device.run(
      "dpkg",
      `--root=${device.root}`,
      "--force-not-root",
      "--log=/dev/null",
      "--unpack",
      `${device.root}/debian/tool_2_all.deb`,
    );
    await device.publishSettings("7");
    assertEquals(resultOf(await device.task()), "succeeded Upgraded");
    assertEquals(await device.installed(), "settings=7 library=2 tool=2");
  },
);

testWithApt("settings from a device's own mirror get their own run too", async () => {
  await using device = await deviceWithPatches({ [SETTINGS]: { files: { [`usr/lib/${SETTINGS}/empty`]: "" } } });
  await Deno.remove(`${device.root}/etc/apt/sources.list.d/harmony-fleet.sources`);
  await device.publishSettings("7", { files: PIN, repository: "debian" });
  assertEquals(resultOf(await device.task()), "succeeded Upgraded");
  assertEquals(await device.installed(), "settings=7 tool=2 wifi=1");
});
