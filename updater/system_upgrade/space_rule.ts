/**
 * How much free space an upgrade needs before it starts, so that dpkg never runs into a full disk.
 *
 * @module
 */
import { UPGRADE_ROOT_RESERVE_BYTES, UPGRADE_VAR_RESERVE_BYTES } from "../../contracts/core/limits.ts";

/**
 * Free bytes required on a separate `/boot` or `/boot/firmware` that has no kernel to measure: enough for a typical
 * kernel and initrd.
 */
const UPGRADE_BOOT_RESERVE_BYTES = 64 * 1_024 * 1_024;
/** Allowance for growth of the next kernel and initrd, in percent. */
export const BOOT_FILES_GROWTH_PERCENT = 10;
/**
 * Maximum disk space that an upgrade needs per byte of package archive. It allows for Debian's compression ratio, and
 * for old and new files being on disk together.
 */
const UNPACKED_TO_ARCHIVE_MAX = 5;

/** Paths to check. One that is missing or not a mount point counts towards its parent's file system. */
export const SPACE_PATHS = ["/", "/usr", "/var", "/var/cache/apt/archives", "/boot", "/boot/firmware"] as const;
export type SpacePath = (typeof SPACE_PATHS)[number];

/** The disk space that one kernel's files take in a boot directory. */
interface BootFiles {
  readonly kernelBytes: number;
  readonly initrdBytes: number;
}

export interface Space {
  readonly path: SpacePath;
  readonly freeBytes: number;
  /** The file system's device number. Paths with the same number share their free space. */
  readonly device: number;
  /** The size of one kernel's files. Set only if the path holds kernels. */
  readonly boot?: BootFiles;
}

export interface UpgradeLoad {
  /** Total size of the upgrade's package archives. */
  readonly archiveBytes: number;
  /** Size of the archives that are not downloaded yet. */
  readonly downloadBytes: number;
  /** Number of kernels to install. */
  readonly kernels: number;
}

/** The load of an upgrade on trial. The files that it replaces stay on the disk, and are as large as the new ones. */
export function withKeptFiles(load: UpgradeLoad): UpgradeLoad {
  return { ...load, archiveBytes: 2 * load.archiveBytes };
}

/** The disk space that an upgrade must leave free on each file system. */
interface SpaceReserves {
  readonly rootBytes: number;
  readonly varBytes: number;
  /** The bytes to leave free on a boot partition that has no recognizable kernel to measure. */
  readonly bootBytes: number;
}

export const SPACE_RESERVES: SpaceReserves = {
  rootBytes: UPGRADE_ROOT_RESERVE_BYTES,
  varBytes: UPGRADE_VAR_RESERVE_BYTES,
  bootBytes: UPGRADE_BOOT_RESERVE_BYTES,
};

/** Prefixes of the files that each kernel has. Debian appends the version; Raspberry Pi OS does not. */
const KERNEL_FILES = ["vmlinu", "kernel", "System.map", "config-"] as const;
const INITRD_FILES = ["initrd", "initramfs"] as const;

/** Estimates the size of one kernel from the largest boot file of each kind. Undefined if there is no kernel. */
export function bootFilesOf(
  files: readonly { readonly name: string; readonly sizeBytes: number }[],
): BootFiles | undefined {
  const largest = (prefix: string) =>
    Math.max(0, ...files.filter(({ name }) => name.startsWith(prefix)).map(({ sizeBytes }) => sizeBytes));
  const sum = (prefixes: readonly string[]) => prefixes.reduce((bytes, prefix) => bytes + largest(prefix), 0);
  const boot = { kernelBytes: sum(KERNEL_FILES), initrdBytes: sum(INITRD_FILES) };
  return boot.kernelBytes + boot.initrdBytes === 0 ? undefined : boot;
}

/** Space for the new kernels plus one initrd, because a regenerated initrd is written next to the old one. */
export function bootBytesFor({ kernelBytes, initrdBytes }: BootFiles, kernels: number): number {
  return Math.ceil((kernels * (kernelBytes + initrdBytes) + initrdBytes) * (100 + BOOT_FILES_GROWTH_PERCENT) / 100);
}

/**
 * Describes the first file system that is short of space. If the upgrade's sizes (the second argument) are omitted,
 * checks only the space that any upgrade needs.
 */
export function spaceProblem(
  spaces: readonly Space[],
  { archiveBytes, downloadBytes, kernels }: UpgradeLoad = { archiveBytes: 0, downloadBytes: 0, kernels: 0 },
  reserves: SpaceReserves = SPACE_RESERVES,
): string | undefined {
  const { rootBytes, varBytes, bootBytes } = reserves;
  const wanted: Readonly<Partial<Record<SpacePath, number>>> = {
    "/": rootBytes,
    "/usr": archiveBytes * UNPACKED_TO_ARCHIVE_MAX,
    "/var": varBytes,
    "/var/cache/apt/archives": downloadBytes,
  };
  const needs = new Map<number, { readonly path: SpacePath; readonly freeBytes: number; neededBytes?: number }>();
  for (const { path, freeBytes, device, boot } of spaces) {
    const need = needs.get(device) ?? { path, freeBytes };
    needs.set(device, need);
    const bytes = wanted[path] ?? (boot === undefined ? undefined : bootBytesFor(boot, kernels));
    if (bytes !== undefined) need.neededBytes = (need.neededBytes ?? 0) + bytes;
  }
  // `neededBytes` is unset only for a boot partition with no recognizable kernel, which gets the fixed reserve.
  for (const { path, freeBytes, neededBytes = bootBytes } of needs.values()) {
    if (freeBytes < neededBytes) return `${path}: ${freeBytes} bytes are free, the upgrade needs ${neededBytes}`;
  }
  return undefined;
}

/** Whether a separate boot partition is short of space. */
export function isBootShort(spaces: readonly Space[], load?: UpgradeLoad): boolean {
  const root = spaces.find(({ path }) => path === "/");
  const partitions = spaces.filter(({ path, device }) => path.startsWith("/boot") && device !== root?.device);
  return spaceProblem(partitions, load) !== undefined;
}
