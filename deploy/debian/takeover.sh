#!/bin/sh
# Puts the packaged updater, units and Deno in service at boot (docs/design/decisions.md#upgrading-the-updater).
#
# A smoke test runs them from unit files in /run, so a power cut ends the test and the device boots what it had. Only
# when they have passed are they renamed into place. systemd runs `try`, and then `finish`, however `try` has ended.
#
# The takeover is a shell script, because it must work when the new updater or the new Deno does not. Every failure
# costs one of three tries, because at boot, a bad build is hard to tell from a bad network or power supply. The test
# protects against mistakes, and not against malice.

set -eu
umask 022
export LC_ALL=C

PACKAGE=/usr/lib/harmony-fleet-updater
RUNTIME=/usr/lib/harmony-fleet-runtime
LIBRARY=/usr/lib/harmony-fleet
DENO=$LIBRARY/deno
LINK=/usr/local/sbin/fleet-updater
UNITS=/etc/systemd/system
USER_UNITS=/etc/systemd/user
PODMAN_DROP_IN=$USER_UNITS/podman.service.d/harmony-fleet.conf
GENERATOR=/etc/systemd/user-generators/harmony-fleet
HOSTS_HOOK=/usr/share/containers/oci/hooks.d/harmony-fleet.json
# The configure-podman.sh that is in service writes this file at the next start of Podman, if it is missing.
PODMAN_SETTINGS=/var/lib/harmony-fleet/home/.config/containers/containers.conf.d/00-harmony-fleet.conf
ACCOUNT=fleet-agent
CONTAINERS_STOP=fleet-containers-stop.service
# Unlike /run/systemd/system, this directory takes precedence over /etc.
SMOKE_UNITS=/run/systemd/system.control
# This generator takes precedence over the one of the same name in /etc.
SMOKE_GENERATOR=/run/systemd/user-generators/harmony-fleet
UPDATER=fleet-updater.service
AGENT=fleet-agent.service
RECORDS=/var/lib/harmony-fleet/updater
STATE=$RECORDS/package
RUN=/run/fleet-updater-takeover
# Read by the updater, which reports it.
PROBLEM=/run/harmony-fleet/package-problem
# New files wait in a subdirectory of their destination, so that the switch needs only renames. The link goes last.
NEXT=.harmony-next
DESTINATIONS="$LIBRARY $UNITS $UNITS/user@.service.d $USER_UNITS $USER_UNITS/podman-restart.service.d
${PODMAN_DROP_IN%/*} ${GENERATOR%/*} ${HOSTS_HOOK%/*} ${LINK%/*}"

# A power cut or an outage deserves another boot, but an updater that takes the device down must not do so forever.
TRIES_MAX=3
# A command needs about a second; this allows for a slow card during boot.
COMMAND_SECONDS=60
# Longer than the start timeout of either unit.
READY_SECONDS=300
# Long enough to end the system upgrade and answer the agent. New upgrades wait meanwhile.
SOAK_SECONDS=${SOAK_SECONDS:-30}

property() { systemctl show --property "$2" --value "$1"; }
bounded() { timeout --kill-after=5 "$COMMAND_SECONDS" "$@" </dev/null 9>&-; }
staged() { echo "${1%/*}/$NEXT/${1##*/}"; }
recall() { cat "$STATE/$1" 2>/dev/null || :; }

remember() {
  printf '%s\n' "$2" >"$STATE/new" && sync "$STATE/new" && mv -fT "$STATE/new" "$STATE/$1" && sync "$STATE"
}

skip() {
  echo "$*"
  systemd-notify --ready
  exit 0
}

# Sets what `finish` reports if the script ends now.
blame() { printf '%s\n' "updater package $version did not take over (try $tries of $TRIES_MAX): $*" >"$RUN/problem"; }

fail() {
  blame "$@"
  exit 1
}

report() {
  printf '%s\n' "$1" >&2
  mkdir -p "${PROBLEM%/*}" && printf '%s\n' "$1" >"$PROBLEM"
}

# Compares semantic versions, in which a pre-release sorts first.
is_older() {
  dpkg --compare-versions "$(echo "$1" | sed 's/+.*//; s/-/~/')" lt "$(echo "$2" | sed 's/+.*//; s/-/~/')"
}

deno_version() { bounded "$1" --version 2>/dev/null | sed -n '1s/^deno \([^ ]*\).*/\1/p'; }

# ---- Before the services start ----

# Exits unless there is something to try.
choose() {
  # An interrupted dpkg may have left files of two versions. The next system upgrade completes it, and reboots.
  for folder in "$PACKAGE" "$RUNTIME"; do
    [ ! -d "$folder" ] || dpkg-query --status "${folder##*/}" | grep -qx 'Status: .* ok installed' ||
      skip "${folder##*/} is not fully installed"
  done
  version=$(cat "$PACKAGE/VERSION")
  build=$(cat "$PACKAGE/SHA256SUMS" "$RUNTIME/SHA256SUMS" 2>/dev/null | sha256sum | cut -c 1-64)
  before=$(readlink "$LINK")
  selected=${before##*/fleet-updater-v}
  [ "$build $version" != "$(recall accepted) $selected" ] || skip "package $version has already taken over"
  ! is_older "$version" "$selected" || skip "keeping updater $selected: the package has only $version"
  tries=$(recall tries | sed -n "s/^$build //p")
  if [ "${tries:=0}" -ge "$TRIES_MAX" ]; then
    problem=$(recall problem)
    report "${problem:-updater package $version did not take over: the device went down during its last try}"
    skip 'waiting for a new package'
  fi
  tries=$((tries + 1))
  [ "$tries" -ge "$TRIES_MAX" ] || touch "$RUN/retry"
  blame "cannot write to $STATE"
  mkdir -p "$STATE"
  rm -f "$STATE/problem"
  remember tries "$build $tries"
}

# A hard link takes no space, and outlives the package: dpkg replaces files by renaming.
stage_program() { ln "$1" "$(staged "$2")" 2>/dev/null || cp "$1" "$(staged "$2")"; }

# The files that try_podman tests.
stage_podman_files() {
  cp "$PACKAGE/podman-service.conf" "$(staged "$PODMAN_DROP_IN")"
  cp "$PACKAGE/health-check.sh" "$(staged "$LIBRARY/health-check.sh")"
  cp "$PACKAGE/configure-podman.sh" "$(staged "$LIBRARY/configure-podman.sh")"
  cp "$PACKAGE/user-generator.sh" "$(staged "$GENERATOR")"
  chmod 755 "$(staged "$GENERATOR")"
}

unstage_podman_files() {
  for file in "$PODMAN_DROP_IN" "$LIBRARY/health-check.sh" "$LIBRARY/configure-podman.sh" "$GENERATOR"; do
    rm "$(staged "$file")"
  done
  # shellcheck disable=SC2086 # a list of words
  sync --file-system $DESTINATIONS
}

stage() {
  for folder in "$PACKAGE" "$RUNTIME"; do
    [ ! -d "$folder" ] || (cd "$folder" && sha256sum --check --quiet SHA256SUMS) || fail "files in $folder are damaged"
  done
  # install.sh chose the build type that this machine can run.
  form=compiled
  [ "$(head -c 2 "$before")" != '#!' ] || form=script
  [ -f "$PACKAGE/$form/fleet-updater" ] || fail "it has no $form build"
  blame 'cannot copy its files; the disk may be full or read-only'
  for folder in $DESTINATIONS; do mkdir -p "$folder/$NEXT"; done
  stage_program "$PACKAGE/$form/fleet-updater" "$LIBRARY/fleet-updater-v$version"
  candidate=$(staged "$LIBRARY/fleet-updater-v$version")
  ln -s "$LIBRARY/fleet-updater-v$version" "$(staged "$LINK")"
  deno=$DENO
  if [ -f "$RUNTIME/deno" ] && [ -f "$DENO" ] && ! cmp -s "$RUNTIME/deno" "$DENO"; then
    offered=$(deno_version "$RUNTIME/deno")
    [ -n "$offered" ] || fail 'the Deno of harmony-fleet-runtime does not run'
    if ! is_older "$offered" "$(deno_version "$DENO")"; then
      stage_program "$RUNTIME/deno" "$DENO"
      deno=$(staged "$DENO")
    fi
  fi
  # The agent always takes part: if it cannot use the new updater, no later run could bring a fix.
  systemctl is-enabled --quiet "$AGENT" || fail "cannot test $AGENT: it is disabled"
  under_test="$UPDATER $AGENT"
  for unit in $under_test; do cp "$PACKAGE/$unit" "$(staged "$UNITS/$unit")"; done
  # These act only at a boot and a shutdown, so the smoke test skips them. They come with an updater that has passed.
  cp "$PACKAGE/stop-containers.sh" "$(staged "$LIBRARY/stop-containers.sh")"
  cp "$PACKAGE/$CONTAINERS_STOP" "$(staged "$UNITS/$CONTAINERS_STOP")"
  cp "$PACKAGE/allow-ping.sh" "$(staged "$LIBRARY/allow-ping.sh")"
  cp "$PACKAGE/user-manager.conf" "$(staged "$UNITS/user@.service.d/harmony-fleet.conf")"
  cp "$PACKAGE/fleet-containers-start.service" "$(staged "$USER_UNITS/fleet-containers-start.service")"
  cp "$PACKAGE/fleet-containers-cleanup.service" "$(staged "$USER_UNITS/fleet-containers-cleanup.service")"
  cp "$PACKAGE/podman-restart.conf" "$(staged "$USER_UNITS/podman-restart.service.d/harmony-fleet.conf")"
  # The hook acts only when a container starts, and ignores a failure of its script.
  cp "$PACKAGE/filter-hosts.sh" "$(staged "$LIBRARY/filter-hosts.sh")"
  cp "$PACKAGE/hosts-hook.json" "$(staged "$HOSTS_HOOK")"
  stage_podman_files
  # shellcheck disable=SC2086 # a list of words
  sync --file-system $DESTINATIONS
}

ask_candidate() { bounded env FLEET_DENO="$deno" "$candidate" "$@" >"$RUN/output" 2>&1; }

user_folder() { echo "/run/user/$(id -u "$ACCOUNT")"; }
as_agent() {
  bounded setpriv --reuid "$ACCOUNT" --regid "$ACCOUNT" --init-groups --reset-env env XDG_RUNTIME_DIR="$(user_folder)" "$@"
}

# Whether install.sh has enabled Podman's socket for the agent's user, and Podman is still installed.
has_podman() { [ -e /var/lib/harmony-fleet/home/.config/systemd/user/sockets.target.wants/podman.socket ]; }

# Returns once the user's service manager takes commands. It may still be starting containers.
start_user_manager() { bounded systemctl start "user@$(id -u "$ACCOUNT").service"; }

# Starts Podman's service anew from the present files, and asks it for its version. Containers keep running.
restart_podman() {
  start_user_manager || return
  # This unit can restore the log level only while the generator's files are loaded.
  as_agent systemctl --user stop fleet-log-level.service 2>/dev/null || :
  as_agent systemctl --user daemon-reload || return
  as_agent systemctl --user reset-failed || :
  # systemd closes this socket if a bad file has kept the user's bus from starting, and no container starts without it.
  as_agent systemctl --user start dbus.socket || :
  as_agent systemctl --user restart podman.service || return
  as_agent podman --remote --url "unix://$(user_folder)/podman/podman.sock" version >/dev/null
}

# Tests Podman's new files. The agent has not started yet, so the restart interrupts none of its requests.
try_podman() {
  has_podman || return 0
  blame 'Podman does not answer with its files; see journalctl _SYSTEMD_USER_UNIT=podman.service'
  # A bad file could keep the boot from starting its containers, so wait for those. Go on if they fail or take too long.
  if start_user_manager; then as_agent systemctl --user is-system-running --wait >/dev/null || :; fi
  mkdir -p "${SMOKE_GENERATOR%/*}"
  # A generator's second argument is a folder that takes precedence over /etc.
  cat >"$SMOKE_GENERATOR" <<END
#!/bin/sh
[ "\$(id -un)" = $ACCOUNT ] || exit 0
install -D -m 644 -t "\$2/podman.service.d" $(staged "$PODMAN_DROP_IN")
FLEET_LIBRARY=$LIBRARY/$NEXT exec $(staged "$GENERATOR") "\$@"
END
  chmod 755 "$SMOKE_GENERATOR"
  if restart_podman; then return 0; fi
  rm -f "$SMOKE_GENERATOR" "$PODMAN_SETTINGS"
  if restart_podman; then exit 1; fi
  [ "$tries" -ge "$TRIES_MAX" ] || fail 'Podman does not answer, not even with the earlier files'
  # A device that runs no containers may have a broken Podman for years, and must still get new updaters.
  echo 'keeping the earlier files for Podman, which does not answer with those either'
  unstage_podman_files
}

# The candidate might write a journal or ledger that its predecessor cannot read.
save_records() {
  blame "cannot write to $STATE"
  mkdir "$STATE/scratch"
  for record in upgrade.json system-upgrade.json; do
    [ ! -e "$RECORDS/$record" ] || cp -p "$RECORDS/$record" "$STATE/scratch"
  done
  sync --file-system "$STATE"
  mv -T "$STATE/scratch" "$STATE/saved"
  sync "$STATE"
}

begin_smoke_test() {
  blame 'its smoke test was interrupted'
  echo "$under_test" >"$RUN/trial"
  mkdir -p "$SMOKE_UNITS"
  for unit in $under_test; do
    {
      sed "s|^ExecStart=$LINK |ExecStart=$candidate |" "$(staged "$UNITS/$unit")"
      printf '\n[Service]\nEnvironment=FLEET_DENO=%s FLEET_UPDATER_TRIAL=%s\n' "$deno" "$RUN/trial"
    } >"$SMOKE_UNITS/$unit"
  done
  systemctl daemon-reload
  # This boot's jobs were queued for the old units. Queue them again, or a bad dependency would show only at the next boot.
  refused=''
  for unit in $under_test; do systemctl start --no-block "$unit" || refused=${refused:-$unit}; done
  # The services have been waiting for this.
  systemd-notify --ready --status="trying updater $version"
  [ -z "$refused" ] || fail "$refused did not start; see journalctl -u fleet-updater-takeover"
}

# ---- The smoke test ----

require_running() {
  [ "$(property "$1" ActiveState)/$(property "$1" NRestarts)" = active/0 ] || fail "$1 $2; see journalctl -u $1"
}

watch_smoke_test() {
  for unit in $under_test; do
    waited=0
    while [ -n "$(property "$unit" Job)" ] && [ "$(property "$unit" NRestarts)" = 0 ] && [ "$waited" -lt "$READY_SECONDS" ]; do
      sleep 1
      waited=$((waited + 1))
    done
    require_running "$unit" 'did not start'
  done
  sleep "$SOAK_SECONDS"
  # The exit code is about the device, which may be quarantined.
  ask_candidate status --output json || :
  for unit in $under_test; do require_running "$unit" 'did not keep running'; done
  grep -qF "\"updaterVersion\":\"$version\"" "$RUN/output" || fail 'it does not answer on its socket'
  grep -q '"capabilities":\[[^]]*"AptFullUpgradeV1"' "$RUN/output" ||
    fail 'it cannot upgrade the system, so no later package could replace it'
}

# ---- After the smoke test, or after the power cut that ended it ----

# Each step is checked, because `set -e` does not apply where the caller handles failure.
switch_over() {
  for folder in $DESTINATIONS; do
    for file in "$folder/$NEXT"/*; do
      [ -e "$file" ] || [ -L "$file" ] || continue
      # mv refuses two names of one file.
      [ "$(stat -c %i "$file")" != "$(stat -c %i "$folder/${file##*/}" 2>/dev/null)" ] || continue
      mv -fT "$file" "$folder/${file##*/}" || return
    done
    # An earlier script, whose smoke test this one may be completing, had fewer destinations.
    [ ! -d "$folder" ] || sync "$folder" || return
  done
  drop_records && mv -fT "$STATE/passed" "$STATE/accepted" && sync "$STATE"
}

# No upgrade starts during a smoke test, so to the previous updater the saved records look like a crash at boot.
restore_records() {
  [ -d "$STATE/saved" ] || return 0
  # 4 means readable, but busy. An updater that is too old to have this command gets its records back too.
  if ! { bounded "$LINK" check >/dev/null 2>&1 || [ $? = 4 ]; }; then
    for record in upgrade.json system-upgrade.json; do
      if [ ! -e "$STATE/saved/$record" ]; then
        rm -f "$RECORDS/$record" || return
      elif ! cmp -s "$STATE/saved/$record" "$RECORDS/$record"; then
        ln -f "$STATE/saved/$record" "$STATE/record" && mv -fT "$STATE/record" "$RECORDS/$record" || return
      fi
    done
    sync "$RECORDS" || return
  fi
  drop_records
}

# By rename, since a half-deleted copy would say that a record did not exist.
drop_records() {
  [ ! -d "$STATE/saved" ] || { mv -T "$STATE/saved" "$STATE/scratch" && sync "$STATE"; }
}

# Completes the switch if the smoke test was passed, and undoes the test otherwise. Safe to repeat. The next boot may
# run a later version of this script, so every later version must understand `passed` and `saved`.
settle() {
  if [ -e "$STATE/passed" ]; then
    switch_over && systemctl daemon-reload || return
    rm -f "$SMOKE_GENERATOR"
    ! has_podman || as_agent systemctl --user daemon-reload || :
    # In this boot, the user's service manager has started with the earlier files.
    ! has_podman || bounded sh "$LIBRARY/allow-ping.sh" || :
    # The unit may be new, and must be active to act at the next shutdown.
    systemctl start --no-block "$CONTAINERS_STOP" || :
  else
    restore_records || return
  fi
  for folder in $DESTINATIONS; do rm -rf "${folder:?}/$NEXT"; done
  rm -rf "$STATE/scratch"
}

try() {
  if [ "$(property "$UPDATER" ActiveState)" != inactive ] || [ -z "$(property "$UPDATER" Job)" ]; then
    skip 'a packaged updater takes over only at boot'
  fi
  flock --nonblock 9 || skip 'install.sh is running'
  # A power cut has ended a smoke test, which may have left settings with which Podman cannot start.
  if [ -e "$(staged "$GENERATOR")" ] && [ ! -e "$STATE/passed" ]; then rm -f "$PODMAN_SETTINGS"; fi
  settle
  choose
  stage
  ask_candidate check || fail "its check exited with $?: $(tail -n 1 "$RUN/output" | cut -c 1-200)"
  try_podman
  save_records
  begin_smoke_test
  watch_smoke_test
  blame 'it passed its smoke test, but its files cannot be moved into place'
  remember passed "$build"
  settle
  rm "$RUN/problem"
  echo "updater $version has taken over from $selected"
  # Keep one predecessor: a compiled updater takes 90 MiB.
  [ "$before" = "$(readlink "$LINK")" ] ||
    find "$LIBRARY" -maxdepth 1 -name 'fleet-updater-v*' ! -path "$before" ! -path "$(readlink "$LINK")" -delete
}

finish() {
  # Whatever fails here, the services must start.
  set +e
  under_test=$(cat "$RUN/trial" 2>/dev/null)
  if [ -n "$under_test" ]; then
    flock --timeout 5 9
    rm -f "$SMOKE_UNITS/$UPDATER" "$SMOKE_UNITS/$AGENT"
    systemctl daemon-reload
  fi
  [ -e "$RUN/problem" ] || return 0
  # The agent too, since each of its restarts would start the updater.
  # shellcheck disable=SC2086 # a list of words
  [ -z "$under_test" ] || systemctl stop $under_test
  if [ -e "$SMOKE_GENERATOR" ]; then
    rm -f "$SMOKE_GENERATOR" "$PODMAN_SETTINGS"
    restart_podman
  fi
  settle
  report "$(cat "$RUN/problem")"
  remember problem "$(cat "$RUN/problem")"
  # The next system upgrade then reboots even if it has nothing to install.
  [ ! -e "$RUN/retry" ] || touch /run/reboot-required
  for unit in $under_test; do systemctl restart --no-block "$unit"; done
}

# Shared with install.sh. Whoever can open the file can hold the lock.
umask 077
exec 9>/run/harmony-fleet-setup.lock
umask 022
case ${1:-} in
  try) try ;;
  finish) finish ;;
  *) echo 'usage: takeover.sh try|finish' >&2 && exit 64 ;;
esac
