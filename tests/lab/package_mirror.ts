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

const DOWNLOAD = `
  image=$1; shift
  mkdir -p lists/partial cache/archives/partial
  apt() {
    apt-get -qq -o Dir::State::lists="$PWD/lists" -o Dir::Cache="$PWD/cache" -o APT::Sandbox::User=root \\
      -o Dir::State::status="$image/var/lib/dpkg/status" -o Debug::NoLocking=true \\
      -o Dir::Etc::sourcelist="$image/etc/apt/sources.list" -o Dir::Etc::sourceparts="$image/etc/apt/sources.list.d" "$@"
  }
  apt update
  apt install --download-only --reinstall --no-install-recommends "$@"
  cd cache/archives
  apt-ftparchive packages . >Packages`;

/** Returns a flat, unsigned apt repository with these packages, and with whatever the system's image lacks for them. */
export async function ensurePackageMirror(system: LabSystem, packages: readonly string[]): Promise<string> {
  const image = imagePath(system);
  const mirror = `${labCache()}/packages-${sha256Hex([image, ...packages].join()).slice(0, 8)}`;
  if (existsSync(mirror)) return mirror;
  const work = await makeRunFolder();
  try {
    await runProgram("sh", ["-euc", DOWNLOAD, "sh", image, ...packages], { cwd: work });
    await moveIntoCache(`${work}/cache/archives`, mirror);
    return mirror;
  } finally {
    await removeRunFolder(work);
  }
}
