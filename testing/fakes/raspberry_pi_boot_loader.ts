/**
 * Plays a Raspberry Pi's boot loader, after the documentation of `config.txt`. It shares no code with the updater, whose
 * reading of that file it checks.
 *
 * @module
 */
import { gunzipSync } from "node:zlib";

/** Default kernels are in order of preference. */
export const MODELS = {
  pi4: { cpu: "cortex-a72", kernels: ["kernel8.img"], deviceTree: "bcm2711-rpi-4-b.dtb" },
  pi5: { cpu: "cortex-a76", kernels: ["kernel_2712.img", "kernel8.img"], deviceTree: "bcm2712-rpi-5-b.dtb" },
} as const;
export type Model = keyof typeof MODELS;

/** Reads a file of the boot partition; null if there is none. */
export type ReadCard = (path: string) => Promise<Uint8Array | null>;

export interface LoadedSystem {
  readonly kernelPath: string;
  readonly kernel: Uint8Array;
  readonly initramfs: Uint8Array | null;
  readonly commandLine: string;
}

/** @throws {Error} if the card has no whole kernel or no device tree for the model */
export async function loadSystem(read: ReadCard, model: Model): Promise<LoadedSystem> {
  const readText = async (path: string) => new TextDecoder().decode(await read(path) ?? undefined);
  const settings = settingsFor(await readText("config.txt"), model);
  const { kernels, deviceTree } = MODELS[model];
  // A prefix without a kernel or a device tree is ignored.
  for (const prefix of new Set([settings.os_prefix ?? "", ""])) {
    if (await read(prefix + deviceTree) === null) continue;
    for (const name of settings.kernel === undefined ? kernels : [settings.kernel]) {
      const kernelPath = prefix + name;
      const kernel = await read(kernelPath);
      if (kernel === null) continue;
      // Firmware from before December 2025 applies the prefix twice here. The Pi 5 has that firmware, the Pi 4 a newer one.
      const derived = (model === "pi5" ? prefix : "") + name.replace(/^kernel(.*)\.img$/, "initramfs$1");
      const automatic = settings.auto_initramfs === "1" ? derived : undefined;
      const initramfs = settings.initramfs ?? automatic;
      return {
        kernelPath,
        kernel: unpacked(kernel, kernelPath),
        initramfs: initramfs === undefined ? null : await read(prefix + initramfs),
        commandLine: (await readText(prefix + (settings.cmdline ?? "cmdline.txt"))).split("\n")[0] ?? "",
      };
    }
  }
  throw new Error(`Cannot boot the card: it has no kernel and device tree for a ${model}`);
}

/** The last line that applies to the model wins. */
function settingsFor(config: string, model: Model): Record<string, string> {
  const settings: Record<string, string> = {};
  let applies = true;
  for (const [, section, name = "", value = ""] of config.matchAll(/^(?:\[(.*)\]|(\w+)[= ](\S*))/gm)) {
    if (section !== undefined) applies = section === "all" || section === model;
    else if (applies) settings[name] = value;
  }
  return settings;
}

/** QEMU would hang on half a kernel. The PE header of an arm64 image says where its last section ends. */
function unpacked(file: Uint8Array, path: string): Uint8Array {
  try {
    const image = file[0] === 0x1f && file[1] === 0x8b ? gunzipSync(file) : file;
    const view = new DataView(image.buffer, image.byteOffset, image.byteLength);
    const header = view.getUint32(0x3c, true);
    const last = header + 24 + view.getUint16(header + 20, true) + 40 * (view.getUint16(header + 6, true) - 1);
    const end = view.getUint32(last + 20, true) + view.getUint32(last + 16, true);
    if (end > image.length) throw new RangeError(`${image.length} of ${end} bytes`);
    return image;
  } catch (cause) {
    throw new Error(`Cannot boot the card: ${path} is not a whole kernel`, { cause });
  }
}
