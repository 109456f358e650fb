/**
 * Disks of the devices that are virtual machines: made once per system, with the system's own kernel, which most systems
 * start without an initial ramdisk. Units that no device here needs are masked, since an emulated processor is slow.
 *
 * @module
 */
import { createHash } from "node:crypto";
import { DEB_ARCHITECTURES } from "../../build/debian_packages.ts";
import { moveIntoCache } from "../../testing/builds/move_into_cache.ts";
import { runProgram } from "../../testing/run_program.ts";
import { BASE_PACKAGES, bootstrap, type LabSystem, systemArchitecture } from "../lab/lab_image.ts";
import { labCache, makeRunFolder, removeRunFolder } from "../lab/run_folder.ts";
import { grubRecipe, isGrubSystem, writeGrubDisk } from "./grub/disk.ts";
import { CARD_RECIPE, writeCard } from "./raspberry_pi/card.ts";

/** Ports on which a device lets this machine in. */
export const GUEST_PORTS = { shell: 22, updater: 23, files: 24 } as const;
/** Where a device has files of this machine. */
export const SHARED_FOLDER = "/mnt";

const PACKAGES = [...BASE_PACKAGES, "socat"] as const;
const DISK_BYTES = 4 * 1024 ** 3;

/** A unit that is there from the first moment on, and stays until the last. */
function early(description: string, lines: string): string {
  return `[Unit]
Description=${description}
DefaultDependencies=no
${lines}
[Install]
WantedBy=sysinit.target
`;
}

function listener(port: number, address: string): string {
  // An end of one side is passed on, and the other side's answer is waited for, however long it takes.
  return `/usr/bin/socat -t86400 TCP-LISTEN:${port},reuseaddr,fork ${address}`;
}

function way(description: string, port: number, address: string): string {
  return early(
    description,
    `After=vm-network.service\n[Service]\nExecStart=${listener(port, address)}\nRestart=always`,
  );
}

const FILES: Readonly<Record<string, string>> = {
  "etc/fstab": "/dev/nvme0n1 / ext4 rw 0 1\n",
  "etc/hostname": "device\n",
  "etc/modules-load.d/vm.conf": "virtio_net\n",
  // On a busy host, udev takes longer than the usual 90 s to find a boot partition, which means emergency mode.
  // The kernel option for this timeout is newer than Debian 12's systemd.
  "etc/systemd/system.conf.d/vm.conf": "[Manager]\nDefaultDeviceTimeoutSec=1800\n",
  "etc/systemd/system/vm-network.service": early(
    "Network of the machine that runs this one",
    `After=systemd-modules-load.service
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=/bin/sh -euc 'ip link set lo up; ip link set eth0 up; ip addr add 10.0.2.15/24 dev eth0; \\
  ip route add default via 10.0.2.2'`,
  ),
  "etc/systemd/system/vm-shell.service": way("Way in", GUEST_PORTS.shell, "EXEC:/bin/sh"),
  "etc/systemd/system/vm-updater.service": way(
    "Way to the updater",
    GUEST_PORTS.updater,
    "UNIX-CONNECT:/run/harmony-fleet/updater.sock",
  ),
  "etc/systemd/system/vm-files.service": way(
    "Way in for files",
    GUEST_PORTS.files,
    `EXEC:"tar -x -C ${SHARED_FOLDER}"`,
  ),
};
const ENABLED = ["vm-network", "vm-shell", "vm-updater", "vm-files"] as const;
const MASKED = [
  ...["apt-daily.timer", "apt-daily-upgrade.timer", "dpkg-db-backup.timer", "fstrim.timer", "e2scrub_all.timer"],
  ...["e2scrub_reap.service", "getty.target", "systemd-tmpfiles-clean.timer", "systemd-logind.service"],
  ...["systemd-udevd.service", "systemd-udevd-control.socket", "systemd-udevd-kernel.socket"],
  ...["systemd-udev-trigger.service", "kmod-static-nodes.service", "systemd-sysusers.service"],
  ...["systemd-update-utmp.service", "systemd-update-utmp-runlevel.service", "systemd-binfmt.service"],
  ...["systemd-pcrphase.service", "systemd-pcrphase-sysinit.service", "proc-sys-fs-binfmt_misc.automount"],
  ...["dev-hugepages.mount", "dev-mqueue.mount", "sys-kernel-debug.mount", "sys-kernel-tracing.mount"],
  ...["sys-kernel-config.mount", "sys-fs-fuse-connections.mount"],
  ...["configfs", "dm_mod", "drm", "efi_pstore", "fuse", "loop"].map((name) => `modprobe@${name}.service`),
] as const;

interface Recipe {
  readonly packages: readonly string[];
  readonly files: Readonly<Record<string, string>>;
  readonly masked: readonly string[];
  /** Scripts for {@link bootstrap}. */
  readonly hooks?: readonly string[];
}

/** For a disk with several partitions: systemd mounts one only after udev has announced it. */
const MASKED_BUT_UDEV = MASKED.filter((unit) => !unit.includes("udev"));

/** Adds Debian 12's rootless Podman, with the configuration that its packages bring. */
function withPodman({ packages, files, masked }: Recipe): Recipe {
  const podman = ["podman", "crun", "uidmap", "catatonit", "slirp4netns", "netavark", "aardvark-dns", "iptables"];
  return {
    // Scenarios make a container image of busybox, and ask Podman with curl.
    packages: [...packages, ...podman, "busybox-static", "curl"],
    // udev does this on a real device.
    files: { ...files, "etc/tmpfiles.d/tun.conf": "c /dev/net/tun 0666 - - - 10:200\n" },
    masked: [
      // logind starts the user manager of the agent's user at boot.
      ...masked.filter((unit) => unit !== "systemd-logind.service"),
      // Root's own Podman has no containers, and would double the time of a boot.
      ...["podman.service", "podman.socket", "podman-restart.service"],
      ...["podman-auto-update.service", "podman-auto-update.timer"],
    ],
  };
}

function recipeOf(system: LabSystem): Recipe {
  if (isGrubSystem(system)) {
    const recipe = grubRecipe(system);
    return {
      ...recipe,
      packages: [...PACKAGES, ...recipe.packages],
      files: { ...FILES, ...recipe.files },
      masked: system === "debian-12-uefi" ? MASKED_BUT_UDEV : MASKED,
    };
  }
  if (system !== "raspberry-pi") {
    const kernel = `linux-image-cloud-${DEB_ARCHITECTURES[systemArchitecture(system)]}`;
    const recipe = { packages: [...PACKAGES, kernel], files: FILES, masked: MASKED };
    return system === "debian-12" ? withPodman(recipe) : recipe;
  }
  return {
    ...CARD_RECIPE,
    packages: [...PACKAGES, ...CARD_RECIPE.packages],
    files: { ...FILES, ...CARD_RECIPE.files },
    masked: MASKED_BUT_UDEV,
  };
}

/** What a system's devices start from. */
export interface VmImage {
  readonly folder: string;
  /** A raw image of the file system. */
  readonly disk: string;
  readonly kernel: string;
}

/** Where a system's image is, whether made or not: another recipe is another image. */
export function vmImage(system: LabSystem): VmImage {
  const recipe = createHash("sha256").update(JSON.stringify([recipeOf(system), ENABLED, DISK_BYTES]));
  const folder = `${labCache()}/vm-${system}-${recipe.digest("hex").slice(0, 8)}`;
  return { folder, disk: `${folder}/disk.img`, kernel: `${folder}/vmlinuz` };
}

/** Whether a system's image has been made. */
export function hasVmImage(system: LabSystem): boolean {
  try {
    return Deno.statSync(vmImage(system).disk).isFile;
  } catch {
    return false;
  }
}

/**
 * Makes a system's image unless it is there.
 *
 * @param system Which
 * @param say Where progress goes
 * @throws {Error} when it cannot be made
 */
export async function ensureVmImage(system: LabSystem, say: (line: string) => void): Promise<void> {
  if (hasVmImage(system)) return;
  say(`making the disk of ${system} (a few minutes, once)`);
  const recipe = recipeOf(system);
  const work = await makeRunFolder();
  try {
    await bootstrap(system, recipe.packages, work, "minbase", recipe.hooks);
    await configure(`${work}/root`, recipe);
    await Deno.mkdir(`${work}/made`);
    const made = await Deno.create(`${work}/made/disk.img`);
    await made.truncate(DISK_BYTES);
    made.close();
    if (system === "raspberry-pi") await writeCard(`${work}/root`, `${work}/made`);
    else if (isGrubSystem(system)) await writeGrubDisk(system, `${work}/root`, `${work}/made`);
    else {
      await takeKernel(`${work}/root/boot`, `${work}/made/vmlinuz`);
      await runProgram("mkfs.ext4", ["-q", "-d", `${work}/root`, `${work}/made/disk.img`]);
    }
    await removeOutdated(system);
    await moveIntoCache(`${work}/made`, vmImage(system).folder);
  } finally {
    await removeRunFolder(work);
  }
}

async function configure(root: string, { files, masked }: Recipe): Promise<void> {
  await Deno.chmod(root, 0o755);
  for (const [path, text] of Object.entries(files)) {
    await Deno.mkdir(`${root}/${path.slice(0, path.lastIndexOf("/"))}`, { recursive: true });
    await Deno.writeTextFile(`${root}/${path}`, text);
  }
  await runProgram("systemctl", [`--root=${root}`, "--quiet", "enable", ...ENABLED]);
  await runProgram("systemctl", [`--root=${root}`, "--quiet", "mask", ...masked]);
  await Deno.writeTextFile(`${root}/etc/machine-id`, "");
  await runProgram("systemd-machine-id-setup", [`--root=${root}`]);
}

async function takeKernel(boot: string, target: string): Promise<void> {
  const names = [...Deno.readDirSync(boot)].map(({ name }) => name).filter((name) => name.startsWith("vmlinuz-"));
  const name = names.toSorted().at(-1);
  if (name === undefined) throw new Error("Cannot make the disk: there is no kernel on it");
  await Deno.copyFile(`${boot}/${name}`, target);
  await Deno.remove(boot, { recursive: true });
  await Deno.mkdir(boot);
}

async function removeOutdated(system: LabSystem): Promise<void> {
  // Names of systems begin with those of others.
  const outdated = new RegExp(`^vm-${system}-[0-9a-f]{8}$`);
  for await (const { name } of Deno.readDir(labCache())) {
    if (outdated.test(name)) await Deno.remove(`${labCache()}/${name}`, { recursive: true });
  }
}
