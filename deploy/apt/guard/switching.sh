# Switches the device between the last good settings, in the set "good", and the new ones, in the set "new".
#
# dpkg keeps the new version whichever files are in place. So apt never installs a rejected version again, and needs
# neither an older package nor a pin.

# What configure.sh may write, apart from apt's sources.
CONFIGURED_FILES="$SUPPORT_FILE $PORTS_FILE $DEVICES_LIST $DEVICES_SCRIPT $DEVICES_RULES $UNITS/$DEVICES_UNIT
$UNITS/multi-user.target.wants/$DEVICES_UNIT $MOVE_MARK $MAIL_SERVER_PIN $UPGRADE_TRIAL_MARK"
# Exists if the guard has run under Debian 12, so that its copies may name that release.
DEBIAN_12_MARK=$GUARD/debian-12

# Saves whatever the package in $SHIPPED may change, and makes the guard run at the next boot.
prepare_trial() {
  # Files that have not passed their trial are no rollback target. The set then only gains the paths that it lacks.
  [ "$(column_of_state FILES)" != good ] || discard_set good
  {
    cat "$root$SHIPPED"
    files_known_to_dpkg
    paths_of originals
    # shellcheck disable=SC2086 # a list of words
    printf '%s\n' $CONFIGURED_FILES "$APT_SOURCE" "$PROBLEM" "$(index_of originals)"
    find "$root/etc/apt" -path "$root/etc/apt/sources.list*" ! -type d -printf '/etc/apt/%P\n'
  } >"$work/changing"
  save_files good "$work/changing"
  fill_reserve
  enable_service 'new Harmony Fleet settings'
}

# Completes the settings once the package's files are in place. A step that fails does not keep back the others.
configure_settings() {
  delete_file "$root$PROBLEM"
  return_originals
  refresh_caches "$root$SHIPPED"
  for step in apply_grants prepare_debian_13; do
    has_recorded_package || break
    if sh "$root$PACKAGE_FOLDER/configure.sh" "$step" 2>"$work/errors" 9<&-; then
      cat "$work/errors" >&2
    else
      note_problem "$step failed: $(tail -n 1 "$work/errors" | sed 's/^install\.sh: //')"
    fi
  done
  sync --file-system -- "$root/etc"
}

# A rollback of the system also takes back the settings' package. The earlier one may grant what this version withdraws.
has_recorded_package() {
  [ -d "$root$PACKAGE_FOLDER" ] || return 1
  # shellcheck disable=SC2016 # dpkg's own variable
  packaged_version=$(query_dpkg --show --showformat='${Version}' "$NAME") || return 0
  is_recorded_version "$packaged_version"
}

# Leaves the first problem of a version for the updater, which reports it.
note_problem() {
  warn "$1"
  [ -e "$root$PROBLEM" ] || { printf '%s\n' "$1" >"$work/problem" && put_copy "$work/problem" "$root$PROBLEM"; } || :
}

# Keeps the files that dpkg has unpacked, for another try after a rollback. A trial goes on without them on a full disk.
save_new_files() {
  discard_set new
  attempt save_files new "$root$SHIPPED"
  [ "$attempt_code" = 0 ] || discard_set new
}

# Does what dpkg does when it installs the package, from the saved files.
switch_to_new() {
  save_boot_inputs "$root$(index_of originals)"
  restore_set new
  configure_settings
}

switch_to_good() {
  release_reserve
  # No failure of these steps may keep the good files from the device.
  attempt keep_withdrawn_support
  [ "$attempt_code" = 0 ] || delete_file "$root$GUARD/good/files$SUPPORT_FILE" || :
  never_fail keep_emptied_keys
  never_fail keep_debian_13
  never_fail return_own_folders
  never_fail save_boot_inputs "$root$(index_of good)"
  restore_set good
}

# ---- What a rollback must not undo. Each function edits the set "good", and may be repeated after a partial switch. ----

# Allows only what both the good and the current support.json allow. A missing or unreadable file allows nothing.
keep_withdrawn_support() {
  copy=$root$GUARD/good/files$SUPPORT_FILE
  [ -f "$copy" ] && ! cmp -s -- "$copy" "$root$SUPPORT_FILE" || return 0
  members=$(lines_in "$root$SUPPORT_FILE" | json_members) || members=''
  current_exec=$(member exec)
  listed_ports >"$work/ports"
  members=$(json_members <"$copy") || return 0
  members_before=$members
  [ "$(member exec)" != true ] || [ "$current_exec" = true ] || set_member exec false
  if [ -n "$(listed_ports | without "$work/ports")" ]; then
    set_member ports "[$(listed_ports | also_in "$work/ports" | paste -sd ,)]"
  fi
  [ "$members" != "$members_before" ] || return 0
  printf '%s\n' "$members" | json_text >"$work/edited"
  edit_copy "$copy"
}

listed_ports() { member ports | tr -cs '0-9' '\n' | sed '/^$/d'; }

keep_emptied_keys() {
  paths_of good | emptied_key_files | while IFS= read -r path; do
    ! has_copy good "$path" || save_file good "$path"
  done
}

# Filters the paths on standard input for the files of authorized keys that now allow nobody.
emptied_key_files() {
  grep -E '/authorized_keys(2|(\.d)?/[^/]+)?$' | while IFS= read -r path; do
    [ -f "$root$path" ] || continue
    grep -Eqv '^[[:space:]]*(#|$)' "$root$path" || printf '%s\n' "$path"
  done
}

keep_debian_13() {
  has_left_debian_12 || return 0
  move_sources_to_debian_13 good
  save_file good "$MOVE_MARK"
  save_file good "$MAIL_SERVER_PIN"
}

note_debian_12() {
  [ ! -e "$root$DEBIAN_12_MARK" ] && runs_release bookworm && ! has_debian_13_packages || return 0
  : >"$work/mark"
  put_copy "$work/mark" "$root$DEBIAN_12_MARK"
}

# Whether the device has moved to Debian 13, in any way. One that began there may use a vendor's "bookworm" on purpose.
has_left_debian_12() {
  [ -e "$root$MOVE_MARK" ] || [ -e "$root$DEBIAN_12_MARK" ] || return 1
  has_debian_13_packages
}

# An upgrade that has failed half way may have left os-release as it was, but the C library is among the first to change.
has_debian_13_packages() {
  ! runs_release trixie || return 0
  # shellcheck disable=SC2016 # dpkg's own variable
  libc_version=$(query_dpkg --show --showformat='${Version}\n' libc6 | head -n 1)
  dpkg --compare-versions "${libc_version:-0}" ge 2.37
}
