# The steps of --uninstall and --purge.

control_uninstall() {
  if [ "$dry" = no ]; then
    for service in $SERVICES; do stop_service "$service.service"; done
    undo=:
    resume_syncing || die "$(sync_failure)"
  fi
  keys=$root$CONFIG
  choose_backup_dir
  remove_backup_timer
  for service in $SERVICES; do
    remove "$UNITS/multi-user.target.wants/$service.service"
    remove "$UNITS/$service.service"
  done
  [ "$dry" = yes ] || systemctl daemon-reload
  ! grep -qsx "export FLEET_DENO=$DENO" "$root$FLEETCTL" || remove "$FLEETCTL"
  remove "$LIBRARY"
  if [ "$purge" = yes ]; then purge_control_data; else say "Kept: $CONFIG, $STATE and the users (--purge removes them)"; fi
  [ "$backup_dir" = none ] || [ ! -d "$root$backup_dir" ] || say "Kept: the backups in $backup_dir, which have the keys"
  if [ "$changes" = 0 ]; then say 'Nothing to remove'; else say "$changes changes"; fi
}

purge_control_data() {
  remove "$CONFIG"
  remove "$STATE"
  for service in $SERVICES; do
    getent passwd "$service" >/dev/null || continue
    changed "remove the user $service"
    [ "$dry" = yes ] || userdel "$service"
    [ "$dry" = yes ] || ! getent group "$service" >/dev/null || groupdel "$service"
  done
}
