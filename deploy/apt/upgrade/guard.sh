#!/bin/sh
# The guard of a system upgrade. It keeps the system before dpkg runs, puts the new one on trial at the next boot, and goes
# back if that cuts the device off (docs/design/decisions.md#a-shell-script-guards-settings-and-packages).
#
# The updater carries this script, joined with its parts, and runs "keep TASK [long]", "finish", "drop" and "obstacle". The script
# copies itself to $UPGRADE_GUARD, which no settings package touches, and systemd runs "guard.sh watch" from there.
# dpkg runs "guard.sh note pre" and "note post" while a system is kept.
#
# shellcheck source-path=SCRIPTDIR disable=SC2034,SC2119,SC2120 # The guard uses only a part of the installer's files.

set -eu
umask 022
export LC_ALL=C

here=${0%/*}

# shellcheck source=../../installer/constants.sh
. "$here/../../installer/constants.sh"
# shellcheck source=../../installer/json.sh
. "$here/../../installer/json.sh"
# shellcheck source=../settings/debian_13.sh
. "$here/../settings/debian_13.sh"
# shellcheck source=../guard/runtime.sh
. "$here/../guard/runtime.sh"
# shellcheck source=../guard/states.sh
. "$here/../guard/states.sh"
# shellcheck source=../guard/record.sh
. "$here/../guard/record.sh"
# shellcheck source=../guard/checks.sh
. "$here/../guard/checks.sh"
# shellcheck source=../guard/settling.sh
. "$here/../guard/settling.sh"
# shellcheck source=../guard/holding.sh
. "$here/../guard/holding.sh"
# shellcheck source=../guard/actions.sh
. "$here/../guard/actions.sh"
# shellcheck source=../guard/switching.sh
. "$here/../guard/switching.sh"
# shellcheck source=../guard/originals.sh
. "$here/../guard/originals.sh"
# shellcheck source=../guard/file_sets.sh
. "$here/../guard/file_sets.sh"
# shellcheck source=../guard/boot_files.sh
. "$here/../guard/boot_files.sh"
# shellcheck source=../guard/next_task.sh
. "$here/../guard/next_task.sh"
# shellcheck source=../guard/system.sh
. "$here/../guard/system.sh"
# shellcheck source=actions.sh
. "$here/actions.sh"
# shellcheck source=long_trial.sh
. "$here/long_trial.sh"
# shellcheck source=settings_layer.sh
. "$here/settings_layer.sh"
# shellcheck source=kept_system.sh
. "$here/kept_system.sh"
# shellcheck source=single_files.sh
. "$here/single_files.sh"
# shellcheck source=own_edits.sh
. "$here/own_edits.sh"
# shellcheck source=raspberry_pi.sh
. "$here/raspberry_pi.sh"
# shellcheck source=obstacles.sh
. "$here/obstacles.sh"

# How long a task waits for another program's dpkg before it keeps the system, in seconds.
OTHER_DPKG_SECONDS=300

use_system_layer() {
  layer_folder=$UPGRADE_GUARD service=$UPGRADE_SERVICE first_state=system-accepted
  # Here, is_suspect says that a check has failed and the old system has then passed. $tries counts repeated rollbacks.
  record_fields="$SHARED_FIELDS checks has_failed_check obstacle is_long is_late usual_seconds"
  begin_upgrade ''
}

# begin_upgrade TASK: resets the variables that describe one trial.
begin_upgrade() {
  begin_record '' "$1"
  # The checks that passed before dpkg ran, and whether the new system has failed one of them.
  checks='' has_failed_check=no
  # Why there is no trial; see obstacles.sh.
  obstacle=''
  # Whether the trial is long, and whether the old system has not passed either; see long_trial.sh.
  is_long=no is_late=no usual_seconds=''
}

# keep TASK [long]: a task is about to run dpkg.
keep() {
  install -d -m 700 -- "$root$UPGRADE_GUARD"
  lock_and_read
  case $(column_of_state VERDICT) in
    accepted | undecided) begin_trial "$@" ;;
    *) extend_trial "$1" ;;
  esac
}

begin_trial() {
  begin_upgrade "$1"
  [ "${2:-}" != long ] || is_long=yes
  cmp -s -- "$0" "$root$UPGRADE_GUARD/guard.sh" || put_copy "$0" "$root$UPGRADE_GUARD/guard.sh"
  # The service comes first, so that it deletes what a power cut leaves of the kept system.
  order_settings_service
  enable_service 'a Harmony Fleet system upgrade'
  fire TaskKeeps
  forget_system
  delete_file "$root$BROUGHT"
  find_obstacle
  [ -n "$obstacle" ] || try_keeping
  if [ -z "$obstacle" ]; then fire Kept; else drop; fi
}

try_keeping() {
  checks=$(passing_checks)
  await "$OTHER_DPKG_SECONDS" is_dpkg_idle
  attempt keep_system 2>"$work/errors"
  [ "$attempt_code" = 0 ] || set_obstacle GuardFailed "the system could not be kept: $(first_line <"$work/errors")"
}

# The present system has not passed a trial, so the kept one stays the rollback target.
extend_trial() {
  never_fail skip_other_edits
  task=$1 boots=0
  fire TaskKeeps
  [ "$state" = system-upgrading ] || { warn "cannot begin an upgrade in the state $state" && exit 1; }
  # The task must know of that before it plans its next run of dpkg.
  if has_boot_partition_changed; then
    set_partition_obstacle
    drop
  fi
}

# The task has run dpkg for the last time.
finish() {
  [ "$state" = system-upgrading ] || return 0
  never_fail note_changed_files
  never_fail note_brought_versions
  inspect_packages
  case $state in
    system-accepted) clean_up ;;
    system-unfinished) systemctl daemon-reload && systemctl --no-block restart "$service" ;;
  esac
}

drop() {
  fire Dropped
  case $(column_of_state VERDICT) in
    accepted | undecided) clean_up ;;
    *) warn "cannot drop the kept system in the state $state" && exit 1 ;;
  esac
}

# The disk may be full.
export TMPDIR="${TMPDIR:-/run}"
make_work_folder
hide_listings
use_system_layer

case ${1:-}:$# in
  watch:1)
    pause_settings_service
    set_trial_length
    watch
    ;;
  keep:2 | keep:3) keep "$2" "${3:-}" ;;
  obstacle:1) print_lasting_obstacle ;;
  note:2) note_around_dpkg "$2" ;;
  finish:1 | drop:1)
    [ -d "$root$UPGRADE_GUARD" ] || exit 0
    lock_and_read
    "$1"
    ;;
  *) echo 'usage: guard.sh watch | keep TASK [long] | finish | drop | obstacle | note pre|post' >&2 && exit "$EXIT_USAGE" ;;
esac
