/**
 * Which kernels an upgrade installs, and which old ones can be removed. apt decides what is unused; this module makes
 * sure that the running and the newest kernel stay, however apt is configured.
 *
 * @module
 */
import { packageName, type UpgradePlan } from "./apt/parse_output.ts";

/** A kernel image, or the single kernel package of older Raspberry Pi OS releases. */
const IMAGE = /^(?:linux-image-(?:unsigned-)?[0-9]+\.|raspberrypi-kernel$)/;
/** Packages for one kernel release. Metapackages have no release in their name and do not match. */
const OF_ONE_RELEASE = /^linux-(?:[a-z0-9.]+-)*?(?:image|headers|modules)-(?:[a-z0-9]+-)*?[0-9]+\.[0-9]/;

export interface InstalledKernels {
  /** Release of the running kernel. */
  readonly running: string;
  readonly packages: readonly {
    /** Includes the architecture if it is foreign. */
    readonly name: string;
    readonly version: string;
    /** Whether its removal was interrupted. */
    readonly leaving: boolean;
  }[];
}

export function isKernelImage(name: string): boolean {
  return IMAGE.test(name);
}

/** Whether an unfinished package may have left a kernel without its initramfs. `dpkg` stands for an unknown one. */
export function affectsBoot(name: string): boolean {
  return /^(?:linux-(?:image|binary|base|modules)-.*|initramfs-tools.*|dracut.*|raspi-firmware|dpkg)$/.test(name);
}

/** How many kernels a plan installs or upgrades. */
export function kernelsIn({ installed, upgraded }: UpgradePlan): number {
  return [...installed, ...upgraded].filter(({ name }) => isKernelImage(name)).length;
}

/** Parses the output of `kernelsCommand`: the running release, then one package per line. */
export function parseKernels(output: string): InstalledKernels {
  const [running = "", ...lines] = output.split("\n");
  const packages = lines.flatMap((line) => {
    const [, wanted, state, name = "", version = ""] = /^(.)(.)[ R](\S+) (\S+)$/.exec(line) ?? [];
    if (state === undefined || "nc".includes(state) || !OF_ONE_RELEASE.test(name)) return [];
    return { name, version, leaving: (wanted === "r" || wanted === "p") && state !== "i" };
  });
  return { running, packages };
}

/** Enough of Debian's version ordering for kernels. */
function compareVersions(one: string, other: string): number {
  const epoch = (version: string) => Number(/^([0-9]+):/.exec(version)?.[1] ?? 0);
  return epoch(one) - epoch(other) || one.localeCompare(other, "en", { numeric: true });
}

/**
 * Packages of all but the running and the newest kernel. Grouped by version, since a Raspberry Pi has two per version.
 * The newest for each Pi model stays even if it lags behind, because the card may move to that model.
 */
export function oldKernels({ running, packages }: InstalledKernels): InstalledKernels["packages"] {
  const images = packages.filter(({ name }) => isKernelImage(name));
  const byModel = Map.groupBy(images, ({ name }) => /-rpi-(.+)$/.exec(packageName(name))?.[1]);
  const newest = [...byModel.values()].map((own) => own.map(({ version }) => version).toSorted(compareVersions).at(-1));
  const booted = images.find(({ name }) => packageName(name).endsWith(`-${running}`))?.version;
  return packages.filter(({ name, version }) =>
    !newest.includes(version) && version !== booted && !packageName(name).endsWith(`-${running}`)
  );
}

/** Old kernel packages that are half removed or in `unused`, apt's list of names without architecture. */
export function removableKernels(kernels: InstalledKernels, unused: readonly string[]): string[] {
  return oldKernels(kernels).filter(({ name, leaving }) => leaving || unused.includes(packageName(name)))
    .map(({ name }) => name);
}
