#!/bin/sh
# Stands in for each program that the guard of the settings must not run on the test's machine. workspace.ts links it
# under their names, and describes the boot in $WORKSPACE/boot. Time passes only while the guard sleeps.
# shellcheck disable=SC2154 # The boot's file sets the variables.

# shellcheck source=/dev/null
. "$WORKSPACE/boot"
read -r uptime <"$WORKSPACE/device/proc/uptime"

note() { echo "$uptime $*" >>"$WORKSPACE/calls"; }
# The test has given the guard, or dpkg, a process group of its own.
cut_power() { kill -KILL 0; }

case ${0##*/} in
  systemctl)
    case $* in
      *reboot.target) note reboot ;;
      *ActiveState*fleet-agent*) [ "$uptime" -lt "$agentReadyS" ] || echo active ;;
      *StatusText*) if [ "$uptime" -lt "$agentReadyS" ]; then echo "$agentStatus"; else echo 'agent 1.0.0 is ready'; fi ;;
      *emergency.target) [ "$isEmergency" = false ] || echo active ;;
      *fleet-updater*) echo active ;;
    esac
    ;;
  apt-get)
    note apt-get
    [ "$uptime" -ge "$repositoryS" ] || { echo 'E: Failed to fetch http://user:secret@apt.example/InRelease' && exit 100; }
    for config; do :; done
    : >"${config%/*}/lists/apt.example_Packages"
    ;;
  fleet-updater) [ "$uptime" -ge "$updaterIdleS" ] || exit 4 ;;
  sleep)
    [ $((uptime + stepS)) -lt "$powerOffS" ] || cut_power
    echo $((uptime + stepS)) >"$WORKSPACE/device/proc/uptime"
    ;;
  date) if [ "$1" = -d ]; then exec /bin/date "$@"; else echo $((bootedAtS + uptime)); fi ;;
  mv)
    read -r renames <"$WORKSPACE/renames"
    echo $((renames - 1)) >"$WORKSPACE/renames"
    [ "$renames" != 0 ] || cut_power
    exec /bin/mv "$@"
    ;;
  cp)
    [ "$isDiskFull" = false ] || case $* in *' -- '*/record' '*) ;; *) exit 1 ;; esac
    exec /bin/cp "$@"
    ;;
  touch) [ "$isReadOnly" = false ] && exec /bin/touch "$@" ;;
  *) note "${0##*/}" "$@" ;;
esac
