# Waits until the agent is READY, and falls back if it does not get there.

property() { property_of fleet-agent.service "$1" | printable; }

# An agent that waits to join lets the boot finish, so systemd calls it active. Its status then names a startup step.
agent_is_ready() { is_active fleet-agent.service && ! matches "$(property StatusText)" '\[.*'; }

wait_for_agent() {
  if ! marked agent && agent_is_ready; then
    settle
    accept_settings
    say "fleet-agent is running: $(property StatusText)"
    return 0
  fi
  [ "$undo" != revert_settings ] || undo=revert_running_settings
  restart_agent
  wait_until_ready || not_ready
  if ! key_works; then
    warn "fleet-agent cannot log in with the new configuration: $(self_test_failure)"
    fall_back
    die 'fix the configuration and run this again'
  fi
  settle
  accept_settings
  unmark agent
  say "+ fleet-agent ${agent_path##*/fleet-agent-v} is READY"
}

restart_agent() {
  invocation_before=$(property InvocationID)
  systemctl reset-failed fleet-agent.service 2>/dev/null || :
  systemctl restart --no-block fleet-agent.service || die 'cannot start fleet-agent'
}

# Prints each new status until the agent is READY, exits, is kept out or times out.
wait_until_ready() {
  wait_seconds=0 wait_last_status=''
  while [ "$wait_seconds" -lt "$READY_SECONDS" ]; do
    wait_status=$(property StatusText)
    if [ -n "$wait_status" ] && [ "$wait_status" != "$wait_last_status" ]; then
      say "  fleet-agent: $wait_status"
      wait_last_status=$wait_status
    elif [ "$wait_seconds" -gt 0 ] && [ $((wait_seconds % 2)) = 0 ]; then
      say "  ... waiting for READY, $wait_seconds s"
    fi
    # Until the job starts, the properties describe the previous process.
    if [ "$(property InvocationID)" != "$invocation_before" ]; then
      case $(property ActiveState)/$(property SubState) in
        active/*) ! agent_is_ready || return 0 ;;
        */auto-restart* | failed/*) return 1 ;;
      esac
      case $(property StatusText) in *'] Cannot join'*) return 1 ;; esac
    fi
    sleep 1
    wait_seconds=$((wait_seconds + 1))
  done
  return 1
}

not_ready() {
  not_ready_code=$(property ExecMainStatus)
  not_ready_status=$(property StatusText)
  case $not_ready_status in
    *'] Cannot join'*)
      warn "fleet-agent is not READY: ${not_ready_status#*] }"
      case $not_ready_status in *'] Cannot join yet'*) not_ready_code=$EXIT_ENVIRONMENT ;; *) not_ready_code=1 ;; esac
      ;;
    *)
      show_log fleet-agent.service
      warn "fleet-agent is not READY: ${wait_last_status:-no status} ($(property Result), exit code $not_ready_code)"
      [ "$wait_seconds" -lt "$READY_SECONDS" ] || not_ready_code=$EXIT_ENVIRONMENT
      ;;
  esac
  fall_back
  if [ "$not_ready_code" = "$EXIT_ENVIRONMENT" ]; then
    warn 'everything is installed, and the agent keeps retrying; follow it with: journalctl -fu fleet-agent'
    exit "$EXIT_ENVIRONMENT"
  fi
  die 'see journalctl -u fleet-agent, fix the configuration and run this again'
}

# Returns to the previous agent or configuration and exits, if there is one to return to.
fall_back() {
  if [ "$undo" = revert_agent ]; then
    revert_agent
    undo=:
    ! wait_until_ready || unmark agent
    exit 1
  fi
  settle
  try_previous_settings
}
