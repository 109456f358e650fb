# Sets up the daily backups.

# Sets backup_dir, and backup_mount to the remembered mount point of that folder. --backup-dir forgets the mount point.
choose_backup_dir() {
  backup_mount=''
  if [ -z "$backup_dir" ] && [ -f "$keys/backup.env" ]; then
    backup_dir=$(backup_setting BACKUP_DIR)
    backup_mount=$(backup_setting BACKUP_MOUNT)
  fi
  backup_dir=${backup_dir:-$DEFAULT_BACKUP_DIR}
  case $backup_dir/ in
    "$CONFIG"/* | "$STATE"/* | /usr/* | /boot/*) usage_error "--backup-dir: must not be in $CONFIG, $STATE, /usr or /boot" ;;
    /*) [ ! -e "$root$backup_dir" ] || [ -d "$root$backup_dir" ] || usage_error "--backup-dir: $backup_dir is not a directory" ;;
  esac
}

# The file may come from a backup, and root's service reads the values, so they must stay within their quotes.
backup_setting() { sed -n "s/^$1=//p" "$keys/backup.env" | tail -n 1 | tr -d '"\\\r'; }

# Prints the mount point of the backup folder, which need not exist yet. Prints nothing for the system's own disk.
find_backup_mount() {
  mount_path=$backup_dir
  until [ -d "$root$mount_path/." ]; do mount_path=${mount_path%/*}; done
  mount_path=$(findmnt --noheadings --list --output TARGET --target "$root$mount_path/." | tail -n 1)
  # A separate /var is no choice of a backup disk, and a server that replaces this one need not have it.
  [ "$backup_dir:$mount_path" != "$DEFAULT_BACKUP_DIR:$root/var" ] || return 0
  case $mount_path in "$root"/?*) printf '%s' "${mount_path#"$root"}" ;; esac
}

is_backup_mount_missing() { [ -n "$backup_mount" ] && ! mountpoint -q "$root$backup_mount/."; }

remember_backup_dir() {
  [ "$backup_dir" = none ] || [ -n "$backup_mount" ] || backup_mount=$(find_backup_mount)
  printf 'BACKUP_DIR="%s"\nBACKUP_MOUNT="%s"\n' "$backup_dir" "$backup_mount" >"$work/backup.env"
  put_file "$work/backup.env" "$BACKUP_SETTINGS" 640 root:root ''
}

put_backup_timer() {
  # An existing folder may be shared, so it keeps its mode. Each backup in it admits only root.
  if [ ! -d "$root$backup_dir" ] && ! is_backup_mount_missing; then
    put_parent "${backup_dir%/*}/"
    changed "create $backup_dir"
    # No chown or chmod follows: a share may refuse them, and another user could put a link here first.
    [ "$dry" = yes ] || (umask 077 && mkdir -- "$root$backup_dir")
  fi
  [ -f "$root$BACKUP_STAMP" ] || put_file /dev/null "$BACKUP_STAMP" 644 root:root ''
  for unit in fleet-backup.service fleet-backup.timer; do put_release "systemd/$unit" "$UNITS/$unit" 644 reload; done
  put_parent "$UNITS/timers.target.wants"
  put_link "$UNITS/fleet-backup.timer" "$UNITS/timers.target.wants/fleet-backup.timer" reload
  may_start || return 0
  reload
  systemctl start fleet-backup.timer
}

# The backups themselves stay.
remove_backup_timer() {
  remove "$BACKUP_STAMP"
  [ -f "$root$UNITS/fleet-backup.service" ] || return 0
  [ "$dry" = yes ] || systemctl stop fleet-backup.timer fleet-backup.service || :
  for unit in timers.target.wants/fleet-backup.timer fleet-backup.timer fleet-backup.service; do remove "$UNITS/$unit"; done
  [ "$dry" = yes ] || systemctl daemon-reload
}

# Tells operators on other machines when the last backup was taken, or that backups are off.
record_last_backup() {
  [ "$dry" = no ] && is_active fleet-nats.service || return 0
  as_admin nats __record-backup "$root$BACKUP_STAMP" ||
    warn "operators on other machines may misjudge the age of the last backup until you run this again: $(init_failure)"
}

note_backups() {
  if [ "$backup_dir" = none ]; then
    say 'Note: daily backups are OFF; --backup-dir DIR turns them on'
  elif is_backup_mount_missing; then
    say "Note: daily backups to $backup_dir FAIL until $backup_mount is mounted; mount it, or choose a folder with --backup-dir DIR"
  else
    say "Note: daily backups go to $backup_dir. Copy that folder off this machine, and keep it secret: it has the keys"
  fi
}
