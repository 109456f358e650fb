# The checks of a trial: the agent becomes ready, NATS answers, containers start, and apt could fetch a correction. Each
# sets $cause if it fails.
#
# Some container must start, but it need not be healthy, or an outage of a cloud service would undo patches. Only the
# fleet's own index is fetched, because a vendor's outage must not undo settings.

# How long either set of files has for the first round, in seconds. The time counts from the start of the guard's service,
# which is among the first units of a boot. The lab lowers it.
TRIAL_SECONDS=${TRIAL_SECONDS:-600}
# How long a check may take on a device that has been up for a while, in seconds.
RECHECK_SECONDS=$((TRIAL_SECONDS < 60 ? TRIAL_SECONDS : 60))
# Each try of apt costs metered data.
APT_POLL_SECONDS=10
SELF_TEST_UNIT=fleet-trial-self-test.service

recheck_end() { echo "$(($(uptime_seconds) + RECHECK_SECONDS))"; }

# Prints the uptime until which the first check of apt may try. An earlier check may have used up the trial's time without
# failing it, as when the agent has no verdict on its containers.
first_round_end() {
  trial_end=$((started + TRIAL_SECONDS)) least_end=$(recheck_end)
  echo "$((trial_end > least_end ? trial_end : least_end))"
}

# Whether the system passed this check before its upgrade. Only the guard of a system upgrade has $checks.
does_check_count() { case " ${checks:-} " in *" $1 "*) ;; *) return 1 ;; esac; }

# agent_field NAME: prints a field of the agent's status; see agent/lifecycle/guard_status.ts. Prints nothing if no agent
# runs, or one of 0.5.0.
agent_field() {
  sed -n "s/^$1=//p" "$root/proc/$(property "$AGENT" MainPID)/root/tmp/fleet-agent.status" 2>/dev/null | first_line
}

# The agent's countdown is left out, because people read this text much later, as the cause of a rollback.
agent_text() { property "$AGENT" StatusText | sed 's/, trying for [0-9]* s more$//' | first_line; }

# An agent that waits to join the fleet is active, but not ready. The text of 0.5.0 then begins with its step in brackets.
is_agent_ready() {
  [ "$(property "$AGENT" ActiveState)" = active ] || return 1
  case $(agent_field is_ready)/$(agent_text) in no/* | '/['*) return 1 ;; esac
}

# An agent that is not ready may still have reached NATS. The text of 0.5.0 names Podman both before and after that.
has_reached_nats() {
  case $(agent_field has_reached_nats)/$(agent_text) in
    yes/*) ;;
    no/* | '/[podman] connecting to Podman' | '/[podman] Podman is not enabled') return 1 ;;
    '/[podman]'* | '/[buckets]'* | '/[device-info]'* | '/[updater]'* | '/[version]'* | '/[snapshot]'* | '/[status]'*) ;;
    *) is_agent_ready ;;
  esac
}

run_agent_check() {
  let_boot_continue
  # The next boot would find no guard to remount the file system, so the checks would prove nothing about that boot.
  [ "$is_read_only" = no ] || { cause='the root file system stayed read-only' && return 1; }
  if ! retry_until "$((started + TRIAL_SECONDS))" "$POLL_SECONDS" has_boot_ended; then
    status=$(agent_text)
    cause="the agent did not become ready${status:+: $status}"
    return 1
  fi
  ! is_in_emergency_mode || { cause='the boot ended in emergency mode' && return 1; }
  # The settings of the same task must pass this check too, because its packages cannot be undone once they have passed.
  ! does_check_count containers || run_container_check
}

has_boot_ended() { is_agent_ready || is_in_emergency_mode; }

# Whether NATS accepts a new login of this device before the uptime $check_end. A ready agent proves nothing, because it
# stays ready without NATS, and restarting it would cut sessions and exports. So its self-test logs in beside it.
has_fresh_answer() {
  left=$((check_end - $(uptime_seconds)))
  members=$(run_self_test "$((left > 0 ? left : 1))" | tail -n 1 | json_members with-lists) || members=''
  login=$(printf '%s\n' "$members" | sed -n 's/^\(checks\.[0-9]*\)\.name\t"nats"$/\1/p')
  [ "$(member "$login.result")" != '"ok"' ] || return 0
  error=$(member "$login.reason" | sed 's/^"//; s/"$//; s/\\"/"/g' | first_line)
  cause="the agent got no new answer from NATS${error:+: $error}"
  return 1
}

# run_self_test SECONDS: prints the agent's report, unless the time runs out. It tests only the login, because the other
# checks may hang for reasons that cut nobody off. The unit is a copy of the agent's, with the site's drop-ins, so it has
# the same user, sandbox and proxy. systemd loads a new unit without a reload.
run_self_test() {
  self_test_unit=$root/run/systemd/system/$SELF_TEST_UNIT
  : >"$work/self-test"
  mkdir -p -- "${self_test_unit%/*}"
  cat >"$self_test_unit" <<EOF
[Unit]
Description=Self-test of the Harmony Fleet agent for a trial
DefaultDependencies=no
CollectMode=inactive-or-failed

[Service]
$(systemctl cat "$AGENT" | awk '/^[ \t]*\[.*\][ \t]*$/ { is_copied = /\[Service\]/; next } is_copied')

Type=oneshot
$(printf '%s=\n' ExecCondition ExecStartPre ExecStart ExecStartPost ExecStop ExecStopPost RuntimeDirectory)
ExecStart=$AGENT_LINK --test-login --config $CONFIG/agent.json
StandardOutput=file:$work/self-test
StandardError=journal
Restart=no
WatchdogSec=0
TimeoutStartSec=$1
TimeoutStopSec=5
# The report says what has failed.
SuccessExitStatus=1
EOF
  # Unlike a start, a restart also ends a test that a killed guard has left behind.
  systemctl restart "$SELF_TEST_UNIT" 2>/dev/null || :
  rm -f -- "$self_test_unit"
  cat "$work/self-test"
}

has_started_containers() { [ "$(agent_field containers)" = started ]; }

# Fails only if the agent still says at the end of the trial that no container starts. The agent keeps trying meanwhile.
run_container_check() {
  ! retry_until "$((started + TRIAL_SECONDS))" "$POLL_SECONDS" is_container_check_over || return 0
  [ "$(agent_field containers)" = failed ] || return 0
  cause="no container could start: $(agent_field container_error)"
  return 1
}

is_container_check_over() { case $(agent_field containers) in pending | failed) return 1 ;; esac; }

run_first_apt_checks() {
  let_boot_continue
  check_end=$(first_round_end)
  run_apt_checks
}

run_apt_checks() {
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
