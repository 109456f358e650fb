/**
 * How much room an upgrade needs before it begins: a package system on a full disk is what an upgrade must never leave.
 *
 * @module
 */
import {
  BOOT_FILES_GROWTH_PERCENT,
  UNPACKED_TO_ARCHIVE_MAX,
  UPGRADE_BOOT_RESERVE_BYTES,
  UPGRADE_ROOT_RESERVE_BYTES,
  UPGRADE_VAR_RESERVE_BYTES,
} from "../../contracts/limits.ts";

/** Paths whose file systems are looked at; one that is not there or not mounted counts as the one above it. */
export const SPACE_PATHS = ["/", "/usr", "/var", "/var/cache/apt/archives", "/boot", "/boot/firmware"] as const;
/** One of {@link SPACE_PATHS}. */
export type SpacePath = (typeof SPACE_PATHS)[number];

/** What one kernel takes on a path from which the device boots, in bytes. */
export interface BootFiles {
  readonly kernelBytes: number;
  readonly initrdBytes: number;
}

/** Room on the file system of a path. */
export interface Space {
  readonly path: SpacePath;
  readonly freeBytes: number;
  /** Which file system it is; paths of the same one share their room. */
  readonly device: number;
  /** Of a path that holds kernels. */
  readonly boot?: BootFiles;
}

/** What an upgrade brings, as far as it is known. */
export interface UpgradeLoad {
  /** Bytes of all its archives, which are unpacked. */
  readonly archiveBytes: number;
  /** Bytes of those that have still to be fetched. */
  readonly downloadBytes: number;
  /** How many kernels come. */
  readonly kernels: number;
}

/** What is kept free, in bytes; tests lower them. */
export interface SpaceReserves {
  readonly rootBytes: number;
  readonly varBytes: number;
  /** Of a boot partition on which no kernel is found whose size could be taken. */
  readonly bootBytes: number;
}

/** What the product keeps free. */
export const SPACE_RESERVES: SpaceReserves = {
  rootBytes: UPGRADE_ROOT_RESERVE_BYTES,
  varBytes: UPGRADE_VAR_RESERVE_BYTES,
  bootBytes: UPGRADE_BOOT_RESERVE_BYTES,
};

/** Kinds of files that each kernel has one of, by the beginning of their names: with its version on Debian, without on a Pi. */
const KERNEL_FILES = ["vmlinu", "kernel", "System.map", "config-"] as const;
const INITRD_FILES = ["initrd", "initramfs"] as const;

/**
 * What one kernel takes, by the largest file of each kind.
 *
 * @param files The files of a folder
 * @returns undefined when there is no kernel among them
 */
export function bootFilesOf(
  files: readonly { readonly name: string; readonly sizeBytes: number }[],
): BootFiles | undefined {
  const largest = (beginning: string) =>
    Math.max(0, ...files.filter(({ name }) => name.startsWith(beginning)).map(({ sizeBytes }) => sizeBytes));
  const sum = (beginnings: readonly string[]) => beginnings.reduce((bytes, beginning) => bytes + largest(beginning), 0);
  const boot = { kernelBytes: sum(KERNEL_FILES), initrdBytes: sum(INITRD_FILES) };
  return boot.kernelBytes + boot.initrdBytes === 0 ? undefined : boot;
}

/**
 * Room for the kernels that come, and for one more initial ramdisk: whatever triggers a new one has it written beside the old.
 */
function bootBytesFor({ kernelBytes, initrdBytes }: BootFiles, kernels: number): number {
  return Math.ceil((kernels * (kernelBytes + initrdBytes) + initrdBytes) * (100 + BOOT_FILES_GROWTH_PERCENT) / 100);
}

/**
 * What is missing for an upgrade, if anything is.
 *
 * @param spaces The file systems
 * @param load What the upgrade brings; nothing while that is unknown
 * @param reserves What is kept free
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
  // Nothing is known of a boot partition whose kernels have names that nobody here knows.
  for (const { path, freeBytes, neededBytes = bootBytes } of needs.values()) {
    if (freeBytes < neededBytes) return `${path}: ${freeBytes} bytes are free, the upgrade needs ${neededBytes}`;
  }
  return undefined;
}
