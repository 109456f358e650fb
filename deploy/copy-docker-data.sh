#!/bin/bash
# Copies Docker's volumes, folders and single files into the agent's Podman volumes. See docs/guides/move-from-compose.md.
#
# A copy grows beside the volume's data folder, and replaces that empty folder in one rename. So a volume is either
# empty or complete, whenever the script is killed or the power fails. The script keeps these files beside the data:
#
#   fleet-copying/      the unfinished copy as `data`, and the next two files until they take effect
#   fleet-copied        the copied paths, which the agent's first checkout treats as local edits
#   fleet-copied-from   the source's fingerprint, by which a later run recognises its own copy

# People type `sh SCRIPT` out of habit, and dash has no arrays.
[ -n "${BASH_VERSION:-}" ] || exec bash "$0" "$@"

set -euo pipefail
shopt -s inherit_errexit
umask 022
# Plain su omits the directory that holds runuser.
export LC_ALL=C PATH=$PATH:/usr/sbin:/sbin

ACCOUNT=fleet-agent
EXIT_USAGE=64
# The agent and Podman need room to work after the copy.
SPARE_MIB=100
SPARE_INODES=1000

# One element for each argument: the source as typed, its volume, its folder or file, and its fingerprint.
sources=() volumes=() folders=() fingerprints=()
# The indexes of the sources that are still to be copied.
pending=()
# One line for each mount of each of Docker's containers.
docker_mounts=''
# The folder of the volume whose copy is under way.
unfinished=''

print_help() {
  cat <<'END'
usage: copy-docker-data.sh SOURCE=VOLUME...

Copies Docker's data into the Podman volumes of Harmony Fleet's agent, with its
owners. Run it as root, after you have stopped Docker's containers, and before a
deployment reaches the device.

SOURCE is one of these:
  NAME              a Docker volume, as `docker volume ls` shows it
  CONTAINER:/PATH   what a Docker container mounts there: an anonymous volume
  ./PATH, /PATH     a folder, or a file that is mounted by itself

VOLUME is the `source` of a volume in the deployment's manifest.

The script never changes a source. It copies nothing if a source is in use, if a
volume holds other data, or if the space does not suffice. If it is interrupted,
run it again.

Example:
  copy-docker-data.sh shop_db=shop_db ./data=shop_folder_data
END
}

die() {
  printf 'copy-docker-data.sh: %s\n' "$*" >&2
  exit 1
}

usage_error() {
  printf 'copy-docker-data.sh: %s; see copy-docker-data.sh --help\n' "$*" >&2
  exit "$EXIT_USAGE"
}

parse() {
  local argument volume
  [ $# -gt 0 ] || usage_error 'name at least one SOURCE=VOLUME'
  for argument; do
    case $argument in
      -h | --help) print_help && exit ;;
      -*) usage_error "unknown option $argument" ;;
      ?*=?*) volume=${argument##*=} ;;
      *) usage_error "\"$argument\" is not SOURCE=VOLUME" ;;
    esac
    [[ $volume =~ ^[A-Za-z0-9][A-Za-z0-9_.-]*$ ]] ||
      usage_error "\"$volume\" is not a volume's name, which has only letters, digits, and _ . - after the first"
    [[ " ${volumes[*]} " != *" $volume "* ]] || usage_error "the volume $volume is named twice"
    sources+=("${argument%=*}")
    volumes+=("$volume")
  done
}

# ---- The agent's Podman ----

# Podman may leave a process behind, which must not inherit the lock.
agent_podman() { (cd / && runuser -u "$ACCOUNT" -- env -i "${podman_environment[@]}" podman "$@") 9<&-; }

# Runs a command where owners have the numbers that containers see. Root itself never writes to the agent's storage.
in_storage() { agent_podman unshare "$@"; }

open_storage() {
  local entry uid home
  [ "$(id -u)" = 0 ] || die 'run this as root'
  entry=$(getent passwd "$ACCOUNT") || die "there is no user $ACCOUNT; first run install.sh --podman"
  IFS=: read -r _ _ uid _ _ home _ <<<"$entry"
  runtime_folder=/run/user/$uid
  podman_environment=("PATH=$PATH" "USER=$ACCOUNT" "HOME=$home" "XDG_RUNTIME_DIR=$runtime_folder")
  storage=$(agent_podman info --format '{{.Store.VolumePath}}') ||
    die "Podman does not work for $ACCOUNT; first run install.sh --podman"
  uid_count=$(count_ids uid)
  gid_count=$(count_ids gid)
  # Podman creates this folder only with its first volume.
  [ -d "$storage" ] || in_storage mkdir -m 700 -- "$storage"
  exec 9<"$storage"
  flock --nonblock 9 || die 'another copy-docker-data.sh is running'
}

# count_ids uid|gid: how many IDs a container has, counted from 0.
count_ids() { in_storage cat "/proc/self/$1_map" | awk '{ count += $3 } END { printf "%.0f", count }'; }

# ---- Sources ----

has_docker() { command -v docker >/dev/null; }

list_docker_mounts() {
  local ids
  has_docker || return 0
  ids=$(docker ps --all --quiet) || die 'Docker does not answer; start it, so that its containers can be checked'
  [ -n "$ids" ] || return 0
  # shellcheck disable=SC2016,SC2086 # a Go template, and a list of words
  docker_mounts=$(docker container inspect --format \
    '{{range .Mounts}}{{$.Name}}|{{$.State.Running}}|{{$.HostConfig.RestartPolicy.Name}}|{{.RW}}|{{.Name}}|{{.Destination}}|{{.Source}}{{println}}{{end}}' $ids)
}

folder_of_source() {
  case $1 in
    /* | ./* | ../* | . | ..) printf %s "$1" ;;
    *:*) folder_of_mount "${1%%:*}" "${1#*:}" ;;
    */*) printf %s "$1" ;;
    *) folder_of_docker_volume "$1" ;;
  esac
}

folder_of_mount() {
  local container volume target path
  while IFS='|' read -r container _ _ _ volume target path; do
    [[ $container == "/$1" && ${target%/} == "${2%/}" ]] || continue
    if [ -n "$volume" ]; then folder_of_docker_volume "$volume"; else printf %s "$path"; fi
    return
  done <<<"$docker_mounts"
  die "cannot copy $1:$2: Docker has no container $1 with a mount at $2; see docker ps --all"
}

# Prints DRIVER|DEVICE|FOLDER of a Docker volume.
inspect_docker_volume() {
  docker volume inspect --format '{{.Driver}}|{{with .Options}}{{index . "device"}}{{end}}|{{.Mountpoint}}' "$1" 2>/dev/null
}

folder_of_docker_volume() {
  local answer driver device path
  answer=$(inspect_docker_volume "$1") ||
    die "cannot copy $1: Docker has no such volume; see docker volume ls, or write ./$1 for a folder"
  IFS='|' read -r driver device path <<<"$answer"
  # Docker mounts such a volume only while a container runs, so its folder is empty now.
  [[ $driver == local && -z $device ]] ||
    die "cannot copy $1: its data is on ${device:-the driver $driver}; name the folder that holds the data"
  printf %s "$path"
}

# is_within PATH FOLDER
is_within() { [[ ${1%/}/ == "${2%/}"/* ]]; }

# The next checks take a source as it was typed, and its folder.
check_containers() {
  local container is_running policy is_writable volume path device
  while IFS='|' read -r container is_running policy is_writable volume _ path; do
    [ -n "$path" ] || continue
    if [ -n "$volume" ]; then
      # A volume may be a bind mount of a folder of the host, but Docker reports only the volume's own folder.
      IFS='|' read -r _ device _ <<<"$(inspect_docker_volume "$volume" || :)"
      [[ $device != /* ]] || path=$device
    fi
    path=$(realpath --canonicalize-missing -- "$path")
    # A monitoring container that mounts all of / for reading does not use the data.
    is_within "$path" "$2" || { [ "$is_writable" = true ] && is_within "$2" "$path"; } || continue
    container=${container#/}
    [ "$is_running" = false ] || die "cannot copy $1: the container $container uses it; run: docker stop $container"
    [ "${policy:-no}" = no ] ||
      die "cannot copy $1: a reboot may start the container $container again; run: docker update --restart=no $container"
  done <<<"$docker_mounts"
}

# Compares inodes, because a process in a container knows the files under other paths.
check_open_files() {
  local pid
  pid=$({
    # Processes end while they are being listed.
    find -L /proc/[0-9]*/fd -maxdepth 1 -type f -printf '%D:%i %h\n' 2>/dev/null || :
    find "$2" -type f -printf '%D:%i\n'
  } | awk 'NF == 2 { split($2, parts, "/"); pids[$1] = parts[3]; next } $1 in pids { pid = pids[$1] } END { print pid }')
  [ -z "$pid" ] || die "cannot copy $1: process $pid has one of its files open; stop that process"
}

check_files() {
  local found
  found=$(find "$2" \( -uid "+$((uid_count - 1))" -o -gid "+$((gid_count - 1))" \) -printf '%p belongs to %U:%G' -quit)
  [ -z "$found" ] || die "cannot copy $1: $found, but containers have no owner above $((uid_count - 1)):$((gid_count - 1))"
  found=$(find "$2" \( -type b -o -type c \) -print -quit)
  [ -z "$found" ] || die "cannot copy $1: $found is a device node, which a rootless volume cannot hold"
}

# Prints a digest that changes with any write to a folder, but not with a reboot.
fingerprint() { find "$1" -printf '%p %y %s %T@ %C@\0' | sort --zero-terminated | sha256sum | cut -c 1-64; }

check_source() {
  local source=${sources[$1]} folder
  folder=$(folder_of_source "$source")
  [ -e "$folder" ] || die "cannot copy $source: there is no such folder or file"
  [[ -d $folder || -f $folder && ! -L $folder ]] || die "cannot copy $source: it is not a folder or a regular file"
  folder=$(realpath -- "$folder")
  if is_within "$(realpath -- "$storage")" "$folder"; then die "cannot copy $source: it contains the agent's volumes"; fi
  check_containers "$source" "$folder"
  check_open_files "$source" "$folder"
  check_files "$source" "$folder"
  folders[$1]=$folder
  fingerprints[$1]=$(fingerprint "$folder")
}

# ---- Volumes ----

is_empty() { [[ ! -e $1 || -z $(find "$1" -mindepth 1 -print -quit) ]]; }

# Deletes the fingerprint first. Without the data beside it, the fingerprint would say that the data is in the volume.
discard_copy() {
  in_storage rm -f -- "$1/fleet-copying/fleet-copied-from"
  in_storage rm -rf -- "$1/fleet-copying"
}

# Puts the records in place, once the data is in the volume.
finish_copy() {
  local record
  for record in fleet-copied fleet-copied-from; do
    [ ! -e "$1/fleet-copying/$record" ] || in_storage mv -- "$1/fleet-copying/$record" "$1/$record"
  done
  in_storage rmdir -- "$1/fleet-copying"
  sync --file-system -- "$1"
}

# Finishes an interrupted copy whose data has reached the volume, and frees the space of any other.
recover() {
  [ -d "$1/fleet-copying" ] || return 0
  if [[ -e $1/fleet-copying/fleet-copied-from && ! -e $1/fleet-copying/data ]]; then
    finish_copy "$1"
  else
    discard_copy "$1"
  fi
}

has_copy() {
  local place=$storage/${volumes[$1]}
  grep -qsxF -- "${fingerprints[$1]}" "$place/fleet-copied-from" || return 1
  # Somebody may have emptied the volume in order to copy again.
  ! is_empty "$place/_data" || { [ -d "${folders[$1]}" ] && is_empty "${folders[$1]}"; }
}

check_volume() {
  local source=${sources[$1]} volume=${volumes[$1]} users device
  local place=$storage/$volume
  recover "$place"
  if has_copy "$1"; then
    echo "$source is already copied to $volume"
    return
  fi
  pending+=("$1")
  if agent_podman volume exists "$volume"; then
    users=$(agent_podman ps --all --filter "volume=$volume" --format '{{.Names}}')
    [ -z "$users" ] ||
      die "cannot copy to $volume: the container ${users%%$'\n'*} mounts it; first take its deployment off this device"
    device=$(agent_podman volume inspect --format '{{index .Options "device"}}' "$volume")
    [ -z "$device" ] || die "cannot copy to $volume: it is a mount of $device, and not a plain volume"
  fi
  is_empty "$place/_data" || die "cannot copy to $volume: it holds other data than $source has now; to delete that data, run:" \
    "cd / && runuser -u $ACCOUNT -- env XDG_RUNTIME_DIR=$runtime_folder podman volume rm $volume"
}

check_space() {
  local index needed_mib=$SPARE_MIB needed_inodes=$SPARE_INODES free free_mib all_inodes free_inodes
  for index in "${pending[@]}"; do
    needed_mib=$((needed_mib + $(du --summarize --block-size=1M -- "${folders[index]}" | cut -f 1)))
    needed_inodes=$((needed_inodes + $(du --summarize --inodes -- "${folders[index]}" | cut -f 1)))
  done
  free=$(df --block-size=1M --output=avail,itotal,iavail -- "$storage" | tail -n 1)
  read -r free_mib all_inodes free_inodes <<<"$free"
  [ "$free_mib" -ge "$needed_mib" ] ||
    die "cannot copy: $storage has $free_mib MiB free, but needs $needed_mib MiB, of which $SPARE_MIB stay free"
  # Btrfs has no fixed number of inodes, and reports 0.
  [[ $all_inodes != [1-9]* ]] || [ "$free_inodes" -ge "$needed_inodes" ] ||
    die "cannot copy: $storage has room for $free_inodes more files, but needs it for $needed_inodes"
}

# Podman 4 gives a new volume to the image's user at its first start, unless the volume was created with an owner.
create_volume() {
  local owner
  owner=$(stat --format 'uid=%u,gid=%g' -- "$2")
  if agent_podman volume exists "$1"; then agent_podman volume rm "$1" >/dev/null; fi
  agent_podman volume create --opt "o=$owner" "$1" >/dev/null
  # That owner also gets the private folder around the data, where the agent reads its records.
  in_storage chown 0:0 -- "$storage/$1"
}

# copy_files FOLDER MEMBER DESTINATION
copy_files() {
  local keep=(--numeric-owner --acls --xattrs '--xattrs-include=user.*' --xattrs-include=security.capability)
  # The ignored files are sockets, which mean nothing without their process.
  (cd -- "$1" && tar --create --file - --sparse --atime-preserve=system --warning=no-file-ignored "${keep[@]}" \
    --no-unquote "$2") |
    in_storage tar --extract --file - --same-owner --same-permissions --warning=no-timestamp "${keep[@]}" --directory "$3"
}

copy() {
  local source=${sources[$1]} volume=${volumes[$1]} path=${folders[$1]}
  local place=$storage/$volume
  local work=$place/fleet-copying folder=$path member=.
  [ -d "$path" ] || folder=${path%/*}/ member=./${path##*/}
  echo "Copying $source to $volume"
  create_volume "$volume" "$path"
  unfinished=$place
  in_storage mkdir -p -- "$work/data"
  copy_files "$folder" "$member" "$work/data" || die "cannot copy $source: tar failed; $volume stays empty"
  # The agent gives a later version of a file to the owner of the volume.
  [ -d "$path" ] || in_storage chown --reference="$work/data/$member" -- "$work/data"
  [ "$(fingerprint "$path")" = "${fingerprints[$1]}" ] ||
    die "cannot copy $source: it changed during the copy; stop what writes to it, and run this again"
  (cd -- "$folder" && find "$member" ! -type d -print0) | in_storage tee -- "$work/fleet-copied" >/dev/null
  in_storage tee -- "$work/fleet-copied-from" <<<"${fingerprints[$1]}" >/dev/null
  sync --file-system -- "$place"
  in_storage mv --no-target-directory -- "$work/data" "$place/_data"
  finish_copy "$place"
  unfinished=''
}

main() {
  local index
  parse "$@"
  open_storage
  list_docker_mounts
  for index in "${!sources[@]}"; do check_source "$index"; done
  for index in "${!sources[@]}"; do check_volume "$index"; done
  [ "${#pending[@]}" = 0 ] || check_space
  # A failed copy must not leave the disk full.
  trap '[ -z "$unfinished" ] || recover "$unfinished"' EXIT
  for index in "${pending[@]}"; do copy "$index"; done
  # An earlier run may have been killed before its last sync.
  sync --file-system -- "$storage"
  echo 'All data is copied'
}

main "$@"
