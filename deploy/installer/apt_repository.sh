# Subscribes the device to the fleet's apt repository.
#
# $CONFIG keeps a copy of the source and the key, so that a run without options restores them after --uninstall.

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

# apt_source_document URL [SUITE COMPONENT...]
apt_source_document() {
  printf 'Types: deb\nURIs: %s\nSuites: %s\nSigned-By: %s\n' "$1" "${2:-./}" "$APT_KEY"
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

remove_apt_source() {
  remove "$APT_SOURCE"
  # Leaves alone a key that someone else has put there.
  [ ! -f "$root$CONFIG/apt-key.asc" ] || remove "$APT_KEY"
}
