# The two checks of a trial: the agent becomes ready, and apt could fetch a correction. Each sets $cause if it fails.

# How long either set of files has to pass both checks, in seconds. The time counts from the start of the guard's service,
# which is among the first units of a boot. The lab lowers it.
TRIAL_SECONDS=${TRIAL_SECONDS:-600}
# Each try of apt costs metered data.
APT_POLL_SECONDS=10

run_agent_check() {
  let_boot_continue
  # The next boot would find no guard to remount the file system, so the checks would prove nothing about that boot.
  [ "$is_read_only" = no ] || { cause='the root file system stayed read-only' && return 1; }
  if ! retry_until "$((started + TRIAL_SECONDS))" "$POLL_SECONDS" has_boot_ended; then
    status=$(agent_status)
    cause="the agent did not become ready${status:+: $status}"
    return 1
  fi
  ! is_in_emergency_mode || { cause='the boot ended in emergency mode' && return 1; }
}

has_boot_ended() { is_agent_ready || is_in_emergency_mode; }

run_apt_check() {
  let_boot_continue
  check_end=$((started + TRIAL_SECONDS))
  run_task_check || return 1
  ! has_copy good "$APT_SOURCE" || run_repository_check
}

# Both halves of the check of apt keep trying until the uptime $check_end.
run_task_check() {
  # A disk may be mounted late, and a hook may need the network.
  if ! retry_until "$check_end" "$APT_POLL_SECONDS" try_task_start; then
    cause="the next task could not start: $(first_line <"$work/obstacle")"
    return 1
  fi
}

run_repository_check() {
  : >"$work/apt-error"
  if ! retry_until "$check_end" "$APT_POLL_SECONDS" try_repository; then
    error=$(cat "$work/apt-error")
    cause="apt did not reach the fleet's repository${error:+: $error}"
    return 1
  fi
  ! are_settings_pinned_out || { cause="a pin would keep apt from installing later settings" && return 1; }
}

try_task_start() { can_start_task >"$work/obstacle"; }

# The last try is usually cut off by the deadline, so the error comes from an earlier one.
try_repository() {
  ! reaches_repository "$check_end" || return 0
  [ -z "$(apt_error)" ] || apt_error >"$work/apt-error"
  return 1
}
