# Runs the settings' layer on top of the system's. The settings' own guard may be of an earlier release, and knows nothing
# of the system. So its service pauses until the system has a verdict, and this guard works on its record meanwhile.

# The mark lies in this service's runtime folder, so the settings keep their guard if this service does not run.
PAUSE_MARK=/run/${UPGRADE_GUARD##*/}-guard/has-settings

order_settings_service() {
  printf '# Written by %s/guard.sh.\n[Unit]\nAfter=%s\nConditionPathExists=!%s\n' \
    "$UPGRADE_GUARD" "$UPGRADE_SERVICE" "$PAUSE_MARK" >"$work/drop-in"
  mkdir -p -- "$root${UPGRADE_DROP_IN%/*}"
  put_copy "$work/drop-in" "$root$UPGRADE_DROP_IN"
}

pause_settings_service() { install -D -m 644 /dev/null "$root$PAUSE_MARK"; }

resume_settings_service() {
  rm -f -- "$root$PAUSE_MARK"
  [ ! -L "$root$BOOT_LINKS/$SETTINGS_SERVICE" ] || systemctl --no-block start "$SETTINGS_SERVICE"
}

# in_settings_layer COMMAND...: replaces the record's variables with those of the settings, so it must run in a subshell.
in_settings_layer() {
  [ -d "$root$GUARD" ] || return 0
  system_task=$task system_cause=$cause
  use_settings_layer
  lock_and_read
  "$@"
}

# ask_settings CONDITION: is false on a device without settings.
ask_settings() { [ -d "$root$GUARD" ] && (in_settings_layer "$1"); }

are_settings_on_trial() { case $(column_of_state VERDICT) in installed | pending) ;; *) return 1 ;; esac; }
are_new_settings_in_place() { [ "$(column_of_state FILES)" != good ]; }

# The power may fail between the verdicts of the two layers. Settings that have passed must not lose their packages then.
have_settings_passed() { [ "$state" = accepted ] && [ "$task" = "$system_task" ]; }

# Takes the settings as far as this boot allows. Sets $settings_outcome to "switched" if they need a reboot, to "passed" if
# this boot has passed both checks, and otherwise to nothing.
run_settings_trial() {
  : >"$work/outcome"
  never_fail in_settings_layer advance_settings
  settings_outcome=$(cat "$work/outcome")
}

advance_settings() {
  ! have_settings_passed || echo passed >"$work/outcome"
  are_settings_on_trial || return 0
  last_event=''
  count_boot BootedOnNewSystem Booted
  run_actions_until reboot_device await_nats tidy
  case $action/$last_event in
    reboot_device/*) echo switched ;;
    */Passed*) echo passed ;;
  esac >"$work/outcome"
}

# Undoes settings that have no verdict yet. The next boot changes both layers, so it cannot say anything against them.
undo_settings() {
  are_settings_on_trial || return 0
  # The saved files are still those of an earlier version.
  case $state in unpacking | interrupted) discard_set new ;; esac
  cause=${cause:-$system_cause} is_suspect=no
  fire SystemFailed
  restore_good
}
