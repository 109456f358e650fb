/**
 * What an upgrade would do, and the rules about it: which packages it must not remove, and which kernels stay. Pure.
 *
 * @module
 */
import { PACKAGES_NAMED_MAX } from "../../contracts/core/limits.ts";
import { compareDebianVersions } from "../../lib/debian_version.ts";

export interface PlannedPackage {
  /** Name without architecture. */
  readonly name: string;
  /** Installed version; absent for a package that is new. */
  readonly from?: string;
  /** New version; absent for a removal. */
  readonly to?: string;
}

/** What an upgrade would do, in apt's order. */
export interface UpgradePlan {
  readonly upgraded: readonly PlannedPackage[];
  readonly installed: readonly PlannedPackage[];
  readonly removed: readonly PlannedPackage[];
  /** Packages that are kept back, such as held ones. */
  readonly kept: readonly string[];
  /** apt's "not upgraded" count, which includes packages that it does not list. */
  readonly keptCount: number;
}

/** Strips the architecture that dpkg appends to a foreign package, as in `libc6:armhf`. */
export function packageName(written: string): string {
  return written.replace(/:[a-z0-9-]+$/, "");
}

/** Lists the first few packages, for a message. */
export function shortList(names: readonly string[]): string {
  const more = names.length - PACKAGES_NAMED_MAX;
  return `${names.slice(0, PACKAGES_NAMED_MAX).join(", ")}${more > 0 ? ` and ${more} more` : ""}`;
}

export function changesNothing({ installed, removed, upgraded }: UpgradePlan): boolean {
  return [upgraded, installed, removed].every(({ length }) => length === 0);
}

/** Describes the change of release in a plan, which shows in the major version of `base-files`. */
export function releaseChange({ upgraded }: UpgradePlan): string | undefined {
  const { from, to } = upgraded.find(({ name }) => name === "base-files") ?? {};
  const major = (version = "") => /^(?:\d+:)?(\d+)/.exec(version)?.[1];
  return major(from) === major(to) ? undefined : `the upgrade takes base-files from ${from} to ${to}`;
}

/** One version of a package, for any architecture. */
export interface PackageVersion {
  readonly name: string;
  readonly version: string;
}

export function versionText({ name, version }: PackageVersion): string {
  return `${name}=${version}`;
}

/** Whether a package is one of the fleet's own, which are never rejected or held back. */
export function isOwn({ name }: PackageVersion): boolean {
  return name.startsWith("harmony-fleet-");
}

/** Returns a function that says whether a version is one of these. */
export function isAmong(versions: readonly PackageVersion[]): (version: PackageVersion) => boolean {
  const texts = new Set(versions.map(versionText));
  return (version) => texts.has(versionText(version));
}

export function without(versions: readonly PackageVersion[], excluded: readonly PackageVersion[]): PackageVersion[] {
  const isExcluded = isAmong(excluded);
  return versions.filter((version) => !isExcluded(version));
}

/** The versions that a plan installs. */
export function versionsIn({ installed, upgraded }: UpgradePlan): PackageVersion[] {
  return [...upgraded, ...installed].flatMap(({ name, to }) => to === undefined ? [] : { name, version: to });
}

// Packages without which a device cannot boot, be reached or be repaired. A full upgrade can remove even udev or the
// network stack to resolve a conflict; such an upgrade is refused before it starts.

/** Protected package names, grouped by what needs them. A trailing asterisk matches any suffix. */
const PROTECTED: Readonly<Record<string, readonly string[]>> = {
  "the agent, its updater and its runtime": [
    "harmony-fleet*",
    "fleet-agent*",
    "fleet-updater*",
    "podman",
    "crun",
    "runc",
  ],
  "the package system": [
    "apt",
    "dpkg",
    "debian-archive-keyring",
    "ubuntu-keyring",
    "raspbian-archive-keyring",
    "raspberrypi-archive-keyring",
    "gpgv",
  ],
  "the service manager": [
    "systemd",
    "systemd-sysv",
    "init",
    "sysvinit-core",
    "dbus",
    "udev",
    "libpam-systemd",
    "login",
  ],
  "the kernel and its boot": [
    "linux-image-*",
    "raspberrypi-kernel",
    "raspberrypi-bootloader",
    "raspi-firmware",
    "rpi-eeprom",
    "raspberrypi-sys-mods",
    "initramfs-tools",
    "dracut",
    "grub-*",
    "shim-signed",
    "u-boot-*",
    "flash-kernel",
    "cryptsetup*",
    "lvm2",
  ],
  "the network": [
    "ifupdown",
    "ifupdown2",
    "netplan.io",
    "network-manager",
    "systemd-resolved",
    "resolvconf",
    "openresolv",
    "isc-dhcp-client",
    "dhcpcd*",
    "raspberrypi-net-mods",
    "wpasupplicant",
    "iwd",
    "modemmanager",
    "ppp",
    "iproute2",
    "iptables",
    "nftables",
    "firmware-*",
    "wireguard*",
    "tailscale",
    "openvpn",
    "ca-certificates",
  ],
  "remote access and the clock": ["openssh-server", "sudo", "chrony", "ntpsec", "systemd-timesyncd"],
};

/**
 * Matches the protected package names. It is a POSIX extended regular expression, because our apt hook also uses it.
 */
export const PROTECTED_REGEXP: string = `^(${
  Object.values(PROTECTED).flat().map((pattern) => pattern.replaceAll(".", "[.]").replace("*", ".*")).join("|")
})$`;

/** Whether an upgrade must never remove this package. `name` must not include an architecture. */
export function isProtected(name: string): boolean {
  return new RegExp(PROTECTED_REGEXP).test(name);
}

/**
 * Returns the protected packages that a plan removes. A package does not count if the plan also installs or upgrades
 * one of the same name, as when it switches to another architecture.
 */
export function protectedRemovals({ removed, installed, upgraded }: UpgradePlan): string[] {
  const stays = new Set([...installed, ...upgraded].map(({ name }) => name));
  return [...new Set(removed.map(({ name }) => name))].filter((name) => isProtected(name) && !stays.has(name));
}

// Which kernels an upgrade installs, and which old ones can be removed. apt decides what is unused; this module makes
// sure that the running and the newest kernel stay, however apt is configured.

/** A kernel image, or the single kernel package of older Raspberry Pi OS releases. */
const IMAGE = /^(?:linux-image-(?:unsigned-)?[0-9]+\.|raspberrypi-kernel$)/;
/** Packages for one kernel release. Metapackages have no release in their name and do not match. */
const OF_ONE_RELEASE = /^linux-(?:[a-z0-9.]+-)*?(?:image|binary|base|headers|modules)-(?:[a-z0-9]+-)*?[0-9]+\.[0-9]/;

interface InstalledKernels {
  /** Release of the running kernel. */
  readonly running: string;
  readonly packages: readonly {
    /** The package's name. It includes the architecture if that is not the native one. */
    readonly name: string;
    readonly version: string;
    /** Whether the package's removal was interrupted. */
    readonly leaving: boolean;
  }[];
}

export function isKernelImage(name: string): boolean {
  return IMAGE.test(name);
}

/**
 * Whether an unfinished package might have left a kernel without its initramfs. The name `dpkg` matches too, because
 * `parseAudit` uses it when it cannot identify the package.
 */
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

/**
 * Returns the packages of all kernels except the running and the newest one. Kernels are compared by package version,
 * because a Raspberry Pi has two kernel images per version. The newest kernel for each Pi model stays even if another
 * model has a newer one, because the SD card might move between models.
 */
export function oldKernels({ running, packages }: InstalledKernels): InstalledKernels["packages"] {
  const images = packages.filter(({ name }) => isKernelImage(name));
  const byModel = Map.groupBy(images, ({ name }) => /-rpi-(.+)$/.exec(packageName(name))?.[1]);
  const newest = [...byModel.values()].map((own) =>
    own.map(({ version }) => version).toSorted(compareDebianVersions).at(-1)
  );
  const booted = images.find(({ name }) => packageName(name).endsWith(`-${running}`))?.version;
  return packages.filter(({ name, version }) =>
    !newest.includes(version) && version !== booted && !packageName(name).endsWith(`-${running}`)
  );
}

/**
 * Returns the old kernel packages that are half removed or unused. Module packages are kept while their kernel image
 * stays, although apt lists extra modules as unused once no metapackage depends on them.
 *
 * @param unused The packages that apt considers unused, named without architecture
 */
export function removableKernels(kernels: InstalledKernels, unused: readonly string[]): string[] {
  const old = oldKernels(kernels);
  const isUnused = (name: string) => unused.includes(packageName(name));
  const staying = old.filter(({ name, leaving }) => isKernelImage(name) && !leaving && !isUnused(name));
  const isNeeded = (name: string, version: string) =>
    name.includes("-modules-") && staying.some((image) => image.version === version);
  return old.filter(({ name, version, leaving }) => leaving || isUnused(name) && !isNeeded(name, version))
    .map(({ name }) => name);
}
