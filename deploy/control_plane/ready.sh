# Waits until the control plane works.

control_plane_works() {
  # The wss:// address may depend on a reverse proxy that is not set up yet.
  "$root$FLEETCTL" nats check --dir "$root$CONFIG" >"$work/output" 2>&1 || grep -q '^tls://.*: no differences$' "$work/output" ||
    return 1
  websocket_problem=$(sed -n '/: no differences$/d; /^wss:/p' "$work/output" | printable)
  # Only an operator creates the buckets, and the operators elsewhere may not be running yet.
  [ -n "$operator_off" ] ||
    env -i "$root$FLEETCTL" --config "$root$CONFIG/dashboard/fleetctl.json" get releases >"$work/output" 2>&1 || return 1
  for service in $services; do
    say "$service is not running" >"$work/output"
    is_active "$service.service" || return 1
  done
}

# wait_until CHECK
wait_until() {
  wait_end=$(($(date +%s) + CONTROL_READY_SECONDS))
  until with_progress 'checking the control plane' "$1"; do
    if [ "$(date +%s)" -ge "$wait_end" ]; then
      for service in $services; do show_log "$service.service"; done
      die "the control plane is installed, but not ready: $(first_output_line)"
    fi
    say "  ... waiting: $(first_output_line)"
    sleep 2
  done
}

wait_for_control_plane() {
  wait_until control_plane_works
  [ -z "$websocket_problem" ] || warn "$websocket_problem; test it again with: fleetctl nats check"
  set -- "$root$CONFIG"/admins/*/fleetctl.json
  if [ $# = 1 ]; then
    say 'The control plane is ready. To check the fleet, run as root: fleetctl status'
  else
    say "The control plane is ready. To manage the fleet: export FLEETCTL_CONFIG=$1"
  fi
}
