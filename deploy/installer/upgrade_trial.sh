# Turns the trial of system upgrades on or off. The updater looks for the mark when a task begins, and brings the guard.
#
# An empty mark says that root has asked for the trial. A mark with the line "default" says that nobody has. The updater
# then gives a Raspberry Pi no trial, and reports no problem on a device that can never have one. For an updater of
# 0.5.0, any mark turns the trial on.

# A new device has the trial, unless root chooses otherwise.
put_default_upgrade_trial() {
  [ -z "$upgrade_trial" ] && [ ! -e "$root$UPGRADE_TRIAL_MARK" ] && ! was_installed || return 0
  echo default >"$work/upgrade-trial"
  put_file "$work/upgrade-trial" "$UPGRADE_TRIAL_MARK" 644 root:root ''
}

# The agent's link is an installation's last file. --uninstall removes it, but keeps what the programs have stored.
was_installed() {
  [ -L "$root$AGENT_LINK" ] ||
    find "$root$STATE/agent" "$root$STATE/updater" -type f ! -name "${JOIN_TOKEN##*/}" 2>/dev/null | grep -q .
}

put_upgrade_trial() {
  case $upgrade_trial in
    on) put_file /dev/null "$UPGRADE_TRIAL_MARK" 644 root:root '' ;;
    off) remove "$UPGRADE_TRIAL_MARK" ;;
  esac
}

# Without an agent, the next boot would fail its trial, and undo the packages.
remove_upgrade_guard() {
  [ -d "$root$UPGRADE_GUARD" ] || return 0
  if grep -qsx verdict=pending "$root$UPGRADE_GUARD/record"; then
    warn "refused: a system upgrade is on trial; wait for its verdict, which journalctl -u $UPGRADE_SERVICE shows"
    exit "$EXIT_BUSY"
  fi
  if [ "$dry" = no ] && [ -e "$root$UPGRADE_GUARD/guard.sh" ]; then DPKG_ROOT=$root sh "$root$UPGRADE_GUARD/guard.sh" drop; fi
  remove "$UPGRADE_DROP_IN"
  [ "$dry" = yes ] || rmdir -- "$root${UPGRADE_DROP_IN%/*}" 2>/dev/null || :
  remove "$UNITS/$UPGRADE_SERVICE"
  if [ "$purge" = no ] && [ -d "$root$SAVED_EDITS" ]; then remove_all_but_saved_edits; else remove "$UPGRADE_GUARD"; fi
}

remove_all_but_saved_edits() {
  for guard_file in "$root$UPGRADE_GUARD"/*; do
    [ "$guard_file" = "$root$SAVED_EDITS" ] || remove "${guard_file#"$root"}"
  done
  say "Kept: $SAVED_EDITS, where rollbacks have saved your edits (--purge removes it)"
}
