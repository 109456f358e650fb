#!/bin/sh
# Builds a team's settings package from a folder like examples/settings. See docs/guides/settings.md.

set -eu
umask 022
export LC_ALL=C

NAME=harmony-fleet-settings
USAGE='usage: build-settings.sh SETTINGS-FOLDER REPOSITORY-FOLDER'
# Podman 5 needs these packages, but Debian only recommends them. The alternative spares older systems, which lack passt.
DEBIAN_13_DEPENDS='passt | base-files (<< 12.4), nftables'

die() {
  printf 'build-settings.sh: %s\n' "$*" >&2
  exit 1
}

# Prints a file of the settings folder without comment lines and empty lines, and without what Windows adds: a byte order
# mark, carriage returns, and the NUL bytes of UTF-16.
lines_of() {
  [ -e "$folder/$1" ] || return 0
  tr -d '\000\r' <"$folder/$1" | sed '1s/^[^ -~]*//' | awk 'NF && $1 !~ /^#/'
}

words_of() { lines_of "$1" | awk '{ for (i = 1; i <= NF && $i !~ /^#/; i++) print $i }' | tr -d "\"'"; }

# A file under a mistyped name would silently have no effect.
check_folder() {
  [ -f "$folder/control" ] || die "cannot read $folder/control; start from a copy of examples/settings"
  for path in "$folder"/*; do
    case ${path##*/} in
      control | grants | debian-13-devices | files) [ -r "$path" ] || die "cannot read $path" ;;
      *.md | *~) ;;
      *) die "cannot use $path: the folder may hold only control, grants, debian-13-devices, files and *.md" ;;
    esac
  done
}

# The files keep their modes, except that only root may write. They are not marked as conffiles, because a system upgrade
# would then keep a device's own version of a file.
copy_files() {
  [ -e "$folder/files" ] || return 0
  [ ! -e "$folder/files/DEBIAN" ] || die "cannot use $folder/files/DEBIAN: the build writes that folder itself"
  cp -RP -- "$folder/files/." "$tree"
  find "$tree" -type d -exec chmod 00755 {} +
  check_text_files
  check_apt_files
}

# Whether a file is text with CRLF line endings or a UTF-8 byte order mark, or is UTF-16.
is_windows_text() { grep -IqP '\r$|^\xef\xbb\xbf' "$1" || [ "$(od -An -N2 -tx1 "$1")" = ' ff fe' ]; }

is_script() { head -c 5 "$1" | grep -aq '#!'; }

# Many programs misread a script or a setting that was saved on Windows. An application's data may be meant that way.
check_text_files() {
  find "$tree" -type f -printf '%P\n' | while IFS= read -r name; do
    case $name in opt/* | srv/* | var/* | usr/share/*) is_script "$tree/$name" || continue ;; esac
    ! is_windows_text "$tree/$name" ||
      die "cannot use $folder/files/$name: it has CRLF line endings or a byte order mark; save it as plain UTF-8 with LF"
  done
}

# A device whose apt cannot read its own settings installs nothing, not even the package that corrects them.
check_apt_files() {
  [ -d "$tree/etc/apt" ] || return 0
  command -v apt-cache >/dev/null || die "cannot check $folder/files/etc/apt: apt-cache is missing; install the package apt"
  printf 'Dir "%s";\n' "$tree" >"$work/apt.conf"
  # The tree has no package lists, so apt would reject any default release.
  problem=$(APT_CONFIG=$work/apt.conf apt-cache -o Dir::Cache="$work" -o APT::Default-Release= policy 2>&1) ||
    die "apt cannot read $folder/files: $(printf '%s' "$problem" | sed -n "s,$tree/,,g; s/^E: //p" | head -n 1)"
}

# install.sh refuses to run during a system upgrade, so the package carries the installer's functions.
add_scripts() {
  mkdir -p "$tree/DEBIAN" "$library"
  for part in constants output command_line json changes upgrades_in_progress services grants support; do
    cat -- "$here/../installer/$part.sh"
  done >"$library/installer.sh"
  cat -- "$here/settings/configure.sh" >"$library/configure.sh"
  install -m 755 -- "$here/settings/postinst.sh" "$tree/DEBIAN/postinst"
}

add_grants() {
  words_of grants >"$library/grants"
  other=$(grep -e '^-' "$library/grants" | grep -Evx -e '--((allow-device|lowest-port|allow-port)(=.*)?|allow-exec|no-exec)' | head -n 1)
  [ -z "$other" ] || die "$folder/grants: $other is not --allow-device, --lowest-port, --allow-exec, --no-exec or --allow-port"
  # The postinst never fails, so a mistake must show here.
  problem=$(DPKG_ROOT=$tree sh "$library/configure.sh" plan_grants 2>&1) || die "$folder/grants: ${problem#install.sh: }"
}

add_devices() {
  words_of debian-13-devices | sed 's,^device/,,' >"$library/debian-13-devices"
  other=$(grep -Evx '[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?' "$library/debian-13-devices" | head -n 1)
  [ -z "$other" ] || die "$folder/debian-13-devices: \"$other\" must be a device's name, 1 to 63 of a-z, 0-9 and -"
}

add_control() {
  control=$tree/DEBIAN/control
  printf 'Package: %s\nArchitecture: all\n' "$NAME" >"$control"
  lines_of control >>"$control"
  # An empty field is dropped, so that more packages can be put in front of those that are there.
  sed -Ezi 's/\nDepends:[[:blank:]]*\n([^[:blank:]]|$)/\n\1/I' "$control"
  # Devices install only a higher version, and the time always rises.
  grep -qi '^Version:' "$control" || date -u '+Version: %Y%m%d.%H%M%S' >>"$control"
  [ -s "$library/debian-13-devices" ] || return 0
  if grep -qi '^Depends:' "$control"; then
    sed -i "s/^Depends:/& $DEBIAN_13_DEPENDS,/I" "$control"
  else
    echo "Depends: $DEBIAN_13_DEPENDS" >>"$control"
  fi
}

check_version() {
  for path in "$repository/${NAME}_"*_all.deb; do
    [ -e "$path" ] || continue
    published=${path%_all.deb}
    dpkg --compare-versions "$version" gt "${published##*_}" ||
      die "cannot publish version $version: devices would ignore it, because it is not higher than that of $path"
  done
}

pack() {
  # Ubuntu's default is zstd, which Debian 11 cannot unpack.
  problem=$(dpkg-deb --root-owner-group -Zxz --build "$tree" "$work/package.deb" 2>&1) ||
    die "cannot pack $folder: $(printf '%s' "$problem" | sed "s,$tree/DEBIAN/,,g" | tr -s '\n ' ' ')"
  version=$(dpkg-deb --field "$work/package.deb" Version)
  check_version
  package=$repository/${NAME}_${version}_all.deb
  mkdir -p -- "$repository"
  mv -- "$work/package.deb" "$package"
  printf '%s\n' "$package"
}

case ${1:-} in -h | --help) echo "$USAGE" && exit 0 ;; esac
[ $# = 2 ] || die "$USAGE"
command -v dpkg-deb >/dev/null || die 'dpkg-deb is missing; install the package dpkg'
folder=${1%/} repository=${2%/}
here=$(dirname -- "$(readlink -f -- "$0")")
work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
tree=$work/tree
library=$tree/usr/lib/$NAME

check_folder
copy_files
add_scripts
add_grants
add_devices
add_control
pack
