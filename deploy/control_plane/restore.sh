# The steps of --restore.

# Checks the backup and this server, and unpacks the keys into the work folder. Changes nothing.
open_backup() {
  choose_backup
  require_plain_files "$restore_from"
  keys=$work/harmony-control
  if [ -d "$restore_from/keys" ]; then
    cp -RP --preserve=timestamps -- "$restore_from/keys" "$keys"
    # Another user may still be changing the backup, so the checks that count are those of the copy.
    require_plain_files "$keys"
    (cd -- "$keys" && sha256sum --quiet --check "$restore_from/keys.sha256") >"$work/output" 2>&1 ||
      die "cannot use $restore_from: its keys are damaged: $(first_output_line)"
  elif [ -f "$restore_from/keys.tar" ]; then
    tar -C "$work" -xf "$restore_from/keys.tar" --no-same-owner harmony-control >"$work/output" 2>&1 ||
      die "cannot use $restore_from/keys.tar: $(first_output_line)"
    require_plain_files "$keys"
  else
    keys=$root$CONFIG
  fi
  [ -f "$keys/ca/key.pem" ] ||
    die "cannot use $restore_from: it has no keys, so no device would trust this server; first copy the old $CONFIG here"
  [ ! -d "$keys/nats-2" ] || die "cannot use $restore_from: it has the keys of a cluster; use 'fleetctl nats restore'"
  if [ -f "$root$CONFIG/ca/key.pem" ] && [ ! -s "$root$RESTORE_MARK" ]; then
    cmp -s -- "$keys/ca/key.pem" "$root$CONFIG/ca/key.pem" || refuse_other_fleet
    # Only the data was lost. The backup's logins may be older than this server's.
    keys=$root$CONFIG
  fi
  ! has_fleet_data ||
    die "refused: this server has a fleet's data; use 'fleetctl nats restore --replace', or stop fleet-nats and move $STATE/nats-1/jetstream away"
}

# `fleetctl nats restore` is no way out here, because it would leave the other fleet's CA, which no device trusts.
refuse_other_fleet() {
  ! has_fleet_data ||
    die "refused: this server has the keys and data of another fleet; stop its services, and move $CONFIG and $STATE/nats-1/jetstream away"
  die "refused: $CONFIG has the keys of another fleet; move that folder away"
}

# Whether NATS has data other than that of an unfinished restore. On an empty server, nats-1 may exist as the mount
# point of a data disk. If the operator runs despite the mark, someone has finished the restore by hand.
has_fleet_data() {
  [ -e "$root$STATE/nats-1/jetstream" ] && ! { [ -e "$root$RESTORE_MARK" ] && is_stopped fleet-operator.service; }
}

# Sets restore_from to the backup that it names, or to the newest one in it. Only the named path may be a link.
choose_backup() {
  backups=$(readlink -f -- "$restore_from") || backups=$restore_from
  # The timer's backups are named by date, so the last one is the newest.
  for backup in "$backups"/[0-9]* "$backups"; do
    [ -L "$backup" ] || [ ! -f "$backup/backup.json" ] || restore_from=$backup
  done
  [ -f "$restore_from/backup.json" ] || die "cannot use $restore_from: it has no backup.json, so it is not a complete backup"
}

# require_plain_files FOLDER: refuses links, pipes and devices. Owners do not matter, since anyone may have made the copy.
require_plain_files() {
  odd_file=$(find "$1" ! -type f ! -type d -print -quit 2>/dev/null | printable)
  [ -z "$odd_file" ] ||
    die "cannot use $restore_from: ${odd_file#"$1"/} is a link or a special file; put a copy of the real file in its place"
}

verify_archives() {
  FLEET_DENO=$(current_deno) "$fleetctl_now" nats __verify-archives "$restore_from" "$nats_version" </dev/null >"$work/output" 2>&1 ||
    die "$(init_failure)"
}

restore_keys() {
  [ "$keys" = "$root$CONFIG" ] || changed "restore $CONFIG from $restore_from"
  [ "$dry" = no ] || return 0
  { [ "$keys" = "$root$CONFIG" ] || echo keys; } >"$root$RESTORE_MARK"
  sync -f "$root$STATE"
  [ "$keys" != "$root$CONFIG" ] || return 0
  # These are the modes that fleetctl gives, whatever became of them while the backup was copied.
  find "$keys" -mindepth 1 -type d -exec chmod 700 {} + -o -type f -exec chmod 640 {} +
  chmod 755 "$keys"
  cp -R --remove-destination --preserve=mode,timestamps -- "$keys/." "$root$CONFIG"
  sync -f "$root$CONFIG"
  : >"$root$RESTORE_MARK"
  keys=$root$CONFIG
}

# Only NATS runs meanwhile, so that no operator acts on an empty fleet, and no callout admits a device to it.
restore_data() {
  changed "restore the data of $restore_from"
  [ "$dry" = no ] || return 0
  for service in $services; do is_stopped "$service.service" || systemctl stop "$service.service"; done
  # --replace would be dangerous: the name may still lead to the old server.
  [ ! -e "$root$STATE/nats-1/jetstream" ] || set_data_aside
  say 'Note: the services do not start at boot until this installer has finished'
  start_unsynced_nats
  wait_until nats_answers
  if ! restore_archives; then
    ! has_foreign_buckets ||
      die 'cannot restore: an operator on another machine has connected to this server; stop all operators, callouts and dashboards (on Kubernetes, scale them to 0), and run this again'
    die "$(init_failure)"
  fi
  cp -- "$work/output" "$work/restored"
  # Devices with a password may have connected already. They report their state when NATS starts again.
  systemctl stop fleet-nats.service
  undo=:
  resume_syncing || die "$(sync_failure)"
  for service in $services; do set_start_at_boot enable "$service"; done
  rm -f -- "$root$RESTORE_MARK"
  flush "$root$STATE"
}

# With `sync_interval: always`, nats-server 2.15 syncs each restored entry, which takes very long on a slow disk.
start_unsynced_nats() {
  undo=resume_syncing
  (umask 077 && sed '/"sync_interval":/s/"always"/"2m"/' "$root$CONFIG/nats-1/nats.conf" >"$root$UNSYNCED_CONFIG")
  own root:fleet-nats "$root$UNSYNCED_CONFIG"
  chmod 640 "$root$UNSYNCED_CONFIG"
  put_parent "${UNSYNCED_DROP_IN%/*}"
  printf '[Service]\nExecStart=\nExecStart=%s --config %s\n' "$NATS_SERVER" "$UNSYNCED_CONFIG" >"$root$UNSYNCED_DROP_IN"
  mark reload
  start_services fleet-nats
  # If this script is killed and someone finishes the restore by hand, any restart of NATS must turn syncing on.
  remove_unsynced_drop_in
}

remove_unsynced_drop_in() { rm -f -- "$root$UNSYNCED_DROP_IN" && systemctl daemon-reload; }

# Undoes start_unsynced_nats, and writes to the disk what NATS has stored meanwhile. A stopped NATS stays stopped.
resume_syncing() {
  [ -e "$root$UNSYNCED_CONFIG" ] || return 0
  changed 'sync the restored data, and let NATS sync each write again'
  remove_unsynced_drop_in >"$work/output" 2>&1 || return 1
  is_stopped fleet-nats.service || systemctl restart fleet-nats.service || :
  with_progress 'syncing the data' sync_data && rm -f -- "$root$UNSYNCED_CONFIG"
}

# The data folder may be a disk of its own.
sync_data() { [ ! -d "$root$STATE/nats-1" ] || sync -f "$root$STATE/nats-1" >"$work/output" 2>&1; }
sync_failure() { printf 'cannot sync the restored data; fix the cause, and run this again: %s' "$(first_output_line)"; }

# Runs `fleetctl nats restore`, and shows its progress lines, which end with the elapsed time. Its other lines are saved
# in $work/output.
restore_archives() {
  : >"$work/output"
  rm -f -- "$work/restore-done"
  { ! admin_fleetctl nats restore "$restore_from" 2>&1 || : >"$work/restore-done"; } | while IFS= read -r restore_line; do
    if matches "$restore_line" 'fleetctl: .* \(([0-9.]+[smhd]+)+\)'; then
      say "  ... $(printf '%s' "${restore_line#fleetctl: }" | printable)"
    else
      printf '%s\n' "$restore_line" >>"$work/output"
    fi
  done
  [ -e "$work/restore-done" ]
}

# The data that an interrupted restore has left may have been completed by hand and used since, so it is never deleted.
set_data_aside() {
  aside=$(mktemp -d "$root$STATE/nats-1/before-restore.XXXXXX")
  # The server's user owns nats-1, and could replace the new folder with a link.
  (cd -P -- "$aside" && [ "$PWD" = "$(readlink -f -- "${aside%/*}")/${aside##*/}" ] && mv -T -- ../jetstream jetstream) ||
    die "cannot move the data of the earlier attempt to ${aside#"$root"}"
  say "Note: the data of the earlier attempt is now in ${aside#"$root"}; delete that folder when you no longer need it"
}

# `fleetctl nats check` would need the callout. fleetctl exits with 4 if a server has data, and with 5 if none answers.
nats_answers() {
  answer_code=0
  as_admin nats restore "$restore_from" --dry-run || answer_code=$?
  # If the data is on this very server, waiting for DNS would not help.
  ! has_foreign_buckets || return 0
  [ "$answer_code" != 4 ] || say "the server's name still leads to another server, which has data" >"$work/output"
  [ "$answer_code" != 4 ] && [ "$answer_code" != 5 ]
}

# Whether this server has buckets that the restore has not made. NATS has started empty, and a restore sets its hold
# before it creates any bucket.
has_foreign_buckets() {
  streams=$root$STATE/nats-1/jetstream/FLEET/streams
  set -- "$streams"/KV_*
  [ -e "$1" ] && [ ! -e "$streams/FLEET_RESTORE_HOLD" ]
}

note_restore() {
  say "The backup is restored. The operator changes nothing until you run 'fleetctl nats resume'."
  say "$(sed -n '/^fleetctl: warning/p; /^Everything since/,$p' "$work/restored")"
}
