#!/bin/sh
# An OCI hook that keeps the device's /etc/hosts, which Podman copies into each container, from hiding the services of
# the container's deployment, or its extra hosts. It runs before and after every start, also one without the agent, and
# gets the container's state as JSON on its input. hosts-hook.json ignores a failure, so the container starts in any case.
#
# Podman 4.3 has made its copy before the first run, which corrects that copy. Podman 5 makes it afterwards, from a base
# file that the first run writes (see agent/podman/containers/base_hosts.ts). For a container without a base file, the
# second run corrects the copy, some milliseconds after the container's program has started.

set -eu
export LC_ALL=C

# Tests name another root.
ROOT=${FLEET_ROOT:-}
DEVICE_HOSTS=$ROOT/etc/hosts
AGENT_STATE=$ROOT/var/lib/harmony-fleet/agent

# strings_of KEY: prints the values of a key in the JSON on the input.
strings_of() { grep -o "\"$1\": *\"[^\"]*\"" | cut -d '"' -f 4; }
annotation() { strings_of "fleet.nationtech.io/$1" <"$config"; }

# without_names FILE NAMES [EXTRA-HOSTS]: prints a hosts file without the device's entries for both lists of names.
# Podman writes the extra hosts first, which tells them from equal entries of the device. Being first does not make them
# win, because a resolver sorts all the addresses of a name.
without_names() {
  awk -v names=",$2,${3:-}," -v extra_hosts="${3:-}" '
    function has(list, name) { return index(tolower(list), "," tolower(name) ",") }
    BEGIN { for (i = split(extra_hosts, extra, ","); i > 0; i--) extra_left[extra[i]]++ }
    { sub(/#.*/, "") }
    step == "device" {
      for (i = 2; i <= NF; i++) if (has(names, $i) && tolower($i) != "localhost") hiding[$1, $i]
      next
    }
    {
      kept = ""
      for (i = 2; i <= NF; i++) {
        is_extra = extra_left[$i]-- > 0
        if (is_extra || !(($1, $i) in hiding)) kept = kept " " $i
      }
      if (kept != "") print $1 "\t" substr(kept, 2)
    }' step=device "$DEVICE_HOSTS" step=filter "$1"
}

# Prints the running services on the container's network, which include those that were added after its creation. The
# lines of Podman's name server read "ID IPV4 IPV6 NAMES".
running_services() {
  for network in "${hosts%/*/*/userdata/hosts}"/networks/aardvark-dns/fleet-*; do
    ! grep -qs "^$id " "$network" || cut -s -d ' ' -f 4 "$network" | tr '\n' ,
  done
}

correct_copy() {
  names=$services,$(running_services)
  extra_hosts=$(annotation extra-hosts)
  [ "$names$extra_hosts" != , ] || return 0
  text=$(without_names "$hosts" "$names" "$extra_hosts")
  # The file is already mounted in the container, so a rename would not reach the container.
  [ "$text" = "$(cat "$hosts")" ] || printf '%s\n' "$text" >"$hosts"
}

write_base_file() {
  # An image can bring annotations too, so the name must not lead out of the folder.
  name=$(annotation base-hosts | grep -x '[0-9a-f]\{64\}') || return 0
  base=$AGENT_STATE/hosts/$name
  text=$(without_names "$DEVICE_HOSTS" "$services")
  [ "$text" != "$(cat "$base" 2>/dev/null)" ] || return 0
  mkdir -p "${base%/*}"
  trap 'rm -f "$base.$id"' EXIT
  printf '%s\n' "$text" >"$base.$id"
  mv -f "$base.$id" "$base"
}

filter_hosts() {
  # Every user's Podman reads the folder of hooks.
  [ "$(stat -c %u "$AGENT_STATE" 2>/dev/null)" = "$(id -u)" ] || return 0
  id=$(printf '%s' "$state" | strings_of id | head -n 1)
  config=$(printf '%s' "$state" | strings_of bundle | head -n 1)/config.json
  # A container that mounts an /etc/hosts of its own has no copy.
  hosts=$(strings_of source <"$config" | grep -m 1 "/$id/userdata/hosts\$") || return 0
  # The agent notes these names when it creates the container, because the services may start in any order.
  services=$(annotation service-names)
  [ ! -s "$hosts" ] || correct_copy
  write_base_file
}

state=$(cat)
case $state in
  # With crun, Podman records a start only after the hook's second run. On a full disk, the running container could
  # meanwhile take the space that Podman needs for that record, so the second run does not make Podman wait.
  *'"status":"running"'*)
    # The runtime may also wait until the hook's output is closed.
    exec >/dev/null 2>&1
    filter_hosts &
    ;;
  *) filter_hosts ;;
esac
