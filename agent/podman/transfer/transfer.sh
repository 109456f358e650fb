#!/bin/sh
# Copies, unpacks and swaps the content of volumes in a temporary container. Usage: transfer.sh STEP [ARGUMENT...]
#
# /exchange is a folder of the agent. /file is the folder of all volumes, because a rename cannot cross from one mount to
# another. Only the step "unpack" gets nothing but $WORK there.
#
# A swap is a folder, whose name says how far the swap has come:
#   work/swap   It is prepared, and no volume has changed.
#   clearing    The old content moves into the folder. After an interruption, it moves back.
#   filling     The new content moves into the volumes. After an interruption, the rest follows.
#   previous    The swap is complete, and the folder holds what an undo brings back.
# Podman starts no container whose volume lacks _data. All volumes lose theirs before any gets its new one, so no container
# ever sees old and new content together, not even at a boot without the agent.

# shellcheck disable=SC2317 # The first argument names the function to call.
OWN=/file/fleet-volume-transfers/_data
WORK=$OWN/work
INDEX=harmony-fleet.json
END=harmony-fleet.end

fail() {
  echo "$1" >&2
  exit 1
}

flush() { sync -f "$OWN"; }

exact_tar() { tar --numeric-owner --acls --xattrs --xattrs-include='user.*' --xattrs-include=security.capability "$@"; }

is_plain_folder() { [ -d "$1" ] && [ "$(realpath "$1")" = "$1" ]; }

# tar would save a link in place of its folder, and mv would copy between file systems, which is not atomic.
require_plain() {
  is_plain_folder "/file/$1/_data" && [ "$(stat -c %d "/file/$1/_data")" = "$(stat -c %d "$OWN")" ] && return
  fail "the folder of the volume $1 is missing, is a link, or is on a disk of its own"
}

# begin VOLUME...: clears what an earlier transfer has left, and answers with the bytes and files of each volume.
begin() {
  tidy
  mkdir "$WORK"
  for volume; do
    require_plain "$volume"
    # The application still runs, and du complains about each file that it deletes meanwhile.
    bytes=$(du -s -B 1 "/file/$volume/_data" 2>/dev/null | cut -f 1)
    files=$(du -s --inodes "/file/$volume/_data" 2>/dev/null | cut -f 1)
    echo "$bytes $files"
  done >/exchange/answer
}

# copy VOLUME...
copy() {
  for volume; do
    shift
    set -- "$@" "$volume/_data"
  done
  : >"/exchange/$END"
  exact_tar --create --file "$WORK/export.tar" --sparse --warning=no-file-ignored \
    --directory /exchange "$INDEX" --directory /file "$@" --directory /exchange "$END" && return
  # The application starts before the next tidy, and must not find a disk that this copy has filled.
  rm -f "$WORK/export.tar"
  return 1
}

# unpack INDEX_MAX_BYTES VOLUME...: answers with the archive's index.
unpack() {
  index_max_bytes=$1
  shift
  mkdir /file/content
  cd /file/content || return
  exact_tar --extract --gzip --file /exchange/archive --same-owner --same-permissions --warning=no-timestamp
  [ -f "$END" ] || fail "the archive is cut off: it lacks its last member, $END"
  if [ ! -f "$INDEX" ] || [ -L "$INDEX" ]; then fail "the archive lacks $INDEX"; fi
  head -c "$index_max_bytes" "$INDEX" >/exchange/answer
  rm "$INDEX" "$END"
  for volume; do
    is_plain_folder "$PWD/$volume/_data" || fail "the archive lacks the folder $volume/_data"
    printf '%s\n' "./$volume" "./$volume/_data"
  done >/file/expected
  stray=$(find . -mindepth 1 -maxdepth 2 | grep -avxF -f /file/expected | head -n 1)
  [ -z "$stray" ] || fail "the archive has ${stray#./}, which is in none of its volumes"
  sync -f /file
}

# prepare SOURCE DISPLACED VOLUME...: SOURCE is the folder in $OWN with the new content. DISPLACED says whether to "keep"
# or "discard" the old content.
prepare() {
  source=$1
  mkdir "$WORK/swap"
  echo "$source" >"$WORK/swap/source"
  echo "$2" >"$WORK/swap/displaced"
  cp /exchange/note "$WORK/swap/note"
  shift 2
  printf '%s\n' "$@" >"$WORK/swap/volumes"
  for volume; do
    require_plain "$volume"
    new=$OWN/$source/content/$volume
    is_plain_folder "$new/_data" || fail "the content for the volume $volume is gone"
    mkdir -p "$WORK/swap/content/$volume"
    if [ -f "/exchange/record-$volume" ]; then
      mkdir "$new/fleet-checkout"
      cp "/exchange/record-$volume" "$new/fleet-checkout/record"
    fi
    # Podman gives a new volume to the first container only. After an undo, the application must still be able to write.
    find "/file/$volume/_data" -maxdepth 0 -empty -uid 0 -exec chown --reference "$new/_data" {} +
  done
  flush
}

# move_beside_data FROM TO: moves the files that describe a volume's data, and are wrong for any other data.
move_beside_data() {
  for name in fleet-checkout fleet-copied; do
    [ ! -e "$1/$name" ] || mv -T "$1/$name" "$2/$name"
  done
}

# fill_volumes SWAP FROM: gives each volume of a swap that lacks its data the content in the folder FROM.
fill_volumes() {
  while read -r volume; do
    move_beside_data "$2/$volume" "/file/$volume"
  done <"$1/volumes"
  flush
  while read -r volume; do
    [ ! -e "$2/$volume/_data" ] || mv -T "$2/$volume/_data" "/file/$volume/_data"
  done <"$1/volumes"
  flush
}

swap() {
  mv -T "$WORK/swap" "$OWN/clearing"
  flush
  while read -r volume; do
    mv -T "/file/$volume/_data" "$OWN/clearing/content/$volume/_data"
    move_beside_data "/file/$volume" "$OWN/clearing/content/$volume"
  done <"$OWN/clearing/volumes"
  flush
  mv -T "$OWN/clearing" "$OWN/filling"
  flush
  recover
}

recover() {
  if [ -d "$OWN/clearing" ]; then
    fill_volumes "$OWN/clearing" "$OWN/clearing/content"
    mv -T "$OWN/clearing" "$WORK/swap"
    flush
  elif [ -d "$OWN/filling" ]; then
    fill_volumes "$OWN/filling" "$OWN/$(cat "$OWN/filling/source")/content"
    keep_displaced
    flush
  fi
}

# Deleting takes long, so it waits until the application runs again.
keep_displaced() {
  if [ "$(cat "$OWN/filling/displaced")" = discard ]; then
    mv -T "$OWN/filling" "$WORK/discarded"
    return
  fi
  [ ! -d "$OWN/previous" ] || mv -T "$OWN/previous" "$WORK/discarded"
  flush
  mv -T "$OWN/filling" "$OWN/previous"
}

tidy() {
  recover
  rm -rf "$WORK"
}

# The rename comes first, because an undo must never find half of the content.
expire() {
  tidy
  mv -T "$OWN/previous" "$WORK"
  flush
  tidy
}

umask 022
# tar can complain about a million files, so only the first error is kept, and then the exit code.
output=$({
  (set -eu; "$@") 2>&1 </dev/null
  echo "$?"
} | grep -av -e '^$' -e '^tar: Removing leading' | sed -n '/No space left\|quota exceeded\|Wrote only/ { s/.*/full/; h; d; }; 1h; $ { x; G; p; }')
code=$(printf '%s\n' "$output" | tail -n 1)
problem=$(printf '%s\n' "$output" | head -n 1)
[ "$code" != 0 ] || exit 0
[ "$problem" != full ] || exit 28
printf %s "$problem" >/exchange/error
exit 1
