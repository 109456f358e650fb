# Keeps the device's own version of each file that the settings replace, and puts it back when the file leaves them.
#
# The index of the set "originals" names the paths that hold a file of the settings. After a rollback, dpkg's list does not.

# The paths whose originals are lost, because a package without this guard has overwritten them.
LOST_ORIGINALS=$GUARD/originals/lost
# The device needs these files, although no package lists them.
VITAL_FILES='/etc/hosts /etc/hostname /etc/fstab /etc/localtime /etc/resolv.conf /etc/ssh/sshd_config'
# How long the download of a package may take. The package holds up a task meanwhile.
DOWNLOAD_SECONDS=300

# Gives a file one name on a system where /lib is a link to /usr/lib.
canonical_paths() {
  if [ -L "$root/lib" ]; then sed -E 's,^/(s?bin|lib(32|64|x32)?)/,/usr&,'; else cat; fi
}

query_dpkg() { dpkg-query --admindir="$DPKG_DATABASE" "$@" 2>/dev/null; }

# Prints the files that dpkg will delete unless the next version has them.
files_known_to_dpkg() {
  query_dpkg --listfiles "$NAME" | grep '^/' | grep -v "^$PACKAGE_FOLDER/" | canonical_paths | while IFS= read -r path; do
    # dpkg's list does not tell a link from a folder. To delete the link /lib would destroy the system.
    [ -d "$root$path" ] || printf '%s\n' "$path"
  done
}

# Adds the files of an installed package that has saved no originals to the index.
adopt_unguarded_files() {
  open_set originals
  ! query_dpkg --listfiles "$NAME" | grep -Fqx "$PACKAGE_FOLDER/saves-originals" || return 0
  paths_of originals >"$work/index"
  files_known_to_dpkg | without "$work/index" >"$work/adopted"
  [ -s "$work/adopted" ] || return 0
  lines_in "$root$LOST_ORIGINALS" | sort -u - "$work/adopted" >"$work/lost"
  put_copy "$work/lost" "$root$LOST_ORIGINALS"
  cat "$work/adopted" >>"$work/index"
  write_index originals "$work/index"
}

# Prints the files that the system needs. dpkg --search no longer finds the owner of a file that the settings have replaced.
files_of_system() {
  # shellcheck disable=SC2086 # a list of words
  printf '%s\n' $VITAL_FILES
  # shellcheck disable=SC2016 # dpkg's own variable
  query_dpkg --show --showformat='${Conffiles}\n' | sed -En 's,^ (/.*) ([0-9a-f]{32}|newconffile).*,\1,p'
  find "$DPKG_DATABASE/info" -name '*.md5sums' ! -name "$NAME.md5sums" -exec sed 's,^[0-9a-f]*  ,/,' {} +
}

# A file whose original is lost becomes its own original when it leaves the settings, if the system needs it.
keep_needed_files() {
  paths_of originals >"$work/index"
  lines_in "$root$LOST_ORIGINALS" | also_in "$work/index" | without "$root$SHIPPED" >"$work/leaving"
  [ -s "$work/leaving" ] || return 0
  files_of_system | canonical_paths | also_in "$work/leaving" >"$work/needed"
  while IFS= read -r path; do
    # The file is missing if dpkg has deleted it in a run that was then interrupted.
    ! is_file "$root$path" || save_file originals "$path"
  done <"$work/needed"
}

# Prints a line "PATH<tab>PACKAGE" for each file that a package would have, had the settings not been there first.
claimed_files() {
  # dpkg has no checksum of a configuration file that it has never installed. One that root has deleted has a checksum.
  # shellcheck disable=SC2016 # dpkg's own variables
  query_dpkg --show --showformat='${db:Status-Status} ${binary:Package}\n${Conffiles}\n' | awk '
    /^[^ ]/ { is_present = $1 != "config-files"; package = $2 }
    is_present && sub(/ newconffile( obsolete)?$/, "") { print substr($0, 2) "\t" package }'
  # shellcheck disable=SC2016,SC2033 # awk's variables, and the program awk
  find "$DPKG_DATABASE/info" -name '*.md5sums' ! -name "$NAME.md5sums" -exec awk '
    FNR == 1 { package = FILENAME; gsub(/^.*\/|\.md5sums$/, "", package) }
    { print "/" substr($0, 35) "\t" package }' {} +
  lines_in "$root/var/lib/ucf/registry" | awk '{ print $2 "\t" $1 }'
}

# A file counts as added if it was in the settings before its package was configured, as with the Depends of 0.4.0. When
# it leaves the settings, the package's own file becomes its original. Failing that, the file stays.
recover_packaged_files() {
  paths_of originals | without "$root$SHIPPED" | while IFS= read -r path; do
    has_copy originals "$path" || printf '%s\n' "$path"
  done >"$work/leaving"
  [ -s "$work/leaving" ] || return 0
  claimed_files | canonical_paths | awk -F '\t' 'NR == FNR { leaving[$0]; next } $1 in leaving' "$work/leaving" - >"$work/claimed"
  while IFS=$(printf '\t') read -r path package; do
    own_file=$(packaged_file "$package" "$path")
    ! is_file "$own_file" || put_file_like "$own_file" "$root$GUARD/originals/files$path"
  done <"$work/claimed"
}

# packaged_file PACKAGE PATH: prints where the best replacement for the package's own file is.
packaged_file() {
  # ucf, which installs sshd_config, leaves the package's file beside one that is in its way. dpkg discards it.
  if is_file "$root$2.ucf-dist"; then
    printf '%s\n' "$root$2.ucf-dist"
    return 0
  fi
  archive=$work/archives/$1
  [ -d "$archive" ] || download_package "$1" "$archive" >&2 || warn "cannot download $1 for its own $2"
  # The second name is for a package that still has its files in /lib.
  for member in "$2" "${2#/usr}"; do
    dpkg-deb --fsys-tarfile "$archive"/*.deb 2>/dev/null | tar -xp -C "$archive" -- ".$member" 2>/dev/null || continue
    printf '%s\n' "$archive$member"
    return 0
  done
  printf '%s\n' "$root$2"
}

# download_package PACKAGE FOLDER: a mirror drops the installed version once it has a newer one, which then has to do.
download_package() (
  mkdir -p -- "$2" && cd -- "$2" || exit
  # shellcheck disable=SC2016 # dpkg's own variable
  for request in "$1=$(query_dpkg --show --showformat='${Version}' "$1")" "$1"; do
    ! timeout "$DOWNLOAD_SECONDS" apt-get download -qq "$request" </dev/null 9<&- || exit 0
  done
  exit 1
)

# Saves the device's own files among those that are about to be overwritten or deleted.
save_originals() {
  save_own_folders
  files_known_to_dpkg | cat - "$root$SHIPPED" >"$work/endangered"
  save_files originals "$work/endangered"
  keep_needed_files
  recover_packaged_files
}

# With the last of the package's files in a folder, dpkg deletes that folder if it is empty, and a link to a folder in any
# case. The set "folders" keeps those that dpkg cannot have made, as an empty tree without an index.
save_own_folders() {
  open_set folders
  real_root=$(realpath -- "$root/")
  paths_of originals | cat - "$root$SHIPPED" >"$work/ours"
  query_dpkg --listfiles "$NAME" | grep '^/..' | without "$work/ours" | while IFS= read -r path; do
    [ -d "$root$path" ] || continue
    # The copy of a path must not lie below the copy of a link.
    real_path=$(realpath -- "$root${path%/*}/")
    real_path=${real_path%/}/${path##*/}
    case $real_path in "${real_root%/}"/*) path=${real_path#"${real_root%/}"} ;; *) continue ;; esac
    if [ -L "$real_path" ]; then
      save_file folders "$path"
    elif [ "$(stat -c %u:%g:%a -- "$real_path")" != "$(id -u):$(id -g):755" ]; then
      make_folder "$root$GUARD/folders/files$path" "$real_path"
    fi
  done
}

return_own_folders() {
  copies=$root$GUARD/folders/files
  [ -d "$copies" ] || return 0
  find "$copies" -mindepth 1 ! -name '*.dpkg-new' -printf '/%P\n' | while IFS= read -r path; do
    if [ -e "$root$path" ] || [ -L "$root$path" ]; then continue; fi
    if [ -L "$copies$path" ]; then put_file_like "$copies$path" "$root$path"; else make_folder "$root$path" "$copies$path"; fi ||
      warn "cannot put back $path"
  done
  discard_set folders
}

return_originals() {
  return_own_folders
  paths_of originals | without "$root$SHIPPED" >"$work/left"
  [ -s "$work/left" ] || return 0
  if [ -e "$root$MOVE_MARK" ] || has_left_debian_12; then move_sources_to_debian_13 originals; fi
  restore_files originals "$work/left"
  paths_of originals | also_in "$root$SHIPPED" >"$work/index"
  write_index originals "$work/index"
}

# A rollback brings back an earlier index, so the copies of returned files stay until the trial is over.
forget_returned_originals() {
  paths_of originals >"$work/index"
  find "$root$GUARD/originals/files" ! -type d -printf '/%P\n' | without "$work/index" | while IFS= read -r path; do
    delete_file "$root$GUARD/originals/files$path"
  done
  find "$root$GUARD/originals/files" -mindepth 1 -type d -empty -delete
  [ -e "$root$LOST_ORIGINALS" ] || return 0
  also_in "$work/index" <"$root$LOST_ORIGINALS" >"$work/lost"
  put_copy "$work/lost" "$root$LOST_ORIGINALS"
}

# move_sources_to_debian_13 SET: changes the suites in the set's copies of apt sources.
move_sources_to_debian_13() {
  paths_of "$1" | grep -Ex '/etc/apt/sources\.list(\.d/[^/]*\.(list|sources))?' | while IFS= read -r path; do
    copy=$root$GUARD/$1/files$path
    [ -f "$copy" ] || continue
    # Root has left this source as it is, so it does not return.
    ! cmp -s -- "$copy" "$root$path" || continue
    source_for_debian_13 "$path" "$copy" >"$work/edited"
    edit_copy "$copy"
  done
}

# edit_copy COPY: gives a saved file the content of $work/edited.
edit_copy() {
  ! cmp -s -- "$work/edited" "$1" || return 0
  chmod --reference="$1" -- "$work/edited"
  put_copy "$work/edited" "$1"
  rm -- "$work/edited"
}
