/**
 * The pins with which one task holds back exact versions. They lie in memory, and only the task's own runs of apt read
 * them, so a rollback cannot undo them, and root's apt never sees them.
 *
 * @module
 */
import type { CommandWords } from "../ports.ts";
import { type PackageVersion, versionText } from "../upgrade_plan.ts";

/**
 * The file with the pins of an upgrade attempt. Taking a snapshot deletes it, but an attempt takes its snapshot before
 * it plans its patches.
 */
export function pinsPath(snapshots: string, attemptId: string): string {
  return `${snapshots}/${attemptId}.pref`;
}

/**
 * apt obeys the first pin that matches a version, and reads its main file before `preferences.d`. So our pins take the
 * place of the main file, whose content follows them. `:any` extends a pin to foreign architectures.
 */
const WRITE_PINS = `
set -e
umask 077
file=$1; shift
folder=$(dirname -- "$file")
rm -f -- "$folder"/*.pref
[ $# -gt 0 ] || exit 0
mkdir -p -- "$folder"
paths=$(apt-config shell main Dir::Etc::Preferences/f)
eval "$paths"
printf '%s\\n' "$@" | awk -F= '{ print "Package: " $1 ":any\\nPin: version " $2 "\\nPin-Priority: -1\\n" }' >"$file"
if [ -f "$main" ]; then cat -- "$main" >>"$file"; fi`;

/** Writes a file of pins, and deletes those of other attempts. Without versions, it leaves no file. */
export function writePinsCommand(path: string, versions: readonly PackageVersion[]): CommandWords {
  return ["sh", "-c", WRITE_PINS, "pins of undone packages", path, ...versions.map(versionText)];
}

/** The options that make apt obey a file of pins. */
export function pinOptions(path: string): string[] {
  return ["-o", `Dir::Etc::Preferences=${path}`];
}
