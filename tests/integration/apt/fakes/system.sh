#!/bin/sh
# Stands in for each program that a guard must not run on the test's machine. workspace.ts links it
# under their names, and describes the boot in $WORKSPACE/boot. Time passes only while the guard sleeps.
# shellcheck disable=SC2154 # The boot's file sets the variables.

# shellcheck source=/dev/null
. "$WORKSPACE/boot"
device=$WORKSPACE/device
read -r uptime <"$device/proc/uptime"

note() { echo "$uptime $*" >>"$WORKSPACE/calls"; }
# The test has given the guard, or dpkg, a process group of its own.
cut_power() { kill -KILL 0; }

# build BOOT-FILE FOLDER...: writes the text of the folders' files into the boot file. The word "typo" is an error.
build() {
  boot_file=$1
  shift
  [ "$bootMount" = writable ] || exit 1
  text=$(cd "$device" && find "$@" -type f -exec cat {} + 2>/dev/null)
  case $text in *typo*) printf 'Sourcing file\nsite.cfg: 1: Syntax error\nSee the manual.\n' >&2 && exit 2 ;; esac
  [ "$canRebuild" = true ] || { echo 'No space left on device' >&2 && exit 1; }
  printf '%s' "$text" >"$boot_file.new" && /bin/mv "$boot_file.new" "$boot_file"
}

# self_test UNIT-FILE: writes the agent's report where the unit sends it.
self_test() {
  /bin/cp "$1" "$WORKSPACE/self-test.service"
  login='"result":"ok"'
  [ "$uptime" -ge "$agentReadyS" ] && { [ "$uptime" -lt "$natsLostS" ] || [ "$uptime" -ge "$natsBackS" ]; } ||
    login='"result":"failed","reason":"no route to host"'
  echo '{"checks":[{"name":"config","result":"ok"},{"name":"nats",'"$login"'}]}' >"$(sed -n 's/^StandardOutput=file://p' "$1")"
}

case ${0##*/} in
  systemctl)
    case $* in
      *reboot.target) note reboot ;;
      restart*self-test*) self_test "$device/run/systemd/system/$2" ;;
      cat*) cat "$device/etc/systemd/system/$2" "$device/etc/systemd/system/$2.d"/* 2>/dev/null ;;
      restart*) note "$@" ;;
      *ActiveState*fleet-agent*) [ "$uptime" -lt "$agentReadyS" ] || echo active ;;
      *MainPID*) echo 7 ;;
      *StatusText*) if [ "$uptime" -lt "$agentReadyS" ]; then echo "$agentStatus"; else echo 'agent 1.0.0 is ready'; fi ;;
      *emergency.target) [ "$isEmergency" = false ] || echo active ;;
      *fleet-updater-takeover*) [ "$uptime" -ge "$takeoverEndS" ] || echo deactivating ;;
      *fleet-updater*) echo active ;;
    esac
    ;;
  apt-get)
    case $* in
      # These fetch nothing, and change none of the device's files.
      *--print-uris* | indextargets* | install*) exec /usr/bin/apt-get "$@" ;;
      download*) note "apt-get $*" && exec /bin/cp "$WORKSPACE/mirror/$3.deb" . ;;
    esac
    note apt-get
    [ "$uptime" -ge "$repositoryS" ] || { echo 'E: Failed to fetch http://user:secret@apt.example/InRelease' && exit 100; }
    for config; do :; done
    cat "$WORKSPACE/mirror/Packages" >"${config%/*}/lists/apt.example_Packages" 2>/dev/null || :
    ;;
  fleet-updater) [ "$uptime" -ge "$updaterIdleS" ] || exit 4 ;;
  sleep)
    [ $((uptime + stepS)) -lt "$powerOffS" ] || cut_power
    echo $((uptime + stepS)) >"$device/proc/uptime"
    ;;
  date) if [ "$1" = -d ]; then exec /bin/date "$@"; else echo $((bootedAtS + uptime)); fi ;;
  systemd-detect-virt) echo "$container" ;;
  systemd-run) note reset scheduled ;;
  df) printf 'Avail Inodes IFree\n%s\n' "$freeSpace" ;;
  sync)
    read -r syncs <"$WORKSPACE/syncs"
    echo $((syncs - 1)) >"$WORKSPACE/syncs"
    [ "$syncs" != 0 ] || cut_power
    ;;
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
  touch)
    [ "$isReadOnly" = false ] || exit 1
    [ "$2" != "$device/boot" ] || [ "$bootMount" != read-only ] || exit 1
    exec /bin/touch "$@"
    ;;
  mountpoint) [ "$bootMount" = writable ] || [ "$bootMount" = read-only ] ;;
  mount)
    note mount "$@"
    [ "$bootMount" != broken ] || { echo 'mount: /boot: unknown filesystem type' >&2 && exit 32; }
    echo bootMount=writable >>"$WORKSPACE/boot"
    ;;
  chroot)
    note chroot "$@"
    case $2 in
      update-grub) build "$device$4" etc/default/grub.d ;;
      update-initramfs) build "$device/boot/initrd.img-1" etc/modprobe.d etc/systemd/network etc/udev/rules.d ;;
    esac
    ;;
  *) note "${0##*/}" "$@" ;;
esac
