# Grants hardware and low ports to containers.

# Writes the paths that are granted after this run to $work/devices.
list_devices() {
  {
    [ "$keep_devices" = no ] || [ ! -f "$root$DEVICES_LIST" ] || cat -- "$root$DEVICES_LIST"
    printf '%s\n' "$allowed_devices"
  } | tr -s ' \r' '\n' | sed -n '\|^/dev/.|p' | sort -u >"$work/devices"
  [ "$(wc -l <"$work/devices")" -le "$DEVICES_MAX" ] ||
    usage_error "--allow-device: more than $DEVICES_MAX paths; start again with --allow-device none, and use classes or a final *"
}

# Access comes from an ACL for the agent's group. Unlike joining dialout it needs no reboot and covers only these nodes,
# and unlike a new owner it takes nothing from other users. udev renews it when hardware is plugged in.
put_devices() {
  if [ ! -s "$work/devices" ]; then
    remove_devices
    return 0
  fi
  # Stopping the unit withdraws what the old list granted.
  cmp -s -- "$work/devices" "$root$DEVICES_LIST" || ! may_start || stop_devices
  put_file "$work/devices" "$DEVICES_LIST" 640 "root:$ACCOUNT" ''
  cat >"$work/script" <<EOF
#!/bin/sh
# Written by install.sh. Sets the access of $ACCOUNT (rw or ---) to the character devices in $DEVICES_LIST.
# It skips those that everyone may use: --- would lock Podman out of /dev/net/tun.
for path in \$(cat $DEVICES_LIST); do find -L "\$path" -type c ! -perm -006 -exec readlink -f {} + 2>/dev/null; done |
  sort -u | sed "s/.*/a+ & - - - - group:$ACCOUNT:\$1,mask::rw/" | systemd-tmpfiles --create -
EOF
  put_file "$work/script" "$DEVICES_SCRIPT" 755 root:root ''
  while read -r devices_path; do
    case $devices_path in *'*') ;; *) devices_path="$devices_path|$devices_path/*" ;; esac
    printf 'ACTION!="remove", ENV{DEVNAME}=="%s", RUN+="%s rw"\n' "$devices_path" "$DEVICES_SCRIPT"
    printf 'ACTION!="remove", SYMLINK=="%s", RUN+="%s rw"\n' "$(printf '%s' "$devices_path" | sed 's,/dev/,,g')" "$DEVICES_SCRIPT"
  done <"$work/devices" >"$work/rules"
  put_parent "${DEVICES_RULES%/*}"
  put_file "$work/rules" "$DEVICES_RULES" 644 root:root ''
  cat >"$work/unit" <<EOF
[Unit]
Description=Hardware for Harmony Fleet containers
# The user manager, which starts the containers, waits for this.
Before=systemd-user-sessions.service fleet-agent.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=$DEVICES_SCRIPT rw
ExecStop=$DEVICES_SCRIPT ---
TimeoutSec=30s
EOF
  put_file "$work/unit" "$UNITS/$DEVICES_UNIT" 644 root:root reload
  put_parent "$UNITS/multi-user.target.wants"
  put_link "../$DEVICES_UNIT" "$UNITS/multi-user.target.wants/$DEVICES_UNIT" reload
  may_start || return 0
  reload
  systemctl start "$DEVICES_UNIT" || warn "cannot grant the hardware; see journalctl -u $DEVICES_UNIT"
}

stop_devices() { is_stopped "$DEVICES_UNIT" || systemctl stop "$DEVICES_UNIT" || :; }

remove_devices() {
  remove "$DEVICES_RULES"
  [ "$live" = no ] || [ "$dry" = yes ] || [ ! -f "$root$UNITS/$DEVICES_UNIT" ] || stop_devices
  remove "$UNITS/multi-user.target.wants/$DEVICES_UNIT"
  remove "$UNITS/$DEVICES_UNIT"
  remove "$DEVICES_SCRIPT"
  remove "$DEVICES_LIST"
}

put_lowest_port() {
  [ -n "$lowest_port" ] || return 0
  # A running agent notices only a limit that falls, so it is restarted.
  if [ "$lowest_port" = 1024 ]; then
    [ ! -f "$root$PORTS_FILE" ] || mark agent
    remove_lowest_port
    return 0
  fi
  printf 'net.ipv4.ip_unprivileged_port_start = %s\n' "$lowest_port" >"$work/sysctl"
  put_parent "${PORTS_FILE%/*}"
  put_file "$work/sysctl" "$PORTS_FILE" 644 root:root agent
  set_lowest_port "$lowest_port"
}

# Leaves alone a value that someone else has set.
remove_lowest_port() {
  [ ! -f "$root$PORTS_FILE" ] || set_lowest_port 1024
  remove "$PORTS_FILE"
}

# Despite its name, the setting covers IPv6 too.
set_lowest_port() {
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  { echo "$1" >"$root/proc/sys/net/ipv4/ip_unprivileged_port_start"; } 2>/dev/null ||
    warn "cannot set the lowest port to $1 now; it takes effect at the next boot"
}
