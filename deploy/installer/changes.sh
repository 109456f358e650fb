# Changes one file, directory or link at a time, and cleans up when the script exits.

changes=0
changed() {
  changes=$((changes + 1))
  if [ "$dry" = yes ]; then say "would $1"; else say "+ $1"; fi
}

# say_changes TEXT: prints the number of changes, or the text if there were none.
say_changes() {
  case $changes in 0) say "$1" ;; 1) say '1 change' ;; *) say "$changes changes" ;; esac
}

# Records a pending restart. Call it before making the change that needs one.
mark() {
  [ "$live" = yes ] || return 0
  for mark_what in "$@"; do
    [ "$dry" = yes ] || [ -e "$root$STATE/setup-$mark_what" ] || {
      : >"$root$STATE/setup-$mark_what"
      flush "$root$STATE"
    }
  done
}
marked() { [ -e "$root$STATE/setup-$1" ]; }
unmark() { rm -f -- "$root$STATE/setup-$1"; }

flush() { sync "$1" 2>/dev/null || sync; }

# An image has no fleet-agent user yet, so its ownership is set at first boot.
own() { [ "$live" = no ] || chown "$1" "$2"; }

mode_is() { [ "$(stat -c %a "$1")" = "$2" ]; }
owner_is() { [ -n "$root" ] || [ "$(stat -c %U:%G "$1")" = "$2" ]; }

# put_directory PATH MODE OWNER:GROUP
put_directory() {
  if [ -d "$root$1" ]; then
    ! mode_is "$root$1" "$2" || ! owner_is "$root$1" "$3" || return 0
    changed "set mode and owner of $1"
    [ "$dry" = no ] || return 0
  else
    changed "create $1"
    [ "$dry" = no ] || return 0
    (umask 077 && mkdir -p -- "$root$1")
  fi
  own "$3" "$root$1"
  chmod "$2" "$root$1"
}

# Creates a system directory that a minimal image may lack.
put_parent() {
  [ -d "$root$1" ] || [ "$dry" = yes ] || mkdir -p -- "$root$1"
}

temp_of() {
  printf '%s/%s.%s' "$root${1%/*}" "$TEMP" "${1##*/}"
  # Podman reads even hidden *.json files as hooks, and starts no container if one is incomplete.
  [ "$1" != "$HOSTS_HOOK" ] || printf .part
}

# publish PATH MODE OWNER:GROUP: renames the staged file into place.
publish() {
  publish_temp=$(temp_of "$1")
  own "$3" "$publish_temp"
  chmod "$2" "$publish_temp"
  flush "$publish_temp"
  mv -f -T -- "$publish_temp" "$root$1"
  flush "$root${1%/*}"
}

# put_file SOURCE PATH MODE OWNER:GROUP MARKS: installs a local file.
put_file() {
  if [ -f "$root$2" ] && [ ! -L "$root$2" ] && cmp -s -- "$1" "$root$2" && mode_is "$root$2" "$3" &&
    owner_is "$root$2" "$4"; then
    return 0
  fi
  changed "write $2"
  [ "$dry" = no ] || return 0
  # shellcheck disable=SC2086 # a list of words
  mark $5
  put_temp=$(temp_of "$2")
  cmp -s -- "$1" "$put_temp" || (umask 077 && cat -- "$1" >"$put_temp")
  publish "$2" "$3" "$4"
}

# keep PATH SOURCE: saves PATH for rollback if SOURCE is about to change it.
keep() {
  [ "$dry" = yes ] || [ ! -f "$root$1" ] || [ -z "$2" ] || cmp -s -- "$2" "$root$1" || ln -f -- "$root$1" "$root$1.previous"
}

# set_aside PATH: saves a file for put_back, until this run ends.
set_aside() { [ "$dry" = yes ] || [ ! -f "$root$1" ] || ln -f -- "$root$1" "$(temp_of "$1").aside"; }
put_back() { [ ! -f "$(temp_of "$1").aside" ] || replace_with "$(temp_of "$1").aside" "$1"; }

# replace_with FILE PATH. If both are links to one file, mv would fail.
replace_with() {
  cmp -s -- "$1" "$root$2" || mv -f -T -- "$1" "$root$2"
  flush "$root${2%/*}"
}

# put_release PATH-IN-RELEASE PATH MODE MARKS: verifies and installs a file from the release.
put_release() {
  ! is_release_file "$1" "$2" "$3" || return 0
  changed "install $2"
  [ "$dry" = no ] || return 0
  # shellcheck disable=SC2086 # a list of words
  mark $4
  put_temp=$(temp_of "$2")
  has_content "$1" "$put_temp" || fetch_verified "$1" "$put_temp"
  publish "$2" "$3" root:root
}

is_release_file() {
  [ -f "$root$2" ] && [ ! -L "$root$2" ] && mode_is "$root$2" "$3" && owner_is "$root$2" root:root &&
    [ "$(digest_of "$root$2")" = "$(release_digest "$1")" ]
}

# put_link TARGET PATH MARKS
put_link() {
  [ "$(readlink -- "$root$2" || :)" != "$1" ] || return 0
  changed "link $2 to $1"
  [ "$dry" = no ] || return 0
  # shellcheck disable=SC2086 # a list of words
  mark $3
  rm -f -- "$(temp_of "$2")"
  ln -s -- "$1" "$(temp_of "$2")"
  mv -f -T -- "$(temp_of "$2")" "$root$2"
  flush "$root${2%/*}"
}

remove() {
  [ -e "$root$1" ] || [ -L "$root$1" ] || return 0
  changed "remove $1"
  [ "$dry" = yes ] || rm -rf -- "$root$1"
}

remove_leftovers() {
  [ "$dry" = no ] || return 0
  set --
  for leftover_folder in "$LIBRARY" "$CONFIG" "$STATE" "$UNITS" /usr/local/bin /usr/local/sbin "${DEVICES_RULES%/*}" \
    "${PORTS_FILE%/*}" "${PROXY_APT%/*}" "${PROXY_APT_LOGIN%/*}" "${PROXY_PODMAN%/*}" "${APT_SOURCE%/*}" \
    "${APT_KEY%/*}"; do
    set -- "$@" "$root$leftover_folder/$TEMP".*
  done
  for leftover_unit in $CONTAINER_UNITS; do set -- "$@" "$(temp_of "${leftover_unit#*:}")"; done
  rm -rf -- "$@"
}

# Temporary files are removed on exit, or by the next run after a kill. A dropped SSH session does not stop the script.
make_work() {
  work=$(mktemp -d)
  trap finish EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM
  trap '' HUP PIPE
}

# The rollback command, set until the replacement is known to work.
undo=:
finish() {
  trap '' INT TERM
  $undo || :
  # The previous proxy may be back.
  [ "${proxy_shared:-no}" = no ] || { share_proxy && reload_podman; }
  remove_leftovers
  rm -rf -- "$work"
}
