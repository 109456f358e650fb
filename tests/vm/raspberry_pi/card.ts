/**
 * The card of a Raspberry Pi: Debian 13 with its own `raspi-firmware`, on the partitions of Raspberry Pi OS.
 *
 * The card is an NVMe disk, because QEMU's SD card writes only 4 MB/s.
 *
 * @module
 */
import { runProgram } from "../../../testing/run_program.ts";
import { endingWithUs } from "../../lab/run_folder.ts";

const LABEL_ID = "f1ee7001";
const BOOT_START_MIB = 8;
const BOOT_MIB = 512;
export const ROOT_PARTITION = `PARTUUID=${LABEL_ID}-02`;
export const CARD_TOOLS = ["mcopy", "mkfs.vfat", "sfdisk"] as const;

/** Mounts the root, under an overlay in memory if the command line asks for it as `raspi-config` does. */
const INIT = `#!/bin/busybox sh
set -e
/bin/busybox --install -s /bin
mount -t proc proc /proc; mount -t devtmpfs dev /dev
for module in /modules/$(uname -r)/*; do insmod $module; done
grep -qw root=${ROOT_PARTITION} /proc/cmdline
until [ -b /dev/nvme0n1p2 ]; do sleep 0.1; done
if grep -qw overlayroot=tmpfs /proc/cmdline; then
  mkdir -p /media/root-ro /media/root-rw
  mount -t ext4 -o ro /dev/nvme0n1p2 /media/root-ro; mount -t tmpfs tmpfs-root /media/root-rw
  mkdir /media/root-rw/overlay /media/root-rw/work
  mount -t overlay -o lowerdir=/media/root-ro,upperdir=/media/root-rw/overlay,workdir=/media/root-rw/work overlayroot /root
  for layer in /media/*; do mkdir -p /root$layer; mount --move $layer /root$layer; done
  sed -i '/ ext4 /d' /root/etc/fstab
else
  mount -t ext4 /dev/nvme0n1p2 /root
fi
mount --move /dev /root/dev; umount /proc
exec switch_root /root /sbin/init
`;

/**
 * Debian's takes an emulated CPU many minutes. Like Debian's, this initramfs has the drivers for the disk, and boots only
 * the kernel that it was made for. `update-initramfs`, its trigger and its hooks stay as they are.
 */
const MKINITRAMFS = `#!/bin/sh -e
if [ "$1" = --version ]; then echo initramfs-tools lab; exit; fi
shift $(($# - 2))
tree=$(mktemp -d); cd $tree; mkdir -p bin dev proc root modules/$2
install /usr/bin/busybox bin; install /usr/share/lab-init init
number=10
for module in $(modprobe -S $2 -aD crc32c_generic nvme ext4 overlay | awk '$1 == "insmod" && !seen[$2]++ { print $2 }'); do
  number=$((number + 1)); busybox xzcat $module >modules/$2/$number.ko
done
find . | cpio --quiet -o -H newc >$1
cd /; rm -r $tree
`;

/** Runs the hooks once, keeps kernels and firmware package for the scenarios, and writes both partitions. */
const MAKE = `
root=$1; made=$2; card=$made/disk.img
mount -t proc proc "$root/proc"; mount --bind "$root/boot/firmware" "$root/boot/firmware"
for kernel in "$root"/boot/vmlinuz-*; do chroot "$root" update-initramfs -c -k "\${kernel##*/vmlinuz-}"; done
umount "$root/proc" "$root/boot/firmware"
cp "$root"/boot/vmlinuz-* "$made"
mv "$root"/var/cache/apt/archives/raspi-firmware_*.deb "$made/raspi-firmware.deb"
rm "$root"/var/cache/apt/archives/*.deb
printf '%s\\n' 'label: dos' 'label-id: 0x${LABEL_ID}' ${BOOT_START_MIB}MiB,${BOOT_MIB}MiB,c ${
  BOOT_START_MIB + BOOT_MIB
}MiB,,83 | sfdisk -q "$card"
mkfs.vfat -F 32 -s 4 -n bootfs --offset ${BOOT_START_MIB * 2048} "$card" ${BOOT_MIB * 1024}
MTOOLS_SKIP_CHECK=1 mcopy -s -i "$card@@${BOOT_START_MIB}M" "$root"/boot/firmware/* ::
rm -r "$root"/boot/firmware/*
start=${(BOOT_START_MIB + BOOT_MIB) * 1024 ** 2}
mkfs.ext4 -qF -E offset=$start,nodiscard -d "$root" "$card" $((($(stat -c %s "$card") - start) / 1024))k`;

/** What the card has beyond the disk of any other machine. */
export const CARD_RECIPE = {
  packages: [
    // The hook boots the one that sorts last. The other has the 4 KiB pages of a Pi 4.
    ...["linux-image-arm64", "linux-image-arm64-16k"],
    ...["raspi-firmware", "initramfs-tools", "busybox-static", "dosfstools", "systemd-timesyncd"],
  ],
  files: {
    "etc/fstab":
      `PARTUUID=${LABEL_ID}-01 /boot/firmware vfat defaults 0 2\n${ROOT_PARTITION} / ext4 defaults,noatime 0 1\n`,
    "etc/default/raspi-firmware": `ROOTPART=${ROOT_PARTITION}\nCONSOLES=ttyAMA0\n`,
    // It only saves and restores the clock: the harness is the time server.
    "etc/systemd/timesyncd.conf.d/lab.conf": "[Time]\nFallbackNTP=\n",
    "usr/sbin/mkinitramfs": MKINITRAMFS,
    "usr/share/lab-init": INIT,
  },
  script: MAKE,
} as const;

/** Writes a root file system to the empty `disk.img` in the folder `made`. */
export async function writeCard(root: string, made: string): Promise<void> {
  const { program, args } = endingWithUs(["sh", "-euc", MAKE, "sh", root, made]);
  await runProgram(program, args);
}

/** Reads a file of a card's boot partition as it is on the disk; null if it is missing or unreadable. */
export async function readCard(disk: string, path: string): Promise<Uint8Array | null> {
  const { success, stdout } = await new Deno.Command("mcopy", {
    args: ["-i", `${disk}@@${BOOT_START_MIB}M`, `::${path}`, "-"],
    env: { MTOOLS_SKIP_CHECK: "1" },
    stdin: "null",
  }).output();
  return success ? stdout : null;
}
