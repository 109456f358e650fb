/**
 * The computer that qemu is, by architecture: what a virtual machine has, and nothing of what runs on it.
 *
 * QEMU runs without KVM, which often cannot boot a stock kernel on a host that is a virtual machine itself. User-mode
 * Linux would be faster, but its version 6.1 crashes on the floating-point state of newer CPUs.
 *
 * @module
 */
import type { Architecture } from "../../contracts/core/formats.ts";

/** What a boot loader would choose. */
export interface VmBoot {
  /** Default: the firmware starts the boot loader on the disk. */
  readonly kernel?: string;
  /** The firmware that does so. Default: a BIOS. */
  readonly firmware?: string;
  readonly initrd?: string;
  /** Default: the whole disk is the root. */
  readonly commandLine?: string;
  /** Default: the board's. */
  readonly cpu?: string;
}

/** What a virtual machine is made of. */
export interface VmParts extends VmBoot {
  readonly arch: Architecture;
  /** Raw image of the file system. */
  readonly disk: string;
  /** Ports of the loopback interface here to ports of the machine. */
  readonly ports: readonly (readonly [here: number, there: number])[];
}

interface Board {
  readonly program: string;
  readonly words: readonly string[];
  /** The firmware that starts a given kernel, if not qemu's usual one. It cannot boot from a disk. */
  readonly kernelFirmware?: string;
  readonly cpu: string;
  /** Name of the first serial line. */
  readonly console: string;
}

/* Processors without what costs an emulator more than it gains a program: wide registers, pointer authentication. */
const BOARDS: Readonly<Record<Architecture, Board>> = {
  // qemu's usual firmware waits for a timer, on a busy machine now and then for ever (one of 25 boots): this one does not.
  x86_64: {
    program: "qemu-system-x86_64",
    words: ["-machine", "q35"],
    kernelFirmware: "qboot.rom",
    cpu: "Nehalem,+rdrand",
    console: "ttyS0",
  },
  aarch64: { program: "qemu-system-aarch64", words: ["-machine", "virt"], cpu: "cortex-a76", console: "ttyAMA0" },
};

/** The UEFI firmware of Debian's package `ovmf`. */
export const UEFI_FIRMWARE = "/usr/share/ovmf/OVMF.fd";

const MEMORY_MIB = 1024;
/** One is faster where other work competes: two wait for one another. */
const PROCESSORS = Deno.env.get("HARMONY_VM_PROCESSORS") ?? "2";

/** The program that emulates an architecture. */
export function emulatorOf(arch: Architecture): string {
  return BOARDS[arch].program;
}

/** The options that the kernel of every machine needs. */
export function kernelOptions(arch: Architecture): string {
  // Nothing on the machine looks for its devices, and not every kernel has the bus of the network built in.
  return `console=${BOARDS[arch].console} net.ifnames=0 mitigations=off panic=-1 quiet ` +
    "systemd.show_status=no modules_load=virtio_pci";
}

function bootWords({ arch, firmware, kernel, initrd, commandLine = "root=/dev/nvme0n1 rw" }: VmParts): string[] {
  if (kernel === undefined) {
    // The firmware gets no menu and no unused controller to wait for.
    const words = ["-boot", "menu=off", "-machine", "sata=off,smm=off,i8042=off"];
    return firmware === undefined ? words : [...words, "-bios", firmware];
  }
  const { kernelFirmware } = BOARDS[arch];
  return [
    ...(kernelFirmware === undefined ? [] : ["-bios", kernelFirmware]),
    ...(initrd === undefined ? [] : ["-initrd", initrd]),
    ...["-kernel", kernel, "-append", `${commandLine} ${kernelOptions(arch)}`],
  ];
}

/**
 * The command that switches a machine on.
 *
 * @param parts Disk, kernel, ports
 */
export function machineCommand(parts: VmParts): string[] {
  const { arch, disk, ports } = parts;
  const { program, words, cpu } = BOARDS[arch];
  const forwards = ports.map(([here, there]) => `hostfwd=tcp:127.0.0.1:${here}-:${there}`);
  return [
    program,
    ...["-accel", "tcg,thread=multi", ...words, "-cpu", parts.cpu ?? cpu, "-smp", PROCESSORS, "-m", `${MEMORY_MIB}`],
    ...["-nodefaults", "-display", "none", "-serial", "stdio", "-no-reboot"],
    ...["-drive", `file=${disk},if=none,id=disk,format=raw,cache=writeback`],
    ...["-device", "nvme,drive=disk,serial=1", "-device", "virtio-rng-pci"],
    ...["-netdev", ["user,id=net", ...forwards].join(","), "-device", "virtio-net-pci,netdev=net,romfile="],
    ...bootWords(parts),
  ];
}
