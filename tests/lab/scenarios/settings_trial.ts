/**
 * Sends bad settings to a canary that runs the real stack, and to a second device. The scenario types no command on
 * either device to bring it back. It uses their shells to look, to shorten a trial, and to time its power cuts.
 *
 * `HARMONY_LAB_PARTS=fstab,outage` runs only those parts.
 *
 * @module
 */
import { assertEquals, assertMatch, assertStringIncludes } from "@std/assert";
import { dirname } from "node:path";
import { waitUntil } from "../../../testing/wait_until.ts";
import { DEVICE_ID } from "../lab_fleet.ts";
import { runParts } from "../parts.ts";
import type { Scenario } from "../scenario.ts";
import { cutAfterSyncs } from "../trials/power.ts";
import { guardLogs, SETTINGS_GUARD, shortTrial } from "../trials/guard.ts";
import { BAD_FSTAB, type Files, guidePin } from "../trials/settings.ts";
import { FLEET_KEY, FLEET_SOURCE, type Shop, SHOP_TOOLS, withShop } from "../trials/shop.ts";

const SHORT_TRIAL = `etc/${SETTINGS_GUARD.dropIn}`;

/** Settings that run a command before the network is up. Their own trial is short, but not that of the good ones. */
function atBoot(command: string, trialSeconds: number): Files {
  return {
    "etc/systemd/system/fault.service":
      `[Unit]\nBefore=network.target\n[Service]\nType=oneshot\nExecStart=sh -ec '${command}'\n`,
    "etc/systemd/system/multi-user.target.wants/fault.service": "../fault.service",
    [SHORT_TRIAL]: shortTrial(trialSeconds),
  };
}

/** The first package is bad, and arrives in the same task as a new updater. */
async function wrongAddress(shop: Shop): Promise<void> {
  await shop.publish("bad", atBoot("ip address flush dev eth0; ip address add 198.51.100.9/24 dev eth0", 25));
  await shop.assertStops(/SettingsRejected: .* the agent did not become ready/);
  const { fleetctl } = shop.packages;
  const described = async () => /undone\s+\(rejected\).*/s.exec(await fleetctl("describe", "device", DEVICE_ID));
  assertMatch((await waitUntil("the verdict to show", described, 60_000, 1_000))[0], /canary.*new\s+build/s);
  assertStringIncludes(await fleetctl("status", "-o", "json").catch(String), "CanarySettingsUndone");
  await shop.assertStops(/SettingsRejected/);
}

async function firewall(shop: Shop): Promise<void> {
  const port = /:(\d+)\/?$/m.exec(await shop.second.sh(`cat ${FLEET_SOURCE}`))?.[1];
  await shop.publish("bad", atBoot(`iptables -A OUTPUT -p tcp --dport ${port} -j DROP`, 60));
  await shop.assertStops(/SettingsRejected: .* apt did not reach the fleet's repository/);
}

async function fstab(shop: Shop): Promise<void> {
  await shop.publish("bad", BAD_FSTAB);
  await shop.assertStops(/SettingsRejected: .* the boot ended in emergency mode/);
}

/** The settings name a vendor's source that the canary has already, but with the key under another path. */
async function clashingSource(shop: Shop): Promise<void> {
  const { device } = shop.lab;
  const ownSource = "/etc/apt/sources.list.d/vendor.sources";
  // The fleet's repository stands in for the vendor's, under another spelling of its URL.
  const url = `${/^URIs: (\S+?)\/?$/m.exec(await device.sh(`cat ${FLEET_SOURCE}`))?.[1]}/./`;
  await device.write(ownSource, `Types: deb\nURIs: ${url}\nSuites: /\nSigned-By: ${FLEET_KEY}\n`);
  await shop.publish("bad", {
    "etc/apt/keyrings/vendor.asc": await device.sh(`cat ${FLEET_KEY}`),
    "etc/apt/sources.list.d/vendor.list": `deb [signed-by=/etc/apt/keyrings/vendor.asc] ${url} /\n`,
    [SHORT_TRIAL]: shortTrial(60),
  });
  await shop.assertStops(/SettingsRejected: .* the next task could not start: Conflicting values .* Signed-By/);
  await device.sh(`apt-get update --error-on=any; rm ${ownSource}; sync -f /etc`);
}

async function outage(shop: Shop): Promise<void> {
  const { device, fleet: { server } } = shop.lab;
  await shop.publish("good");
  await device.sh(`mkdir -p /${dirname(SHORT_TRIAL)}`);
  await device.write(`/${SHORT_TRIAL}`, shortTrial(15));
  await shop.startTask();
  await SETTINGS_GUARD.until(device, "armed", "trial");
  await server.pause();
  try {
    await SETTINGS_GUARD.until(device, "offline");
    await device.sh(`rm /${SHORT_TRIAL}; sync -f /etc`);
  } finally {
    server.resume();
  }
  await shop.assertStopped(/SettingsUndecided/);
  await shop.assertReachesBoth("good");
}

async function mistypedDependency(shop: Shop): Promise<void> {
  await shop.publish("bad", {}, "mistyped");
  await shop.assertStops(/SettingsNotInstalled: .*Depends: mistyped/);
}

/** A patch and the pin that forbids it are published together. */
async function pinnedPackage(shop: Shop): Promise<void> {
  const { lab, packages, second } = shop;
  const publishPatches = (version: number) =>
    packages.type(`for name in lab-tool lab-wifi; do
      mkdir -pm 755 $name $name/DEBIAN
      printf '%s\\n' "Package: $name" 'Version: ${version}' 'Architecture: all' 'Maintainer: lab' 'Description: lab' >$name/DEBIAN/control
      dpkg-deb --root-owner-group --build $name /srv/harmony-fleet/apt
    done`);
  await publishPatches(1);
  await shop.publish("unpinned", {}, "lab-tool, lab-wifi");
  await shop.assertReachesBoth("unpinned");
  await publishPatches(2);
  await shop.publish("pinned", guidePin("lab-wifi", "2"), "lab-tool, lab-wifi");
  await shop.assertReachesBoth("pinned");
  for (const device of [lab.device, second]) {
    assertEquals(await device.sh("dpkg-query --show lab-tool lab-wifi"), "lab-tool\t2\nlab-wifi\t1");
  }
  // The summary counts the settings and lab-tool.
  assertMatch(await packages.fleetctl("describe", "device", DEVICE_ID), /Packages:? +2 upgraded/);
}

/** Cuts the canary's power in each state, the first time that the guard enters it from `unpacking` on. */
async function powerCuts(shop: Shop): Promise<void> {
  const uncut = new Set(await SETTINGS_GUARD.states());
  const { folder } = SETTINGS_GUARD;
  const printState = `[ "$*" != '-- ${folder}/' ] || sed -n 's/^state=//p' ${folder}/record`;
  const isDue = (state: string) => (state === "unpacking" || !uncut.has("unpacking")) && uncut.delete(state);
  await using _cuts = await cutAfterSyncs(shop.lab.device, printState, isDue);
  await shop.publish("bad", BAD_FSTAB);
  // The first cut hits dpkg before it has unpacked anything, and the second once it has configured the package. In the
  // third task, a cut hits the guard while it puts the undecided settings back.
  for (let task = 1; task <= 3; task++) await shop.assertStops(/Interrupted/);
  await shop.assertStops(/SettingsRejected/);
  await shop.publish("corrected");
  await shop.assertReachesBoth("corrected");
  assertEquals([...uncut], [], "states without a power cut");
}

const PARTS = {
  address: wrongAddress,
  firewall,
  fstab,
  source: clashingSource,
  outage,
  dependency: mistypedDependency,
  pin: pinnedPackage,
  "power-cuts": powerCuts,
};

export const SETTINGS_TRIAL: Scenario = {
  name: "settings-trial",
  title:
    "a canary undoes a wrong address, firewall, fstab and source, and survives an outage and a power cut in each state",
  options: { setupOptions: "--podman", startTimeoutSec: 90 },
  tools: SHOP_TOOLS,
  run: (lab, note) => withShop(lab, {}, (shop) => runParts(shop, PARTS, note, () => guardLogs(lab.device))),
};
