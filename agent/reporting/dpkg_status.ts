/**
 * Turns dpkg's status file into a list of source packages, because security advisories refer to source packages. This
 * module does no I/O.
 *
 * @module
 */
import { PACKAGE_LIST_SCHEMA, type PackageList } from "../../contracts/devices/package_list.ts";

export interface RunningKernel {
  /** The output of `uname -r`. */
  readonly release: string;
  /** The output of `uname -v`. */
  readonly build: string;
}

interface BinaryPackage {
  readonly name: string;
  readonly version: string;
  readonly source: string;
  readonly sourceVersion: string;
}

/** Matches the package name of a kernel image, and captures the kernel's release. */
const KERNEL_IMAGE = /^linux-image-(?:unsigned-)?(\d.*?)(?:-unsigned)?$/;
/**
 * Matches source packages that only wrap the kernel, such as `linux-signed-amd64` and `linux-meta-raspi`. Security
 * advisories use the name of the wrapped package instead.
 */
const KERNEL_WRAPPER = /^linux-(?:signed(?:-amd64|-arm64|-i386)?|meta)(?=-|$)/;

/**
 * Lists every installed version of every source package. For the kernel, it lists only the running version, because old
 * kernels stay installed and a new one takes effect only after a reboot.
 */
export function packageListOf(status: string, kernel: RunningKernel): PackageList {
  const packages = status.split("\n\n").flatMap((stanza) => parseStanza(stanza) ?? []);
  const images = packages.filter(({ name }) => KERNEL_IMAGE.test(name));
  const kernelSources = new Set(["linux", ...images.map(({ source }) => source)]);
  const others = packages.filter(({ source }) => !kernelSources.has(source));
  const pairs = [
    ...others.map(({ source, sourceVersion }) => `${source}=${sourceVersion}`),
    ...kernelPairs(images, kernel),
  ];
  return { schema: PACKAGE_LIST_SCHEMA, sources: [...new Set(pairs)].sort().join(" ") };
}

/**
 * Returns `name=version` pairs for the running kernel: one for `linux`, and one for its source package, such as
 * `linux-raspi`. The version is empty if neither `uname` nor an installed package reveals it.
 */
function kernelPairs(images: readonly BinaryPackage[], { release, build }: RunningKernel): string[] {
  const running = images.find(({ name }) => KERNEL_IMAGE.exec(name)?.[1] === release);
  // Prefer the version in `uname -v`. Debian can upgrade a kernel package without changing `uname -r`, and dpkg then
  // lists the version that will run after the next reboot, not the running one.
  const version = / Debian (\d\S*) \(/.exec(build)?.[1] ?? running?.version ?? "";
  const sources = running === undefined ? images.map(({ source }) => source) : [running.source];
  return ["linux", ...sources].map((source) => `${source}=${version}`);
}

/** Parses one package's entry. Returns undefined for a removed package, even if its configuration files remain. */
function parseStanza(stanza: string): BinaryPackage | undefined {
  const name = /^Package: (\S+)/m.exec(stanza)?.[1];
  const version = /^Version: (\S+)/m.exec(stanza)?.[1];
  const isRemoved = /^Status: .* (?:not-installed|config-files)$/m.test(stanza);
  if (name === undefined || version === undefined || isRemoved) return undefined;
  // dpkg leaves out the source's name and version where they are the same as the package's own.
  const [, source = name, sourceVersion = version] = /^Source: (\S+)(?: \((\S+)\))?/m.exec(stanza) ?? [];
  return { name, version, source: source.replace(KERNEL_WRAPPER, "linux"), sourceVersion };
}
