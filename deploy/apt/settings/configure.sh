#!/bin/sh
# Runs one step of the settings package: plan_grants, apply_grants, end_grants or prepare_debian_13. A step may be
# repeated, as dpkg does after a power cut.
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

# Leaves the device with root's grants, as far as this version does not withdraw them, and with those of this version.
apply_grants() {
  grants_of settings >"$work/earlier"
  [ -n "$options" ] || [ -s "$work/earlier" ] || return 0
  [ -d "$root$CONFIG" ] || die 'cannot grant anything before the device is set up'
  divide_grants
  divide_low_ports
  end_earlier_grants
  plan_grants
  # After a power cut, a grant that the record lacks would count as root's.
  sort -u "$work/earlier" "$work/by-settings" >"$work/both"
  put_owners "$work/by-root" "$work/both"
  put_support
  put_upgrade_trial
  put_lowest_port
  put_devices
  put_owners "$work/by-root" "$work/by-settings"
}

# Runs without this version's options, once the package is removed.
end_grants() { apply_grants; }

# Lists the grants that the device has after this step in $work/by-root and $work/by-settings.
divide_grants() {
  : >"$work/suspended"
  # dpkg has replaced support.json. Earlier grants are in the device's own file, and end when that file returns.
  if ships_support; then
    sed -En '/^(exec$|port )/p' "$work/earlier" >"$work/suspended"
    sed -Ei '/^(exec$|port )/d' "$work/earlier"
  fi
  current_grants | except "$work/earlier" | except "$work/suspended" | except_withdrawn >"$work/by-root"
  requested_grants | except "$work/by-root" | if ships_support; then sed -E '/^(exec$|port )/d'; else cat; fi |
    cat - "$work/suspended" >"$work/by-settings"
}

ships_support() { [ "$step" != end_grants ] && [ -e "$here/ships-support" ]; }

# A --lowest-port above root's withdraws the ports in between. One below root's grants them until its line is deleted.
divide_low_ports() {
  root_port=$({
    sed -n 's/^ports-below //p' "$work/earlier"
    sed -n 's/^net\.ipv4\.ip_unprivileged_port_start *= *//p' "$root$PORTS_FILE" 2>/dev/null | grep -x '[0-9][0-9]*' || echo 1024
  } | sort -n | tail -n 1)
  [ "${lowest_port:-1024}" -ge "$root_port" ] || echo "ports-below $root_port" >>"$work/by-settings"
}

# Adds the options that end the grants of earlier versions, and keep root's.
end_earlier_grants() {
  ! grep -q '^exec$' "$work/earlier" || allow_exec=${allow_exec:-false}
  ! grep -q '^port ' "$work/earlier" || keep_ports=no allowed_ports="$allowed_ports $(sed -n 's/^port //p' "$work/by-root")"
  ! grep -q '^device ' "$work/earlier" || keep_devices=no allowed_devices="$allowed_devices $(sed -n 's/^device //p' "$work/by-root")"
  ! grep -q '^ports-below ' "$work/earlier" || lowest_port=${lowest_port:-$root_port}
}

current_grants() {
  members=$(cat -- "$root$SUPPORT_FILE" 2>/dev/null | json_members) || members=''
  list_grants "$(member exec)" "$(member ports | tr -c '0-9' ' ')" "$(cat -- "$root$DEVICES_LIST" 2>/dev/null)"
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

step=$1 options=''
[ "$step" = end_grants ] || options=$(cat -- "$here/grants")
# shellcheck disable=SC2086 # a list of words
parse --root "${DPKG_ROOT:-/}" --no-start $options
work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
"$step"
