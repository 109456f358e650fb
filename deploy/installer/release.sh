# Reads the release from its folder or URL, and verifies each file against SHA256SUMS.

open_release() {
  if [ -z "$from" ]; then
    # When piped, $0 is the shell, and we would trust whatever is in the current directory.
    case $-/${0##*/} in
      *[cs]*/* | */sh | */*[!.]sh) usage_error '--from is required when install.sh is piped' ;;
    esac
    from=$(dirname -- "$0")
    [ -f "$from/SHA256SUMS" ] || usage_error "no release found next to $0: use --from"
  fi
  make_work
  case $from in
    https://*)
      from=${from%/}
      has curl || has wget || die 'cannot fetch the release: neither curl nor wget is installed'
      ;;
    *://*) usage_error "--from: $from is neither a folder nor an https URL" ;;
    *) [ -f "$from/SHA256SUMS" ] || die "cannot use $from: it is not a release folder (no SHA256SUMS)" ;;
  esac
  copy_from_release SHA256SUMS "$work/SHA256SUMS"
  if [ -n "$sums_sha256" ]; then
    [ "$(digest_of "$work/SHA256SUMS")" = "$sums_sha256" ] ||
      die "cannot use $from: its SHA256SUMS does not match --sums-sha256"
  else
    case $from in
      https://*) say "Warning: trusting $from; use --sums-sha256 to verify the release" ;;
    esac
  fi
  fetch_verified VERSION "$work/VERSION"
  read -r version <"$work/VERSION" || :
  matches "$version" '[0-9]+\.[0-9]+\.[0-9]+([-+][0-9A-Za-z.+-]+)?' || die "cannot use $from: \"$version\" is not a valid version"
  [ "${#version}" -le 64 ] || die "cannot use $from: its version has more than 64 characters"
  say "Release $version from $from"
}

copy_from_release() {
  case $from in
    https://*)
      if has curl; then
        with_progress "fetching $1" curl -fsSL --max-redirs 0 --proto '=https' --retry 3 --connect-timeout 15 --speed-limit 1000 \
          --speed-time 60 -o "$2" "$from/$1" || die "cannot fetch $from/$1"
      else
        with_progress "fetching $1" wget -q --https-only --max-redirect=0 --tries=3 --timeout=60 -O "$2" "$from/$1" ||
          die "cannot fetch $from/$1"
      fi
      ;;
    *) cp -- "$from/$1" "$2" || die "cannot read $from/$1" ;;
  esac
}

digest_of() { sha256sum <"$1" | cut -c 1-64; }

# Prints a path's digest from SHA256SUMS, or nothing if it is not listed.
release_digest() { awk -v path="$1" '$2 == path && length($1) == 64 { print $1; exit }' "$work/SHA256SUMS"; }
in_release() { [ -n "$(release_digest "$1")" ]; }

# has_content PATH-IN-RELEASE FILE
has_content() { [ -f "$2" ] && [ "$(digest_of "$2")" = "$(release_digest "$1")" ]; }

fetch_verified() {
  fetch_want=$(release_digest "$1")
  [ -n "$fetch_want" ] || die "cannot use $from: its SHA256SUMS does not list $1"
  copy_from_release "$1" "$2"
  [ "$(digest_of "$2")" = "$fetch_want" ] || die "cannot use $from: $1 does not match SHA256SUMS"
}
