# The long trial of a device that connects late. The updater decides which task has one; see
# updater/system_upgrade/trial/lateness.ts.

USUAL_TRIAL_SECONDS=$TRIAL_SECONDS
# Makes an hour of the usual ten minutes.
LONG_TRIAL_FACTOR=6

# The old system gets the long time too. Otherwise a bad package would look just like the late link.
set_trial_length() {
  read_record
  [ "$is_long" = no ] || TRIAL_SECONDS=$((USUAL_TRIAL_SECONDS * LONG_TRIAL_FACTOR))
}

# Checks the old system after a rollback. Only its first boot counts, since the link may be back by a later one.
compare_old_system() {
  if [ "$boots" = 1 ] && keeping_cause run_counted_checks; then
    is_suspect=$has_failed_check
  else
    is_late=yes usual_seconds=$USUAL_TRIAL_SECONDS
  fi
}
