/**
 * Whether this machine can run virtual devices, and whether it should.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { type LabSystem, systemArchitecture } from "../lab/lab_image.ts";
import { hasTool, NOT_ASKED_FOR } from "../lab/lab_machine.ts";
import { GRUB_TOOLS, isGrubSystem, UEFI_TOOLS } from "./grub/disk.ts";
import { CARD_TOOLS } from "./raspberry_pi/card.ts";
import { emulatorOf, UEFI_FIRMWARE } from "./vm_hardware.ts";
import { hasVmImage } from "./vm_image.ts";

const TOOLS = ["mmdebstrap", "mkfs.ext4", "setpriv", "tar"] as const;
/** Where the kernel says which foreign programs it can run. */
const FOREIGN_PROGRAMS = "/proc/sys/fs/binfmt_misc/qemu-";

/**
 * Why no virtual machine with some systems can be started here, or undefined.
 *
 * @param systems The systems
 */
export function vmMachineProblem(systems: readonly LabSystem[]): string | undefined {
  if (Deno.build.os !== "linux") return "needs Linux";
  if (Deno.build.arch !== "x86_64") return "needs an x86_64 machine";
  if (Deno.uid() !== 0) return "needs root";
  const emulators = systems.map((system) => emulatorOf(systemArchitecture(system)));
  const cardTools = systems.includes("raspberry-pi") ? CARD_TOOLS : [];
  const grubTools = systems.some(isGrubSystem) ? GRUB_TOOLS : [];
  const needsUefi = systems.includes("debian-12-uefi");
  const tools = new Set([...emulators, ...TOOLS, ...cardTools, ...grubTools, ...(needsUefi ? UEFI_TOOLS : [])]);
  const missing = [...tools].filter((tool) => !hasTool(tool));
  if (missing.length > 0) {
    return `needs ${
      missing.join(", ")
    } (apt install qemu-system-x86 qemu-system-arm mmdebstrap mtools dosfstools fdisk)`;
  }
  if (needsUefi && !existsSync(UEFI_FIRMWARE)) return `needs ${UEFI_FIRMWARE} (apt install ovmf)`;
  const withoutDisk = systems.find((system) => !hasVmImage(system) && !canInstall(system));
  if (withoutDisk === undefined) return undefined;
  return `cannot run programs of ${withoutDisk}, which making its disk takes ` +
    "(apt install qemu-user-static binfmt-support arch-test; /proc/sys/fs/binfmt_misc must be mounted)";
}

/** Whether the programs that install a system run here. */
function canInstall(system: LabSystem): boolean {
  const arch = systemArchitecture(system);
  if (arch === Deno.build.arch) return true;
  try {
    return hasTool("arch-test") && Deno.statSync(`${FOREIGN_PROGRAMS}${arch}`).isFile;
  } catch {
    return false;
  }
}

/** The variable that {@link vmProblem} asks for: a run takes hours, which is too long for a run of all tests. */
export const VM_VARIABLE = "HARMONY_VM";

/**
 * Why a system's machines are not started here and now, or undefined.
 *
 * @param system The system
 * @param tools Programs of this machine that are needed besides. Default none
 */
export function vmProblem(system: LabSystem, tools: readonly string[] = []): string | undefined {
  if (Deno.env.get(VM_VARIABLE) !== "1") return NOT_ASKED_FOR;
  const lacking = tools.filter((tool) => !hasTool(tool));
  if (lacking.length > 0) return `needs ${lacking.join(", ")}`;
  return vmMachineProblem([system]) ?? (hasVmImage(system) ? undefined : "needs its disk (./dev vm makes it)");
}
