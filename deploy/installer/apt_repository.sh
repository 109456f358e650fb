# Subscribes the device to the fleet's apt repository.
#
# $CONFIG keeps a copy of the source and the key, so that a run without options restores them after --uninstall.

# What lets apt trust the fleet's CA for the repository's host: apt's setting, the CAs, and the script that lists them.
APT_TRUST=/etc/apt/apt.conf.d/90harmony-fleet-ca
APT_BUNDLE=/etc/apt/harmony-fleet-ca.pem
APT_BUNDLE_HOOK=/etc/ca-certificates/update.d/harmony-fleet
SYSTEM_BUNDLE=/etc/ssl/certs/ca-certificates.crt

check_apt_repository() {
  [ -n "$apt_repository$apt_key" ] || return 0
  if [ "$apt_repository" = none ]; then
    [ -z "$apt_key" ] || usage_error '--apt-key cannot be combined with --apt-repository none'
    return 0
  fi
  [ -d "$root/etc/apt" ] || die 'cannot add an apt repository: this system has no /etc/apt'
  [ -n "$apt_repository" ] || [ -f "$root$CONFIG/apt.sources" ] || usage_error '--apt-key needs --apt-repository'
  [ -n "$apt_key" ] || [ -f "$root$CONFIG/apt-key.asc" ] || usage_error '--apt-repository needs --apt-key'
  [ -n "$apt_key" ] || return 0
  check_readable "$apt_key"
  # Read only once, because it may be a pipe.
  apt_key_text=$(head -c 1048576 -- "$apt_key" | tr -d '\000\r' | sed '1s/^[^ -~]*//')
  case $apt_key_text in
    *'PRIVATE KEY'*) die "cannot use $apt_key: it holds a private key; give the output of gpg --armor --export" ;;
    '-----BEGIN PGP PUBLIC KEY BLOCK-----'*'-----END PGP PUBLIC KEY BLOCK-----'*) ;;
    *) die "cannot use $apt_key: it is not a public key as text; give the output of gpg --armor --export" ;;
  esac
}

# apt_source_document URL [SUITE COMPONENT...]: a plain folder has the suite "/". With the usual "./", apt would ask for
# paths that an object store such as S3 does not find.
apt_source_document() {
  printf 'Types: deb\nURIs: %s\nSuites: %s\nSigned-By: %s\n' "$1" "${2:-/}" "$APT_KEY"
  [ $# -gt 1 ] || return 0
  shift 2
  printf 'Components: %s\n' "$*"
}

# The key goes first: apt reports an error for a source whose key is missing.
put_apt_repository() {
  if [ "$apt_repository" = none ]; then
    remove_apt_source
    remove "$CONFIG/apt.sources"
    remove "$CONFIG/apt-key.asc"
    return 0
  fi
  [ -z "$apt_key" ] || printf '%s\n' "$apt_key_text" >"$work/apt-key.asc"
  # shellcheck disable=SC2086 # a list of words
  [ -z "$apt_repository" ] || (set -f && apt_source_document $apt_repository) >"$work/apt.sources"
  put_apt_file apt-key.asc "$APT_KEY"
  put_apt_file apt.sources "$APT_SOURCE"
  put_apt_trust
  [ -n "$apt_repository" ] || return 0
  # A subscription made by hand would list the repository twice, and its pin would block the site's own packages.
  remove "${APT_SOURCE%.sources}.list"
  remove /etc/apt/preferences.d/harmony-fleet
}

# put_apt_file NAME PATH: installs this run's file. Without one, it restores only a file that is missing, because a
# package may have moved the source or replaced the key since.
put_apt_file() {
  apt_file=$work/$1
  if [ -f "$apt_file" ]; then
    put_file "$apt_file" "$CONFIG/$1" 640 "root:$ACCOUNT" ''
  else
    apt_file=$root$CONFIG/$1
    [ -f "$apt_file" ] && [ ! -e "$root$2" ] || return 0
  fi
  put_parent "${2%/*}"
  put_file "$apt_file" "$2" 644 root:root ''
}

# Lets apt on a joined device trust the fleet's CA, but only for the host of the fleet's repository. apt's CaInfo replaces
# the system's CAs, so the bundle has those too, and update-ca-certificates renews the bundle whenever they change.
put_apt_trust() {
  apt_host=$(planned_text apt.sources "$APT_SOURCE" | sed -n 's,^URIs: *https://\([A-Za-z0-9._-]*\).*,\1,p' | head -n 1)
  members=''
  [ -z "$apt_host" ] || members=$(planned_text agent.json "$CONFIG/agent.json" | json_members) || :
  if ! has_member join.fleetId || [ "$(member nats.caFile)" != "\"$CONFIG/ca.pem\"" ]; then
    remove_apt_trust
    return 0
  fi
  {
    [ ! -f "$root$SYSTEM_BUNDLE" ] || cat -- "$root$SYSTEM_BUNDLE"
    # Every user can read the bundle, and a file from --ca-file may also hold a key.
    planned_text ca.pem "$CONFIG/ca.pem" | sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p'
  } >"$work/apt-trust"
  put_apt_trust_file "$APT_BUNDLE" 644
  cat >"$work/apt-trust" <<EOF
#!/bin/sh -e
# Renews the CAs that apt trusts for the fleet's repository.
umask 022
sed -n '/BEGIN CERTIFICATE/,/END CERTIFICATE/p' $SYSTEM_BUNDLE $CONFIG/ca.pem >$APT_BUNDLE.new
sync $APT_BUNDLE.new
mv -f $APT_BUNDLE.new $APT_BUNDLE
EOF
  put_apt_trust_file "$APT_BUNDLE_HOOK" 755
  printf 'Acquire::https::%s::CaInfo "%s";\n' "$apt_host" "$APT_BUNDLE" >"$work/apt-trust"
  put_apt_trust_file "$APT_TRUST" 644
}

# planned_text NAME PATH: prints this run's version of a file, which a dry run has not installed, or else the device's.
planned_text() { cat -- "$work/$1" 2>/dev/null || cat -- "$root$2" 2>/dev/null || :; }

# put_apt_trust_file PATH MODE
put_apt_trust_file() {
  put_parent "${1%/*}"
  put_file "$work/apt-trust" "$1" "$2" root:root ''
}

remove_apt_trust() { for apt_path in "$APT_TRUST" "$APT_BUNDLE_HOOK" "$APT_BUNDLE"; do remove "$apt_path"; done; }

remove_apt_source() {
  remove_apt_trust
  remove "$APT_SOURCE"
  # Leaves alone a key that someone else has put there.
  [ ! -f "$root$CONFIG/apt-key.asc" ] || remove "$APT_KEY"
}
