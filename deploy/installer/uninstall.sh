# The steps of --uninstall and --purge.

uninstall() {
  ! has_package || die "refused: the updater comes from a package; first run apt-get remove $PACKAGE"
  make_work
  deno_now=''
  ask_condition "$(installed_updater)"
  # No updater means a partial uninstall, so no upgrade can be in progress.
  [ -f "$(installed_updater)" ] || condition=idle
  require_idle
  remove_upgrade_guard
  if [ "$live" = yes ] && [ "$dry" = no ]; then stop_services; fi
  for uninstall_unit in fleet-agent.service fleet-updater.service; do
    remove "$UNITS/multi-user.target.wants/$uninstall_unit"
    remove "$UNITS/$uninstall_unit"
  done
  remove_container_units
  remove_devices
  remove_lowest_port
  unshare_proxy
  [ "$live" = no ] || reload_podman
  remove "$PODMAN_SETTINGS"
  remove_apt_source
  [ "$live" = no ] || [ "$dry" = yes ] || systemctl daemon-reload
  remove "$AGENT_LINK"
  remove "$AGENT_DIGESTS"
  remove /usr/lib/sysusers.d/harmony-fleet.conf
  remove /usr/lib/tmpfiles.d/harmony-fleet.conf
  remove /usr/lib/tmpfiles.d/harmony-fleet-podman.conf
  for uninstall_mark in updater agent reload; do [ "$dry" = yes ] || unmark "$uninstall_mark"; done
  remove "$STATE/updater/package"
  # Remove the updater last, so that a rerun after a kill can still query it.
  remove "$UPDATER_LINK"
  remove "$LIBRARY"
  if [ "$purge" = yes ]; then purge_data; else say "Kept: $CONFIG, $STATE and the user $ACCOUNT (--purge removes them)"; fi
  [ "$purge" = no ] || mention_settings
  say_changes 'Nothing to remove'
}

# The package stays, because the device's network may depend on its files.
mention_settings() {
  [ -d "$root/usr/lib/harmony-fleet-settings" ] || return 0
  say "Kept: the package harmony-fleet-settings, but not its grants (${root:+chroot $root }apt-get purge harmony-fleet-settings removes it)"
}

stop_services() {
  stop_service fleet-updater.service
  [ ! -f "$(installed_updater)" ] || ask_condition "$(installed_updater)"
  require_idle
  stop_service fleet-agent.service
  undo=:
  systemctl disable --quiet fleet-agent.service fleet-updater.service 2>/dev/null || :
}

stop_service() {
  ! is_stopped "$1" || return 0
  if [ "$undo" = : ]; then undo='systemctl start --no-block'; fi
  undo="$undo $1"
  with_progress "stopping ${1%.service}" systemctl stop "$1" || :
  is_stopped "$1" || die "cannot stop ${1%.service}; nothing was removed"
}

delete_user() {
  delete_seconds=0
  until userdel "$ACCOUNT" >/dev/null 2>"$work/userdel"; do
    delete_seconds=$((delete_seconds + 1))
    [ "$delete_seconds" -lt "$USER_SECONDS" ] || return 1
    sleep 1
  done
}

# Runs a command as the agent's user. Rootless Podman cannot work under the restrictions of as_agent.
as_podman_user() {
  systemd-run --quiet --pipe --wait --collect --uid="$ACCOUNT" --property=RuntimeMaxSec="$RESET_SECONDS" \
    --setenv=XDG_RUNTIME_DIR="/run/user/$(id -u "$ACCOUNT")" -- "$@" </dev/null >"$work/output" 2>/dev/null
}

# Empties Podman's storage, which storage.conf may have put outside $STATE. The agent's user can choose that path, so
# root must never delete it.
purge_containers() {
  has podman && grep -qs "^$ACCOUNT:" "$root/etc/subuid" || return 0
  changed "remove the containers, images and volumes of $ACCOUNT"
  [ "$dry" = no ] || return 0
  purge_storage=''
  ! as_podman_user podman info --format '{{.Store.GraphRoot}}' || purge_storage=$(first_output_line)
  with_progress 'removing containers and volumes' as_podman_user podman system reset --force || :
  case $purge_storage in
    "$STATE"/*) ;;
    '') warn "cannot run Podman as $ACCOUNT: if storage.conf puts its volumes outside $STATE, delete them yourself" ;;
    *) purge_storage_folder ;;
  esac
}

# Podman creates an empty storage whenever it runs, as it does while the user's services stop. A new installation may
# give the user another id, and could not use that folder.
purge_storage_folder() {
  with_progress "stopping $ACCOUNT's services" systemctl stop "user@$(id -u "$ACCOUNT").service" || :
  as_podman_user rm -rf -- "$root$purge_storage" || :
  # The user may not be allowed to remove the folder itself.
  [ -z "$(ls -A -- "$root$purge_storage" 2>/dev/null)" ] ||
    warn "cannot remove the containers and volumes in $purge_storage: check that folder, and delete it yourself"
}

purge_data() {
  if [ "$live" = yes ] && getent passwd "$ACCOUNT" >/dev/null; then
    purge_containers
    changed "remove the user $ACCOUNT"
    if [ "$dry" = no ]; then
      ! has loginctl || loginctl disable-linger "$ACCOUNT" 2>/dev/null || :
      rm -f -- "$root/var/lib/systemd/linger/$ACCOUNT"
      ! has loginctl || loginctl terminate-user "$ACCOUNT" 2>/dev/null || :
      with_progress "waiting for $ACCOUNT's processes to exit" delete_user ||
        die "cannot remove the user $ACCOUNT: $(head -n 1 "$work/userdel")"
      ! getent group "$ACCOUNT" >/dev/null || groupdel "$ACCOUNT"
    fi
  fi
  remove "$APT_LOGIN"
  remove "$CONFIG"
  remove "$STATE"
  remove /run/harmony-fleet
}
