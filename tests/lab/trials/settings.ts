/**
 * Settings packages for the scenarios of trials, made with the commands of the guide.
 *
 * @module
 */
import { dirname } from "node:path";
import type { LabFleet } from "../lab_fleet.ts";
import { commandsUnder, type PackageLab } from "../package_lab.ts";

export const CERTIFICATE = "usr/local/share/ca-certificates/lab.crt";

/** The texts of files, by their paths from the settings' folder `files/`. */
export type Files = Readonly<Record<string, string>>;

export const BAD_FSTAB: Files = { "etc/fstab": "data /mnt/data mistyped defaults 0 0\n" };

/** Publishes the example with these additions, as the guide says. */
export async function publishSettings(
  lab: LabFleet,
  packages: PackageLab,
  files: Files,
  depends?: string,
): Promise<void> {
  const { directory, artifactCaFile } = lab.fleet;
  await packages.type(`rm -rf settings; ${commandsUnder("Describe the settings", "docs/guides/settings.md")}`);
  await packages.type(`sed -i '${depends ? `s/^Depends:.*/Depends: ${depends}/` : "/^Depends:/d"}' settings/control`);
  const all = { ...files, [CERTIFICATE]: await Deno.readTextFile(artifactCaFile) };
  for (const [path, text] of Object.entries(all)) {
    await Deno.mkdir(dirname(`${directory}/settings/files/${path}`), { recursive: true });
    await Deno.writeTextFile(`${directory}/settings/files/${path}`, text);
  }
  await packages.type("release/deploy/apt/build-settings.sh settings /srv/harmony-fleet/apt");
  await packages.sign();
}

/** The pin of the guide, for another source package and version. */
export function guidePin(source: string, version: string): Files {
  const commands = commandsUnder("Keep a bad package from the fleet", "docs/guides/settings.md");
  const [, path = "", pin = ""] = /settings\/files\/(\S+) <<EOF\n(.*)EOF/s.exec(commands) ?? [];
  return { [path]: pin.replace(/src:\S+/, `src:${source}`).replace(/version \S+/, `version ${version}`) };
}
