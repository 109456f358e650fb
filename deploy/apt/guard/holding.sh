# Lets a local hold delay a rollback. The guard waits before it reports a failed check, so no file has returned yet, and
# the wait needs no state that an earlier guard would not know. A rollback that has begun never asks for the hold.
#
# The record counts the delay in $held_seconds, by the uptime, because the clock may be wrong. Each stretch is counted
# before it begins, so a device that keeps losing power still comes to the end.

# Two hours, less the five minutes that the checks may take afterwards. The updater knows this limit too.
HOLD_DELAY_SECONDS=6900
# Each step costs a write of the record.
HOLD_STEP_SECONDS=120
# The length of the trial after a hold, when the device has been up for a while.
TRIAL_AFTER_HOLD_SECONDS=90

# check_with_hold CHECK: runs the checks. If they fail during a hold, waits for its end, and runs them again.
check_with_hold() {
  round_seconds=$TRIAL_SECONDS
  if [ "$held_seconds" != 0 ]; then
    # Without the hold, the device would have gone back before this boot.
    count_delay_from "$started"
    # Both rounds must fit into the rest of the delay, unless these files have had no boot yet.
    [ "$boots" -le 1 ] || round_seconds=$(((HOLD_DELAY_SECONDS - $(delay_so_far)) / 2))
  fi
  ! check_within "$round_seconds" "$1" || return 0
  while await_end_of_hold; do
    started=$(uptime_seconds)
    ! check_within "$TRIAL_AFTER_HOLD_SECONDS" "$1" || return 0
  done
  return 1
}

# check_within SECONDS CHECK: shortens each round to that time, but not below TRIAL_AFTER_HOLD_SECONDS.
check_within() {
  whole_trial_seconds=$TRIAL_SECONDS brief_code=0
  brief_seconds=$(($1 > TRIAL_AFTER_HOLD_SECONDS ? $1 : TRIAL_AFTER_HOLD_SECONDS))
  [ "$TRIAL_SECONDS" -le "$brief_seconds" ] || TRIAL_SECONDS=$brief_seconds
  "$2" || brief_code=$?
  TRIAL_SECONDS=$whole_trial_seconds
  return "$brief_code"
}

# Fails if there is no hold to wait for, or no time left for it.
await_end_of_hold() {
  count_delay_from "$(uptime_seconds)"
  may_delay || return 1
  say "a local hold delays the rollback, although $cause"
  awaits_hold=yes
  while may_delay && count_ahead "$HOLD_STEP_SECONDS"; do
    unlocked retry_until "$((delay_start + held_seconds))" "$POLL_SECONDS" is_off_hold || :
  done
  awaits_hold=no
  write_record || :
}

# Whether too many boots have ended before the trial did. A technician may switch a device off and on, so during a hold
# each further boot gets its checks, and counts as the longest time that those can take. The same goes for a boot after a
# hold that has delayed the rollback, since the repair may have worked.
has_used_up_boots() {
  [ "$boots" -gt "$BOOTS_MAX" ] || return 1
  await_early_boot
  count_delay_from "$started"
  [ "$held_seconds" != 0 ] || is_on_hold || return 0
  ! { has_delay_left && count_ahead "$((2 * TRIAL_SECONDS + HOLD_STEP_SECONDS))"; }
}

# count_delay_from UPTIME: sets $delay_start, once in a boot, to the uptime at which the delay would have begun if the
# device had never rebooted.
count_delay_from() { delay_start=${delay_start:-$(($1 - held_seconds))}; }

delay_so_far() { echo "$(($(uptime_seconds) - delay_start))"; }
has_delay_left() { [ "$(delay_so_far)" -lt "$HOLD_DELAY_SECONDS" ]; }
may_delay() { has_delay_left && is_on_hold; }
is_off_hold() { ! is_on_hold; }

# count_ahead SECONDS: stores the delay as it will be after that time.
count_ahead() {
  held_seconds=$(($(delay_so_far) + $1))
  [ "$held_seconds" -le "$HOLD_DELAY_SECONDS" ] || held_seconds=$HOLD_DELAY_SECONDS
  write_record
}
