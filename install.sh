#!/bin/sh
# Sets up a Harmony Fleet device from a release folder or HTTPS URL. See `install.sh --help`.
#
# Every change is an atomic rename or an idempotent command, and a pending restart is recorded before the change that
# needs it. If the script is killed at any point, the device still works and the next run finishes the job.

set -eu
umask 022
LC_ALL=C
# Plain su omits the directories that hold useradd and groupadd.
PATH=$PATH:/usr/sbin:/sbin
export LC_ALL PATH

# BEGIN PARTS: for a release, build/installer.ts replaces this block with the text of the files that it sources.
checkout=$(dirname -- "$(readlink -f -- "$0")")
# When piped, $0 is the shell, and we would run whatever is in the current directory.
case $-/${0##*/} in *[cs]*/* | */sh | */*[!.]sh) checkout='' ;; esac
if [ -z "$checkout" ] || [ ! -d "$checkout/deploy/installer" ]; then
  echo "install.sh: this copy is from a clone, and runs only as a file beside its deploy/installer/;" \
    "use the install.sh of a release folder, which ./dev build makes" >&2
  exit 1
fi
. "$checkout/deploy/installer/constants.sh"
. "$checkout/deploy/installer/help.sh"
. "$checkout/deploy/installer/output.sh"
. "$checkout/deploy/installer/command_line.sh"
. "$checkout/deploy/installer/json.sh"
. "$checkout/deploy/installer/configuration_plan.sh"
. "$checkout/deploy/installer/system_checks.sh"
. "$checkout/deploy/installer/release.sh"
. "$checkout/deploy/installer/build_type.sh"
. "$checkout/deploy/installer/changes.sh"
. "$checkout/deploy/installer/upgrades_in_progress.sh"
. "$checkout/deploy/installer/programs.sh"
. "$checkout/deploy/installer/account.sh"
. "$checkout/deploy/installer/configuration_files.sh"
. "$checkout/deploy/installer/units.sh"
. "$checkout/deploy/installer/podman.sh"
. "$checkout/deploy/installer/grants.sh"
. "$checkout/deploy/installer/support.sh"
. "$checkout/deploy/installer/grant_owners.sh"
. "$checkout/deploy/installer/upgrade_trial.sh"
. "$checkout/deploy/installer/proxy.sh"
. "$checkout/deploy/installer/apt_repository.sh"
. "$checkout/deploy/installer/apt_login.sh"
. "$checkout/deploy/installer/services.sh"
. "$checkout/deploy/installer/ready.sh"
. "$checkout/deploy/installer/uninstall.sh"
# END PARTS

# ---- The steps of an installation ----

install() {
  check_systemd
  check_selinux
  check_unattended_upgrades
  [ "$configured" = no ] || plan_configuration
  check_apt_repository
  check_apt_login
  complete_proxy
  fetch_through_proxy
  open_release
  check_package
  if [ "$configured" = no ] && ! { [ -f "$root$CONFIG/agent.json" ] && [ -f "$root$CONFIG/updater.json" ]; }; then
    usage_error 'this device has no configuration yet: --device-id and --nats-server are required, or --join'
  fi
  [ -z "$join_file" ] || [ "$live" = yes ] || [ ! -e "$root$DEVICE_KEY" ] ||
    die 'refused: this image has booted, and all its copies would share one key; first run --uninstall --purge with --root'
  list_devices
  plan_support
  remove_leftovers
  # Check before downloading. If the installed updater is too old to answer, we ask the new one below.
  ask_condition "$(installed_updater)"
  [ "$condition" = unknown ] || require_idle
  updater_path=$LIBRARY/fleet-updater-v$version
  choose_form fleet-updater "$updater_path" "$(installed_updater)"
  choose_agent
  stage_programs
  if [ "$condition" = unknown ] && [ "$dry" = no ]; then
    ask_condition "$updater_now"
    require_idle
  fi
  install_podman_packages
  put_account "$ACCOUNT" "$STATE/home" 'Harmony Fleet agent'
  try_agents
  put_directories
  # A takeover that could not finish must not overwrite this release at the next boot.
  remove "$STATE/updater/package/passed"
  accept_proven_settings
  put_programs
  put_default_upgrade_trial
  put_configuration
  put_proxy
  put_apt_login
  put_apt_repository
  remove_unused_apt_login
  put_units
  [ "$live" = yes ] || put_image_files
  reload_podman
  if [ "$live" = yes ]; then put_podman; else put_image_podman; fi
  put_devices
  put_lowest_port
  put_support
  claim_grants
  put_upgrade_trial
  put_updater
  put_agent
  say_changes 'Nothing to change'
  if may_start; then wait_for_agent; else undo=:; fi
  # An image may be prepared for one device after another, and must not carry the last one's secret.
  [ "$live" = yes ] || [ "$dry" = yes ] || accept_settings
  note_containers_off
}

# This is the last line, where it is seen. Whoever has chosen --no-podman, now or earlier, needs no reminder.
note_containers_off() {
  [ "$configured" = yes ] && is_complete || return 0
  members=$agent_members
  has_member podman.enabled ||
    say 'Note: containers are OFF, so this device refuses every deployment; to run them, run install.sh again with --podman'
}

main() {
  parse "$@"
  check_system
  take_lock
  if [ "$control" = yes ]; then
    open_release
    fetch_verified control-plane.sh "$work/control-plane.sh"
    # shellcheck source=/dev/null
    . "$work/control-plane.sh"
    action=control_$action
  fi
  "$action"
}

# Keep this last, so that a truncated download does nothing.
main "$@"
