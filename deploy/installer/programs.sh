# Chooses, stages, tries and installs agent, updater and Deno.

has_package() { [ -f "$root/usr/lib/$PACKAGE/VERSION" ]; }
debian_version() { printf '%s\n' "$1" | sed 's/.*fleet-updater-v//; s/+.*//; s/-/~/'; }

# The release that set up a device must not silently undo the fixes that apt has brought since.
check_package() {
  has_package && has dpkg && [ -f "$(installed_updater)" ] || return 0
  dpkg --compare-versions "$(debian_version "$version")" ge "$(debian_version "$(installed_updater)")" ||
    die "refused: $version is older than the device's updater; use a newer release, or first run apt-get remove $PACKAGE"
}

# Sets agent_path to the binary that the link will select; agent_new says whether it is this release's.
choose_agent() {
  agent_before=$(readlink -- "$root$AGENT_LINK" || :)
  agent_path=$LIBRARY/fleet-agent-v$version
  agent_new=yes
  if [ -n "$agent_before" ] && [ "$agent_before" != "$agent_path" ]; then
    # An unknown condition is checked again with the new updater before anything changes.
    if [ "$condition" != idle ] && [ "$condition" != unknown ]; then
      agent_new=no
    elif [ -x "$root$agent_before" ] && [ "$switch_agent" = no ]; then
      agent_new=no
      say "The agent stays at ${agent_before##*/fleet-agent-v}: upgrade it with an AgentRelease or --switch-agent"
    fi
  fi
  [ "$agent_new" = yes ] || agent_path=$agent_before
  if [ "$agent_before" = "$agent_path" ] && [ "$agent_new" = yes ] && [ -f "$root$agent_path" ]; then
    has_content "$programs/fleet-agent" "$root$agent_path" || require_damaged_agent
  fi
}

agent_record() { printf '%s  %s\n' "$(release_digest "$programs/fleet-agent")" "$agent_path"; }
is_agent_recorded() { grep -Fqsx -- "$(agent_record)" "$root$AGENT_DIGESTS"; }

# Exits unless the selected agent was installed from this very build. Another build would leave nothing to roll back to.
require_damaged_agent() {
  is_agent_recorded ||
    die "refused: the device runs a different build of fleet-agent $version; give this build a new version," \
      "or delete $agent_path first if that file is damaged"
  warn "$agent_path is damaged, so it is installed again"
}

# Stages and verifies the programs that changed, and runs Deno and the updater once, so that a working program is never
# replaced by one that this machine cannot run.
stage_programs() {
  deno_now='' updater_now=$(installed_updater)
  [ "$dry" = no ] || return 0
  put_parent "$LIBRARY"
  if [ "$form" = script ]; then
    [ -z "$deno_file" ] || stage_deno
    [ -z "$deno_path" ] || stage "$deno_path" "$DENO"
    [ -z "$deno_file$deno_path" ] || deno_now=$staged
    [ -z "$deno_now" ] || check_deno
  fi
  if [ "$agent_new" = yes ]; then
    stage "$programs/fleet-agent" "$agent_path"
    agent_now=$staged
  fi
  stage "$programs/fleet-updater" "$updater_path"
  updater_now=$staged
  if [ "$arch" = "$machine" ]; then
    stage_code=0
    run_updater "$updater_now" --version >"$work/output" 2>&1 || stage_code=$?
    check_version "fleet-updater $version" "$stage_code"
  fi
}

# stage PATH-IN-RELEASE PATH: sets staged to a file with the release's content for PATH.
stage() {
  staged=$root$2
  ! has_content "$1" "$staged" || return 0
  staged=$(temp_of "$2")
  if ! has_content "$1" "$staged"; then
    check_space "$1" "${staged%/*}"
    fetch_verified "$1" "$staged"
  fi
  chmod 755 "$staged"
}

# borrow PATH-IN-RELEASE: like stage, for a dry run, which must not write to the system.
borrow() {
  staged=$work/${1##*/}
  has_content "$1" "$staged" || fetch_verified "$1" "$staged"
  chmod 755 "$staged"
}

# Stages a local Deno, because the agent's user may not have access to its directory. The copy belongs to root, because
# root must not execute a file that a user can change.
stage_deno() {
  staged=$root$DENO
  ! cmp -s -- "$deno_file" "$staged" || return 0
  staged=$(temp_of "$DENO")
  cmp -s -- "$deno_file" "$staged" || {
    check_space "$DENO" "${staged%/*}"
    cat -- "$deno_file" >"$staged"
  }
  chmod 755 "$staged"
}

# Requires space for the file plus the upgrade reserve, in KiB.
check_space() {
  space_need=170000
  [ "${1#bin/script/}" = "$1" ] || space_need=70000
  space_free=$(df -Pk -- "$2" | awk 'NR == 2 { print $4 }')
  [ "${space_free:-0}" -ge "$space_need" ] ||
    die "cannot install: ${2#"$root"} has ${space_free:-0} KiB free, $space_need are needed"
}

check_deno() {
  [ "$arch" = "$machine" ] || return 0
  case $("$deno_now" --version 2>&1 | head -n 1) in
    'deno 2.9'* | 'deno 2.'[1-9][0-9]* | 'deno '[3-9]*) ;;
    *) die "cannot use $deno_now: the script build needs deno 2.9 or newer" ;;
  esac
}

# check_version PROGRAM-AND-VERSION CODE: checks the result of --version.
check_version() {
  [ "$2" = 0 ] || die "cannot run $1 on this machine: $(first_output_line)"
  case $(first_output_line) in
    "$1"*) ;;
    *) die "cannot use $1: --version printed \"$(first_output_line)\"" ;;
  esac
}

# Skipped for images, which have no user to run the agent yet.
try_agents() {
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  if [ "$agent_new" = yes ]; then
    try_agent "$version" "$agent_now"
  elif [ -n "$deno_now" ] && [ "$condition" = idle ]; then
    # The current agent must also run on the new Deno.
    try_agent "${agent_path##*/fleet-agent-v}" "$root$agent_path"
  fi
}
try_agent() {
  try_code=0
  with_progress "testing fleet-agent $1" as_agent -- "$2" --version || try_code=$?
  check_version "fleet-agent $1" "$try_code"
}

put_programs() {
  if [ "$form" = script ]; then
    # Keep the old Deno until the running agent has started on the new one.
    [ "$live" = no ] || ! is_active fleet-agent.service || ! "$root$DENO" --version >/dev/null 2>&1 ||
      keep "$DENO" "$deno_now"
    [ -z "$deno_file" ] || put_file "$deno_file" "$DENO" 755 root:root 'updater agent'
    [ -z "$deno_path" ] || put_release "$deno_path" "$DENO" 755 'updater agent'
    deno_now=''
  fi
  [ "$agent_new" = no ] || put_agent_file
  # The same version may have been rebuilt.
  keep "$updater_path" "$updater_now"
  put_release "$programs/fleet-updater" "$updater_path" 755 updater
}

# Installs this release's agent and records its digest. Restoring the selected agent also restarts it.
put_agent_file() {
  agent_marks=''
  if [ "$agent_before" = "$agent_path" ]; then
    # An intact agent that the updater has installed gets no record, so that running install.sh again changes nothing.
    if has_content "$programs/fleet-agent" "$root$agent_path"; then
      put_release "$programs/fleet-agent" "$agent_path" 755 ''
      return
    fi
    agent_marks=agent
  fi
  put_release "$programs/fleet-agent" "$agent_path" 755 "$agent_marks"
  ! is_agent_recorded || return 0
  agent_record >"$work/agent-digests"
  # The lines of other versions stay, because the device returns to an earlier agent if this one fails.
  [ ! -f "$root$AGENT_DIGESTS" ] || awk -v path="$agent_path" '$2 != path' "$root$AGENT_DIGESTS" >>"$work/agent-digests"
  put_file "$work/agent-digests" "$AGENT_DIGESTS" 644 root:root ''
}
