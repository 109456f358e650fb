/**
 * The disks of PCs: Debian 12 with GRUB, for a BIOS or for UEFI, and with Debian's own hooks for the initramfs and the boot
 * menu. Their kernels keep only the modules that the machine needs, which saves an emulated CPU minutes in each upgrade.
 *
 * @module
 */
import { runProgram } from "../../../testing/run_program.ts";
import type { LabSystem } from "../../lab/lab_image.ts";
import { endingWithUs } from "../../lab/run_folder.ts";
import { kernelOptions } from "../vm_hardware.ts";

export const GRUB_TOOLS = ["dpkg-deb", "losetup", "partx", "sfdisk"] as const;
export const UEFI_TOOLS = ["mcopy", "mkfs.vfat", "mmd"] as const;
/** The file beside the disk that holds the package of a newer kernel, without the driver of the network card. */
export const DRIVERLESS_KERNEL_FILE = "driverless-kernel.deb";

const ROOT_PARTITION = "/dev/nvme0n1p1";

/** A hook of mmdebstrap, which puts the mirror's two newest kernels into `/kernels`. */
const DOWNLOAD_KERNELS = `
export APT_CONFIG=$MMDEBSTRAP_APT_CONFIG
names=$(apt-cache pkgnames linux-image-6.1.0- | grep 'cloud-amd64$' | sort -rV | head -n 2)
mkdir "$1/kernels" && cd "$1/kernels" && apt-get download $names`;

/** How a PC's disk is divided, and how its firmware finds GRUB. */
interface Layout {
  readonly packages: readonly string[];
  /** The input of sfdisk. The first partition is the root. */
  readonly partitions: string;
  /** Further lines of fstab. */
  readonly otherMounts: string;
  /** Patterns for the modules that it needs beyond those of every machine. */
  readonly modules: readonly string[];
  /** A script that makes the file systems on `$disk` from the tree `$root`, and mounts them over that tree. */
  readonly format: string;
  /** A command that runs inside the new system. */
  readonly installGrub: string;
  /** What GRUB calls the serial line. */
  readonly terminal: string;
}

const BIOS: Layout = {
  packages: ["grub-pc-bin"],
  partitions: "1MiB,,83,*",
  otherMounts: "",
  modules: [],
  format: `mkfs.ext4 -q -E lazy_itable_init=0 -d "$root" "$disk"p1
mount "$disk"p1 "$root"`,
  installGrub: "grub-install --target=i386-pc $disk",
  terminal: "serial",
};

/**
 * grub-install needs a mounted FAT, which not every host's kernel offers. So this does the same by hand: the EFI system
 * partition gets the loader that Debian signs for Secure Boot, and a stub that leads to the menu in `/boot`.
 */
const UEFI: Layout = {
  packages: ["grub-efi-amd64-bin", "dosfstools"],
  partitions: "label: gpt\n,3GiB,linux\n,512MiB,linux\n,128MiB,uefi",
  otherMounts: "/dev/nvme0n1p2 /boot ext4 defaults 0 2\n/dev/nvme0n1p3 /boot/efi vfat umask=0077 0 1\n",
  modules: ["efivarfs", "v?fat", "nls_(ascii|cp437)"],
  format: `mkfs.vfat "$disk"p3
mmd -i "$disk"p3 ::EFI ::EFI/BOOT ::EFI/debian
mcopy -i "$disk"p3 "$root/usr/lib/grub/x86_64-efi/monolithic/grubx64.efi" ::EFI/BOOT/BOOTX64.EFI
printf '%s\\n' 'search --label --set=root boot' 'set prefix=($root)/grub' 'configfile $prefix/grub.cfg' |
  mcopy -i "$disk"p3 - ::EFI/debian/grub.cfg
mkfs.ext4 -q -E lazy_itable_init=0 -d "$root" "$disk"p1
mkfs.ext4 -q -E lazy_itable_init=0 -L boot "$disk"p2
mount "$disk"p1 "$root"
mount "$disk"p2 "$root/boot"
mkdir -p "$root/boot/efi" "$root/boot/grub/x86_64-efi"`,
  installGrub: "cp /usr/lib/grub/x86_64-efi/*.* /boot/grub/x86_64-efi && grub-editenv /boot/grub/grubenv create",
  terminal: "console",
};

const LAYOUTS = { "debian-12-grub": BIOS, "debian-12-uefi": UEFI } as const;
export type GrubSystem = keyof typeof LAYOUTS;

function makeScript({ format, installGrub, modules, partitions }: Layout): string {
  return `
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
modules='${["autofs4", "virtio", "virtio_ring", "virtio_pci.*", ...modules].join("|")}'
repack "$older" "$modules|virtio_net|net_failover|failover" "$root/kernel.deb"
repack "\${newer:?the mirror has only one kernel}" "$modules" "$made/${DRIVERLESS_KERNEL_FILE}"
rm -r "$root/kernels"
# The kernel finds its disk without udev, which would be most of the initramfs.
rm "$root"/usr/share/initramfs-tools/hooks/udev "$root"/usr/share/initramfs-tools/scripts/*/udev

echo '${partitions}' | sfdisk -q "$made/disk.img"
disk=$(losetup --find --partscan --show "$made/disk.img")
# The kernel detaches an open loop device only when it is closed, which also happens if this script is killed.
exec 3<"$disk"
losetup --detach "$disk"
partx --update "$disk"
${format}
mount -t proc proc "$root/proc"
mount -t sysfs -o ro sysfs "$root/sys"
# GRUB's tools must see none of the host's disks.
mount -t tmpfs dev "$root/dev"
cp -a /dev/null "$disk" "$disk"p? "$root/dev"
ln -s /proc/self/fd "$root/dev/fd"
env -i PATH=/usr/sbin:/usr/bin chroot "$root" sh -ec "
  dpkg --install /kernel.deb
  rm /kernel.deb
  ${installGrub}
  update-grub"
umount --recursive "$root"`;
}

export function isGrubSystem(system: LabSystem): system is GrubSystem {
  return Object.hasOwn(LAYOUTS, system);
}

/** What a PC's disk has beyond the disk of any other machine. */
export function grubRecipe(system: GrubSystem) {
  const layout = LAYOUTS[system];
  return {
    packages: ["grub2-common", ...layout.packages, "initramfs-tools", "zstd"],
    hooks: [DOWNLOAD_KERNELS],
    files: {
      "etc/fstab": `${ROOT_PARTITION} / ext4 defaults 0 1\n${layout.otherMounts}`,
      // Without random addresses, QEMU can reuse a program's translated code in the next process.
      "etc/default/grub": `GRUB_TIMEOUT=0
GRUB_TERMINAL=${layout.terminal}
GRUB_SERIAL_COMMAND=serial
GRUB_DEVICE=${ROOT_PARTITION}
GRUB_DISABLE_LINUX_UUID=true
GRUB_DISABLE_RECOVERY=true
GRUB_CMDLINE_LINUX="${kernelOptions("x86_64")} no_timer_check norandmaps"
`,
      "etc/initramfs-tools/conf.d/lab": "MODULES=list\nFSTYPE=ext4\nRESUME=none\nCOMPRESSLEVEL=1\n",
    },
    script: makeScript(layout),
  };
}

/** Writes a root file system, a kernel and GRUB to the empty `disk.img` in the folder `made`. */
export async function writeGrubDisk(system: GrubSystem, root: string, made: string): Promise<void> {
  const { program, args } = endingWithUs(["sh", "-euc", makeScript(LAYOUTS[system]), "sh", root, made]);
  await runProgram(program, args);
}
