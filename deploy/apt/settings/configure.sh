#!/bin/sh
# Runs one step of the settings package: plan_grants, apply_grants or prepare_debian_13. A step may be repeated, as dpkg
# does after a power cut.
# shellcheck disable=SC2034,SC2154 # The installer's functions set and read the variables.

set -euf
umask 022
export LC_ALL=C

here=${0%/*}
# shellcheck source=/dev/null
. "$here/installer.sh"
# shellcheck source=/dev/null
. "$here/debian_13.sh"

# Replaces the installer's record of pending restarts. The reboot after the system upgrade restarts everything.
mark() { :; }

plan_grants() {
  list_devices
  plan_support
}

apply_grants() {
  [ -s "$here/grants" ] || return 0
  [ -d "$root$CONFIG" ] || die 'cannot grant anything before the device is set up'
  plan_grants
  put_support
  put_upgrade_trial
  put_lowest_port
  put_devices
}

# A device that has joined with a token has its id in the membership file. The agent's user owns that file, so the read
# has limits.
own_id() {
  for id_file in "$CONFIG/agent.json" "$MEMBERSHIP"; do
    members=$(timeout 10 head -c 65536 -- "$root$id_file" 2>/dev/null | json_members) || continue
    ! has_member deviceId || break
  done
  member deviceId | tr -d '"'
}

is_listed() { grep -Fqx -e "$(own_id)" "$here/debian-13-devices"; }

prepare_debian_13() {
  is_listed || [ -e "$root$MOVE_MARK" ] || return 0
  # Debian 13 counts too, because this version of the package may have unpacked a source that names bookworm.
  if ! runs_release 'bookworm|trixie'; then
    remove "$MAIL_SERVER_PIN"
    say 'The apt sources stay as they are, because this device does not run Debian 12'
    return 0
  fi
  put_file /dev/null "$MOVE_MARK" 644 root:root ''
  if is_listed || runs_release bookworm; then pin_mail_server; else remove "$MAIL_SERVER_PIN"; fi
  set +f
  for source_file in "$root/etc/apt/sources.list" "$root"/etc/apt/sources.list.d/*.list "$root"/etc/apt/sources.list.d/*.sources; do
    [ ! -f "$source_file" ] || switch_suites "${source_file#"$root"}"
  done
}

pin_mail_server() {
  if [ -e "$root/usr/sbin/sendmail" ] || dpkg-query --admindir="$root/var/lib/dpkg" --list 'exim4*' 2>/dev/null | grep -q '^.[^nc]. exim4'; then
    remove "$MAIL_SERVER_PIN"
    return 0
  fi
  cat >"$work/pin" <<EOF
# The task that brings this file still installs Debian 12's patches. Without this exception, it would remove gnupg.
Package: gpg-wks-server
Pin: release n=bookworm*
Pin-Priority: 500

# Keeps the move to Debian 13 from starting a mail server. Debian 12's gnupg brings gpg-wks-server, which depends on one in
# Debian 13. If only exim4 were pinned, apt would install sendmail instead.
Package: exim4* gpg-wks-server
Pin: version *
Pin-Priority: -1
EOF
  put_parent "${MAIL_SERVER_PIN%/*}"
  put_file "$work/pin" "$MAIL_SERVER_PIN" 644 root:root ''
}

switch_suites() {
  source_for_debian_13 "$1" "$root$1" >"$work/source"
  # The mode stays, because a source may hold a password.
  cmp -s -- "$work/source" "$root$1" || put_file "$work/source" "$1" "$(stat -Lc %a "$root$1")" root:root ''
}

# shellcheck disable=SC2046 # a list of words
parse --root "${DPKG_ROOT:-/}" --no-start $(cat -- "$here/grants")
work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
"$1"
