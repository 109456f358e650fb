/**
 * Sends bad patches to a canary that runs the real stack, and to a second device. The scenario types no command on
 * either device to bring it back. It uses their shells to look, to shorten a trial, to fill a disk, and to time its power cuts.
 *
 * Each part ends with both devices patched, so `HARMONY_LAB_PARTS=outage,pin` can choose any of them.
 *
 * - `network`: A package cuts the network. Three tasks of a weekly schedule undo it, reject it and hold it back.
 * - `pin`: A pin in the settings frees the patch that was rejected with that package.
 * - `outage`: NATS is away during the trial of good patches, first on the canary and then on the other device.
 * - `hold`: A local hold delays a rollback, and the fault is repaired meanwhile.
 * - `late-cut`: A package cuts the network once the agent is ready, on a canary that is not subscribed.
 * - `late-link`: The canary connects late after each boot. It passes its long trial, and a prompt boot restores the
 *   usual one.
 * - `dead-containers`: A package breaks the container runtime.
 * - `bad-settings`: Bad settings come with a good package.
 * - `good-settings`: Good settings come with a bad package.
 * - `updater`: A new updater is among the undone packages.
 * - `full-disk`: The disk fills up during a trial, and then has too little space for the next one.
 * - `power-cuts`: The power fails during dpkg, in each state of the guard, and after each step of one rollback.
 *
 * `network`, `outage`, `full-disk` and `power-cuts` also upgrade libc6 and systemd. The devices begin with the oldest
 * versions on Debian's mirror, and the first of these parts brings the newest. Later parts repack those archives under
 * a higher version.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { UPGRADE_ROOT_RESERVE_BYTES, UPGRADE_VAR_RESERVE_BYTES } from "../../../contracts/core/limits.ts";
import type { Device } from "../device.ts";
import { DEVICE_ID } from "../lab_fleet.ts";
import { runParts } from "../parts.ts";
import type { Scenario } from "../scenario.ts";
import { guardLogs, UPGRADE_GUARD } from "../trials/guard.ts";
import { heldRollback } from "../trials/held_rollback.ts";
import { deadContainers } from "../trials/dead_containers.ts";
import { lateCut } from "../trials/late_cut.ts";
import { lateLink } from "../trials/late_link.ts";
import { outage } from "../trials/outage.ts";
import { GOOD_PATCHES, NETWORK, PatchedShop, SETTINGS, TOOL, TOOL_FILES } from "../trials/patched_shop.ts";
import { cutAfterSyncs } from "../trials/power.ts";
import { BAD_FSTAB, guidePin } from "../trials/settings.ts";
import { SHOP_TOOLS, withShop } from "../trials/shop.ts";

const UNDECIDED = /PackagesUndecided: .*the agent did not become ready/;
const REJECTED = /PackagesRejected: /;
const DESCRIBE = ["describe", "device", DEVICE_ID];

const FILLER = "/var/filler";
/** Enough free space for a small upgrade, but not for a trial of libc6 and systemd. */
const TIGHT_BYTES = UPGRADE_ROOT_RESERVE_BYTES + UPGRADE_VAR_RESERVE_BYTES + 48 * 1_024 ** 2;

async function untilVerdictShows(fleet: PatchedShop, verdict: string): Promise<void> {
  const undone = new RegExp(`${NETWORK}=.*\\(${verdict}\\), because the agent did not become ready`);
  await fleet.untilShown(["status"], undone, /pin the bad package/);
  await fleet.untilShown(DESCRIBE, undone, /libc6=.* systemd=/, /It is a canary/, /pin the bad package/);
}

/** A package cuts the network in three weeks. The third week's task still installs another patch on the canary. */
async function cutNetwork(fleet: PatchedShop): Promise<void> {
  await fleet.addGoodPatches();
  await fleet.addNetwork("bad");
  await fleet.assertStops(UNDECIDED);
  await untilVerdictShows(fleet, "undecided");
  // Only the second task brings this version, so it is undone without being rejected.
  await fleet.addTool();
  await fleet.assertStops(REJECTED);
  await untilVerdictShows(fleet, "rejected");
  await fleet.assertStops(REJECTED, [TOOL]);
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([...GOOD_PATCHES, NETWORK]);
}

/** A pin of the bad package frees the patch that was rejected with it. */
async function pinnedPackage(fleet: PatchedShop): Promise<void> {
  await fleet.addTool();
  const version = await fleet.addNetwork("bad");
  await fleet.assertStops(UNDECIDED);
  await fleet.assertStops(REJECTED);
  await fleet.publishSettings("pinned", guidePin(NETWORK, version));
  await fleet.assertReachesBoth([SETTINGS, TOOL], "pinned");
  // The settings of later parts lack the pin.
  await fleet.shop.packages.sh(fleet.shop.packages.folder, `rm ${NETWORK}_${version}_all.deb`);
}

/** Only the settings are undone, and the patch stays. */
async function badSettings(fleet: PatchedShop): Promise<void> {
  await fleet.addTool();
  await fleet.publishSettings("bad", BAD_FSTAB);
  await fleet.startTask();
  await fleet.assertStopped(/SettingsRejected: .* the boot ended in emergency mode/, [SETTINGS, TOOL]);
  await fleet.publishSettings("corrected");
  await fleet.assertReachesBoth([SETTINGS, TOOL], "corrected");
  await fleet.resumeSchedule();
}

/** Both layers are undone, and the same settings come again with the package's fix. */
async function goodSettings(fleet: PatchedShop): Promise<void> {
  await fleet.addNetwork("bad");
  await fleet.publishSettings("good");
  await fleet.assertStops(UNDECIDED);
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([SETTINGS, NETWORK], "good");
}

/** A new updater is undone twice with the bad package, and is still not held back. */
async function newUpdater(fleet: PatchedShop): Promise<void> {
  const { packages } = fleet.shop;
  await packages.publish("1.0.2");
  await fleet.addNetwork("bad");
  await fleet.assertStops(UNDECIDED);
  await fleet.assertStops(REJECTED);
  await fleet.assertStops(REJECTED, ["harmony-fleet-updater"]);
  await packages.assertUpdater("1.0.2");
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth(["harmony-fleet-updater", NETWORK]);
}

/** Fills the disk until only so many bytes are free. */
async function fillDisk(device: Device, freeBytes: number): Promise<void> {
  // fallocate keeps what it has got when it runs out of space, and cat takes the last blocks.
  await device.sh(
    `fallocate -l 1T ${FILLER} || :; cat /dev/zero >>${FILLER} || :; truncate -s -${freeBytes} ${FILLER}`,
  );
}

/** The disk fills up during the trial. In the next task, it has too little space for a trial. */
async function fullDisk(fleet: PatchedShop): Promise<void> {
  const { device } = fleet.lab;
  await fleet.addGoodPatches();
  await fleet.addNetwork("bad");
  await fleet.startTask();
  await UPGRADE_GUARD.until(device, "system-trial");
  await fillDisk(device, 0);
  await fleet.assertStopped(UNDECIDED);

  await fillDisk(device, TIGHT_BYTES);
  await fleet.addTool();
  await fleet.assertStops(/PackagesHeldBack: /, [TOOL]);
  await fleet.untilShown(DESCRIBE, /unavailable \(TooLittleSpace\)/);
  await fleet.untilShown(["status", "-o", "json"], /UpgradeTrialUnavailable/);

  await device.sh(`rm ${FILLER}`);
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([...GOOD_PATCHES, NETWORK]);
}

/** A rollback gives each of these paths another inode. */
const RESTORED_PATHS = [...TOOL_FILES, "/usr", "/usr/local", "/usr/lib/harmony-fleet", "/var/lib/dpkg"];
/** The start of a rollback, and one step for each of those paths. `/etc` and `/opt` return together. */
const ROLLBACK_STEPS = 7;

/** Prints `dpkg` in a script of the bad package, and otherwise the guard's state. In a rollback, the inodes follow. */
const PRINT_STEP = `
  state=$(sed -n 's/^state=//p' ${UPGRADE_GUARD.folder}/record)
  if [ "$DPKG_MAINTSCRIPT_PACKAGE" = ${NETWORK} ]; then echo dpkg; else echo "$state"; fi
  [ "$state" != system-restoring ] || stat -c %i ${RESTORED_PATHS.join(" ")}`;

/** Cuts the canary's power during dpkg, in each state of the guard, and after each step of one rollback. */
async function powerCuts(fleet: PatchedShop): Promise<void> {
  const cutSteps = new Set<string>();
  const stateOf = (step: string) => step.split("\n")[0] ?? "";
  let dueStates: readonly string[] = [];
  await using _cuts = await cutAfterSyncs(fleet.lab.device, PRINT_STEP, (step) => {
    if (cutSteps.has(step) || !dueStates.includes(stateOf(step))) return false;
    cutSteps.add(step);
    return true;
  });
  const cutTask = async (states: readonly string[], error: RegExp) => {
    dueStates = states;
    await fleet.startTask();
    await fleet.assertStopped(error);
  };

  await fleet.addNetwork("bad", { postinst: "exit 1" });
  await cutTask(["system-keeping"], /Interrupted/);
  await cutTask(["system-upgrading"], /Interrupted/);
  await cutTask(["system-unfinished"], UNDECIDED);

  await fleet.addGoodPatches();
  await fleet.addNetwork("bad", { postinst: "sync /etc" });
  await cutTask(["dpkg", "system-interrupted"], /PackagesUndecided: .*before dpkg had finished/);

  await fleet.publishSettings("cut");
  dueStates = ["armed", "trial", "rebooting", "failed", "restoring", "restored", "comparing"].map((name) =>
    `system-${name}`
  );
  await fleet.startTask();
  // The task begins in the state in which it ends.
  await UPGRADE_GUARD.until(fleet.lab.device, "system-upgrading");
  dueStates = [...dueStates, "system-undone"];
  await fleet.assertStopped(UNDECIDED);

  dueStates = ["system-accepted"];
  await fleet.addNetwork("good");
  await fleet.assertReachesBoth([...GOOD_PATCHES, NETWORK, SETTINGS], "cut");
  await fleet.resumeSchedule();

  const cutStates = [...cutSteps].map(stateOf);
  assertEquals(new Set(cutStates), new Set(["dpkg", ...await UPGRADE_GUARD.states()]), "states with a power cut");
  assertEquals(cutStates.filter((state) => state === "system-restoring").length, ROLLBACK_STEPS);
}

const PARTS = {
  network: cutNetwork,
  pin: pinnedPackage,
  outage,
  "late-cut": lateCut,
  "late-link": lateLink,
  hold: heldRollback,
  "dead-containers": deadContainers,
  "bad-settings": badSettings,
  "good-settings": goodSettings,
  updater: newUpdater,
  "full-disk": fullDisk,
  "power-cuts": powerCuts,
};

export const UPGRADE_TRIAL: Scenario = {
  name: "upgrade-trial",
  title:
    "a canary undoes patches that cut its network, and survives an outage, a full disk and a power cut at each step",
  options: { setupOptions: "--podman", startTimeoutSec: 90, hasPlainRoot: true },
  tools: SHOP_TOOLS,
  run: (lab, note) =>
    withShop(lab, { hasPlainRoot: true }, async (shop) => {
      await runParts(await PatchedShop.start(shop), PARTS, note, () => guardLogs(lab.device));
    }),
};
