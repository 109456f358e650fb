/**
 * Packs a release folder's updater and Deno as Debian packages (docs/design/decisions.md#upgrading-the-updater).
 *
 * @module
 */

import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { dirname, join } from "node:path";
import { gzipSync } from "node:zlib";
import type { Architecture } from "../contracts/core/formats.ts";
import { REPOSITORY_ROOT } from "./bundle.ts";
import { CONTAINER_UNIT_FILES } from "./container_units.ts";
import { thirdPartyNotices } from "./notices.ts";
import { type Program, PROGRAMS } from "./programs.ts";

export const DEB_ARCHITECTURES: Readonly<Record<Architecture, string>> = { x86_64: "amd64", aarch64: "arm64" };

const SOURCES = join(REPOSITORY_ROOT, "deploy", "debian");
const TAKEOVER_UNIT = "fleet-updater-takeover.service";

interface PackageRequest {
  /** The release folder. Packages go into its `deb/`. */
  readonly folder: string;
  readonly version: string;
  readonly arch: Architecture;
  /** Default xz, which every supported dpkg reads. */
  readonly compression?: "xz" | "none";
  readonly signal?: AbortSignal;
}

interface Package {
  readonly name: string;
  readonly fields: readonly string[];
  /** Source paths by their path below `/usr/lib/NAME`. The package is built if at least one program exists. */
  readonly programs: Readonly<Record<string, string>>;
  readonly data?: Readonly<Record<string, string>>;
  readonly bootUnit?: string;
  /** Whose npm packages the copyright file lists. */
  readonly bundled: readonly Program[];
}

/** A tilde sorts a pre-release before its release, and dpkg would read a hyphen as the start of a revision. */
export function debianVersion(version: string): string {
  return version.replace(/^([\d.]+)-/, "$1~").replaceAll("-", ".");
}

function packagesOf({ folder, arch }: PackageRequest): Package[] {
  return [{
    name: "harmony-fleet-updater",
    fields: [
      "Depends: libc6 (>= 2.27), systemd (>= 245)",
      "Suggests: harmony-fleet-runtime",
      "Description: updater for Harmony Fleet devices",
      " Replaces the updater that install.sh set up, after a smoke test at the next boot.",
    ],
    programs: {
      "compiled/fleet-updater": join(folder, "bin", arch, "fleet-updater"),
      "script/fleet-updater": join(folder, "bin", "script", "fleet-updater"),
    },
    data: {
      "fleet-agent.service": join(folder, "systemd", "fleet-agent.service"),
      "fleet-updater.service": join(folder, "systemd", "fleet-updater.service"),
      ...Object.fromEntries(CONTAINER_UNIT_FILES.map((name) => [name, join(folder, "containers", name)])),
      "takeover.sh": join(SOURCES, "takeover.sh"),
    },
    bootUnit: TAKEOVER_UNIT,
    bundled: [PROGRAMS["fleet-updater"]],
  }, {
    name: "harmony-fleet-runtime",
    fields: [
      "Depends: harmony-fleet-updater, libc6 (>= 2.27)",
      "Description: Deno for the script builds of Harmony Fleet",
      " Replaces the Deno that runs agent and updater, after a smoke test at the next boot.",
    ],
    programs: { deno: join(folder, "runtime", arch, "deno") },
    bundled: [],
  }];
}

/** Builds one architecture's packages, and returns their paths relative to the release folder. */
export async function buildDebianPackages(request: PackageRequest): Promise<string[]> {
  const { folder, version, arch } = request;
  const paths: string[] = [];
  for (const one of packagesOf(request)) {
    if (!Object.values(one.programs).some(existsSync)) continue;
    const path = join("deb", `${one.name}_${debianVersion(version)}_${DEB_ARCHITECTURES[arch]}.deb`);
    const tree = join(folder, "deb", one.name);
    await writeTree(tree, one, request);
    await pack(tree, join(folder, path), request);
    await Deno.remove(tree, { recursive: true });
    paths.push(path);
  }
  return paths;
}

async function writeTree(tree: string, one: Package, { version, arch }: PackageRequest): Promise<void> {
  let sizeKib = 0;
  let sums = "";
  // Modes are explicit, so that the builder's umask does not reach devices.
  const makeParents = async (path: string) => {
    await Deno.mkdir(join(tree, dirname(path)), { recursive: true });
    for (let at = path; at !== "."; at = dirname(at)) await Deno.chmod(join(tree, dirname(at)), 0o755);
  };
  const put = async (path: string, content: Uint8Array | string, mode = 0o644) => {
    await makeParents(path);
    await Deno.writeFile(join(tree, path), typeof content === "string" ? new TextEncoder().encode(content) : content);
    await Deno.chmod(join(tree, path), mode);
    sizeKib += Math.ceil(content.length / 1024);
  };
  const putSummed = async (path: string, content: Uint8Array | string, mode?: number) => {
    await put(`usr/lib/${one.name}/${path}`, content, mode);
    sums += `${createHash("sha256").update(content).digest("hex")}  ${path}\n`;
  };

  for (const [path, source] of Object.entries(one.programs)) {
    if (existsSync(source)) await putSummed(path, await Deno.readFile(source), 0o755);
  }
  for (const [path, source] of Object.entries(one.data ?? {})) await putSummed(path, await Deno.readFile(source));
  await putSummed("VERSION", `${version}\n`);
  await put(`usr/lib/${one.name}/SHA256SUMS`, sums);
  if (one.bootUnit !== undefined) {
    await put(`usr/lib/systemd/system/${one.bootUnit}`, await Deno.readFile(join(SOURCES, one.bootUnit)));
    // Shipping the link spares the maintainer scripts any call to systemd.
    const link = `usr/lib/systemd/system/multi-user.target.wants/${one.bootUnit}`;
    await makeParents(link);
    await Deno.symlink(`../${one.bootUnit}`, join(tree, link));
  }
  const copyright = await Deno.readTextFile(join(SOURCES, "copyright"));
  const news = await Deno.readFile(join(REPOSITORY_ROOT, "CHANGELOG.md"));
  await put(`usr/share/doc/${one.name}/copyright`, `${copyright}\n${await thirdPartyNotices(one.bundled)}`);
  await put(`usr/share/doc/${one.name}/changelog.gz`, gzipSync(changelog(one.name, version), { level: 9 }));
  await put(`usr/share/doc/${one.name}/NEWS.gz`, gzipSync(news, { level: 9 }));
  await put(
    `usr/share/lintian/overrides/${one.name}`,
    `# Deno is shipped as its authors build it, with its libraries linked in.\n${one.name}: embedded-library\n`,
  );
  const control = [
    `Package: ${one.name}`,
    `Version: ${debianVersion(version)}`,
    `Architecture: ${DEB_ARCHITECTURES[arch]}`,
    `Maintainer: ${maintainer()}`,
    "Section: admin",
    "Priority: optional",
    `Installed-Size: ${sizeKib}`,
    ...one.fields,
  ];
  await put("DEBIAN/control", `${control.join("\n")}\n`);
  for (const script of ["postinst", "postrm"]) {
    await put(`DEBIAN/${script}`, await Deno.readFile(join(SOURCES, `${script}.sh`)), 0o755);
  }
}

/** Whoever builds the packages publishes them. The default address is in a domain that is reserved never to exist. */
function maintainer(): string {
  const email = Deno.env.get("DEBEMAIL") || "unset@harmony-fleet.invalid";
  // As with Debian's own tools, DEBEMAIL may also hold the name.
  const [, name, address = email] = /^(.*?)\s*<(.+)>$/.exec(email) ?? [];
  return `${Deno.env.get("DEBFULLNAME") || name || "Harmony Fleet"} <${address}>`;
}

/** Fixed times make the package reproducible. tar warns about a time of zero. */
function sourceDateEpoch(): string {
  return Deno.env.get("SOURCE_DATE_EPOCH") ?? "1000000000";
}

function changelog(name: string, version: string): string {
  const date = new Date(Number(sourceDateEpoch()) * 1_000).toUTCString().replace("GMT", "+0000");
  return `${name} (${debianVersion(version)}) stable; urgency=medium

  * Harmony Fleet ${version}. NEWS.gz lists the changes.

 -- ${maintainer()}  ${date}
`;
}

async function pack(tree: string, path: string, { compression = "xz", signal }: PackageRequest): Promise<void> {
  try {
    const { success, stderr } = await new Deno.Command("dpkg-deb", {
      args: ["--root-owner-group", `-Z${compression}`, "--build", tree, path],
      env: { SOURCE_DATE_EPOCH: sourceDateEpoch() },
      ...signal && { signal },
    }).output();
    signal?.throwIfAborted();
    if (!success) throw new Error(`Cannot build a package: ${new TextDecoder().decode(stderr).trim()}`);
  } catch (cause) {
    if (!(cause instanceof Deno.errors.NotFound)) throw cause;
    throw new Error("Cannot build a package: --deb needs dpkg-deb, which is not installed", { cause });
  }
}
