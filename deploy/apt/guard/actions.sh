# The settings' actions of the table in states.sh. Each fires one event, unless its state is final for this boot.

# Good files that pass each round this soon leave little time in which an outage could have ended.
QUICK_SECONDS=120
# Settings that take the device down must not do so forever.
BOOTS_MAX=3
# The good files may be for a network that is gone, so the new ones get further tries. Each costs two reboots.
FIRST_TRY_SECONDS=86400
LATER_TRY_SECONDS=$((7 * 86400))
OFFLINE_POLL_SECONDS=30

# A file of the settings may lie on any file system, and so may dpkg's database and a hold. A device without a hardware
# clock does not know the date yet when the guard starts.
await_early_boot() { await "$EARLY_BOOT_SECONDS" are_mounts_and_clock_settled; }

# dpkg did not configure the package, because the power failed or another package did.
inspect_unpack() {
  await_early_boot
  # shellcheck disable=SC2016 # dpkg's own variables
  unpacked=$(query_dpkg --show --showformat='${db:Status-Status} ${Version}' "$NAME") || :
  case ${unpacked% *} in '' | not-installed | config-files | half-installed) unpacked=none ;; esac
  if [ "$unpacked" != none ] && is_recorded_version "${unpacked#* }"; then
    save_new_files
    boots=0
    fire UnpackWasWhole
  else
    # Only dpkg can complete these files, which it does in the next task.
    discard_set new
    cause='the device went down while dpkg was unpacking them' is_suspect=no
    fire UnpackWasCut
  fi
}

check_new() {
  if has_used_up_boots; then
    cause="$BOOTS_MAX boots in a row ended before the trial did" is_suspect=no
    fire Failed
  elif has_set initramfs || has_set grub; then
    complete_boot_files
  elif check_with_hold run_both_rounds; then
    cause=''
    fire Passed
  else
    is_suspect=yes
    fire Failed
  fi
}

run_both_rounds() {
  unlocked run_agent_check && unlocked run_first_apt_checks && unlocked await_settled_boot && unlocked run_settled_checks
}

run_settled_checks() { run_nats_check && run_apt_checks; }

# The task has left the rebuild to this boot, so the new files are not in effect yet.
complete_boot_files() {
  await_early_boot
  if rebuild_for_new_files; then
    boots=0
    fire Rebuilt
  else
    is_suspect=yes
    fire Failed
  fi
}

save_new() {
  unlocked await_idle
  await_early_boot
  # The disk was full when dpkg installed the files.
  has_set new || save_new_files
  fire Saved
}

restore_good() {
  await_early_boot
  switch_to_good
  undone_at=$(date +%s)
  rebuild_boot_files || warn 'the next boot rebuilds the boot files'
  fire Switched
}

apply_new() {
  await_early_boot
  attempt switch_to_new
  boots=0
  if [ "$attempt_code" != 0 ]; then
    cause='they could not be put in place, as on a full disk' is_suspect=no
    fire Failed
  elif rebuild_for_new_files; then
    fire Switched
  else
    is_suspect=yes
    fire Failed
  fi
}

reboot_device() {
  unlocked await_idle
  request_reboot
}

check_agent() {
  # The guard has caused this boot. If a weekly try could start in it, a clock that jumps ahead would cause a reboot loop.
  is_booting=no
  if has_rebuilt_late; then
    fire Rebuilt
  elif [ "$is_suspect" = no ] || has_stale_boot_file; then
    fire NothingToCompare
  elif unlocked keeping_cause run_agent_check; then
    fire AgentReady
  else
    fire Failed
  fi
}

# Makes up for a rebuild that failed during the rollback. Only the next boot then runs wholly on the good files.
has_rebuilt_late() {
  has_stale_boot_file || return 1
  await_early_boot
  rebuild_boot_files
}

check_apt() {
  if ! unlocked keeping_cause run_first_apt_checks; then
    fire Failed
    return 0
  fi
  first_pass=$(uptime_seconds)
  unlocked await_settled_boot
  settled_at=$(uptime_seconds)
  if ! unlocked keeping_cause run_settled_checks; then
    fire Failed
  elif [ "$first_pass" -le "$((started + QUICK_SECONDS))" ] && [ "$(uptime_seconds)" -le "$((settled_at + QUICK_SECONDS))" ]; then
    fire PassedQuickly
  elif [ -n "$late_task" ] && [ "$late_task" != "$task" ]; then
    fire PassedLateAgain
  else
    late_task=$task
    fire PassedLate
  fi
}

# Runs a check on the good files. The record goes on saying why the new files failed.
keeping_cause() { ("$@"); }

await_nats() {
  await_early_boot
  if [ "$is_booting" = yes ] && has_rebuilt_late; then
    fire Rebuilt
    return 0
  fi
  # The clock was ahead at the rollback.
  if [ "$undone_at" -gt "$(date +%s)" ]; then
    undone_at=$(date +%s)
    write_record
  fi
  if [ "$is_booting" = yes ] && is_try_due "$LATER_TRY_SECONDS"; then begin_own_try; fi
  while [ "$state" = offline ]; do
    if unlocked await_nats_or_first_try; then fire NatsReached; else begin_own_try; fi
  done
}

# Fails when the first try is due. That is the only try for which the guard reboots a running device.
await_nats_or_first_try() {
  until has_reached_nats; do
    [ "$tries" != 0 ] || ! is_try_due "$FIRST_TRY_SECONDS" || return 1
    let_boot_continue
    sleep "$OFFLINE_POLL_SECONDS"
  done
}

# is_try_due SECONDS: whether the new files have been undone for so long, and may be tried now.
is_try_due() { has_set new && [ "$(date +%s)" -ge "$((undone_at + $1))" ] && ! is_on_hold && ! is_package_held; }

begin_own_try() {
  unlocked await_idle
  tries=$((tries + 1)) held_seconds=0
  attempt prepare_retry
  if [ "$attempt_code" = 0 ]; then
    fire TryIsDue
  else
    # Without a copy of the good files, the try could not be undone.
    undone_at=$(date +%s)
    fire TryIsUnsafe
  fi
}

# The good files are saved afresh, because root may have edited them since the rollback.
prepare_retry() {
  prepare_trial
  save_originals
}

tidy() {
  release_reserve
  discard_set good
  [ "$state" = undecided ] || discard_set new
  never_fail forget_returned_originals
  note_stale_boot_files
  disable_service
}
