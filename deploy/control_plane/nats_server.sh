# Chooses the nats-server, and replaces the installed one.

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
