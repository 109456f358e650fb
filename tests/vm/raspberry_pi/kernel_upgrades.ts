/**
 * Upgrades of kernel and firmware on both layouts of the boot partition, with and without a power cut.
 *
 * @module
 */
import { assert, assertEquals, assertRejects, assertStringIncludes } from "@std/assert";
import { REPOSITORY_TOOLS } from "../../lab/apt_repository.ts";
import type { LabFleet } from "../../lab/lab_fleet.ts";
import { assertSound, type Scenario } from "../../lab/scenario.ts";
import { type AptLab, withApt } from "../../lab/system_upgrade_lab.ts";
import { eventually, piOf, reboot } from "./board.ts";
import { debianUpgrade, NEXT_DEBIAN_KERNEL, PI_OS_CARD, PI_OS_SWAP, piOsPackages, piOsRelease } from "./packages.ts";

/** Turns the card into one of Raspberry Pi OS, and boots it. */
async function withPiOs(lab: LabFleet, story: (apt: AptLab) => Promise<void>): Promise<void> {
  const { device } = lab;
  await device.sh("dpkg --purge raspi-firmware; rm -rf /boot/firmware/*");
  for (const [name, text] of Object.entries(PI_OS_CARD)) await device.write(`/boot/firmware/${name}`, text, "0755");
  await withApt(lab, [...piOsPackages(1), PI_OS_SWAP], async (apt) => {
    await device.sh(`apt-mark auto linux-image-${piOsRelease(1, "v8")} linux-image-${piOsRelease(1, "2712")}`);
    await reboot(lab);
    await story(apt);
  });
}

/** Calls `start`, and cuts the power when a package's hook has copied half of `source` to the card. */
async function cutWhileCopying<T>(lab: LabFleet, source: string, start: () => Promise<T>): Promise<T> {
  const { device } = lab;
  const cp = `#!/bin/sh
[ "$1" = ${source} ] || exec /usr/bin/cp "$@"
target=$2; if [ -d $2 ]; then target=$2/\${1##*/}; fi
rm $0; sync
head -c $(($(stat -c %s $1) / 2)) $1 >$target; sync $target; touch /run/lab-held; sleep 3600
`;
  // It comes before /usr/bin in the PATH that apt gives to dpkg.
  await device.write("/usr/sbin/cp", cp, "0755");
  const started = await start();
  await eventually(lab, "test -e /run/lab-held");
  await device.cut();
  return started;
}

/** A run loses power in a copy. The device must come back by itself, with the kernel that it had. */
async function survivesCut(apt: AptLab, source: string, kernelFile: string): Promise<void> {
  const { lab } = apt;
  const attempt = await cutWhileCopying(lab, source, () => apt.request());
  await lab.device.boot();
  assertEquals(piOf(lab).kernelPath, `fleet-fallback/${kernelFile}`);
  const { summary } = await apt.ended(attempt, "failed Interrupted");
  assertEquals([summary?.kernelAfter, summary?.bootFallback], [summary?.kernelBefore, true]);
  await assertSound(lab, "1.0.0");
}

/** Runs an upgrade that must boot `release` and leave nothing of the fallback. Returns the risk that it reported. */
async function upgradesTo(apt: AptLab, release: string): Promise<string | undefined> {
  const { device } = apt.lab;
  const attempt = await apt.request();
  await apt.goesDown(attempt);
  const before = await apt.status(attempt);
  await device.boot();
  // A run that only finishes an earlier one has no package left to count.
  const reason = before?.summary?.upgraded?.count === 0 ? "Rebooted" : "Upgraded";
  const { summary } = await apt.ended(attempt, `succeeded ${reason}`);
  assertEquals([summary?.kernelAfter, summary?.bootFallback], [release, undefined]);
  const traces = await device.sh("ls /boot/firmware /etc/default; cat /boot/firmware/config.txt");
  assert(!/fleet-|^raspi-firmware-custom/m.test(traces), traces);
  await apt.settles();
  return before?.summary?.bootRisk;
}

const debianKernel: Scenario = {
  name: "pi-kernel-upgrade",
  title: "Debian's layout: the device boots the kernel that its upgrade wrote, and has the new firmware",
  tools: REPOSITORY_TOOLS,
  run: (lab) =>
    withApt(lab, [], async (apt) => {
      await apt.repository.add(...debianUpgrade());
      assertStringIncludes(await upgradesTo(apt, NEXT_DEBIAN_KERNEL) ?? "", "rewrites config.txt in place");
      assertEquals(await lab.device.sh("cat /boot/firmware/start4.elf"), "firmware 9");
    }),
};

const debianCut: Scenario = {
  name: "pi-kernel-cut",
  title: "Debian's layout: the device survives a power cut while the hook overwrites the kernel in config.txt",
  tools: REPOSITORY_TOOLS,
  run: (lab) =>
    withApt(lab, [{ name: "lab-app", version: "1" }], async (apt) => {
      const { kernelPath } = piOf(lab);
      // No new kernel is needed: after each new initramfs, the hook copies the present one again.
      await apt.repository.add({ name: "lab-app", version: "2", postinst: "update-initramfs -u" });
      await survivesCut(apt, `/boot/${kernelPath}`, kernelPath);
      // By this cut, the hook has regenerated config.txt.
      await apt.repository.add(...debianUpgrade());
      await survivesCut(apt, `/boot/vmlinuz-${NEXT_DEBIAN_KERNEL}`, kernelPath);
      await upgradesTo(apt, NEXT_DEBIAN_KERNEL);
    }),
};

const piOsKernels: Scenario = {
  name: "pi-os-kernel-upgrade",
  title: "Raspberry Pi OS's layout: both kernels are upgraded and outlast the cleanup, and the card then boots a Pi 4",
  tools: REPOSITORY_TOOLS,
  run: (lab) =>
    withPiOs(lab, async (apt) => {
      const pi = piOf(lab);
      await eventually(lab, "grep zram /proc/swaps");
      for (const number of [2, 3]) {
        await apt.repository.add(...piOsPackages(number));
        const risk = await upgradesTo(apt, piOsRelease(number, "2712"));
        // QEMU's device tree does not name a Pi 5.
        assertEquals(risk, "raspi-firmware overwrites the GPU firmware in place");
      }
      await eventually(lab, "journalctl -b -u fleet-updater | grep 'old kernels removed'");
      const kernels = await pi.sh("ls /boot");
      for (const flavour of ["v8", "2712"]) {
        assertEquals([1, 3].map((number) => kernels.includes(piOsRelease(number, flavour))), [false, true], kernels);
      }
      assertEquals(
        await pi.sh("cd /boot/firmware; cat start4.elf config.txt"),
        `firmware 3\n${PI_OS_CARD["config.txt"]}`,
      );
      pi.model = "pi4";
      await reboot(lab);
      assertEquals(await pi.sh("uname -r; getconf PAGESIZE"), `${piOsRelease(3, "v8")}\n4096`);
    }),
};

const piOsCut: Scenario = {
  name: "pi-os-kernel-cut",
  title: "Raspberry Pi OS's layout: the device survives cuts in two runs in a row, which are fatal without the updater",
  tools: REPOSITORY_TOOLS,
  run: (lab) =>
    withPiOs(lab, async (apt) => {
      const release = piOsRelease(2, "2712");
      await apt.repository.add(...piOsPackages(2));
      await survivesCut(apt, `/boot/vmlinuz-${release}`, "kernel_2712.img");
      await survivesCut(apt, `/boot/initrd.img-${release}`, "kernel_2712.img");
      await upgradesTo(apt, release);

      const byHand = () => lab.device.sh(`systemd-run apt-get -y reinstall linux-image-${release}`);
      await cutWhileCopying(lab, `/boot/vmlinuz-${release}`, byHand);
      await assertRejects(() => lab.device.boot(), Error, "kernel_2712.img is not a whole kernel");
    }),
};

export const KERNEL_SCENARIOS: readonly Scenario[] = [debianKernel, debianCut, piOsKernels, piOsCut];
