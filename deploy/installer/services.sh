# Switches to the new updater and agent, and back to the previous ones.

reload() {
  ! marked reload || { systemctl daemon-reload && unmark reload; }
}

property_of() { systemctl show -p "$2" --value "$1" 2>/dev/null || :; }
is_active() { [ "$(property_of "$1" ActiveState)" = active ]; }
is_stopped() { case $(property_of "$1" ActiveState) in inactive | failed | '') ;; *) return 1 ;; esac; }

# Shows a unit's last log lines after a failed start.
show_log() {
  ! has journalctl || journalctl --unit "$1" --lines 5 --output cat --no-pager 2>/dev/null |
    printable | sed 's/^/  | /' >&2 || :
}

# Uses a single restart job, which systemd completes even if this script dies.
put_updater() {
  updater_before=$(readlink -- "$root$UPDATER_LINK" || :)
  if may_start; then
    reload
    [ "$updater_before" != "$updater_path" ] || marked updater || ! is_active fleet-updater.service || return 0
    ask_again
    # Rolling back is pointless here: the previous updater cannot start either.
    case $condition in corrupt | interrupted) undo=: ;; *) [ -z "$updater_before" ] || undo=revert_updater ;; esac
  fi
  put_link "$updater_path" "$UPDATER_LINK" updater
  may_start || return 0
  systemctl reset-failed fleet-updater.service 2>/dev/null || :
  if with_progress 'starting fleet-updater' systemctl restart fleet-updater.service; then
    undo=:
    [ -z "$settings" ] || undo=revert_settings
    unmark updater
    rm -f -- "$root/run/harmony-fleet/package-problem" "$root$STATE/updater/package/tries"
    say "+ fleet-updater $version is running"
    return 0
  fi
  show_log fleet-updater.service
  [ "$condition" != corrupt ] ||
    die 'fleet-updater failed to start: its journal is corrupt; run fleet-updater repair'
  die "fleet-updater $version failed to start; see journalctl -u fleet-updater"
}

# Restores the previous updater with its Deno, the units and the configuration.
revert_updater() {
  restore_settings
  settings=''
  restore_unit fleet-updater.service
  restore_unit fleet-agent.service
  for revert_path in "$DENO" "$updater_path"; do
    [ ! -e "$root$revert_path.previous" ] || mv -f -T -- "$root$revert_path.previous" "$root$revert_path"
  done
  put_link "$updater_before" "$UPDATER_LINK" updater
  if systemctl restart fleet-updater.service; then
    unmark updater
    warn 'restored the previous fleet-updater'
  else
    warn 'the previous fleet-updater also failed to start; see journalctl -u fleet-updater'
  fi
}

# Whether the agent may be replaced now. If an upgrade or a recovery has moved the link since we read it, that wins.
agent_is_free() {
  [ "$live" = no ] || [ "$dry" = yes ] || ask_again
  agent_now=$(readlink -- "$root$AGENT_LINK" || :)
  [ "$condition" != idle ] || [ "$agent_now" = "$agent_before" ] ||
    condition=upgraded answer='a different agent is now selected'
  # A dry run stages no updater, so it may have none to ask.
  case $dry/$condition in */idle | yes/unknown) return 0 ;; esac
  say "Leaving the agent unchanged ($condition): $answer"
  ! may_start || settle
  start=no
  return 1
}

put_agent() {
  agent_is_free || return 0
  if may_start && [ -n "$agent_before" ] && [ -x "$root$agent_before" ]; then
    [ ! -e "$root$DENO.previous" ] || undo=revert_agent
    if [ "$agent_before" != "$agent_path" ]; then
      agent_failure=''
      with_progress "testing fleet-agent $version" test_agent --self-test || agent_failure=$(self_test_failure)
      # An upgrade may have started during the self-test, and we must not undo it.
      agent_undo=$undo undo=revert_settings
      agent_is_free || return 0
      undo=$agent_undo
      [ -z "$agent_failure" ] ||
        die "the agent stays at ${agent_before##*/fleet-agent-v}: $version failed its self-test: $agent_failure"
      undo=revert_agent
    fi
  fi
  put_link "$agent_path" "$AGENT_LINK" agent
}

# test_agent --self-test|--test-login: runs beside the current agent. The last line of output is the report, or the error
# of a program that failed earlier.
test_agent() {
  # NATS and the token issuer may be reachable only through the agent's proxy.
  test_environment=$(property_of fleet-agent.service Environment | grep -i _proxy= || :)
  as_agent --property=EnvironmentFile="-$root$PROXY_FILE" ${test_environment:+"--property=Environment=$test_environment"} -- \
    "$root$agent_path" "$1" --config "$root$CONFIG/agent.json"
}
self_test_failure() { { failed_checks | grep . || tail -n 1 "$work/output"; } | sed -n 1p | printable; }

# Prints "NAME: REASON" for each check that the report calls failed.
failed_checks() {
  tail -n 1 "$work/output" | json_members with-lists | awk -F '\t' '
    function text(name) { return substr(value[name], 2, length(value[name]) - 2) }
    { value[$1] = $2 }
    END {
      for (i = 1; ("checks." i ".name") in value; i++) {
        if (text("checks." i ".result") == "failed") print text("checks." i ".name") ": " text("checks." i ".reason")
      }
    }'
}

revert_agent() {
  if [ -e "$root$DENO.previous" ]; then revert_updater; else revert_settings; fi
  restore_unit fleet-agent.service
  put_link "$agent_before" "$AGENT_LINK" agent
  restart_agent
  warn "the agent was switched back to ${agent_before##*/fleet-agent-v}; see journalctl -u fleet-agent"
}

revert_running_settings() {
  revert_settings
  restart_agent
}

# Commits to the new programs by discarding the old ones.
settle() {
  undo=:
  rm -f -- "$root$DENO.previous" "$root$updater_path.previous"
}
