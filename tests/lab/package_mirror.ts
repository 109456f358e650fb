/**
 * A folder of Debian's real packages, which stands in for the mirror that the lab's machines cannot reach. Like an image,
 * it is made once from this machine's own package sources, and kept in the lab's cache.
 *
 * @module
 */
import { existsSync } from "node:fs";
import { sha256Hex } from "../../contracts/core/digest.ts";
import { moveIntoCache } from "../../testing/builds/move_into_cache.ts";
import { runProgram } from "../../testing/run_program.ts";
import { imagePath, type LabSystem } from "./lab_image.ts";
import { labCache, makeRunFolder, removeRunFolder } from "./run_folder.ts";

/** Defines `apt get` and `apt cache`, which see the sources and packages of `$image`. */
const APT_OF_IMAGE = `
  image=$1; shift
  work=$PWD
  mkdir -p lists/partial cache/archives/partial
  apt() {
    program=apt-$1; shift
    $program -o Dir::State::lists="$work/lists" -o Dir::Cache="$work/cache" -o APT::Sandbox::User=root \\
      -o Dir::State::status="$image/var/lib/dpkg/status" -o Debug::NoLocking=true \\
      -o Dir::Etc::sourcelist="$image/etc/apt/sources.list" -o Dir::Etc::sourceparts="$image/etc/apt/sources.list.d" "$@"
  }
  apt get -qq update
  cd cache/archives`;

const DOWNLOAD = `
  apt get -qq install --download-only --reinstall --no-install-recommends "$@"
  apt-ftparchive packages . >Packages`;

/* madison lists the versions of each package from the newest to the oldest. */
const DOWNLOAD_PATCHES = `
  apt cache madison $(dpkg-query --admindir="$image/var/lib/dpkg" --show --showformat='\${Package} ') | awk '
    !($1 in newest) { newest[$1] = $3 }
    { oldest[$1] = $3 }
    END { for (name in newest) if (oldest[name] != newest[name]) print name "=" oldest[name] }' >versions
  mkdir old new
  (cd old; [ ! -s ../versions ] || apt get -qq download $(cat ../versions))
  (cd new; apt get -qq download $(cut -d = -f 1 ../versions) "$@")`;

/** Returns a flat, unsigned apt repository with these packages, and with whatever the system's image lacks for them. */
export function ensurePackageMirror(system: LabSystem, packages: readonly string[]): Promise<string> {
  return ensureDownload("packages", DOWNLOAD, system, packages);
}

/**
 * Returns a folder with those packages of the system's image that Debian offers in several versions. `old/` has the oldest
 * version of each, and `new/` the newest. The `required` packages are in `new/` even if they have only one version.
 */
export function ensurePatches(system: LabSystem, required: readonly string[]): Promise<string> {
  return ensureDownload("patches", DOWNLOAD_PATCHES, system, required);
}

async function ensureDownload(
  name: string,
  script: string,
  system: LabSystem,
  packages: readonly string[],
): Promise<string> {
  const image = imagePath(system);
  const mirror = `${labCache()}/${name}-${sha256Hex([image, ...packages].join()).slice(0, 8)}`;
  if (existsSync(mirror)) return mirror;
  const work = await makeRunFolder();
  try {
    await runProgram("sh", ["-euc", APT_OF_IMAGE + script, "sh", image, ...packages], { cwd: work });
    await moveIntoCache(`${work}/cache/archives`, mirror);
    return mirror;
  } finally {
    await removeRunFolder(work);
  }
}
