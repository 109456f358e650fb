/**
 * Works out which files a Raspberry Pi needs to boot its current kernel. The boot fallback is a copy of those files.
 * Also lists the risks that remain despite the copy, parses `config.txt`, and generates the lines that boot the copy.
 * Pure.
 *
 * @module
 */
import { isKernelImage, type UpgradePlan } from "../upgrade_plan.ts";

/**
 * Size of the largest `config.txt` that the updater appends to, in bytes. Some boot loaders are reported to read only
 * the first 16 KiB.
 */
const BOOT_CONFIG_APPEND_MAX_BYTES = 15 * 1_024;

interface BootPartition {
  /** The settings in `config.txt` and in the files that it includes. */
  readonly settings: readonly Setting[];
  /** Size of `config.txt` without the updater's lines. */
  readonly configBytes: number;
  /** The names of the files and folders in the boot partition's root directory. */
  readonly names: readonly string[];
  /** Names in `/boot`, where packages install kernels. */
  readonly installed: readonly string[];
}

export interface KnownLayout {
  /** Raspberry Pi OS has fixed file names. Debian has versioned ones, and regenerates `config.txt`. */
  readonly kind: "raspberry-pi-os" | "debian";
  /** The files and folders that `os_prefix` applies to. */
  readonly files: readonly string[];
  /**
   * Files that need a second copy in `PREFIX/PREFIX/`. With `auto_initramfs`, firmware from before December 2025
   * prepends `os_prefix` to their names twice.
   */
  readonly doubled: readonly string[];
  /** Pairs a file on the boot partition with the path that the kernel hooks copy it from. */
  readonly sources: readonly (readonly [name: string, path: string])[];
  readonly kernels: number;
  /** The lines to add to `config.txt` so that the device keeps booting its current kernel. */
  readonly lines: readonly string[];
}

export type BootLayout = KnownLayout | { readonly kind: "unknown"; readonly why: string };

const FILE_SETTINGS = ["kernel", "initramfs", "ramfsfile", "cmdline", "device_tree", "armstub"] as const;
/** Files that the boot loader looks for by itself. */
const DEFAULT_FILES = /^(?:kernel.*\.img|initramfs.*|armstub.*\.bin|.*\.dtb|cmdline\.txt|overlays)$/i;
const PI_OS_SUFFIXES = { "v8": "8", "v8-rt": "8_rt", "2712": "_2712" } as const;
const PLAIN_NAME = /^\w[\w.+~-]*$/;
/**
 * The packages that contain the Pi's firmware files, `start*.elf` and `bootcode.bin`. The boot fallback cannot protect
 * those files, because `os_prefix` does not apply to them.
 */
const FIRMWARE_PACKAGES: readonly string[] = ["raspi-firmware", "raspberrypi-bootloader"];

export function bootLayout(partition: BootPartition): BootLayout {
  const { settings, configBytes, names, installed } = partition;
  if (configBytes > BOOT_CONFIG_APPEND_MAX_BYTES) {
    return {
      kind: "unknown",
      why: `config.txt has ${configBytes} bytes, the limit is ${BOOT_CONFIG_APPEND_MAX_BYTES}`,
    };
  }
  const own = ownScheme(partition);
  if (own !== undefined) return { kind: "unknown", why: `the device chooses its boot files with ${own}` };
  // Each setting's value is a comma-separated list of files. For `initramfs`, an address follows, which is dropped
  // here.
  const named = valuesOf(settings, ...FILE_SETTINGS).flatMap((value) => value.replace(/\s.*/, "").split(","));
  const odd = named.find((name) => !PLAIN_NAME.test(name));
  if (odd !== undefined) return { kind: "unknown", why: `config.txt names ${odd}, which is not a plain file name` };
  // FAT ignores case.
  const wanted = new Set(named.map((name) => name.toLowerCase()));
  const files = names.filter((name) =>
    wanted.has(name.toLowerCase()) || PLAIN_NAME.test(name) && DEFAULT_FILES.test(name)
  ).toSorted();
  const kernels = files.filter((name) => /^kernel.*\.img$/i.test(name)).length;
  if (kernels > 0 && installed.some((name) => /^vmlinuz-.*-rpi-/.test(name))) {
    const doubled = files.filter((name) => /^initramfs/i.test(name));
    return { kind: "raspberry-pi-os", files, doubled, sources: piOsSources(installed), kernels, lines: [] };
  }
  const [kernel = "", ...others] = valuesOf(settings, "kernel");
  const initramfs = valuesOf(settings, "initramfs").map((value) => `initramfs ${value}`);
  if (kernel.startsWith("vmlinuz-") && installed.includes(kernel) && others.length === 0 && initramfs.length <= 1) {
    const trees = `/usr/lib/${kernel.replace("vmlinuz", "linux-image")}/broadcom`;
    const sources = [
      ...named.filter((name) => /^(?:vmlinuz|initrd\.img)-/.test(name)).map((name) => [name, `/boot/${name}`] as const),
      ...files.filter((name) => name.endsWith(".dtb")).map((name) => [name, `${trees}/${name}`] as const),
    ];
    return { kind: "debian", files, doubled: [], sources, kernels: 1, lines: [`kernel=${kernel}`, ...initramfs] };
  }
  return { kind: "unknown", why: "the boot partition has neither Raspberry Pi OS's layout nor Debian's" };
}

/**
 * Finds the newest kernel in `/boot` for each Pi model. Pairs that kernel and its initramfs with their names on the
 * boot partition.
 */
function piOsSources(installed: readonly string[]): KnownLayout["sources"] {
  const kernels = installed.filter((name) => name.startsWith("vmlinuz-") && PLAIN_NAME.test(name))
    .toSorted((one, other) => one.localeCompare(other, "en", { numeric: true }));
  return Object.entries(PI_OS_SUFFIXES).flatMap(([flavour, suffix]) => {
    const kernel = kernels.findLast((name) => name.endsWith(`-rpi-${flavour}`));
    if (kernel === undefined) return [];
    const initrd = kernel.replace("vmlinuz", "initrd.img");
    return [[`kernel${suffix}.img`, `/boot/${kernel}`], [`initramfs${suffix}`, `/boot/${initrd}`]] as const;
  });
}

/**
 * Names the setting or file, if any, with which the device already redirects its boot files. Such a scheme conflicts
 * with the boot fallback: one would override the other.
 */
function ownScheme({ settings, names }: BootPartition): string | undefined {
  const isSet = (name: string) => valuesOf(settings, name).some((value) => value !== "0");
  const has = (file: string) => names.some((name) => name.toLowerCase() === file);
  if (isSet("upstream_kernel") && has("upstream")) return "upstream_kernel";
  return ["os_prefix", "overlay_prefix", "boot_ramdisk"].find(isSet) ?? ["autoboot.txt", "boot.img"].find(has);
}

/** Why a power cut during this upgrade could stop the device from booting even with a fallback. */
export function remainingRisks(layout: BootLayout, { upgraded }: UpgradePlan, isPi5: boolean): string[] {
  // A Pi 5 has its firmware in EEPROM.
  const firmware = upgraded.find(({ name }) => !isPi5 && FIRMWARE_PACKAGES.includes(name));
  const kernel = upgraded.find(({ name }) => isKernelImage(name));
  return [
    ...(firmware === undefined ? [] : [`${firmware.name} overwrites the GPU firmware in place`]),
    ...(kernel === undefined ? [] : [`${kernel.name} replaces the modules of an installed kernel`]),
    ...(layout.kind === "debian" ? ["Debian's kernel hook rewrites config.txt in place"] : []),
  ];
}

// The code below parses a Raspberry Pi's `config.txt`, and computes the edits that activate and release the boot
// fallback. Its strings hold one character per byte, so that a string index is a file offset.

/** The folder on the boot partition that holds the fallback. */
export const FALLBACK_FOLDER = "fleet-fallback";

export type Setting = readonly [name: string, value: string];

/** An in-place edit of a file. It writes `text` at `offset`, or truncates the file there if `text` is absent. */
export interface Edit {
  readonly offset: number;
  readonly text?: string;
}

const HEAD = String
  .raw`(?:\r?\n|^)# fleet-updater removes .*\r?\n(?:\[all\]\r?\n)?(?:kernel=vmlinuz-.*\r?\n(?:initramfs .*\r?\n)?)?`;
const PREFIX = String.raw`os_prefix=${FALLBACK_FOLDER}/[ \t]*(?:\r?\n|$)`;
/**
 * Matches the updater's block in `config.txt`, even if an editor has changed the line endings. Also matches `HEAD` or
 * the `os_prefix` line alone, in case a person has removed the other.
 */
const BLOCK = new RegExp(`${HEAD}(?:${PREFIX})?|^${PREFIX}`, "m");

/**
 * Parses every setting except the updater's own. Section filters such as `[pi4]` are disregarded, because the SD card
 * may be moved to another model.
 */
export function parseSettings(text: string): Setting[] {
  const lines = text.replace(/^\xef\xbb\xbf/, "").replace(BLOCK, "\n").split("\n");
  return lines.flatMap((line): Setting[] => {
    const [, name, value = ""] = /^(\w+)[ \t=]+(.*)$/.exec(line.trim()) ?? [];
    return name === undefined ? [] : [[name.toLowerCase(), value]];
  });
}

export function valuesOf(settings: readonly Setting[], ...names: readonly string[]): string[] {
  return settings.filter(([name, value]) => names.includes(name) && value !== "").map(([, value]) => value);
}

/**
 * The block to append to `config.txt`. It starts with a newline, because the file's last line may be unterminated. It
 * includes `[all]`, because the file may end inside a conditional section.
 */
export function fallbackBlock(lines: readonly string[]): string {
  const comment = "# fleet-updater removes these lines when a system upgrade succeeds.";
  return ["", comment, "[all]", ...lines, `os_prefix=${FALLBACK_FOLDER}/`, ""].join("\n");
}

export function findBlock(text: string): string | undefined {
  return BLOCK.exec(text)?.[0];
}

/**
 * The edit that removes the updater's block from `config.txt`. FAT has no atomic rename, so the edit works in place and
 * moves no other byte. It truncates the file, or overwrites the block with `#` if other lines follow it.
 */
export function blockRemoval(text: string): Edit | undefined {
  const match = BLOCK.exec(text);
  if (match === null) return undefined;
  const { 0: block, index: offset } = match;
  if (text.slice(offset + block.length).trim() === "") return { offset };
  // Keep the block's `[all]` header, because the lines after the block may rely on being in that section.
  return { offset, text: block.replaceAll(/^[^[\r\n].*/gm, (line) => "#".repeat(line.length)) };
}
