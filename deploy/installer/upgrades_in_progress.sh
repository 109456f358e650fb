# Runs updater and agent for a check, and asks the updater whether an upgrade is in progress.

# The staged Deno if there is one, otherwise the installed one.
current_deno() { printf '%s' "${deno_now:-$root$DENO}"; }

# Runs a staged or installed updater.
run_updater() { FLEET_DENO=$(current_deno) "$@"; }

# as_agent [OPTION...] -- COMMAND...: runs a command as the agent's user, with output in $work/output. That user can
# choose which agent is installed, so an agent must never run as root or get root's terminal.
as_agent() {
  systemd-run --quiet --pipe --wait --collect --uid="$ACCOUNT" --property=ProtectSystem=strict \
    --property=NoNewPrivileges=yes --property=LimitFSIZE=1M --property=RuntimeMaxSec="$READY_SECONDS" \
    --setenv=FLEET_DENO="$(current_deno)" "$@" </dev/null >"$work/output" 2>&1
}
first_output_line() { head -n 1 "$work/output" | cut -c 1-300 | printable; }

# Runs `fleet-updater idle`. Sets answer to its output, and condition to idle, busy, quarantined, corrupt or unknown. A
# device with neither a journal nor a socket is idle.
ask_condition() {
  condition=idle answer=''
  [ -e "$root$STATE/updater/upgrade.json" ] || [ -S "$root/run/harmony-fleet/updater.sock" ] || return 0
  if [ ! -f "$1" ]; then
    condition=unknown answer='there is no updater to ask'
    return 0
  fi
  ask_code=0
  answer=$(run_updater "$1" idle --root "$root" 2>&1) || ask_code=$?
  answer=$(printf '%s' "$answer" | printable)
  case $ask_code in
    0) condition=idle ;;
    3) condition=quarantined ;;
    4) condition=busy ;;
    78) condition=corrupt ;;
    *) condition=unknown ;;
  esac
}

# False for images, --no-start and --dry-run.
may_start() { [ "$live" = yes ] && [ "$start" = yes ] && [ "$dry" = no ]; }
installed_updater() { printf '%s%s' "$root" "$(readlink -- "$root$UPDATER_LINK" || :)"; }

# Whether the updater is running or can be started. One that was killed may just be waiting for its restart.
updater_runs() {
  ! may_start || is_active fleet-updater.service || with_progress 'starting fleet-updater' systemctl start fleet-updater.service
}

# Call just before replacing something: an upgrade may have started since the last check.
ask_again() {
  ask_condition "$(installed_updater)"
  [ "$condition" != unknown ] || ask_condition "$root$updater_path"
  require_idle
}

# Exits if an upgrade is in progress or the state is unknown. An updater that cannot start would never finish its
# upgrade, so in that case we continue and let the new updater recover it.
require_idle() {
  case $condition in
    busy)
      if [ "$interrupted" = no ] && updater_runs; then
        require_hint='run this again when the upgrade has finished'
        may_start || [ "$live" = no ] || is_active fleet-updater.service ||
          require_hint='fleet-updater is not running: run this again without --dry-run and --no-start'
        warn "refused: $answer; $require_hint"
        exit "$EXIT_BUSY"
      fi
      interrupted=yes condition=interrupted
      ;;
    unknown) die "cannot determine whether an upgrade is in progress: $(printf '%s' "$answer" | head -n 1)" ;;
  esac
}
