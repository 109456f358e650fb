# shellcheck shell=sh disable=SC2034,SC2154 # shares its variables with install.sh
# The steps of `install.sh --control-plane`. install.sh verifies this file and sources it.
#
# `fleetctl nats init` makes all configuration. This file adds programs, users and units, in directories of their own,
# so that one machine can be both the control plane and a device.

LIBRARY=/usr/lib/harmony-control
STATE=/var/lib/harmony-control
CONFIG=/etc/harmony-control
DENO=$LIBRARY/deno
NATS_SERVER=$LIBRARY/nats-server
PROGRAMS='fleet-operator fleetctl'
FLEETCTL=/usr/local/bin/fleetctl
# In starting order. Each has a user of the same name.
SERVICES='fleet-nats fleet-callout fleet-operator fleet-dashboard'
# A server with a large store takes a while to open it.
CONTROL_READY_SECONDS=60
DEFAULT_BACKUP_DIR=/var/backups/harmony-control
# fleet-backup.service reads the first of these files, and touches the second.
BACKUP_SETTINGS=$CONFIG/backup.env
BACKUP_STAMP=$STATE/last-backup
# Exists while --restore is unfinished, and allows the next run to set aside what this run has restored. It is
# empty unless the keys are still being copied.
RESTORE_MARK=$STATE/restoring
# The configuration with which NATS restores a backup, and the drop-in that selects it. The configuration exists for as
# long as NATS may run without syncing each write. Both files are in /run, so no reboot leaves syncing off.
UNSYNCED_CONFIG=/run/harmony-control-restore.conf
UNSYNCED_DROP_IN=/run/systemd/system/fleet-nats.service.d/zz-restore.conf
# What to install if the release has no server for this machine. This version and all later ones are patched.
ADVISED_NATS=2.15.3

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

note_operator_off() {
  remedy="'systemctl enable --now fleet-operator'"
  [ "$operator_off" = disabled ] || remedy="'systemctl unmask fleet-operator' and this installer again"
  say "Note: fleet-operator is $operator_off on this server, and stays so; unless an operator runs elsewhere, run $remedy"
}

# Sets services, and sets operator_off to "masked" or "disabled" if someone has turned this server's operator off.
choose_services() {
  operator_off=''
  if is_masked fleet-operator; then
    operator_off=masked
  elif is_disabled fleet-operator && ! marked enable-fleet-operator; then
    operator_off=disabled
  else
    # If this run ends before it enables the operator, the next run must not mistake that for someone's choice.
    if [ -n "$restore_from" ] || ! starts_at_boot fleet-operator; then mark enable-fleet-operator; fi
  fi
  services=fleet-nats
  if has_callout; then services="$services fleet-callout"; fi
  [ "$operator_off" = masked ] || services="$services fleet-operator"
  # The page has no login, so it runs only where someone has copied its unit.
  [ ! -f "$root$UNITS/fleet-dashboard.service" ] || services="$services fleet-dashboard"
}

is_masked() { readlink -- "$root$UNITS/$1.service" "$root/run/systemd/system/$1.service" | grep -qx /dev/null; }
is_disabled() { [ -f "$root$UNITS/$1.service" ] && ! starts_at_boot "$1"; }
starts_at_boot() { [ -L "$root$UNITS/multi-user.target.wants/$1.service" ]; }

is_too_old_for_callout() { is_older "$nats_version" 2.10.4; }
has_callout() { [ -f "$keys/callout/callout.json" ] || grep -q callout.json "$work/init"; }

# A web server often has port 443, and NATS does not start at all if one of its ports is taken.
check_websocket_port() {
  websocket_port=$(printf '%s\n' "$init_options" | sed -n '/^--websocket-port$/{n;p;}' | tail -n 1)
  matches "$websocket_port" '[0-9]+' && has ss || return 0
  ss -Hltnp "sport = :$websocket_port" 2>/dev/null | grep -qv '"nats-server"' || return 0
  die "cannot use --websocket-port $websocket_port: another program listens there; choose another port, and let that program forward to it (--websocket-url)"
}

# Runs each program once, before it replaces one that works. Sets fleetctl_now.
stage_control_programs() {
  put_parent "$LIBRARY"
  deno_now=${deno_file:-}
  if [ -n "${deno_path:-}" ]; then
    stage_or_borrow "$deno_path"
    deno_now=$staged
  fi
  [ -z "$deno_now" ] || check_deno
  for program in $PROGRAMS; do
    stage_or_borrow "$programs/$program"
    stage_code=0
    FLEET_DENO=$(current_deno) "$staged" --version >"$work/output" 2>&1 || stage_code=$?
    check_version "$program $version" "$stage_code"
    [ "$program" != fleetctl ] || fleetctl_now=$staged
  done
}

# A dry run needs fleetctl too.
stage_or_borrow() {
  if [ "$dry" = no ]; then stage "$1" "$LIBRARY/${1##*/}"; else borrow "$1"; fi
}

# Lists the changes in $work/init.
nats_init() {
  while IFS= read -r init_word; do [ -z "$init_word" ] || set -- "$@" "$init_word"; done <<EOF
$init_options
EOF
  init_code=0
  FLEET_DENO=$(current_deno) "$fleetctl_now" nats init "$@" --dir "$keys" --target-dir "$CONFIG" --data-dir "$STATE" \
    </dev/null >"$work/init" 2>"$work/output" || init_code=$?
  case $init_code in
    0) ;;
    2) usage_error "$(init_failure)" ;;
    *) die "$(init_failure)" ;;
  esac
}

# The last of fleetctl's messages: notes may come before it, and a hint after it. A crash has no such line.
init_failure() { { sed -n 's/^fleetctl: //p' "$work/output" | grep . || first_output_line; } | tail -n 1 | printable; }

put_control_programs() {
  [ -z "${deno_file:-}" ] || put_file "$deno_file" "$DENO" 755 root:root ''
  [ -z "${deno_path:-}" ] || put_release "$deno_path" "$DENO" 755 ''
  put_nats
  for program in $PROGRAMS; do put_release "$programs/$program" "$LIBRARY/$program" 755 ''; done
  printf '#!/bin/sh\nexport FLEET_DENO=%s\nexec %s/fleetctl "$@"\n' "$DENO" "$LIBRARY" >"$work/wrapper"
  put_parent "${FLEETCTL%/*}"
  put_file "$work/wrapper" "$FLEETCTL" 755 root:root ''
}

folder_of() {
  case $1 in
    fleet-nats) printf '%s' "$CONFIG/nats-1" ;;
    *) printf '%s' "$CONFIG/${1#fleet-}" ;;
  esac
}

# A service can read its own folder and no other. With setgid, files that fleetctl writes later get the group too.
put_service() {
  put_account "$1" /nonexistent 'Harmony Fleet control plane'
  put_directory "$(folder_of "$1")" 2750 "root:$1"
  put_parent "$UNITS"
  put_release "systemd/$1.service" "$UNITS/$1.service" 644 reload
  [ "$dry" = no ] || return 0
  # The restore of an earlier release may have brought links, and chown would give their targets to the service.
  for service_file in "$root$(folder_of "$1")"/*; do [ -L "$service_file" ] || own "root:$1" "$service_file"; done
  # A reboot during a restore must not start an empty fleet.
  if [ -n "$restore_from" ]; then set_start_at_boot disable "$1"; else set_start_at_boot enable "$1"; fi
}

# set_start_at_boot enable|disable SERVICE
set_start_at_boot() {
  [ "$2" != fleet-operator ] || [ -z "$operator_off" ] || return 0
  systemctl "$1" --quiet "$2.service"
  flush "$root$UNITS/multi-user.target.wants"
  [ "$1" = disable ] || unmark "enable-$2"
}

# start_services NAMES: restarts only those whose files have changed since their last start, because restarting NATS
# disconnects every device.
start_services() {
  reload
  for service in $1; do
    if [ "$service" = fleet-nats ]; then set -- "$root$NATS_SERVER"; else set -- "$root$LIBRARY/fleet-operator" "$root$DENO"; fi
    # A compiled build has no Deno.
    start_digest=$(cat -- "$@" "$root$UNITS/$service.service" "$root$(folder_of "$service")"/* 2>/dev/null | sha256sum)
    if is_active "$service.service" && grep -qsxF "$start_digest" "$root$STATE/started-$service"; then continue; fi
    changed "start $service"
    systemctl restart "$service.service" || :
    [ "$service" != fleet-nats ] || reload_nginx_site
    printf '%s\n' "$start_digest" >"$root$STATE/started-$service"
  done
}

# The nginx site for agent releases shares the certificate of NATS, which may just have changed.
reload_nginx_site() {
  [ -f "$root/etc/nginx/conf.d/harmony-fleet.conf" ] && is_active nginx.service || return 0
  systemctl reload nginx.service || warn 'cannot reload nginx, so it may still present the previous certificate'
}

control_plane_works() {
  # The wss:// address may depend on a reverse proxy that is not set up yet.
  "$root$FLEETCTL" nats check --dir "$root$CONFIG" >"$work/output" 2>&1 || grep -q '^tls://.*: no differences$' "$work/output" ||
    return 1
  websocket_problem=$(sed -n '/: no differences$/d; /^wss:/p' "$work/output" | printable)
  # Only an operator creates the buckets, and the operators elsewhere may not be running yet.
  [ -n "$operator_off" ] ||
    env -i "$root$FLEETCTL" --config "$root$CONFIG/dashboard/fleetctl.json" get releases >"$work/output" 2>&1 || return 1
  for service in $services; do
    say "$service is not running" >"$work/output"
    is_active "$service.service" || return 1
  done
}

# wait_until CHECK
wait_until() {
  wait_end=$(($(date +%s) + CONTROL_READY_SECONDS))
  until with_progress 'checking the control plane' "$1"; do
    if [ "$(date +%s)" -ge "$wait_end" ]; then
      for service in $services; do show_log "$service.service"; done
      die "the control plane is installed, but not ready: $(first_output_line)"
    fi
    say "  ... waiting: $(first_output_line)"
    sleep 2
  done
}

wait_for_control_plane() {
  wait_until control_plane_works
  [ -z "$websocket_problem" ] || warn "$websocket_problem; test it again with: fleetctl nats check"
  set -- "$root$CONFIG"/admins/*/fleetctl.json
  if [ $# = 1 ]; then
    say 'The control plane is ready. To check the fleet, run as root: fleetctl status'
  else
    say "The control plane is ready. To manage the fleet: export FLEETCTL_CONFIG=$1"
  fi
}

# as_admin ARGUMENTS: runs fleetctl with the first administrator's login, and saves what it prints in $work/output.
as_admin() { admin_fleetctl "$@" >"$work/output" 2>&1; }
admin_fleetctl() { env -i "$root$FLEETCTL" --config "$(admin_config)" "$@" </dev/null; }

admin_config() {
  set -- "$root$CONFIG"/admins/*/fleetctl.json
  printf '%s' "$1"
}

# Writes join.json into the current directory. An existing file stays, so that a repeated run creates no second token.
write_join_file() {
  if [ -e join.json ]; then
    say "Note: join.json exists, so no token was created; for a new token, delete the file and run this again"
  elif [ "$dry" = yes ]; then
    changed 'write join.json'
  else
    as_admin token create --dir "$root$CONFIG" --group "$join_group" --uses "${join_uses:-1}" ||
      die "the control plane is ready, but join.json was not written: $(init_failure)"
    say "$(cat "$work/output")"
  fi
}

# ---- nats-server ----

# Sets nats_binary and nats_version to the server to install, and nats_path if that comes from the release. Also sets
# installed_nats and release_nats to the versions of those servers, or to nothing. A rerun keeps the installed server,
# because another one changes the data, which the administrator must choose.
choose_nats() {
  release_nats_path=runtime/$arch/nats-server
  installed_nats=$(nats_version_of "$root$NATS_SERVER")
  nats_path='' release_nats=''
  if [ -z "$nats_binary" ] && [ -x "$root$NATS_SERVER" ]; then
    nats_binary=$root$NATS_SERVER
    # The release's version is only for a note, so a failure to fetch that server must not end the run.
    if (stage_or_borrow "$release_nats_path") 2>/dev/null; then stage_release_nats; fi
  elif [ -z "$nats_binary" ]; then
    choose_first_nats
  elif [ "$nats_binary" = "$(release_location)/$release_nats_path" ]; then
    stage_release_nats
    nats_path=$release_nats_path nats_binary=$staged
  fi
  { [ -f "$nats_binary" ] && [ -x "$nats_binary" ]; } || die "cannot use $nats_binary: it is not an executable file"
  nats_binary=$(readlink -f -- "$nats_binary")
  nats_version=$(nats_version_of "$nats_binary")
  ! is_older "$nats_version" 2.10.0 ||
    die "cannot use ${nats_path:-$nats_binary}: nats-server 2.10 or newer is required, found \"$(first_output_line)\""
}

# Picks the newer of the release's server and the one in PATH.
choose_first_nats() {
  nats_binary=$(command -v nats-server) || in_release "$release_nats_path" ||
    die "cannot find nats-server in PATH, and the release has none for $arch: install version $ADVISED_NATS or newer, which has the security fixes, or name it with --nats-binary FILE"
  in_release "$release_nats_path" || return 0
  stage_release_nats
  is_older "$release_nats" "$(nats_version_of "$nats_binary")" || nats_path=$release_nats_path nats_binary=$staged
}

stage_release_nats() {
  stage_or_borrow "$release_nats_path"
  release_nats=$(nats_version_of "$staged")
}

# nats_version_of PROGRAM: prints a version such as 2.10.27, or nothing. The program's own output is in $work/output.
nats_version_of() {
  "$1" --version </dev/null >"$work/output" 2>&1 || :
  sed -n '1s/^nats-server: v\([0-9]\{1,\}\.[0-9]\{1,\}\.[0-9]\{1,\}\).*/\1/p' "$work/output"
}

# is_older VERSION OTHER. An empty version is older than any other.
is_older() { ! printf '%s\n' "$2" "$1" | sort -V -C; }

# Lets the chosen server test the configuration. Otherwise a server that rejects it would fail at the next start of NATS.
check_nats_config() {
  # The server opens its certificate, which is not at the configured path under --root, or before a restore.
  configured=\"$CONFIG/ actual=\"$keys/ awk '
    at = index($0, ENVIRON["configured"]) { $0 = substr($0, 1, at - 1) ENVIRON["actual"] substr($0, at + length(ENVIRON["configured"])) }
    { print }' "$keys/nats-1/nats.conf" >"$work/nats.conf"
  (cd -- "$work" && "$nats_binary" -t --config nats.conf) </dev/null >"$work/output" 2>&1 ||
    die "nats-server $nats_version rejects the configuration in $CONFIG/nats-1, so no program was replaced or restarted: $(first_output_line)"
}

# A newer server may change the data so that the older one cannot read it, or restore a later backup. Other replacements
# need no backup, so that going back works while NATS is down.
back_up_before_upgrade() {
  [ "$backup_dir" != none ] && [ -z "$restore_from" ] && is_active fleet-nats.service || return 0
  is_older "$installed_nats" "$nats_version" || return 0
  ! is_backup_mount_missing || refuse_upgrade "$backup_mount is not mounted"
  if [ "$dry" = yes ]; then
    changed "back up to $backup_dir"
    return 0
  fi
  with_progress 'backing up' back_up_now || refuse_upgrade "$(init_failure)"
  changed "back up to $(sed -n 's/^Saved to //p' "$work/output")"
}

# Does what fleet-backup.service does. That unit may be missing, or name another folder than this run.
back_up_now() {
  env -i FLEET_DENO="$(current_deno)" "$fleetctl_now" --config "$(admin_config)" \
    nats backup "$root$backup_dir" --keep 7 --dir "$root$CONFIG" </dev/null >"$work/output" 2>&1
}

refuse_upgrade() {
  die "cannot back up before upgrading nats-server, so nothing was replaced: $1; fix that, name another folder with --backup-dir DIR, or turn backups off with --no-backups"
}

# Installs the chosen server, and keeps the one that it replaces under the name of its version.
put_nats() {
  if [ -f "$root$NATS_SERVER" ] && ! cmp -s -- "$nats_binary" "$root$NATS_SERVER"; then
    # The chosen server may be the kept file of the same version, which is about to be replaced.
    if [ "$dry" = no ] && [ -z "$nats_path" ]; then
      cp -- "$nats_binary" "$work/nats-server"
      nats_binary=$work/nats-server
    fi
    put_file "$root$NATS_SERVER" "$NATS_SERVER-v${installed_nats:-unknown}" 755 root:root ''
    [ -z "$installed_nats" ] || [ "$dry" = yes ] ||
      say "Note: to go back to nats-server $installed_nats, run: $(command_for_nats "$root$NATS_SERVER-v$installed_nats")"
  fi
  if [ -n "$nats_path" ]; then
    put_release "$nats_path" "$NATS_SERVER" 755 ''
  else
    put_file "$nats_binary" "$NATS_SERVER" 755 root:root ''
  fi
}

note_nats_version() {
  set -- nats __warn-unpatched "$nats_version"
  if [ -n "$websocket_port" ] || grep -qs '"websocketPort"' "$keys/plan.json"; then set -- "$@" --websocket; fi
  # A staged fleetctl has been renamed into place by now.
  [ "$dry" = yes ] || fleetctl_now=$root$LIBRARY/fleetctl deno_now=''
  unpatched=$(FLEET_DENO=$(current_deno) "$fleetctl_now" "$@" </dev/null 2>/dev/null) || unpatched=''
  [ -z "$unpatched" ] || warn "warning: $unpatched"
  is_older "$nats_version" "$release_nats" || return 0
  say "Note: nats-server stays at $nats_version. To upgrade it to this release's $release_nats, run:"
  say "  $(command_for_nats "$(release_location)/$release_nats_path")"
}

# command_for_nats FILE: prints the command that installs this server with this release.
command_for_nats() {
  if [ -f "$from/install.sh" ]; then
    printf '%s' "$(quoted "$(release_location)/install.sh")"
  else
    case ${0##*/} in *.sh) printf '%s' "$(quoted "$(readlink -f -- "$0")")" ;; *) printf 'sh install.sh' ;; esac
    printf ' --from %s' "$(quoted "$(release_location)")"
  fi
  printf '%s --control-plane --nats-binary %s' "${sums_sha256:+ --sums-sha256 $sums_sha256}" "$(quoted "$1")"
}

# Prints the release's URL, or the absolute path of its folder.
release_location() { case $from in https://*) printf '%s' "$from" ;; *) readlink -f -- "$from" ;; esac; }

# Prints a word so that a shell reads it back unchanged.
quoted() {
  if matches "$1" '[A-Za-z0-9_./:@+-]+'; then printf '%s' "$1"; else printf "'%s'" "$(printf '%s' "$1" | sed "s/'/'\\\\''/g")"; fi
}

# ---- Daily backups ----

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

# ---- Restoring a backup ----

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

# ---- Uninstalling ----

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
