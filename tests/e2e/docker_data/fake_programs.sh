#!/bin/sh
# Stands in for the programs that would need root, Docker or Podman. Each is a link to this file, and keeps its state in $DEVICE.
# The lab's scenario `from-compose` runs the script with the real programs.
set -eu
DEVICE=${0%/bin/*}
volumes=$DEVICE/volumes

# Logs a step, and runs the test's hook before it.
step() {
  echo "$*" >>"$DEVICE/steps"
  # shellcheck source=/dev/null
  . "$DEVICE/hook"
}

fake_docker() {
  [ ! -e "$DEVICE/docker-is-down" ] || exit 1
  case $1 in
    ps) [ ! -s "$DEVICE/docker-mounts" ] || echo 0123456789ab ;;
    container) cat "$DEVICE/docker-mounts" ;;
    volume) cat "$DEVICE/docker-volume-$5" ;;
  esac
}

fake_podman() {
  step "$@"
  case "$1 $2" in
    'info '*) echo "$volumes" ;;
    'ps '*) cat "$DEVICE/podman-containers" ;;
    'volume exists') [ -d "$volumes/$3" ] ;;
    'volume inspect') cat "$DEVICE/podman-volume-device" ;;
    'volume create') mkdir "$volumes/$5" "$volumes/$5/_data" ;;
    'volume rm') rm -r "${volumes:?}/$3" ;;
    'unshare cat') cat "$DEVICE/id-map" ;;
    'unshare chown') ;;
    'unshare '*) shift && "$@" ;;
  esac
}

case ${0##*/} in
  df) echo 'Avail Inodes IFree' && cat "$DEVICE/free" ;;
  docker) fake_docker "$@" ;;
  getent) cat "$DEVICE/passwd" ;;
  id) cat "$DEVICE/uid" ;;
  podman) fake_podman "$@" ;;
  runuser) shift 3 && exec "$@" ;;
  sync) step sync ;;
esac
