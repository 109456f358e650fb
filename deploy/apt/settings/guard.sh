#!/bin/sh
# The guard of the settings package. It saves the device's own files, puts settings from a task on trial at the next boot,
# and undoes them if they cut the device off (docs/design/decisions.md#a-shell-script-guards-settings-and-packages).
#
# build-settings.sh joins this script and its parts, and makes that each maintainer script of the package. The preinst
# also copies itself to $GUARD, from where systemd runs "guard.sh watch", and the updater runs "guard.sh retry TASK".
#
# shellcheck source-path=SCRIPTDIR disable=SC2034,SC2119,SC2120 # The guard uses only a part of the installer's files.

set -eu
umask 022
export LC_ALL=C

# The build fills this in, and appends a line "#path PATH" for each of the package's files to the preinst.
PACKAGE_VERSION=''

here=${0%/*}

# shellcheck source=../../installer/constants.sh
. "$here/../../installer/constants.sh"
# shellcheck source=../../installer/json.sh
. "$here/../../installer/json.sh"
# shellcheck source=debian_13.sh
. "$here/debian_13.sh"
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
# shellcheck source=../guard/grants.sh
. "$here/../guard/grants.sh"

# If this fails, dpkg unpacks nothing.
before_unpack() {
  # The folder is also the lock, and whoever can open it can hold that.
  install -d -m 700 -- "$root$GUARD"
  lock_and_read
  discard_set aborted
  note_debian_12
  adopt_unguarded_files
  adopt_unrecorded_grants
  printf '%s\n' "$GUARD/record" "$SHIPPED" "$(index_of originals)" >"$work/bookkeeping"
  save_files aborted "$work/bookkeeping"
  put_copy "$0" "$root$GUARD/guard.sh"
  unpacking_task=$(running_task)
  sed -n 's/^#path //p' "$0" | canonical_paths >"$work/shipped"
  put_copy "$work/shipped" "$root$SHIPPED"
  [ -z "$unpacking_task" ] || prepare_trial
  begin_record "$PACKAGE_VERSION" "$unpacking_task"
  if [ -n "$unpacking_task" ]; then fire TaskUnpacks; else fire RootUnpacks; fi
  save_originals
  save_boot_inputs "$root$(index_of originals)"
}

# dpkg has put back the files of the version before, so that version's verdict must return too.
after_aborted_unpack() {
  lock_and_read
  return_own_folders
  restore_set aborted
  discard_set aborted
  forget_unchanged_inputs
}

after_unpack() {
  # If something else installed the package, the next system upgrade still reboots.
  touch "$root/run/reboot-required" || :
  lock_and_read
  discard_set aborted
  case $state in
    accepted)
      configure_settings
      rebuild_boot_files || :
      tidy
      ;;
    unpacking)
      save_new_files
      configure_settings
      if prepare_boot; then fire Configured; else undo_before_boot; fi
      ;;
    # A boot has come between dpkg's two steps. The guard has configured the version itself, and may have undone it since.
    *) ;;
  esac
}

# Fails, and sets $cause, if the new files cannot take effect. An older updater installs its patches in the same run of
# dpkg, and the programs that rebuild may be among the unfinished ones. The next boot then rebuilds.
prepare_boot() {
  forget_unchanged_inputs
  if [ -z "$(unfinished_packages)" ]; then rebuild_for_new_files; else may_rebuild; fi
}

# The task may install a kernel next. Its scripts would put the new files into effect, or fail over them as the guard has.
undo_before_boot() {
  is_suspect=no
  fire Failed
  switch_to_good
  undone_at=$(date +%s)
  # If the good files cannot be built either, the device is at fault.
  if rebuild_boot_files; then fire UndoneBeforeBoot; else fire Switched; fi
}

# after_replacement VERSION: a package without a guard has not told the record that it replaces this one.
after_replacement() {
  lock_and_read
  ! is_recorded_version "$1" || return 0
  begin_record "$1" ''
  fire RootUnpacks
}

# After a rollback, some of the files that dpkg is about to delete are the device's own.
before_removal() {
  lock_and_read
  : >"$root$SHIPPED"
  save_originals
  save_boot_inputs "$root$(index_of originals)"
  keep_removed_package
}

after_removal() {
  [ -d "$root$GUARD" ] || return 0
  lock_and_read
  return_originals
  never_fail end_grants
  rebuild_boot_files || :
  disable_service
  delete_file "$root$UNITS/$service"
  rm -rf -- "$root${GUARD:?}"
}

# retry TASK: puts an undecided version in place again. The task then reboots the device.
retry() {
  lock_and_read
  [ "$(column_of_state VERDICT)" = undecided ] || return 0
  ! is_package_held || return 0
  if ! has_set new; then
    cause="$cause; no copy was left for another try"
    fire TaskFindsNoCopy
    return 0
  fi
  prepare_retry
  task=$1 boots=0 tries=0 held_seconds=0
  fire TaskRetries
  switch_to_new
  forget_unchanged_inputs
  fire Configured
  # If this fails, or the updater ends it, the next boot rebuilds.
  rebuild_for_new_files || :
}

make_work_folder
use_settings_layer

# Only the preinst may fail. A half-configured package would fail every system upgrade, and keep the device from rebooting.
case ${DPKG_MAINTSCRIPT_NAME:-guard}:${1:-} in
  preinst:install | preinst:upgrade) before_unpack ;;
  postrm:abort-install | postrm:abort-upgrade) never_fail after_aborted_unpack ;;
  postinst:configure) never_fail after_unpack ;;
  postrm:upgrade) never_fail after_replacement "$2" ;;
  prerm:remove) never_fail before_removal ;;
  postrm:remove | postrm:purge) never_fail after_removal ;;
  guard:watch) watch ;;
  guard:retry) retry "$2" ;;
  guard:*) echo 'usage: guard.sh watch | retry TASK' >&2 && exit "$EXIT_USAGE" ;;
esac
