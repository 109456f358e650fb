# Checks that the device could start its next task, which carries every correction. None of these checks contacts a
# source, so a source that is down cannot fail them. Each prints what is wrong when it fails.

# The folders that the updater tests before a task; see updater/system_upgrade/apt/apt_commands.ts.
WRITABLE_FOLDERS='/var/lib/dpkg /var/lib/apt/lists /var/cache/apt/archives /usr /etc /boot /boot/firmware'

can_start_task() { are_folders_writable && can_apt_read_files && is_default_release_known && can_dpkg_start && do_own_hooks_succeed; }

are_folders_writable() {
  for folder in $WRITABLE_FOLDERS; do
    [ -d "$root$folder" ] || continue
    ! lacks_mount "$folder" || { echo "$folder is not mounted" && return 1; }
    is_writable "$folder" || { echo "$folder is read-only" && return 1; }
  done
}

# with_device_apt COMMAND...: runs a command of apt with the device's whole configuration, but without its cache files.
with_device_apt() {
  printf 'Dir "%s/";\n' "$root" >"$work/device.conf"
  APT_CONFIG=$work/device.conf "$@" -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache=
}

# try_apt COMMAND...: runs a command of apt, and prints only its error.
try_apt() { with_device_apt "$@" >"$work/apt-output" 2>&1 || { apt_error && return 1; }; }

# apt_values KEY: prints the value of an option of apt, or each item of a list.
apt_values() { with_device_apt apt-config dump --no-empty --format '%v%n' "$1"; }

# The first command reads the sources and the pins, and the second finds a source with a mistyped protocol. Both leave
# out the package lists, which a small device needs a minute to read.
can_apt_read_files() {
  mkdir -p -- "$work/no-lists/partial"
  set -- -o Dir::State::Lists="$work/no-lists" -o APT::Default-Release=
  try_apt apt-cache policy "$@" && try_apt apt-get update --print-uris "$@"
}

# apt refuses a default release that none of its lists has. But a new source has no lists until the next task.
is_default_release_known() {
  default_release=$(apt_values APT::Default-Release)
  [ -n "$default_release" ] || return 0
  release_error=$(try_apt apt-cache policy) || may_new_source_have "$default_release" || { echo "$release_error" && return 1; }
}

# Prints the suite and URI of each package list that apt has. With --no-release-info, it adds those that apt lacks.
list_indexes() {
  # shellcheck disable=SC2016 # apt's own variables
  with_device_apt apt-get indextargets --format '$(RELEASE) $(URI)' -o APT::Default-Release= "$@" 'Identifier: Packages'
}

# may_new_source_have RELEASE: whether a source without lists may turn out to be that release.
may_new_source_have() {
  list_indexes >"$work/fetched"
  # Only two code names can be compared, because a release also goes by names such as "stable" and "12".
  list_indexes --no-release-info | without "$work/fetched" | awk -v wanted="$1" '
    function is_code_name(name) { return name ~ /^[a-z-]+$/ && name !~ /stable|testing/ }
    # A flat repository has a folder in place of a suite.
    NF == 1 || $1 ~ /\/$/ { next }
    $1 == wanted || $1 ~ /stable|testing/ || !is_code_name(wanted) { found = 1 }
    END { exit !found }'
}

# dpkg refuses every command if its own files, or apt's, give it an unknown option.
can_dpkg_start() {
  apt_values DPkg::Options | HOME=$root/root xargs -d '\n' sh -c 'exec dpkg "$@" --print-architecture' sh >"$work/output" 2>&1 ||
    { head -n 1 "$work/output" && return 1; }
}

# own_hooks KEY: prints those of apt's hooks that the settings define. The device's other hooks have just worked in a
# task, and may do much, such as taking a snapshot.
own_hooks() {
  paths_of originals | grep '^/etc/apt/apt\.conf' | while IFS= read -r path; do lines_in "$root$path"; done >"$work/own.conf"
  apt_values "$1" | while IFS= read -r hook; do
    ! grep -Fq -e "\"$hook\"" "$work/own.conf" || printf '%s\n' "$hook"
  done
}

run_own_hooks() {
  own_hooks "$1" | while IFS= read -r hook; do
    run_hook "$1" "$hook" || exit 1
  done
}

# run_hook KEY COMMAND
run_hook() { timeout "$TRIAL_SECONDS" sh -c "$2" </dev/null >&2 9<&- || { echo "the settings' $1 hook fails" && return 1; }; }

do_own_hooks_succeed() {
  between_own_hooks APT::Update true && run_own_hooks APT::Install::Pre-Invoke && between_own_hooks DPkg run_own_install_hooks
}

run_own_install_hooks() { run_own_plan_hooks && run_own_dpkg_hooks; }

# Runs the hooks that the settings define in dpkg's own files. A failure after dpkg's step counts too, because it ends the run of apt.
run_own_dpkg_hooks() {
  paths_of originals | grep -Ex '/etc/dpkg/dpkg\.cfg(\.d/[A-Za-z0-9_-]+)?|/root/\.dpkg\.cfg' |
    while IFS= read -r path; do lines_in "$root$path" && echo; done >"$work/own.cfg"
  run_dpkg_hooks pre-invoke && run_dpkg_hooks post-invoke
}

# run_dpkg_hooks OPTION: dpkg takes a value after a space or an equals sign, and drops the quotes around it.
run_dpkg_hooks() {
  sed -En "s/^$1[ =] *=? *//p" "$work/own.cfg" | sed -E "s/^([\"'])(.*)\\1\$/\\2/" | while IFS= read -r hook; do
    export DPKG_HOOK_ACTION=unpack
    run_hook "$1" "$hook" || exit 1
  done
}

# between_own_hooks STEP COMMAND: a Post-Invoke hook may have to undo what its Pre-Invoke hook did. A task ignores the
# failure of a Post-Invoke hook.
between_own_hooks() {
  run_own_hooks "$1::Pre-Invoke" || return 1
  step_code=0
  "$2" || step_code=$?
  [ -z "$(own_hooks "$1::Pre-Invoke")" ] || run_own_hooks "$1::Post-Invoke" >&2 || :
  return "$step_code"
}

# Each Pre-Install-Pkgs hook reads apt's plan in a format of its choice. So apt itself runs these hooks, while it pretends
# to configure the package in an otherwise empty database.
run_own_plan_hooks() {
  own_hooks DPkg::Pre-Install-Pkgs | sed 's/.*/DPkg::Pre-Install-Pkgs:: "&";/' >"$work/plan-hooks"
  [ -s "$work/plan-hooks" ] || return 0
  mkdir -p -- "$work/plan/partial"
  fake_status unpacked >"$work/plan/status"
  cat - "$work/plan-hooks" >"$work/plan.conf" <<EOF
Dir::State { status "$work/plan/status"; extended_states "$work/plan/extended_states"; Lists "$work/plan"; };
Dir::Cache::Archives "$work/plan";
Dir::Log { History "/dev/null"; Terminal "/dev/null"; Planner "/dev/null"; };
Dir::Bin::dpkg "/bin/true";
APT::Default-Release "";
#clear APT::Install::Pre-Invoke;
#clear APT::Install::Post-Invoke-Success;
#clear AptCli::Hooks;
#clear DPkg::Pre-Invoke;
#clear DPkg::Post-Invoke;
#clear DPkg::Pre-Install-Pkgs;
EOF
  with_device_apt timeout "$TRIAL_SECONDS" apt-get install -qq -c "$work/plan.conf" </dev/null >&2 9<&- ||
    { echo "the settings' DPkg::Pre-Install-Pkgs hook fails" && return 1; }
}

# fake_status STATE: prints a database of dpkg that has only the settings, in a version that is older than any other.
fake_status() { printf 'Package: %s\nStatus: install ok %s\nArchitecture: all\nVersion: 0~\n' "$NAME" "$1"; }

# Whether a pin keeps every version in the fleet's repository from replacing an older one. It reads the lists that
# reaches_repository has fetched.
are_settings_pinned_out() {
  fake_status installed >"$work/status"
  set -- apt-cache policy "$NAME" -c "$work/apt.conf" -o Dir::State::status="$work/status" -o APT::Default-Release=
  with_device_apt "$@" | grep -qx ' *Candidate: 0~' || return 1
  # A repository without any settings gives the same answer.
  with_device_apt "$@" | grep -q ' Packages$'
}
