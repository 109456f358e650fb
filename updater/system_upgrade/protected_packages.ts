/**
 * Packages without which a device cannot boot, be reached or be repaired. A full upgrade can remove even udev or the
 * network stack to resolve a conflict; such an upgrade is refused before it starts.
 *
 * @module
 */
import type { UpgradePlan } from "./apt/parse_output.ts";

/** Names by what depends on them. A trailing asterisk matches any suffix. */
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

/** The same names as an extended regular expression, which apt's hook also uses. */
export const PROTECTED_REGEXP: string = `^(${
  Object.values(PROTECTED).flat().map((pattern) => pattern.replaceAll(".", "[.]").replace("*", ".*")).join("|")
})$`;

/** `name` must not include an architecture. */
export function isProtected(name: string): boolean {
  return new RegExp(PROTECTED_REGEXP).test(name);
}

/** Protected packages that a plan removes and does not reinstall, as it might for another architecture. */
export function protectedRemovals({ removed, installed, upgraded }: UpgradePlan): string[] {
  const stays = new Set([...installed, ...upgraded].map(({ name }) => name));
  return [...new Set(removed.map(({ name }) => name))].filter((name) => isProtected(name) && !stays.has(name));
}
