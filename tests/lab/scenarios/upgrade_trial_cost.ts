/**
 * Measures what the trial adds to a system upgrade. One device gets the same real patches without the trial, and with it.
 *
 * @module
 */
import { assertEquals } from "@std/assert";
import { existsSync } from "node:fs";
import { statfs } from "node:fs/promises";
import { basename } from "node:path";
import { waitUntil } from "../../../testing/wait_until.ts";
import { REPOSITORY_TOOLS } from "../apt_repository.ts";
import type { Device } from "../device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import { type PackageLab, withSubscription } from "../package_lab.ts";
import type { NoteFigure, Scenario } from "../scenario.ts";
import { addAllPatches, installOldVersions, sharePatches } from "../trials/debian_patches.ts";
import { KEPT_SYSTEM, settleQuickly, TASK_TIMEOUT_MS, UPGRADE_GUARD } from "../trials/guard.ts";
import { repeating } from "../trials/power.ts";

const MIB = 1_024 ** 2;

async function usedMib(device: Device): Promise<number> {
  const { blocks, bfree, bsize } = await statfs(device.hostPath("/"));
  return (blocks - bfree) * bsize / MIB;
}

/** Reads ext4's count of all writes to the device's disk. It includes metadata and the journal, and survives a reboot. */
async function writtenMib(device: Device): Promise<number> {
  const disk = basename(await device.sh("sync -f /; findmnt --noheadings --output SOURCE /"));
  return Number(await Deno.readTextFile(`/sys/fs/ext4/${disk}/lifetime_write_kbytes`)) / 1_024;
}

/** Takes the device back to the old packages, and measures the task that upgrades them. */
async function measure(lab: LabFleet, packages: PackageLab, hasTrial: boolean, note: NoteFigure): Promise<void> {
  const { device } = lab;
  await installOldVersions(device, ["*"]);
  // Until a reboot, running programs keep the replaced files on the disk.
  await device.shutDown("reboot");
  await device.boot();
  await lab.agentReady("1.0.0");
  const writtenBefore = await writtenMib(device);
  const usedBefore = await usedMib(device);
  let usedMax = usedBefore;
  let wasKept = false;
  await using _sampling = repeating(100, async () => {
    usedMax = Math.max(usedMax, await usedMib(device).catch(() => 0));
    wasKept ||= existsSync(device.hostPath(KEPT_SYSTEM));
  });

  const startMs = performance.now();
  await packages.startRun();
  await waitUntil("the device to go down", () => !device.isOn, TASK_TIMEOUT_MS, 100);
  const downMs = performance.now();
  await device.boot();
  await packages.fleetctl("wait", "task", "--all", "--for", "condition=Complete", "--timeout", "300");
  const endMs = performance.now();
  await UPGRADE_GUARD.finished(device);

  assertEquals(wasKept, hasTrial, "whether the device kept its system");
  const figures = {
    until_reboot_s: (downMs - startMs) / 1_000,
    after_reboot_s: (endMs - downMs) / 1_000,
    written_mib: await writtenMib(device) - writtenBefore,
    peak_space_mib: usedMax - usedBefore,
    space_afterwards_mib: await usedMib(device) - usedBefore,
  };
  for (const [name, value] of Object.entries(figures)) {
    note(`${hasTrial ? "trial" : "plain"}_${name}`, Math.round(value * 10) / 10);
  }
  assertEquals(await device.sh("apt-get --simulate full-upgrade | grep ^Inst || :"), "", "patches that are left");
}

export const UPGRADE_TRIAL_COST: Scenario = {
  name: "upgrade-trial-cost",
  title: "measures the time, space and written bytes of Debian's patches, without the trial and with it",
  options: { hasPlainRoot: true, startTimeoutSec: 90 },
  tools: [...REPOSITORY_TOOLS, "apt-ftparchive"],
  run: (lab, note) =>
    withSubscription(lab, {}, async (packages) => {
      await packages.sh(packages.folder, "rm harmony-fleet-*.deb");
      await sharePatches(lab);
      await addAllPatches(packages);
      await packages.sign();
      note("packages", Number(await lab.device.sh("ls /mnt/share/patches/old | wc -l")));
      note("archives_mib", Number(await lab.device.sh("du -sm /mnt/share/patches/old | cut -f 1")));
      note("usr_files", Number(await lab.device.sh("find /usr | wc -l")));
      await measure(lab, packages, false, note);
      const { code, stderr } = await lab.installAgain("--upgrade-trial");
      assertEquals(code, 0, stderr);
      await settleQuickly(lab.device);
      await measure(lab, packages, true, note);
    }),
};
