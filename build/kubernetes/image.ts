/**
 * Builds the operator's container image as an OCI layout, without a daemon or a base image: `./dev image`.
 *
 * The image holds only Deno, the build machine's C libraries and a script build of the operator. It is therefore for
 * the build machine's architecture. To get a fix of a C library into the image, update that machine and build again.
 *
 * @module
 */
import { execFile } from "node:child_process";
import { existsSync } from "node:fs";
import { dirname, join, resolve } from "node:path";
import { parseArgs, promisify } from "node:util";
import { errorText } from "../../contracts/core/errors.ts";
import { version as versionText } from "../../contracts/core/formats.ts";
import {
  OCI_ARCHITECTURES,
  OCI_MANIFEST_TYPE,
  type OciDescriptor,
  ociTag,
} from "../../contracts/releases/oci_artifact.ts";
import { TZDATA_DIRECTORY } from "../../lib/time_zones.ts";
import { REPOSITORY_ROOT } from "../bundle.ts";
import { putDocument, writeIndex } from "../oci_layout.ts";
import { PROGRAMS } from "../programs.ts";
import { digestOf } from "../release_folder.ts";
import { replaceFolder } from "../replace_folder.ts";
import { NOTICES_FILE, thirdPartyNotices } from "../notices.ts";
import { buildScript } from "../script_form.ts";
import { denoArguments } from "../script_header.ts";

const USAGE = `usage: ./dev image [--version V] [--out DIR]

Makes the operator's container image for this machine's architecture. Needs Linux with glibc, GNU tar and tzdata.

  --version V  the operator's version, and the image's tag; default: the one in deno.json
  --out DIR    the OCI layout, replaced whole; default: dist/image`;

const DENO = "/usr/bin/deno";
const OPERATOR = "/usr/lib/harmony-fleet/fleet-operator";
/** Tells our layout from someone else's, which must not be replaced. */
const MARK = "fleet-operator.digest";
/** Before 2.34, glibc loads these for the first name lookup, so ldd does not list them. */
const RESOLVER_LIBRARIES = ["libnss_dns.so.2", "libnss_files.so.2", "libresolv.so.2"];
/** Second copies of all zones, and a link to this machine's own zone. */
const NOT_ZONES = new Set(["posix", "right", "localtime"]);
const REPRODUCIBLE_TAR = ["--format=ustar", "--sort=name", "--mtime=@0", "--owner=0", "--group=0", "--numeric-owner"];

const run = promisify(execFile);

/** Returns the image's digest. The same sources, deno, C libraries and tzdata give the same one. */
export async function buildImage(version: string, outDir: string): Promise<string> {
  let digest = "";
  await replaceFolder(outDir, { mark: MARK }, async (folder) => {
    const blobs = join(folder, "blobs", "sha256");
    await Deno.mkdir(blobs, { recursive: true });
    // Two layers, so that nodes pull the large one only when the runtime changes.
    const layers = [await putLayer(blobs, addRuntime), await putLayer(blobs, (root) => addOperator(root, version))];
    const config = await putDocument(blobs, "application/vnd.oci.image.config.v1+json", imageConfig(version, layers));
    const manifest = { schemaVersion: 2, mediaType: OCI_MANIFEST_TYPE, config, layers };
    const tagged = {
      ...await putDocument(blobs, OCI_MANIFEST_TYPE, manifest),
      annotations: { "org.opencontainers.image.ref.name": ociTag(version, "compiled") },
    };
    await writeIndex(folder, [tagged]);
    digest = tagged.digest;
    await Deno.writeTextFile(join(folder, MARK), `${digest}\n`);
  });
  return digest;
}

function imageConfig(version: string, layers: readonly OciDescriptor[]) {
  return {
    architecture: OCI_ARCHITECTURES[Deno.build.arch],
    os: "linux",
    config: {
      User: "65532:65532",
      Env: ["DENO_NO_UPDATE_CHECK=1", "DENO_DIR=/tmp/deno"],
      // The script's own header needs a shell, and the image has none.
      Entrypoint: [DENO, ...denoArguments(PROGRAMS["fleet-operator"]), OPERATOR],
      Labels: { "org.opencontainers.image.title": "fleet-operator", "org.opencontainers.image.version": version },
    },
    rootfs: { type: "layers", diff_ids: layers.map(({ digest }) => digest) },
  };
}

/** Uncompressed: skopeo and podman compress layers as they push them. */
async function putLayer(blobs: string, fill: (root: string) => Promise<void>): Promise<OciDescriptor> {
  const [root, archive] = [join(blobs, "root"), join(blobs, "layer.tar")];
  await fill(root);
  await run("tar", [...REPRODUCIBLE_TAR, "--mode=u=rwX,go=rX,a-s", "-cf", archive, "-C", root, "."]);
  await Deno.remove(root, { recursive: true });
  const [sha256, { size }] = await Promise.all([digestOf(archive), Deno.stat(archive)]);
  await Deno.rename(archive, join(blobs, sha256));
  return { mediaType: "application/vnd.oci.image.layer.v1.tar", digest: `sha256:${sha256}`, size };
}

async function addRuntime(root: string): Promise<void> {
  // Without LD_LIBRARY_PATH, so that the loader finds the same files in the image.
  const { stdout } = await run("ldd", [Deno.execPath()], { env: { PATH: Deno.env.get("PATH") } });
  const linked: string[] = stdout.match(/\/\S+(?= \(0x)/g) ?? [];
  const libc = linked.find((path) => path.endsWith("/libc.so.6"));
  if (libc === undefined) throw new Error(`Cannot build the image: ${Deno.execPath()} is not linked against glibc`);
  const resolvers = RESOLVER_LIBRARIES.map((name) => join(dirname(libc), name)).filter((path) => existsSync(path));
  for (const path of [...linked, ...resolvers]) await copy(path, join(root, path));
  await copy(Deno.execPath(), join(root, DENO));
}

async function addOperator(root: string, version: string): Promise<void> {
  await copy(join(REPOSITORY_ROOT, "LICENSE"), join(root, dirname(OPERATOR), "LICENSE"));
  const notices = await thirdPartyNotices([PROGRAMS["fleet-operator"]]);
  await Deno.writeTextFile(join(root, dirname(OPERATOR), NOTICES_FILE), notices);
  await buildScript({ program: "fleet-operator", version, outPath: join(root, OPERATOR), denoPath: DENO });
  if (!existsSync(join(TZDATA_DIRECTORY, "UTC"))) {
    throw new Error(`Cannot build the image: ${TZDATA_DIRECTORY} has no time zones; install tzdata`);
  }
  await addTimeZones(root, TZDATA_DIRECTORY);
}

/** Change windows follow these rules, which are newer than Deno's. Links become files. */
async function addTimeZones(root: string, directory: string): Promise<void> {
  for await (const { name } of Deno.readDir(directory)) {
    if (NOT_ZONES.has(name)) continue;
    const path = join(directory, name);
    if ((await Deno.stat(path)).isDirectory) await addTimeZones(root, path);
    else await copy(path, join(root, path));
  }
}

async function copy(source: string, target: string): Promise<void> {
  await Deno.mkdir(dirname(target), { recursive: true });
  await Deno.copyFile(source, target);
}

async function main(args: string[]): Promise<string> {
  const project: { version: string } = JSON.parse(await Deno.readTextFile(join(REPOSITORY_ROOT, "deno.json")));
  const { values: { help, version, out } } = parseArgs({
    args,
    options: {
      help: { type: "boolean" },
      version: { type: "string", default: project.version },
      out: { type: "string", default: join(REPOSITORY_ROOT, "dist", "image") },
    },
  });
  if (help) return USAGE;
  await buildImage(versionText(version, "--version"), resolve(out));
  return `oci:${resolve(out)}:${ociTag(version, "compiled")}`;
}

if (import.meta.main) {
  try {
    Deno.stdout.writeSync(new TextEncoder().encode(`${await main(Deno.args)}\n`));
  } catch (error) {
    Deno.stderr.writeSync(new TextEncoder().encode(`image: ${errorText(error)}\n`));
    Deno.exit(1);
  }
}
