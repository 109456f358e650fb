# Installs the systemd units, and what an image needs for its first boot.

# They do nothing without Podman.
put_container_units() {
  for container_unit in $CONTAINER_UNITS; do
    container_source=containers/${container_unit%%:*} container_path=${container_unit#*:}
    put_parent "${container_path%/*}"
    container_mode=644
    [ "$container_path" != "$USER_GENERATOR" ] || container_mode=755
    put_release "$container_source" "$container_path" "$container_mode" 'reload podman'
  done
}

# The containers keep running, and Podman's own unit starts them at the next boot.
remove_container_units() {
  [ "$live" = no ] || [ "$dry" = yes ] || is_stopped "$CONTAINERS_STOP" || systemctl stop "$CONTAINERS_STOP" || :
  if [ "$live/$dry" = yes/no ] && [ -f "$root$USER_GENERATOR" ] && [ -d "$root$STATE" ]; then
    user_systemctl stop fleet-log-level.service || :
    # The user's service manager keeps the generated files until it is reloaded.
    mark podman
  fi
  for container_unit in $CONTAINER_UNITS; do
    container_path=${container_unit#*:}
    remove "$container_path"
    case $dry/${container_path%/*} in no/*.d | no/*-generators) rmdir -- "$root${container_path%/*}" 2>/dev/null || : ;; esac
  done
}

put_units() {
  put_container_units
  set_aside "$UNITS/fleet-updater.service"
  set_aside "$UNITS/fleet-agent.service"
  put_release systemd/fleet-updater.service "$UNITS/fleet-updater.service" 644 'reload updater'
  put_release systemd/fleet-agent.service "$UNITS/fleet-agent.service" 644 'reload agent'
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  systemctl enable --quiet fleet-updater.service fleet-agent.service
  # Without a sync, a power cut could lose the links and nothing would start at boot.
  [ ! -d "$root$UNITS/multi-user.target.wants" ] || flush "$root$UNITS/multi-user.target.wants"
}

restore_unit() {
  [ -f "$(temp_of "$UNITS/$1").aside" ] && ! cmp -s -- "$(temp_of "$UNITS/$1").aside" "$root$UNITS/$1" || return 0
  mark reload
  put_back "$UNITS/$1"
  reload
}

# Makes an image create the user, set ownership and start the units at first boot.
put_image_files() {
  cat >"$work/sysusers" <<EOF
u $ACCOUNT - "Harmony Fleet agent" $STATE/home /usr/sbin/nologin
EOF
  cat >"$work/tmpfiles" <<EOF
d $STATE/agent 0700 $ACCOUNT $ACCOUNT
d $STATE/home 0700 $ACCOUNT $ACCOUNT
d $CONFIG 0750 root $ACCOUNT
z $CONFIG/* 0640 root $ACCOUNT
EOF
  put_parent /usr/lib/sysusers.d
  put_parent /usr/lib/tmpfiles.d
  # In an image that has booted before, systemd creates users only if /usr has changed since.
  [ "$dry" = yes ] || [ -f "$root/usr/lib/sysusers.d/harmony-fleet.conf" ] || touch -- "$root/usr"
  put_file "$work/sysusers" /usr/lib/sysusers.d/harmony-fleet.conf 644 root:root ''
  put_file "$work/tmpfiles" /usr/lib/tmpfiles.d/harmony-fleet.conf 644 root:root ''
  put_parent "$UNITS/multi-user.target.wants"
  for image_unit in fleet-updater.service fleet-agent.service; do
    put_link "../$image_unit" "$UNITS/multi-user.target.wants/$image_unit" ''
  done
}
