# The system's actions of the table in states.sh. The service keeps the layer's lock except while it waits for a hold,
# because only a task would want the lock, and tasks wait for the verdict.

# Prints the checks that the running system passes. The others say nothing about the new packages.
passing_checks() {
  ! retry_until "$(recheck_end)" "$POLL_SECONDS" is_agent_ready || printf 'agent '
  ! has_started_containers || printf 'containers '
  check_end=$(recheck_end)
  ! run_nats_check >&2 || printf 'nats '
  check_end=$(recheck_end)
  ! run_task_check >&2 || printf 'task '
  [ -e "$root$APT_SOURCE" ] || return 0
  check_end=$(recheck_end)
  ! run_repository_check >&2 || printf 'repository '
}

run_counted_checks() {
  let_boot_continue
  ! does_check_count agent || run_agent_check || return 1
  check_end=$(first_round_end)
  run_counted_apt_checks || return 1
  await_settled_boot
  ! does_check_count nats || run_nats_check || return 1
  run_counted_apt_checks
}

run_counted_apt_checks() {
  ! does_check_count task || run_task_check || return 1
  ! does_check_count repository || run_repository_check
}

# Fires the event for what dpkg has left. If dpkg cannot say, the trial decides.
inspect_packages() {
  if ! list_packages >"$work/packages"; then
    fire Upgraded
  elif cmp -s -- "$work/packages" "$root$KEPT/packages"; then
    fire Dropped
  elif has_boot_partition_changed; then
    set_partition_obstacle
    fire Dropped
  elif grep -qv '^installed ' "$work/packages"; then
    cause='the device went down before dpkg had finished'
    fire LeftUnfinished
  else
    fire Upgraded
  fi
}

inspect_upgrade() {
  await_early_boot
  never_fail note_changed_files
  never_fail note_brought_versions
  inspect_packages
}

# A half-configured system may not boot, so its task does not reboot. But the failed run may have cut the network already.
check_without_boot() {
  let_boot_continue
  await_idle
  started=$(uptime_seconds)
  # An agent stays ready when it loses NATS, so only a new start proves anything.
  ! does_check_count agent || systemctl restart "$AGENT" || :
  judge_new_system
}

check_new_system() {
  share_delay_with_settings
  if has_used_up_boots && ! ask_settings have_settings_passed; then
    cause="$BOOTS_MAX boots in a row ended before the trial did"
    fire Failed
    return 0
  fi
  run_settings_trial
  case $settings_outcome in
    switched)
      boots=0
      fire SettingsSwitched
      ;;
    passed) pass_check ;;
    *) judge_new_system ;;
  esac
}

# The settings go back first. A hold that has delayed them has only the rest of its time for the packages.
share_delay_with_settings() {
  settings_delay=$(ask_settings print_delay) || return 0
  [ "$settings_delay" -le "$held_seconds" ] || held_seconds=$settings_delay
}

print_delay() { are_settings_on_trial && echo "$held_seconds"; }

judge_new_system() {
  if check_with_hold run_counted_checks; then
    pass_check
  else
    has_failed_check=yes
    fire Failed
  fi
}

pass_check() {
  cause='' held_seconds=0
  fire Passed
}

prepare_rollback() {
  say "undoes the packages, because $cause"
  await_idle
  await "$UPDATER_SECONDS" has_takeover_ended
  await_early_boot
  find_rollback_obstacle
  if [ -n "$obstacle" ]; then
    fire Dropped
    return 0
  fi
  never_fail note_brought_versions
  never_fail in_settings_layer undo_settings
  fire Prepared
}

# The takeover of a new updater writes into the carried folders until its last step, when the updater is already idle.
has_takeover_ended() {
  case $(property fleet-updater-takeover.service ActiveState) in active | activating | deactivating) return 1 ;; esac
}

restore_system() {
  await_early_boot
  release_reserve
  extend_start_timeout "$REBUILD_SECONDS"
  # /boot goes first, because the old /usr has no modules for a new kernel.
  if is_old_tree "$root$KEPT/usr"; then
    attempt restore_boot_files
    if [ "$attempt_code" != 0 ]; then
      set_obstacle GuardFailed "the earlier files of /boot could not return, although $cause"
      fire BootFilesResist
      return 0
    fi
  fi
  # The running systemd may be unable to start a unit once the old libraries are back. A boot that only repeats the
  # rollback schedules no reset yet, or a step that keeps failing would reset the device forever.
  [ "$is_boot_released" = no ] || schedule_reset
  restore_usr
  never_fail restore_files_and_database
  mention_saved_edits
  boots=0
  fire Switched
}

reboot_or_reset() {
  await_idle
  schedule_reset
  request_reboot
}

# Resets the machine unless it has rebooted in time. A hung driver can block the kernel's own last step, so the process
# must outlive the shutdown, and systemd spares one whose name begins with "@". A container's long stop is no
# hang, so the process first waits for the unit that stops containers, at most for as long as systemd does.
schedule_reset() {
  # A container would reset its host.
  [ "$(systemd-detect-virt --container)" = none ] || return 0
  # shellcheck disable=SC2016 # Perl's variables
  systemd-run --quiet --collect --unit=fleet-upgrade-reset --description='Reset if the reboot hangs' --service-type=exec \
    --property=DefaultDependencies=no --property=IgnoreOnIsolate=yes -- perl -e 'my ($path, $seconds, $stopping) = @ARGV;
    $0 = q(@fleet-upgrade-reset);
    open(my $trigger, ">", $path) or die;
    sleep $seconds;
    for (1 .. 900) { -d $stopping or last; sleep 1 }
    for my $key (qw(s u b)) { syswrite($trigger, $key); sleep 5 }' "$root/proc/sysrq-trigger" "$USUAL_TRIAL_SECONDS" \
    "$root/sys/fs/cgroup/system.slice/fleet-containers-stop.service" 2>/dev/null || :
}

check_old_system() {
  await_early_boot
  # The new system could not mount a file system, which has now returned.
  if is_old_tree "$KEPT_DATABASE/dpkg" && [ "$tries" = 0 ]; then
    tries=1
    fire RollbackIncomplete
    return 0
  fi
  ! is_old_tree "$KEPT_DATABASE/dpkg" || set_obstacle GuardFailed "$cause, and dpkg's earlier database could not return"
  let_boot_continue
  # The new files may be what has filled the disk.
  never_fail forget_system
  compare_old_system
  fire Compared
}

end_trial() {
  resume_settings_service
  let_boot_continue
  clean_up
}

clean_up() {
  release_reserve
  forget_system
  disable_service
}
