/**
 * The snapshot that a task takes before it changes the settings: a copy of apt's sources, and a list of the installed
 * packages. The task's patches use those sources, because apt has package lists only for them.
 *
 * The snapshot lies in memory. A task does not continue in another boot, and a source may hold a password.
 *
 * @module
 */
import type { ChangedPackages, CommandWords } from "../ports.ts";
import { packageName, type PackageVersion } from "../upgrade_plan.ts";

/** The folder that has the latest snapshot, in a subfolder named after its upgrade attempt. */
export const SNAPSHOTS = "/run/harmony-fleet-upgrade";

/** `$field` holds a literal dollar sign. Without it, systemd would expand the format's fields as variables. */
const LIST_PACKAGES = `
field='$'
list_packages() { dpkg-query --show --showformat="$field{db:Status-Status} $field{binary:Package} $field{Version}\\n"; }`;

const TAKE_SNAPSHOT = `${LIST_PACKAGES}
set -e
[ ! -d "$1/$2" ] || exit 0
umask 077
rm -rf -- "$1"
mkdir -p -- "$1/new/sources.list.d"
cd "$1/new"
paths=$(apt-config shell list Dir::Etc::SourceList/f parts Dir::Etc::SourceParts/d)
eval "$paths"
if [ -f "$list" ]; then cat -- "$list"; fi >sources.list
for file in "$parts"*.list "$parts"*.sources; do
  if [ -f "$file" ]; then cp -L -- "$file" sources.list.d/; fi
done
echo 'APT::Default-Release "";' >release.conf
apt-config dump APT::Default-Release >>release.conf
list_packages >packages
mv "$1/new" "$1/$2"`;

/** Takes the snapshot of an upgrade attempt unless that exists, and deletes any other. */
export function snapshotCommand(snapshots: string, attemptId: string): CommandWords {
  return ["sh", "-c", TAKE_SNAPSHOT, "copy of apt's sources", snapshots, attemptId];
}

/** The options that make apt use the sources of a snapshot. */
export function sourceOptions(snapshot: string): string[] {
  return [
    "-o",
    `Dir::Etc::SourceList=${snapshot}/sources.list`,
    "-o",
    `Dir::Etc::SourceParts=${snapshot}/sources.list.d`,
  ];
}

/** The options that give `APT::Default-Release` the value that it had at a snapshot. */
export function releaseOptions(snapshot: string): string[] {
  return ["-c", `${snapshot}/release.conf`];
}

const SEPARATOR = "--\n";

/** Prints the packages of a snapshot, and then those of the system, for {@link parseChanges}. */
export function changesCommand(snapshot: string): CommandWords {
  const script = `${LIST_PACKAGES}\ncat -- "$1/packages" && echo ${SEPARATOR.trim()} && list_packages`;
  return ["sh", "-c", script, "dpkg-query --show", snapshot];
}

/** Compares the two lists that {@link changesCommand} has printed. */
export function parseChanges(output: string): ChangedPackages {
  const [before, after] = output.split(new RegExp(`^${SEPARATOR}`, "m")).map(parseVersions);
  if (before === undefined || after === undefined) return { upgraded: [], installed: [], removed: [] };
  const names = [...after.keys()];
  return {
    upgraded: names.filter((name) => before.has(name) && before.get(name) !== after.get(name)).map(packageName),
    installed: names.filter((name) => !before.has(name)).map(packageName),
    removed: [...before.keys()].filter((name) => !after.has(name)).map(packageName),
  };
}

/** Prints the packages of the system, for {@link parseInstalled}. */
export function installedCommand(): CommandWords {
  return ["sh", "-c", `${LIST_PACKAGES}\nlist_packages`, "dpkg-query --show"];
}

export function parseInstalled(output: string): PackageVersion[] {
  return Array.from(parseVersions(output), ([name, version]) => ({ name: packageName(name), version }));
}

function parseVersions(list: string): Map<string, string> {
  const entries = list.matchAll(/^(?!not-installed|config-files)\S+ (\S+) (\S+)$/gm);
  return new Map(entries.map(([, name = "", version = ""]) => [name, version]));
}
