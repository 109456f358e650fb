/**
 * The trial of a kernel that boots, but has no network and cannot reboot.
 *
 * @module
 */
import { assertEquals, assertInstanceOf, assertMatch, assertStringIncludes } from "@std/assert";
import { runProgram } from "../../../testing/run_program.ts";
import { type LabPackage, REPOSITORY_TOOLS } from "../../lab/apt_repository.ts";
import type { LabSystem } from "../../lab/lab_image.ts";
import { assertSound, type Scenario } from "../../lab/scenario.ts";
import { AptLab } from "../../lab/system_upgrade_lab.ts";
import { bootUntilDown, configureGuard } from "../trial_boot.ts";
import { VmDevice } from "../vm_device.ts";
import { vmImage } from "../vm_image.ts";
import { DRIVERLESS_KERNEL_FILE } from "./disk.ts";

/** Also the guard's wait before a forced reset, in which an emulated machine must reach the last step of its shutdown. */
const TRIAL_SECONDS = 180;
const SHUTDOWN_HOOKS = "/usr/lib/systemd/system-shutdown";
const HANG_LINE = "lab: the reboot hangs in";
const DESCRIBE_SYSTEM = `uname -r; dpkg-query --show; readlink /vmlinuz; ls /usr/lib/modules; cat /boot/grub/grub.cfg
find /boot -name NvVars -o -type f -exec cksum {} + | sort -k 3`;
const DESCRIBE_BOOT = "ls /sys/firmware | grep -x efi || true; findmnt -rno TARGET,FSTYPE | grep ^/boot || true";

function metapackage(version: string, kernelName: string): LabPackage {
  return { name: "linux-image-cloud-amd64", version, depends: kernelName };
}

async function driverlessKernel(system: LabSystem): Promise<LabPackage> {
  const basedOn = `${vmImage(system).folder}/${DRIVERLESS_KERNEL_FILE}`;
  const field = async (name: string) => (await runProgram("dpkg-deb", ["--field", basedOn, name])).trim();
  return { name: await field("Package"), version: await field("Version"), basedOn };
}

/** Makes the device's only source the fleet's repository, so that both of the guard's checks count. */
async function subscribe({ lab, repository }: AptLab): Promise<void> {
  const url = `http://${lab.kind.hostAddress}:${repository.port}`;
  const source = `Types: deb\nURIs: ${url}\nSuites: stable\nComponents: main\nSigned-By: ${repository.keyPath}\n`;
  await lab.device.write("/etc/apt/sources.list.d/harmony-fleet.sources", source);
  await lab.device.sh("rm /etc/apt/sources.list");
}

/** Blocks the last step of a reboot under every other kernel, as a deadlocked driver would. */
async function allowRebootsOnlyIn(device: VmDevice, release: string): Promise<void> {
  // The hook stops its parent, which would otherwise give up on the hook after 90 seconds.
  const hook = `#!/bin/sh
[ "$(uname -r)" != ${release} ] || exit 0
echo "${HANG_LINE} linux-image-$(uname -r)" >/dev/console
kill -STOP $PPID
`;
  await device.sh(`mkdir -p ${SHUTDOWN_HOOKS}`);
  await device.write(`${SHUTDOWN_HOOKS}/lab-hang`, hook, "0755");
}

export const KERNEL_TRIAL: Scenario = {
  name: "kernel-trial",
  title: "a kernel without its network driver is undone, with a forced reset, and GRUB boots the old kernel again",
  systems: ["debian-12-grub", "debian-12-uefi"],
  tools: REPOSITORY_TOOLS,
  options: { setupOptions: "--upgrade-trial" },
  async run(lab) {
    const { device } = lab;
    assertInstanceOf(device, VmDevice);
    const expectedBoot = device.system === "debian-12-uefi" ? "efi\n/boot ext4\n/boot/efi vfat" : "";
    assertEquals(await device.sh(DESCRIBE_BOOT), expectedBoot);
    const oldRelease = await device.sh("uname -r");
    await using apt = await AptLab.start(lab, metapackage("1", `linux-image-${oldRelease}`));
    await subscribe(apt);
    await configureGuard(device, TRIAL_SECONDS);
    await allowRebootsOnlyIn(device, oldRelease);
    const oldSystem = await device.sh(DESCRIBE_SYSTEM);

    const kernel = await driverlessKernel(device.system);
    await apt.repository.add(kernel, metapackage("2", kernel.name));
    const task = await apt.request();
    await apt.goesDown(task);

    const trialBoot = await bootUntilDown(device);
    assertStringIncludes(trialBoot, `${HANG_LINE} ${kernel.name}`);
    assertStringIncludes(trialBoot, "sysrq: Resetting");

    await device.boot();
    const { error = "" } = await apt.ended(task, "failed PackagesUndecided");
    assertMatch(error, /the agent did not become ready/);
    const undone = (await lab.state())?.upgradeTrial?.undone;
    assertStringIncludes(undone?.packages.join(" ") ?? "", `${kernel.name}=${kernel.version}`);
    assertEquals(await device.sh(DESCRIBE_SYSTEM), oldSystem);
    assertEquals(await device.sh(`dpkg --audit; dpkg --verify linux-image-${oldRelease}`), "");
    await assertSound(lab, "1.0.0");
  },
};
