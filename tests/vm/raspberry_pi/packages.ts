/**
 * Kernel and firmware packages for the virtual Raspberry Pi. Raspberry Pi OS's own archive is not used: these behave as
 * its packages are documented to, and their kernels are Debian's under another release name.
 *
 * @module
 */
import { Buffer } from "node:buffer";
import { gzipSync } from "node:zlib";
import type { LabPackage } from "../../lab/apt_repository.ts";
import { vmImage } from "../vm_image.ts";
import { ROOT_PARTITION } from "./card.ts";

/** Size of a field of the kernel's `struct new_utsname`. */
const UTS_FIELD_BYTES = 65;
/** Raspberry Pi OS's kernels, and those of Debian with the same page size. */
const FLAVOURS = { "v8": "arm64", "2712": "arm64-16k" } as const;
type DebianFlavour = (typeof FLAVOURS)[keyof typeof FLAVOURS];

/** A package whose kernel calls itself `release`. It can load the original's modules, which are matched by checksums. */
function kernelPackage(release: string, version: string, flavour: DebianFlavour): LabPackage {
  const { folder } = vmImage("raspberry-pi");
  const file = [...Deno.readDirSync(folder)].find(({ name }) => name.endsWith(`-${flavour}`))?.name ?? flavour;
  const original = file.replace("vmlinuz-", "");
  const image = Buffer.from(Deno.readFileSync(`${folder}/${file}`)).toString("latin1");
  const field = (text: string) => text.padEnd(UTS_FIELD_BYTES, "\0");
  const renamed = image.replaceAll(field("(none)") + field(original), field("(none)") + field(release));
  const hooks = (script: string) => `linux-run-hooks image ${script} ${release} /boot/vmlinuz-${release} -- "$@"`;
  return {
    name: `linux-image-${release}`,
    version,
    files: { [`boot/vmlinuz-${release}`]: gzipSync(Buffer.from(renamed, "latin1"), { level: 1 }) },
    postinst: `ln -sfn ${original} /usr/lib/modules/${release}
ln -sfn linux-image-${original} /usr/lib/linux-image-${release}\n${hooks("postinst")}`,
    postrm: `rm -f /usr/lib/modules/${release} /usr/lib/linux-image-${release}\n${hooks("postrm")}`,
  };
}

export const NEXT_DEBIAN_KERNEL = "6.99.1+deb13-arm64-16k";

/** A new kernel, and Debian's real firmware package with a new version and one changed file. */
export function debianUpgrade(): LabPackage[] {
  const kernel = kernelPackage(NEXT_DEBIAN_KERNEL, "6.99.1-1", "arm64-16k");
  return [kernel, { name: "linux-image-arm64-16k", version: kernel.version, depends: kernel.name }, {
    name: "raspi-firmware",
    version: "9",
    basedOn: `${vmImage("raspberry-pi").folder}/raspi-firmware.deb`,
    files: { "usr/lib/raspi-firmware/start4.elf": "firmware 9\n" },
  }];
}

export function piOsRelease(number: number, flavour: string): string {
  return `6.99.${number}+rpt-rpi-${flavour}`;
}

/** Copies a flavour's newest kernel or initramfs over the card's file of a fixed name, with a plain `cp`. */
const PI_OS_HOOK = `#!/bin/sh -e
case $1 in *-rpi-v8) suffix=8 ;; *-rpi-2712) suffix=_2712 ;; *) exit ;; esac
[ "$2" = "$(ls -v \${2%%-*}-*-rpi-\${1##*-} | tail -n 1)" ] || exit 0
cd /boot/firmware
case $2 in
  */vmlinuz-*) cp /usr/lib/linux-image-$1/broadcom/bcm27*.dtb .; cp $2 kernel$suffix.img ;;
  *) cp $2 initramfs$suffix ;;
esac
sync -f .
`;

/** Both kernels with their metapackages, and the firmware. */
export function piOsPackages(number: number): LabPackage[] {
  const version = `1:6.99.${number}-1+rpt1`;
  const kernels = Object.entries(FLAVOURS).flatMap(([flavour, debian]) => {
    const kernel = kernelPackage(piOsRelease(number, flavour), version, debian);
    return [{ ...kernel, depends: "raspi-firmware" }, {
      name: `linux-image-rpi-${flavour}`,
      version,
      depends: kernel.name,
    }];
  });
  return [...kernels, {
    name: "raspi-firmware",
    version: `1:${number}`,
    files: {
      "etc/kernel/postinst.d/z50-raspi-firmware": PI_OS_HOOK,
      "etc/initramfs/post-update.d/z50-raspi-firmware": PI_OS_HOOK,
      "usr/lib/raspi-firmware/start4.elf": `firmware ${number}\n`,
    },
    postinst: "cp /usr/lib/raspi-firmware/* /boot/firmware; sync -f /boot/firmware",
  }];
}

/** Swap in compressed memory. */
export const PI_OS_SWAP: LabPackage = {
  name: "rpi-swap",
  version: "1",
  files: {
    "usr/lib/systemd/system/rpi-swap.service": `[Service]
Type=oneshot
ExecStart=sh -ec 'modprobe zram; echo 1G >/sys/block/zram0/disksize; mkswap /dev/zram0; swapon /dev/zram0'
[Install]
WantedBy=multi-user.target
`,
  },
  postinst: "systemctl enable rpi-swap",
};

/** No package owns these. Like many a real one, this `config.txt` ends in the section of another model. */
export const PI_OS_CARD = {
  "config.txt": "auto_initramfs=1\narm_64bit=1\n\n[cm4]\notg_mode=1",
  "cmdline.txt": `root=${ROOT_PARTITION} rootfstype=ext4 fsck.repair=yes rootwait\n`,
} as const;
