# Saves files of the device in named sets, and puts them back. Every change is on disk when its function returns.
#
# A set is a folder in $GUARD. Its index, "paths", has one path on each line, and "files" has the copies. A path that is in
# the index but has no copy did not exist. The index is written last, so a power cut never adds half a file to a set.

# A link counts as a file, whatever it points to.
is_file() { [ -L "$1" ] || [ -f "$1" ]; }
is_folder() { [ -d "$1" ] && [ ! -L "$1" ]; }
lines_in() { [ ! -e "$1" ] || cat -- "$1"; }

# is_same_file A B: whether both are missing, are the same link, or have the same content and executable bit.
is_same_file() {
  if [ -L "$1" ] || [ -L "$2" ]; then
    [ "$(readlink -- "$1")" = "$(readlink -- "$2")" ]
  elif [ -f "$1" ] && [ -f "$2" ]; then
    cmp -s -- "$1" "$2" && [ "$(stat -c %A -- "$1" | cut -c 4)" = "$(stat -c %A -- "$2" | cut -c 4)" ]
  else
    [ ! -f "$1" ] && [ ! -f "$2" ]
  fi
}

index_of() { echo "$GUARD/$1/paths"; }
paths_of() { lines_in "$root$(index_of "$1")"; }
has_copy() { is_file "$root$GUARD/$1/files$2"; }
has_set() { [ -e "$root$(index_of "$1")" ]; }

# without FILE, and also_in FILE: filter the paths on standard input by those in the file.
without() { grep -Fvx -f "$1" || [ $? = 1 ]; }
# With an empty file, grep reads nothing, and the command before it would log a broken pipe.
also_in() { { grep -Fx -f "$1" || [ $? = 1 ]; } && cat >/dev/null; }

# make_folder FOLDER MODEL: creates a folder and its parents like the model and its parents. dpkg deletes a folder with
# its last file, even a user's ~/.ssh.
make_folder() {
  [ ! -d "$1/" ] || return 0
  make_folder "${1%/*}" "${2%/*}"
  mkdir -- "$1"
  if [ -d "$2" ]; then
    chown --reference="$2/" -- "$1"
    chmod --reference="$2/" -- "$1"
  fi
  sync -- "${1%/*}/"
}

# put_copy FROM TO: replaces a file or a link at once. Programs that read a whole folder ignore the temporary name.
put_copy() {
  if [ -L "$1" ]; then
    # The Rust cp of Debian 13 would change the mode of the link's target.
    ln -sfT -- "$(readlink -- "$1")" "$2.dpkg-new" && chown -h -- "$(stat -c %u:%g -- "$1")" "$2.dpkg-new"
  else
    cp -aT --remove-destination -- "$1" "$2.dpkg-new" && sync -- "$2.dpkg-new"
  fi || return
  mv -fT -- "$2.dpkg-new" "$2" && sync -- "${2%/*}/"
}

# put_file_like FROM TO: like put_copy, but also prepares the place, and works on a full disk.
put_file_like() {
  # Another version of the settings had a folder in this place.
  ! is_folder "$2" || find "$2" -depth -type d -empty -delete
  make_folder "${2%/*}" "${1%/*}" || return
  ! put_copy "$1" "$2" || return 0
  # A hard link needs no space. It is only the second choice, because cron ignores a file that has two names.
  rm -f -- "$2.dpkg-new" && ln -fPT -- "$1" "$2" && sync -- "${2%/*}/"
}

# Also deletes what dpkg leaves of the file if the power fails.
delete_file() {
  is_file "$1" || is_file "$1.dpkg-new" || return 0
  rm -f -- "$1" "$1.dpkg-new" && sync -- "${1%/*}/"
}

# save_file SET PATH: replaces the set's copy of a path. A caller that adds a path must add it to the index.
save_file() {
  copy=$root$GUARD/$1/files$2
  if is_file "$root$2"; then put_file_like "$root$2" "$copy"; else delete_file "$copy"; fi
}

# save_files SET FILE: adds the paths that the file lists to the set. A path that the set already has keeps its copy.
save_files() {
  open_set "$1"
  paths_of "$1" >"$work/index"
  sort -u -- "$2" | without "$work/index" >"$work/unsaved"
  while IFS= read -r path; do
    save_file "$1" "$path"
    printf '%s\n' "$path" >>"$work/index"
  done <"$work/unsaved"
  write_index "$1" "$work/index"
}

# Only root may read a set, because a copy must not be easier to reach than its original.
open_set() { install -d -m 700 -- "$root$GUARD/$1" "$root$GUARD/$1/files"; }

write_index() { put_copy "$2" "$root$(index_of "$1")"; }

# restore_files SET FILE: puts back the paths that the file lists. One file that resists, such as an immutable one, must
# not keep back the others.
restore_files() {
  copies=$root$GUARD/$1/files
  # Deletions go first, because a file may have to take the place of a folder, or a folder that of a file.
  while IFS= read -r path; do
    has_copy "$1" "$path" || delete_file "$root$path" || warn "cannot delete $path"
  done <"$2"
  while IFS= read -r path; do
    ! has_copy "$1" "$path" || put_file_like "$copies$path" "$root$path" || warn "cannot put back $path"
  done <"$2"
  refresh_caches "$2"
}

restore_set() {
  paths_of "$1" >"$work/restored"
  restore_files "$1" "$work/restored"
}

# The index goes first, because it would make a half-deleted set say that files did not exist.
discard_set() {
  [ -d "$root$GUARD/$1" ] || return 0
  rm -f -- "$root$(index_of "$1")"
  sync -- "$root$GUARD/$1"
  rm -rf -- "$root${GUARD:?}/$1"
}

# refresh_caches FILE: renews whatever the system reads in place of the listed paths.
refresh_caches() {
  ! grep -q '^/usr/local/share/ca-certificates/' "$1" || regenerate update-ca-certificates
  ! grep -q '^/etc/ld\.so\.conf' "$1" || regenerate ldconfig -X
  ! grep -Eq '^/(etc|usr/lib)/udev/hwdb\.d/' "$1" || regenerate_hardware_database
  ! grep -q '^/etc/apparmor\.d/' "$1" || forget_apparmor_cache || note_problem "AppArmor's cache could not be emptied"
}

# regenerate COMMAND...: each of these programs replaces its file by renaming, and leaves it alone on a full disk.
regenerate() {
  ${root:+chroot "$root"} "$@" 9<&- || note_problem "$1 failed"
  sync --file-system -- "$root/etc"
}

# Debian keeps this database in /usr, but one in /etc takes precedence.
regenerate_hardware_database() {
  [ ! -e "$root/usr/lib/udev/hwdb.bin" ] || regenerate systemd-hwdb --usr update
  [ ! -e "$root/etc/udev/hwdb.bin" ] || regenerate systemd-hwdb update
}

# AppArmor loads a compiled profile unless the source is newer, which a returned file never is. The next boot compiles them.
forget_apparmor_cache() {
  mount_for_writing /var || return
  [ -d "$root/var/cache/apparmor" ] || return 0
  find "$root/var/cache/apparmor/" -type f ! -name CACHEDIR.TAG -delete && sync --file-system -- "$root/var/cache/apparmor"
}
