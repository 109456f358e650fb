/**
 * The disk of a PC: Debian 12 with GRUB in the boot sector, and with Debian's own hooks for the initramfs and the boot
 * menu. Its kernels keep only the modules that the machine needs, which saves an emulated CPU minutes in each upgrade.
 *
 * @module
 */
import { runProgram } from "../../../testing/run_program.ts";
import { endingWithUs } from "../../lab/run_folder.ts";
import { kernelOptions } from "../vm_hardware.ts";

export const GRUB_TOOLS = ["dpkg-deb", "losetup", "partx", "sfdisk"] as const;
/** The file beside the disk that holds the package of a newer kernel, without the driver of the network card. */
export const DRIVERLESS_KERNEL_FILE = "driverless-kernel.deb";

const ROOT_PARTITION = "/dev/nvme0n1p1";

/** A hook of mmdebstrap, which puts the mirror's two newest kernels into `/kernels`. */
const DOWNLOAD_KERNELS = `
export APT_CONFIG=$MMDEBSTRAP_APT_CONFIG
names=$(apt-cache pkgnames linux-image-6.1.0- | grep 'cloud-amd64$' | sort -rV | head -n 2)
mkdir "$1/kernels" && cd "$1/kernels" && apt-get download $names`;

const MAKE = `
root=$1; made=$2

# repack PACKAGE MODULES TARGET: leaves out every module whose name does not match the pattern.
repack() {
  tree=$root/kernels/tree
  dpkg-deb --raw-extract "$1" "$tree"
  find "$tree" -regextype egrep -name '*.ko' ! -regex ".*/($2)[.]ko" -delete
  find "$tree" -depth -type d -empty -delete
  # dpkg calculates the checksums of a package that has none.
  rm "$tree/DEBIAN/md5sums"
  dpkg-deb --build -Znone "$tree" "$3"
  rm -r "$tree"
}

older=$(ls -v "$root"/kernels/*.deb | sed -n 1p)
newer=$(ls -v "$root"/kernels/*.deb | sed -n 2p)
modules='autofs4|virtio|virtio_ring|virtio_pci.*'
repack "$older" "$modules|virtio_net|net_failover|failover" "$root/kernel.deb"
repack "\${newer:?the mirror has only one kernel}" "$modules" "$made/${DRIVERLESS_KERNEL_FILE}"
rm -r "$root/kernels"
# The kernel finds its disk without udev, which would be most of the initramfs.
rm "$root"/usr/share/initramfs-tools/hooks/udev "$root"/usr/share/initramfs-tools/scripts/*/udev

echo '1MiB,,83,*' | sfdisk -q "$made/disk.img"
disk=$(losetup --find --partscan --show "$made/disk.img")
# The kernel detaches an open loop device only when it is closed, which also happens if this script is killed.
exec 3<"$disk"
losetup --detach "$disk"
partx --update "$disk"
mkfs.ext4 -q -E lazy_itable_init=0 -d "$root" "$disk"p1
mount "$disk"p1 "$root"
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys"
# GRUB's tools must see none of the host's disks.
mount -t tmpfs dev "$root/dev"
cp -a /dev/null "$disk" "$disk"p1 "$root/dev"
ln -s /proc/self/fd "$root/dev/fd"
env -i PATH=/usr/sbin:/usr/bin chroot "$root" sh -ec "
  dpkg --install /kernel.deb
  rm /kernel.deb
  grub-install --target=i386-pc $disk
  update-grub"
umount --recursive "$root"`;

/** What the PC's disk has beyond the disk of any other machine. */
export const GRUB_RECIPE = {
  packages: ["grub2-common", "grub-pc-bin", "initramfs-tools", "zstd"],
  hooks: [DOWNLOAD_KERNELS],
  files: {
    "etc/fstab": `${ROOT_PARTITION} / ext4 defaults 0 1\n`,
    // Without random addresses, QEMU can reuse a program's translated code in the next process.
    "etc/default/grub": `GRUB_TIMEOUT=0
GRUB_TERMINAL=serial
GRUB_SERIAL_COMMAND=serial
GRUB_DEVICE=${ROOT_PARTITION}
GRUB_DISABLE_LINUX_UUID=true
GRUB_DISABLE_RECOVERY=true
GRUB_CMDLINE_LINUX="${kernelOptions("x86_64")} no_timer_check norandmaps"
`,
    "etc/initramfs-tools/conf.d/lab": "MODULES=list\nFSTYPE=ext4\nRESUME=none\nCOMPRESSLEVEL=1\n",
  },
  script: MAKE,
} as const;

/** Writes a root file system, a kernel and GRUB to the empty `disk.img` in the folder `made`. */
export async function writeGrubDisk(root: string, made: string): Promise<void> {
  const { program, args } = endingWithUs(["sh", "-euc", MAKE, "sh", root, made]);
  await runProgram(program, args);
}
