#!/bin/sh
# Lets the agent's group open ICMP echo sockets. Podman's network helpers need those to pass on a container's pings, and
# the kernel allows them to no group by default. This runs as root at each boot. A file in sysctl.d could not know the
# group's ID in an image, and would replace a wider range.
#
# Usage: allow-ping.sh [UID]    With the ID of another user than the agent's, it does nothing.

set -eu

# Tests name another root.
SETTING=${FLEET_ROOT:-}/proc/sys/net/ipv4/ping_group_range

[ -f "$SETTING" ] && { [ $# = 0 ] || [ "$1" = "$(id -u fleet-agent)" ]; } || exit 0
group=$(id -g fleet-agent)
# The shell's `read` takes one byte at a time, and a file of /proc/sys answers only the first read.
range=$(cat "$SETTING")
first=${range%%[!0-9]*} last=${range##*[!0-9]}
if [ "$first" -gt "$last" ]; then
  echo "$group $group" >"$SETTING"
elif [ "$group" -lt "$first" ]; then
  echo "$group $last" >"$SETTING"
elif [ "$group" -gt "$last" ]; then
  echo "$first $group" >"$SETTING"
fi
