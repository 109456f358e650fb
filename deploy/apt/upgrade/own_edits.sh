# Tells what dpkg has changed from what others have, above all root. A rollback leaves the edits of others alone. If it
# must replace or delete such a file, because dpkg has changed that too, it first saves the file.
#
# In $KEPT, beside the files of single_files.sh:
#   seen      the listing from which the next changes count, and in "checksum" the state of dpkg's database at that time
#   changed   the paths that dpkg and its scripts have changed until then
#   edited    the paths that others have changed until then

DPKG_HOOK=/etc/dpkg/dpkg.cfg.d/${UPGRADE_GUARD##*/}
# Programs build these files from the packages, so they go back whoever has run the program.
GENERATED_PATTERN='/(boot/)?(vmlinu|initr|System\.map).*|/boot/(grub/grub\.cfg|uInitrd.*|dtb.*)|/etc/udev/hwdb\.bin'
# The updater reports no more of a cause; see contracts/devices/upgrade_trial.ts.
CAUSE_MAX_CHARS=256

# Prints a value that changes with every step of dpkg, even one that was cut short, but not with apt-mark hold.
database_checksum() {
  cat -- "$DPKG_DATABASE/status" "$DPKG_DATABASE"/updates/[0-9]* 2>/dev/null | sed 's/^Status: hold /Status: install /' | cksum
}

has_dpkg_run() { [ -e "$DPKG_DATABASE/status" ] && [ "$(database_checksum)" != "$(cat "$root$KEPT/checksum")" ]; }

# Root or unattended-upgrades may install packages before the verdict. These go back with /usr, so whatever their scripts
# do must go back too, such as a link from /etc/resolv.conf to a resolver. dpkg would stop if the hook failed.
put_dpkg_hook() {
  {
    echo "# Written by $UPGRADE_GUARD/guard.sh, which deletes this file when the upgrade trial ends."
    for moment in pre post; do
      echo "$moment-invoke=sh \"\$DPKG_ROOT$UPGRADE_GUARD/guard.sh\" note $moment </dev/null >/dev/null 2>&1 || true"
    done
  } >"$work/hook"
  mkdir -p -- "$root${DPKG_HOOK%/*}"
  put_copy "$work/hook" "$root$DPKG_HOOK"
}

# The hook cannot wait for the layer's lock, which the service holds throughout. This lock ends with the caller's shell.
lock_notes() {
  exec 8<"$root$KEPT"
  flock 8
}

# note_around_dpkg pre|post: is the hook. It skips the many runs of a task, which takes its own notes.
note_around_dpkg() {
  read_record
  [ "$(column_of_state FILES)" = new ] || return 0
  lock_notes
  is_old_tree "$root$KEPT/usr" || return 0
  if [ "$1" = post ]; then note_changed_files; else note_missed_run; fi
}

# What has changed while dpkg did nothing, as during a download or between two tasks, is not the upgrade's work.
skip_other_edits() {
  is_dpkg_idle || return 0
  if [ "$state" = system-upgrading ]; then note_changed_files; else note_missed_run; fi
}

note_changed_files() { note_changes changed; }

# dpkg skips its second hook if it is interrupted. Anything since may then be the work of either.
note_missed_run() { note_changes changed edited; }

# note_changes LIST...: adds the paths that have changed since the last note to these lists, or only to "edited" if dpkg's
# database is as it was.
note_changes() {
  database_checksum >"$work/checksum"
  ! cmp -s -- "$work/checksum" "$root$KEPT/checksum" || set -- edited
  list_single_files >"$work/now"
  if ! cmp -s -- "$work/now" "$root$KEPT/seen"; then
    for list; do
      { lines_in "$root$KEPT/$list" && differences "$root$KEPT/seen" "$work/now"; } | sort -u >"$work/noted"
      put_copy "$work/noted" "$root$KEPT/$list"
    done
    put_copy "$work/now" "$root$KEPT/seen"
  fi
  [ "$1" = edited ] || put_copy "$work/checksum" "$root$KEPT/checksum"
}

# Prints the paths that a rollback takes back, and writes those that others may have changed to $work/edited. It needs the
# present listing in $work/now. If the hook has missed a run of dpkg, any later change may be the work of either.
paths_to_take_back() {
  differences "$root$KEPT/seen" "$work/now" >"$work/later"
  lines_in "$root$KEPT/edited" | sort -u - "$work/later" >"$work/edited"
  cat "$root$KEPT/changed"
  matching "$GENERATED_PATTERN" <"$work/edited"
  ! has_dpkg_run || cat "$work/later"
}

# Saves the edited files among those that plan_rollback has chosen. A failure must not stop the rollback.
save_edits() {
  cat "$work/returning" "$work/added-files" | also_in "$work/edited" |
    not_matching "$GENERATED_PATTERN|/var/.*|/etc/ld\\.so\\.cache" | while IFS= read -r path; do
    ! is_about_to_be_lost "$path" || save_edit "$path" || warn "cannot save the edited $path"
  done
}

is_about_to_be_lost() {
  is_file "$root$1" && ! is_same_file "$root$1" "$root$KEPT/files$1" || return 1
  # A file whose copy is gone has returned before a power cut.
  is_file "$root$KEPT/files$1" || grep -Fqx -- "$1" "$work/added-files"
}

# A hard link needs no space. Half a copy would leave the disk full for the rest of the rollback.
save_edit() {
  saved=$root$SAVED_EDITS/$task$1
  mkdir -p -- "${saved%/*}" || return
  ln -fPT -- "$root$1" "$saved" 2>/dev/null || is_same_file "$root$1" "$saved" || put_copy "$root$1" "$saved" ||
    { rm -f -- "$saved.dpkg-new" && return 1; }
  sync --file-system -- "${saved%/*}" || return
  say "saves the edited $1 as $SAVED_EDITS/$task$1"
}

# Adds the saved files to $cause, which the task's result and the device's status show. The log names each of them.
mention_saved_edits() {
  find "$root$SAVED_EDITS/$task" ! -type d -printf '/%P\n' 2>/dev/null | sort >"$work/saved"
  [ -s "$work/saved" ] || return 0
  others=$(($(wc -l <"$work/saved") - 1))
  mention="; edits were saved in $SAVED_EDITS: $(first_line <"$work/saved" | cut -c 1-80)"
  [ "$others" = 0 ] || mention="$mention and $others more"
  cause=$(printf '%s\n' "${cause%%; edits were saved *}" | cut -c "1-$((CAUSE_MAX_CHARS - ${#mention}))")$mention
}
