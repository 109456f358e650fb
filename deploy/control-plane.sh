# shellcheck shell=sh disable=SC2034,SC2154 # shares its variables with install.sh
# The steps of `install.sh --control-plane`. install.sh verifies this file and sources it.
#
# `fleetctl nats init` makes all configuration. This file adds programs, users and units, in directories of their own,
# so that one machine can be both the control plane and a device.

# BEGIN PARTS: for a release, build/installer.ts replaces this block with the text of the files that it sources.
. "$checkout/deploy/control_plane/constants.sh"
. "$checkout/deploy/control_plane/programs.sh"
. "$checkout/deploy/control_plane/configuration.sh"
. "$checkout/deploy/control_plane/nats_server.sh"
. "$checkout/deploy/control_plane/services.sh"
. "$checkout/deploy/control_plane/ready.sh"
. "$checkout/deploy/control_plane/admin.sh"
. "$checkout/deploy/control_plane/backups.sh"
. "$checkout/deploy/control_plane/restore.sh"
. "$checkout/deploy/control_plane/uninstall.sh"
# END PARTS

# ---- The steps of an installation ----

control_install() {
  check_systemd
  # A run that was killed during a restore has left syncing off, whether or not this run is refused below.
  if may_start; then resume_syncing || die "$(sync_failure)"; fi
  # The folder with the keys and the remembered options. A restore reads a copy until it has checked everything.
  keys=$root$CONFIG
  [ -z "$restore_from" ] || open_backup
  [ -n "$restore_from" ] || [ ! -e "$root$RESTORE_MARK" ] ||
    die "refused: a restore has not finished; repeat it with --restore, or delete $RESTORE_MARK if you have finished it by hand"
  choose_backup_dir
  choose_form fleetctl "$LIBRARY/fleetctl" "$root$LIBRARY/fleetctl"
  stage_control_programs
  choose_nats
  [ -z "$restore_from" ] || verify_archives
  # A fleet with passwords may stay on a server that is too old for a callout.
  is_too_old_for_callout || init_options=$(printf '%s\n' "$init_options" --join-tokens)
  # Finds invalid options before anything has changed.
  nats_init --dry-run
  if { has_callout || [ -n "$join_group" ]; } && is_too_old_for_callout; then
    die "cannot use $nats_binary: devices with tokens need nats-server 2.10.4 or newer, found $nats_version"
  fi
  [ "$(printf '%s' "$init_options" | grep -cx -e --host)" -le 1 ] ||
    usage_error '--control-plane sets up one machine; for a cluster, use fleetctl nats init'
  check_websocket_port
  # A configuration that is about to change is checked only once it is written.
  grep -q nats-1/ "$work/init" || check_nats_config
  back_up_before_upgrade
  put_directory "$CONFIG" 755 root:root
  put_directory "$STATE" 755 root:root
  [ -z "$restore_from" ] || restore_keys
  [ "$dry" = yes ] || nats_init
  while read -r init_line; do changed "${init_line#* }"; done <"$work/init"
  # Said now in case a later step fails, because fleetctl recognises a restored folder only once.
  sed -n '/ is up to date$/d; /^fleetctl: restart the services /d; s/^fleetctl: /Note: /p' "$work/output" |
    while IFS= read -r init_line; do say "$init_line"; done
  [ "$dry" = yes ] || check_nats_config
  put_control_programs
  choose_services
  for service in $services; do put_service "$service"; done
  # A disabled operator gets its new files, but is restarted only if someone has started it.
  if [ "$operator_off" = disabled ] && is_stopped fleet-operator.service; then
    services=$(printf '%s' "$services" | sed 's/ fleet-operator//')
  fi
  put_directory "$STATE/nats-1" 700 fleet-nats:fleet-nats
  [ -z "$restore_from" ] || restore_data
  if may_start; then start_services "$services"; fi
  remember_backup_dir
  if [ "$backup_dir" = none ]; then remove_backup_timer; else put_backup_timer; fi
  if [ "$changes" = 0 ]; then say 'Nothing to change'; else say "$changes changes"; fi
  note_backups
  note_nats_version
  [ -z "$operator_off" ] || note_operator_off
  [ -z "$join_group" ] || [ "$dry" = no ] || write_join_file
  if may_start; then wait_for_control_plane; fi
  record_last_backup
  may_start || return 0
  [ -z "$restore_from" ] || note_restore
  [ -z "$join_group" ] || write_join_file
}
