# The second round of a trial's checks. A pass counts only once the boot has settled, because a service that starts late,
# such as a VPN client, may still take the network away.
#
# A fault that shows still later, as when a DHCP lease ends, passes.

# Waits two minutes, or a third of a shorter trial, and sets $check_end for the second round. The lab sets SETTLE_SECONDS
# where a boot is meant to pass.
await_settled_boot() {
  settle_seconds=${SETTLE_SECONDS:-$((TRIAL_SECONDS < 360 ? TRIAL_SECONDS / 3 : 120))}
  say "has passed the first check; the second follows in $settle_seconds seconds"
  sleep "$settle_seconds"
  check_end=$(($(uptime_seconds) + TRIAL_SECONDS))
}

# Each try starts a program and logs in, so the pause is as long as apt's.
run_nats_check() { retry_until "$check_end" "$APT_POLL_SECONDS" has_fresh_answer; }
