# Chooses, installs and starts the systemd services.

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
