/**
 * Real upgrades for a lab device. Its image is up to date, so the device first goes back to Debian's oldest versions.
 *
 * @module
 */
import { cpSync } from "node:fs";
import type { Device } from "../device.ts";
import type { LabFleet } from "../lab_fleet.ts";
import type { PackageLab } from "../package_lab.ts";
import { ensurePatches } from "../package_mirror.ts";

/** libc6, systemd, and the packages of an image that are built with them. */
export const CORE_PACKAGES: readonly string[] =
  "libc6 libc-bin systemd systemd-sysv libsystemd0 libsystemd-shared libpam-systemd udev libudev1".split(" ");

/** Puts Debian's old and new packages into the folder that the lab's devices share. */
export async function sharePatches({ device, fleet }: LabFleet): Promise<void> {
  cpSync(await ensurePatches(device.system, CORE_PACKAGES), `${fleet.directory}/share/patches`, { recursive: true });
}

/** Installs the old version of each of these packages that has one. `*` stands for all. */
export async function installOldVersions(device: Device, names: readonly string[]): Promise<void> {
  const tests = names.map((name) => `-name '${name}_*'`).join(" -o ");
  await device.sh(`export DEBIAN_FRONTEND=noninteractive
    apt-get install --yes --allow-downgrades --no-remove --no-install-recommends -o Dpkg::Options::=--force-unsafe-io \\
      $(find /mnt/share/patches/old ${tests})
    sync -f /`);
}

/** Adds all new versions to the fleet's repository, which must then be signed. */
export async function addAllPatches(packages: PackageLab): Promise<void> {
  await packages.type("cp share/patches/new/*.deb /srv/harmony-fleet/apt");
}

/**
 * Adds an upgrade of the core packages to the fleet's repository, which must then be signed. The first round has Debian's
 * own archives. In later rounds, and if a package has no old version, the archive is repacked under a higher version.
 */
export async function addCorePatches(packages: PackageLab, round: number): Promise<void> {
  await packages.type(`cd share/patches
    for name in ${CORE_PACKAGES.join(" ")}; do
      rm -rf unpacked /srv/harmony-fleet/apt/"$name"_*
      if [ ${round} = 1 ] && [ -e old/"$name"_* ]; then
        cp new/"$name"_* /srv/harmony-fleet/apt
      else
        dpkg-deb --raw-extract new/"$name"_* unpacked
        version=$(dpkg-deb --field new/"$name"_* Version)
        sed -i "s/^Version: .*/&+lab${round}/; s/(= $version/&+lab${round}/g" unpacked/DEBIAN/control
        dpkg-deb --build -Zgzip -z1 unpacked /srv/harmony-fleet/apt
      fi
    done`);
}
