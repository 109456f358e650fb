/**
 * The packages that take a lab device from Debian 12 to 13. A device has no route to a mirror, so this machine's apt
 * downloads them for it, once.
 *
 * @module
 */
import { moveIntoCache } from "../../testing/builds/move_into_cache.ts";
import { runProgram } from "../../testing/run_program.ts";
import { debianSources, imagePath } from "./lab_image.ts";
import { ensurePackageMirror } from "./package_mirror.ts";
import { makeRunFolder, removeRunFolder } from "./run_folder.ts";

/** Adds a flat repository to a mirror, as one suite. */
const ADD_SUITE = `
  flat=$1 mirror=$2 suite=$3
  index=$mirror/dists/$suite/main/binary-$(dpkg --print-architecture)
  mkdir -p "$index" "$mirror/pool/$suite"
  cp "$flat"/*.deb "$mirror/pool/$suite"
  sed "s,^Filename: [.],Filename: pool/$suite," "$flat/Packages" >"$index/Packages"
  cd "$mirror"
  apt-ftparchive -o APT::FTPArchive::Release::Codename="$suite" release "dists/$suite" >Release
  mv Release "dists/$suite"`;

/** Writes an unsigned mirror. Its suites `bookworm` and `trixie` have these packages, and `trixie` has the whole upgrade. */
export async function writeDebianMirror(folder: string, packages: readonly string[]): Promise<void> {
  const suites = {
    bookworm: await ensurePackageMirror("debian-12", packages),
    trixie: await debian13Repository(packages),
  };
  for (const [suite, flat] of Object.entries(suites)) {
    await runProgram("sh", ["-euc", ADD_SUITE, "sh", flat, folder, suite]);
  }
}

/** The path of a flat apt repository with all that the upgrade and these packages need or recommend. */
async function debian13Repository(packages: readonly string[]): Promise<string> {
  const image = imagePath("debian-12");
  const path = `${image}.to-debian-13-${packages.join("-")}`;
  if (await Deno.stat(path).then(() => true, () => false)) return path;
  const work = await makeRunFolder();
  try {
    const { extension, text } = await debianSources("trixie");
    for (const folder of ["sources", "lists/partial", "debs/partial"]) {
      await Deno.mkdir(`${work}/${folder}`, { recursive: true });
    }
    await Deno.writeTextFile(`${work}/sources/debian.${extension}`, text);
    const options = [
      "Dir::Etc::SourceList=/dev/null",
      `Dir::Etc::SourceParts=${work}/sources`,
      `Dir::State=${work}`,
      `Dir::State::Lists=${work}/lists`,
      `Dir::State::status=${image}/var/lib/dpkg/status`,
      `Dir::Cache=${work}`,
      `Dir::Cache::Archives=${work}/debs`,
      "Debug::NoLocking=true",
      "APT::Sandbox::User=root",
    ].flatMap((option) => ["-o", option]);
    await runProgram("apt-get", [...options, "-qq", "update"]);
    const download = ["-qq", "--download-only", "--install-recommends", "full-upgrade", ...packages];
    await runProgram("apt-get", [...options, ...download]);
    // A real mirror offers other mail servers too, and apt takes this one if it may not have exim4.
    await runProgram("apt-get", [...options, ...download, "sendmail-bin"]);
    await runProgram("sh", [
      "-c",
      'cd "$1" && rm -r partial && apt-ftparchive packages . >Packages',
      "sh",
      `${work}/debs`,
    ]);
    await moveIntoCache(`${work}/debs`, path);
  } finally {
    await removeRunFolder(work);
  }
  return path;
}
