/**
 * Every apt and dpkg command line. This is the whole upgrade policy: it is compiled in, and a request cannot change it.
 *
 * An upgrade does not require AC power, because some devices always run on battery.
 *
 * Old kernels are removed with dpkg, because apt would also remove dependent packages and configure pending ones.
 *
 * @module
 */
import type { CommandWords, KernelScope } from "../ports.ts";
import { PROTECTED_REGEXP } from "../upgrade_plan.ts";

/** No prompts, and output in the locale that the parsers expect. */
export const APT_ENVIRONMENT: Readonly<Record<string, string>> = {
  PATH: "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin",
  HOME: "/root",
  LC_ALL: "C.UTF-8",
  DEBIAN_FRONTEND: "noninteractive",
  DEBIAN_PRIORITY: "critical",
  APT_LISTCHANGES_FRONTEND: "none",
  APT_LISTBUGS_FRONTEND: "none",
  // Keep needrestart from restarting services. The agent must run until the reboot, which restarts everything anyway.
  NEEDRESTART_SUSPEND: "1",
  UCF_FORCE_CONFFOLD: "1",
};

/** Keep modified configuration files. dpkg would otherwise prompt, even when noninteractive. */
const DPKG_FORCE = ["--force-confdef", "--force-confold"] as const;

/** Options for every call: network timeouts, and settings that a site's apt.conf must not override. */
const SETTINGS = [
  "APT::Get::Show-Versions=false",
  // If either of the next two options were on, apt would upgrade nothing, yet the check of the packages afterwards
  // would pass.
  "APT::Get::Download-Only=false",
  "APT::Get::Simulate=false",
  "APT::Color=0",
  "Dpkg::Use-Pty=0",
  "Acquire::Retries=3",
  "Acquire::http::Timeout=30",
  "Acquire::https::Timeout=30",
  // Never install unsigned packages, downgrade, or change held packages.
  "APT::Get::AllowUnauthenticated=false",
  "Acquire::AllowInsecureRepositories=false",
  "Acquire::AllowDowngradeToInsecureRepositories=false",
  "APT::Get::allow-downgrades=false",
  "APT::Get::allow-remove-essential=false",
  "APT::Get::allow-change-held-packages=false",
  "APT::Get::force-yes=false",
  // An interrupted upgrade might install just one of two packages that need matching versions. apt then refuses to work
  // without `Fix-Broken`. The option has no effect on a healthy system.
  "APT::Get::Fix-Broken=true",
  // Remove only what the upgrade itself replaces.
  "APT::Get::AutomaticRemove=false",
  "APT::Get::AutomaticRemove::Kernels=false",
  "APT::Get::Purge=false",
  // Skip an Ubuntu update until its phasing has ended. Installing it early is unsafe, because Ubuntu halts a regression
  // by phasing the update to 0%. Phasing by machine is unsafe too: other devices would get updates that the canaries
  // have not tried.
  "APT::Get::Always-Include-Phased-Updates=false",
  "APT::Get::Never-Include-Phased-Updates=true",
];

// `-q=1` sets the quiet level, whereas a bare `-q` would increment the level from the site's apt.conf. At level 2, apt
// omits the summary and the kept-back list.
const COMMON = ["-q=1", ...SETTINGS.flatMap((setting) => ["-o", setting])];

const FORCE_OPTIONS: readonly string[] = DPKG_FORCE.flatMap((option) => ["-o", `Dpkg::Options::=${option}`]);

/** Returns the options that make apt wait for dpkg's locks. */
function lockWait(seconds: number): string[] {
  return ["-o", `DPkg::Lock::Timeout=${seconds}`];
}

/**
 * Waits for a lock, then runs the real command. dpkg never waits for its lock, and apt does not wait for the archives
 * lock, so the script polls with a harmless command that needs the same lock. After the timeout, the real command runs
 * anyway, fails, and names the lock's holder.
 *
 * The script does not capture the real command's output: a daemon started by a package would inherit the pipe and hold
 * it open forever.
 */
const AFTER_LOCK = `
now() { cut -d. -f1 /proc/uptime; }
end=$(($(now) + $1)); probe=$2; shift 2
until output=$($probe 2>&1 </dev/null); do
  case $output in *"Could not get lock"*|*"locked by another process"*) ;; *) break ;; esac
  if [ "$(now)" -ge "$end" ]; then break; fi
  sleep 2
done
exec "$@"`;

/** Harmless commands that take dpkg's lock and the archives lock. */
const DPKG_LOCK = "dpkg --set-selections";
const ARCHIVES_LOCK = "apt-get autoclean";

function afterLock(name: string, probe: string, seconds: number, words: CommandWords): CommandWords {
  return ["sh", "-c", AFTER_LOCK, name, `${seconds}`, probe, ...words];
}

/**
 * apt does not sync its index files, and keeps them until the mirror has newer ones. A file truncated by a power cut
 * would look like "nothing to upgrade" or "not signed" until then, so truncated files are deleted first.
 */
const REFRESH = `
cd "$1" && find . -maxdepth 1 -type f -empty ! -name lock -delete
for release in *InRelease; do
  [ -e "$release" ] || continue
  tail -n 1 "$release" | grep -q 'END PGP SIGNATURE' || { rm -f "$release"; continue; }
  prefix=$(basename "$release" InRelease)
  awk '/^[^ ]/ { on = /^SHA256:/; next } on { gsub("_", "%5f", $3); gsub("/", "_", $3); print $2, $3 }' "$release" |
    while read -r size name; do
      file=$prefix$name
      [ ! -e "$file" ] || [ "$(stat -c %s "$file")" = "$size" ] || rm -f "$file"
    done
done
shift
exec "$@"`;

/** Where apt keeps its index. */
export const LISTS = "/var/lib/apt/lists";

/** Refreshes the package index. Fails if any source cannot be fetched. */
export function refreshCommand(lists = LISTS): CommandWords {
  return ["sh", "-c", REFRESH, "apt-get update", lists, "apt-get", "update", ...COMMON, "--error-on=any"];
}

/** Prints the URI, suite and path of each index file that the sources can have. Needs no lock. */
export function indexFilesCommand(): CommandWords {
  return ["apt-get", "indextargets", "--no-release-info", "--format=$(SITE) $(RELEASE) $(FILENAME)"];
}

/** Removes index files, also compressed ones. apt fetches them again once it can use their source. */
export function removeIndexFilesCommand(paths: readonly string[]): CommandWords {
  return ["sh", "-c", 'for path; do rm -f -- "$path" "$path".* || exit; done', "rm", ...paths];
}

/**
 * Qualifies a package name with dpkg's native architecture, which can differ from the kernel's. In a flat repository,
 * apt also sees packages for foreign architectures, and an unqualified name could select one of them.
 *
 * @param request `NAME` or `NAME=VERSION`
 */
function native(request: string): string {
  return request.replace(/^[^=]+/, "$&:native");
}

/** Prints the installed and the installable version of each package that apt knows. Needs no lock. */
export function policyCommand(names: readonly string[], options: readonly string[]): CommandWords {
  return ["apt-cache", "policy", ...names.map(native), ...options];
}

/** The apt source file that `install.sh --apt-repository` writes, relative to `/etc/apt`. */
export const FLEET_SOURCE = "sources.list.d/harmony-fleet.sources";

/** Returns the options that make one file apt's only source, and leave apt's cache files alone. */
export function onlySource(path: string): string[] {
  return [
    `Dir::Etc::SourceList=${path}`,
    "Dir::Etc::SourceParts=/dev/null",
    "Dir::Cache::pkgcache=",
    "Dir::Cache::srcpkgcache=",
    // apt refuses a default release that none of its sources has.
    "APT::Default-Release=",
  ].flatMap((setting) => ["-o", setting]);
}

export const WITHOUT_PINS = ["-o", "Dir::Etc::Preferences=/dev/null", "-o", "Dir::Etc::PreferencesParts=/dev/null"];

/** Hides the installed packages from apt, so that it lists only the versions that its sources offer. */
export const WITHOUT_INSTALLED = ["-o", "Dir::State::status=/dev/null", "-o", "Dir::Cache::pkgcache="];

/**
 * Prints the name of the fleet's repository, as {@link indexFilesCommand} does. Needs no lock.
 *
 * @param options The result of {@link onlySource} for that repository
 */
export function fleetNameCommand(options: readonly string[]): CommandWords {
  return ["apt-get", "indextargets", "--no-release-info", "--format=$(SITE) $(RELEASE)", ...options];
}

/** Prints the package's name if root has put the package on hold. Needs no lock. */
export function showHoldCommand(name: string): CommandWords {
  return ["apt-mark", "showhold", name];
}

/** Which packages an upgrade covers. Its simulation, its download and the upgrade itself must agree on that. */
export interface PackageSelection {
  /** Whether to keep back every package whose upgrade would remove another. */
  readonly isPartial: boolean;
  /** Additional packages to install, as `NAME` or `NAME=VERSION`. apt fails if it cannot install one of them. */
  readonly additions: readonly string[];
  /** Whether to leave every package as it is, unless the additions need a change. */
  readonly onlyAdditions?: boolean;
  /** Options that choose other sources than those of the device. */
  readonly options?: readonly string[];
}

const EVERYTHING: PackageSelection = { isPartial: false, additions: [] };

function upgradeWords({ isPartial, additions, onlyAdditions, options = [] }: PackageSelection): CommandWords {
  // `--no-remove` is needed because even `apt-get upgrade` would remove a package to fix broken dependencies.
  const rest = [...isPartial ? ["--no-remove"] : [], ...additions.map(native), ...COMMON, ...options];
  if (onlyAdditions) return ["apt-get", "install", ...rest];
  return isPartial ? ["apt-get", "upgrade", "--with-new-pkgs", ...rest] : ["apt-get", "full-upgrade", ...rest];
}

/** Timeout for a simulation, in ms: the slowest devices need a minute. */
export const APT_SIMULATE_TIMEOUT_MS = 10 * 60_000;

/** Says what an upgrade would do; needs no lock. */
export function simulateCommand(selection = EVERYTHING): CommandWords {
  return [...upgradeWords(selection), "--simulate"];
}

/** Says what an upgrade would do if no update were phased; needs no lock. */
export function simulateUnphasedCommand(selection: PackageSelection): CommandWords {
  return [...simulateCommand(selection), "-o", "APT::Get::Always-Include-Phased-Updates=true"];
}

/** Lists packages with unmet dependencies, and fails if there are any. Needs no lock. */
export function dependencyCheckCommand({ options = [] } = EVERYTHING): CommandWords {
  return ["apt-get", "check", ...COMMON, ...options, "-o", "APT::Get::Fix-Broken=false"];
}

/** Lists all archives of an upgrade. apt omits cached ones, so it is given an empty cache. Needs no lock. */
export function listArchivesCommand(selection = EVERYTHING): CommandWords {
  const nowhere = ["-o", "Dir::Cache::Archives=/nonexistent/"];
  return [...upgradeWords(selection), ...nowhere, "--assume-yes", "--print-uris"];
}

/** Where apt keeps its archives. */
export const ARCHIVES = "/var/cache/apt/archives";

export function downloadCommand(lockTimeoutS: number, selection = EVERYTHING): CommandWords {
  return [...upgradeWords(selection), ...lockWait(lockTimeoutS), "--assume-yes", "--download-only"];
}

/**
 * Prints the size and path of each file that apt has fetched into a folder, including partial files, which only root
 * can see.
 */
export function fetchedFilesCommand(folder: string): CommandWords {
  return ["sh", "-c", `exec find "$1" -maxdepth 2 -type f -printf '%s %P\\n'`, "find", folder];
}

/**
 * An apt hook, in awk, that refuses to remove a protected package. It checks the final plan (`NAME … ACTION` lines)
 * just before dpkg runs, even if the updater is gone. Another apt may have changed that plan by refreshing the index
 * after the simulation. A package that is removed and installed under the same name does not count.
 */
const GUARD = [
  `$NF == "**REMOVE**" && $1 ~ /${PROTECTED_REGEXP}/ { going[$1] = 1 }`,
  `$NF ~ "^/" { coming[$1] = 1 }`,
  `END { for (name in going) if (!(name in coming)) { print "refused: the upgrade would remove " name; code = 1 }; exit code }`,
].join(" ");

/** Upgrades the packages. `mayRemove` is true only if the simulation had removals. */
export function upgradeCommand(lockTimeoutS: number, mayRemove: boolean, selection = EVERYTHING): CommandWords {
  const removal = mayRemove ? [] : ["--no-remove"];
  const words = upgradeWords(selection);
  // The probe deletes the archives that its sources do not offer, so it needs the same sources as the upgrade.
  const probe = [ARCHIVES_LOCK, ...selection.options ?? []].join(" ");
  return afterLock(commandName(words), probe, lockTimeoutS, [
    ...words,
    ...lockWait(lockTimeoutS),
    ...FORCE_OPTIONS,
    "-o",
    "DPkg::Tools::Options::awk::Version=3",
    "-o",
    `DPkg::Pre-Install-Pkgs::=awk '${GUARD}' >&2`,
    "--assume-yes",
    ...removal,
  ]);
}

/** Configures the packages that an interrupted upgrade left unpacked. */
export function configureCommand(lockTimeoutS: number): CommandWords {
  return afterLock("dpkg --configure", DPKG_LOCK, lockTimeoutS, ["dpkg", ...DPKG_FORCE, "--configure", "-a"]);
}

/**
 * Merges the journal that a killed dpkg left into dpkg's database. apt refuses to work until that is done.
 *
 * The command runs no maintainer script. Otherwise a script that hangs would keep apt from installing the version that
 * fixes the script.
 */
export function settleCommand(): CommandWords {
  return ["sh", "-c", "exec dpkg --set-selections </dev/null", "dpkg --set-selections"];
}

/**
 * Reads package states with `dpkg-query`, because `dpkg --audit` also complains about working packages that have lost
 * their file list. The script also reports a leftover dpkg journal, since that blocks apt.
 *
 * `$field` holds a literal dollar sign. Without it, systemd would expand the format's `${…}` as environment variables.
 */
const AUDIT = `
field='$'
packages=$(dpkg-query --admindir="$1" --show --showformat="$field{db:Status-Abbrev}$field{binary:Package}\\n") || exit
printf '%s\\n' "$packages" | grep -v '^.[nci] '
if ls "$1/updates" | grep -qx '[0-9][0-9]*'; then echo "dpkg was interrupted before it was done"; fi`;

/** Lists unfinished packages as a three-letter state and a name, and reports an interrupted dpkg. */
export function auditCommand(database = "/var/lib/dpkg"): CommandWords {
  return ["sh", "-c", AUDIT, "dpkg-query --show", database];
}

/** Removes downloaded archives: all, or only those that no source offers any more. */
export function cleanCommand(which: "all" | "outdated" = "all"): CommandWords {
  return ["apt-get", which === "all" ? "clean" : "autoclean"];
}

const KERNELS = `
field='$'
uname -r
dpkg-query --show --showformat="$field{db:Status-Abbrev}$field{binary:Package} $field{Version}\\n" 'linux-*' 2>/dev/null || true`;

/** Prints the running release and any kernel packages, for `parseKernels`. */
export function kernelsCommand(): CommandWords {
  return ["sh", "-c", KERNELS, "dpkg-query --show"];
}

/**
 * Lists unused packages. The command fails on unmet dependencies. Otherwise apt could propose removing a package to fix
 * them, and that package would be mistaken for an unused one.
 */
export function unusedCommand({ includesSpare = false }: KernelScope = {}): CommandWords {
  // With `Protect-Kernels=false`, apt may list the running kernel too. `removableKernels` filters that one out.
  const protection = includesSpare ? ["-o", "APT::Protect-Kernels=false"] : [];
  return ["apt-get", "autoremove", ...COMMON, ...protection, "-o", "APT::Get::Fix-Broken=false", "--simulate"];
}

/** Purges exactly these packages. dpkg refuses if another package depends on one. */
export function removeCommand(lockTimeoutS: number, names: readonly string[]): CommandWords {
  return afterLock("dpkg --purge", DPKG_LOCK, lockTimeoutS, ["dpkg", "--purge", ...names]);
}

/** Directories that must be writable. A Raspberry Pi boots from the last one. */
const WRITABLE: readonly string[] = [
  "/var/lib/dpkg",
  "/var/lib/apt/lists",
  "/var/cache/apt/archives",
  "/usr",
  "/etc",
  "/boot",
  "/boot/firmware",
];

/**
 * Finds read-only directories, and two cases in which writes succeed but the kernel and its modules would diverge.
 *
 * If the boot partition is not mounted, its mount point is still writable. The device would boot its old kernel with
 * the new modules, and might become unreachable.
 *
 * If the root is an overlay in memory, an option on a Raspberry Pi, only the changes to the boot partition survive.
 */
const WRITE_TEST = `
fstab=$1; proc=$2; shift 2
upper=$(awk '$2 == "/" { type = $3; options = $4 }
  END { if (type == "overlay" && match(options, /upperdir=[^,]*/)) print substr(options, RSTART + 9, RLENGTH - 9) }
  ' "$proc/self/mounts")
if [ -n "$upper" ] && { [ "$(stat -f -c %T "$upper" 2>/dev/null)" = tmpfs ] ||
  grep -Eqsw 'boot=(overlay|live)|overlayroot=tmpfs' "$proc/cmdline"; }; then
  echo "/ (changes are gone after a reboot)"
fi
for folder; do
  if [ ! -d "$folder" ]; then continue; fi
  if grep -Eqs "^[^#[:space:]]+[[:space:]]+$folder[[:space:]]" "$fstab" && ! mountpoint -q "$folder"; then
    echo "$folder (not mounted)"
  elif output=$(mktemp "$folder/.fleet-probe-XXXXXX" 2>&1); then
    rm -f "$output"
  else
    # Free space is checked separately.
    case $output in *"No space left"*) ;; *) echo "$folder" ;; esac
  fi
done`;

/** Prints each directory that is read-only or should be mounted but is not, and `/` if it is an overlay in memory. */
export function writableCommand(folders = WRITABLE, fstab = "/etc/fstab", proc = "/proc"): CommandWords {
  return ["sh", "-c", WRITE_TEST, "write test", fstab, proc, ...folders];
}

/** The program and its verb, for messages. */
export function commandName([program, verb = "", , name = ""]: CommandWords): string {
  // In `sh -c SCRIPT NAME`, the fourth word names the script.
  return program === "sh" ? name : `${program} ${verb}`;
}
