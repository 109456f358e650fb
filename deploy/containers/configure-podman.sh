#!/bin/sh
# Gives the agent's Podman the settings without which it fails at things that work under Docker. Podman would replace
# the device's own settings with ours instead of merging them, so this script checks those before each start of Podman.
# It runs as the agent's user, and writes to the disk only if something has changed.
#
# Usage: configure-podman.sh [ENVIRONMENT-FILE]

set -eu
export LC_ALL=C

# Tests name another root.
ROOT=${FLEET_ROOT:-}
VENDOR=$ROOT/usr/share/containers
SYSTEM=$ROOT/etc/containers
OWN=${XDG_CONFIG_HOME:-$HOME/.config}/containers
# A file, because Podman restarts a container outside its service. Later files of this folder override it.
DROP_IN=$OWN/containers.conf.d/00-harmony-fleet.conf
# Containers cannot reach a site that has the subnet of slirp4netns, by default 10.0.2.0/24. Ours lies just below Podman's
# bridge networks. It is private too, because servers see their clients in this subnet, and may admit only private ones.
SUBNET=10.87.255.0/24

# Whether the variable STORAGE_OPTS would override a choice of the device, or reach a driver that refuses our option.
has_own_storage_options() {
  [ -n "${STORAGE_OPTS+set}${STORAGE_DRIVER:-}${CONTAINERS_STORAGE_CONF:-}" ] && return
  # A pattern for the user's two folders would list their parent, and so write its access time to the disk.
  for path in "$OWN"/storage.conf "$OWN"/storage.conf.d/*.conf "$OWN"/storage.rootless.conf.d/*.conf \
    "$SYSTEM"/storage*.conf.d/*.conf; do
    [ -e "$path" ] && return
  done
  grep -qsE '^[^#]*(driver.*(btrfs|zfs)|ignore_chown_errors|mount_program)' "$SYSTEM/storage.conf" "$VENDOR/storage.conf"
}

# Lets Podman unpack a file whose owner is above its 65,536 IDs. The container's root then owns the file.
storage_environment() {
  # Without subordinate IDs, the option would silently give every file of every image to root.
  grep -qs '^fleet-agent:' "$ROOT/etc/subuid" && grep -qs '^fleet-agent:' "$ROOT/etc/subgid" || return 0
  # With no driver's name before the dot, both overlay and vfs accept the option.
  has_own_storage_options || echo 'STORAGE_OPTS=.ignore_chown_errors=true'
}

# Prints the device's options for slirp4netns with our subnet, or nothing if the device's options must stay as they are.
network_options() {
  line=$(grep -hs '^[^#]*network_cmd_options' "$VENDOR/containers.conf" "$SYSTEM/containers.conf" \
    "$SYSTEM"/containers.conf.d/*.conf "$OWN/containers.conf" | tail -n 1)
  case $line in
    '') echo "[\"cidr=$SUBNET\"]" ;;
    # With allow_host_loopback, containers rely on reaching the device as 10.0.2.2.
    *cidr=* | *allow_host_loopback=true*) ;;
    # Only a plain list on one line can be copied safely without a parser for TOML.
    *) printf '%s\n' "$line" | sed -n "s|^[^=]*= *\[\([^][{#]*\)\].*|[\"cidr=$SUBNET\", \1]|p" ;;
  esac
}

write_drop_in() {
  options=$(network_options)
  # The agent reads exit codes from Podman's events, but its user cannot read the journal. Whichever Podman process first
  # notices an exit records it, so a flag for the service would not do. The file of events is in memory.
  text="# Written by Harmony Fleet before Podman starts. Put your own settings into another file.
[engine]
events_logger = \"file\""
  [ -z "$options" ] || text="$text
network_cmd_options = $options"
  [ "$text" != "$(cat "$DROP_IN" 2>/dev/null)" ] || return 0
  # Podman does not start with half a file, as a full disk or a power cut would leave it.
  mkdir -p "${DROP_IN%/*}"
  printf '%s\n' "$text" >"$DROP_IN.new"
  sync "$DROP_IN.new"
  mv -f "$DROP_IN.new" "$DROP_IN"
}

[ $# = 0 ] || storage_environment >"$1"
write_drop_in
