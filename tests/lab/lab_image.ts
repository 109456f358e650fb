/**
 * Root file systems of the devices in the lab: made once per system by `mmdebstrap`, from the machine's own package
 * sources, and kept in a cache. Devices lay a file system of their own over them.
 *
 * @module
 */
import { createHash } from "node:crypto";
import type { Architecture } from "../../contracts/core/formats.ts";
import { DEB_ARCHITECTURES } from "../../build/debian_packages.ts";
import { moveIntoCache } from "../../testing/builds/move_into_cache.ts";
import { runProgram } from "../../testing/run_program.ts";
import { GATEWAY } from "./lab_network.ts";
import { endingWithUs, labCache, makeRunFolder, removeRunFolder } from "./run_folder.ts";

/** Systems that devices run, whatever they are made of. */
export const CURRENT_SYSTEMS = ["debian-12", "debian-13"] as const;
/** Systems that containers run: the oldest one has what the others no longer show, and testing has what comes next. */
export const LAB_SYSTEMS = ["debian-11", ...CURRENT_SYSTEMS, "debian-testing"] as const;
const ARM_SYSTEMS = ["debian-12-arm64", "raspberry-pi"] as const;
const VM_ONLY_SYSTEMS = ["debian-12-grub", "debian-12-uefi", ...ARM_SYSTEMS] as const;
/** Systems that virtual machines run: those of another architecture cost them no more than their own. */
export const VM_SYSTEMS = [...CURRENT_SYSTEMS, ...VM_ONLY_SYSTEMS] as const;
/** Every system, in the order in which people see them. */
export const ALL_SYSTEMS = [...LAB_SYSTEMS, ...VM_ONLY_SYSTEMS] as const;
/** One of {@link ALL_SYSTEMS}. */
export type LabSystem = (typeof ALL_SYSTEMS)[number];

const SUITES: Readonly<Record<LabSystem, string>> = {
  "debian-11": "bullseye",
  "debian-12": "bookworm",
  "debian-13": "trixie",
  "debian-testing": "testing",
  "debian-12-grub": "bookworm",
  "debian-12-uefi": "bookworm",
  "debian-12-arm64": "bookworm",
  "raspberry-pi": "trixie",
};

/** Architecture of a system's devices: this machine's, unless its name says another. */
export function systemArchitecture(system: LabSystem): Architecture {
  return ARM_SYSTEMS.some((name) => name === system) ? "aarch64" : Deno.build.arch;
}

/** What a small real device has; minbase leaves out what is only recommended. */
export const BASE_PACKAGES = [
  "systemd",
  "systemd-sysv",
  "dbus",
  "dbus-user-session",
  "libpam-systemd",
  "ca-certificates",
  "udev",
  "iproute2",
] as const;
/** Containers also have rootless Podman. */
const PACKAGES = [
  ...BASE_PACKAGES,
  "podman",
  "crun",
  "uidmap",
  "catatonit",
  "slirp4netns",
  "passt",
  "netavark",
  "aardvark-dns",
  "iptables",
  // Scenarios make container images of it, and ask sockets with the other.
  "busybox-static",
  "curl",
  // Moves the clock of one program and of those that it starts: a container cannot have another time than its machine.
  "libfaketime",
] as const;
/** Podman's network since Debian 12. */
const NEWER_PACKAGES: readonly string[] = ["passt", "netavark", "aardvark-dns"];

function packagesOf(system: LabSystem): readonly string[] {
  // Their netavark does not use iptables.
  if (system === "debian-13" || system === "debian-testing") return [...PACKAGES, "nftables"];
  return system === "debian-11" ? PACKAGES.filter((name) => !NEWER_PACKAGES.includes(name)) : PACKAGES;
}

/** A folder of the device's ext4 disk. Its root is an overlay, on which Podman cannot stack another. */
export const CONTAINER_STORAGE = "/var/lib/containers";

const WITHOUT_CGROUPS = `[containers]
cgroups = "disabled"
[engine]
cgroup_manager = "cgroupfs"
events_logger = "file"
`;

/** The storage of root's own Podman. Podman 6 would apply these paths to rootless users too. */
const ROOT_STORAGE = `runroot = "/run/containers/storage"
graphroot = "${CONTAINER_STORAGE}/storage"
`;

/** What a device needs because it is a container itself. install.sh writes none of this on a real device. */
function filesOf(system: LabSystem): Readonly<Record<string, string>> {
  return {
    // systemd manages the control groups, as on a real device. A nested one only lacks the controller that limits processes.
    "etc/containers/containers.conf": system === "debian-11" ? WITHOUT_CGROUPS : "[containers]\npids_limit = 0\n",
    // Podman 3 has no rootless overlay without FUSE.
    "etc/containers/storage.conf": `[storage]
driver = "${system === "debian-11" ? "vfs" : "overlay"}"
${system === "debian-testing" ? "" : ROOT_STORAGE}rootless_storage_path = "${CONTAINER_STORAGE}/$USER"
`,
    // udev does this on a real device.
    "etc/tmpfiles.d/tun.conf": "z /dev/net/tun 0666\n",
    // The gateway refuses every query. Without a name server, Podman would give containers public ones.
    "etc/resolv.conf": `nameserver ${GATEWAY}\n`,
  };
}

const SOURCES_DIRECTORY = "/etc/apt/sources.list.d";
const OLD_SOURCES = "/etc/apt/sources.list";

/** Where a system's image is, whether made or not: another list of packages or another recipe is another image. */
export function imagePath(system: LabSystem): string {
  const recipe = createHash("sha256").update(JSON.stringify([packagesOf(system), filesOf(system)])).digest("hex");
  return `${labCache()}/${SUITES[system]}-${recipe.slice(0, 8)}`;
}

/** Whether a system's image has been made. */
export function hasImage(system: LabSystem): boolean {
  try {
    return Deno.statSync(`${imagePath(system)}/etc/os-release`).isFile;
  } catch {
    return false;
  }
}

async function readIfThere(path: string): Promise<string> {
  try {
    return await Deno.readTextFile(path);
  } catch {
    return "";
  }
}

/** The machine's own sources for another suite: mirrors and keys stay, names of the suite change. */
export function sourcesFor(text: string, own: string, suite: string): string {
  return text.replaceAll(new RegExp(`(?<=\\s)${own}(?=[-\\s]|$)`, "g"), suite);
}

/** Adds the component that has a Raspberry Pi's firmware, in either format of sources. */
export function withFirmware(sources: string): string {
  return sources.replaceAll(/^(?:Components:|deb )(?!.*non-free-firmware).* main\b/gm, "$& non-free-firmware");
}

export async function debianSources(suite: string): Promise<{ readonly text: string; readonly extension: string }> {
  const own = /^VERSION_CODENAME=(\w+)$/m.exec(await readIfThere("/etc/os-release"))?.[1] ?? "";
  const names = [...Deno.readDirSync(SOURCES_DIRECTORY)].map(({ name }) => name).filter((name) =>
    name.endsWith(".sources")
  );
  const modern = await Promise.all(names.map((name) => readIfThere(`${SOURCES_DIRECTORY}/${name}`)));
  const found = modern.find((text) => own !== "" && new RegExp(`^Suites:.*\\b${own}\\b`, "m").test(text));
  const text = found ?? await readIfThere(OLD_SOURCES);
  if (own === "" || !text.includes(own)) throw new Error("Cannot make images: this machine has no Debian sources");
  return { text: sourcesFor(text, own, suite), extension: found === undefined ? "list" : "sources" };
}

/**
 * Makes a system's image unless it is there.
 *
 * @param system Which
 * @param say Where progress goes
 * @throws {Error} when it cannot be made
 */
export async function ensureImage(system: LabSystem, say: (line: string) => void): Promise<void> {
  if (hasImage(system)) return;
  const suite = SUITES[system];
  const target = imagePath(system);
  say(`making the image of ${system} (a few minutes, once)`);
  const work = await makeRunFolder();
  try {
    await bootstrap(system, packagesOf(system), work);
    for (const [path, text] of Object.entries(filesOf(system))) await Deno.writeTextFile(`${work}/root/${path}`, text);
    await Deno.chmod(`${work}/root`, 0o755);
    await moveIntoCache(`${work}/root`, target);
    await removeOutdated(suite, target);
  } finally {
    await removeRunFolder(work);
  }
}

/**
 * Makes a root file system, `root` in a folder.
 *
 * @param system Of which system
 * @param packages Packages beside the essential ones
 * @param work The folder
 * @param variant `extract` only unpacks the packages and their dependencies, without the essential ones
 * @param hooks Shell scripts that mmdebstrap runs once the packages are installed, with the root in `$1`
 * @throws {Error} when it cannot be made
 */
export async function bootstrap(
  system: LabSystem,
  packages: readonly string[],
  work: string,
  variant: "minbase" | "extract" = "minbase",
  hooks: readonly string[] = [],
): Promise<void> {
  const suite = SUITES[system];
  const { text, extension } = await debianSources(suite);
  const sources = `${work}/sources.${extension}`;
  const isPi = system === "raspberry-pi";
  await Deno.writeTextFile(sources, isPi ? withFirmware(text) : text);
  const architecture = DEB_ARCHITECTURES[systemArchitecture(system)];
  const { program, args } = endingWithUs([
    ...["mmdebstrap", `--variant=${variant}`, `--architectures=${architecture}`, `--include=${packages.join(",")}`],
    // Scenarios offer the firmware package again, as a newer version.
    ...(isPi ? ["--skip=cleanup/apt/cache"] : []),
    ...hooks.map((hook) => `--customize-hook=${hook}`),
    ...await expiryOptions(),
    ...[suite, `${work}/root`, sources],
  ]);
  const { success, stderr } = await new Deno.Command(program, {
    args,
    // Kernels of machines start without an initial ramdisk, which takes a foreign processor minutes to make.
    // The default arm64 CPU of qemu-user spends most of its time on pointer authentication.
    env: { INITRD: "No", ...(architecture === "arm64" ? { QEMU_CPU: "cortex-a76" } : {}) },
    stdin: "null",
    stdout: "null",
    stderr: "piped",
  }).output();
  if (success) return;
  const last = new TextDecoder().decode(stderr).trim().split("\n").slice(-3).join("; ");
  throw new Error(`Cannot make the image of ${system}: ${last}`);
}

/**
 * The options that make mmdebstrap treat an expired index as this machine's apt does. A machine whose mirror is a snapshot
 * has that check off. The image itself keeps apt's default.
 */
async function expiryOptions(): Promise<string[]> {
  const setting = await runProgram("apt-config", ["shell", "checks", "Acquire::Check-Valid-Until/b"]);
  if (setting.trim() !== "checks='false'") return [];
  return ['--aptopt=Acquire::Check-Valid-Until "false"', '--customize-hook=rm "$1/etc/apt/apt.conf.d/99mmdebstrap"'];
}

/** Removes images of a suite that were made by another recipe, which nothing looks for any more. */
async function removeOutdated(suite: string, current: string): Promise<void> {
  for await (const { name } of Deno.readDir(labCache())) {
    const path = `${labCache()}/${name}`;
    if (name !== suite && !name.startsWith(`${suite}-`) || path === current) continue;
    await Deno.remove(path, { recursive: true });
  }
}
