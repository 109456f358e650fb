#!/bin/sh
# Builds a team's settings package from a folder like examples/settings. See docs/guides/settings.md.

set -eu
umask 022
export LC_ALL=C

NAME=harmony-fleet-settings
USAGE='usage: build-settings.sh [--has-login] SETTINGS-FOLDER REPOSITORY-FOLDER'
# Podman 5 needs these packages, but Debian only recommends them. The alternative spares older systems, which lack passt.
DEBIAN_13_DEPENDS='passt | base-files (<< 12.4), nftables'
CERTIFICATES=usr/local/share/ca-certificates
SUPPORT_FILE=etc/harmony-fleet/support.json
SUPPORT_PORTS_MAX=32
INSTALLER_FILES='etc/apt/auth.conf.d/harmony-fleet-subscription.conf etc/harmony-fleet/grant-owners'
CONTROL_FIELDS='Package|Architecture|Version|Maintainer|Description|(Pre-)?Depends|Recommends|Suggests|Enhances|Breaks|Conflicts'
CONTROL_FIELDS="$CONTROL_FIELDS|Replaces|Provides|Section|Priority|Essential|Protected|Homepage|Bugs|Origin|Source|Multi-Arch"
CONTROL_FIELDS="$CONTROL_FIELDS|Installed-Size|Built-Using|Tag|X[A-Z]*-.*"

warn() { printf 'build-settings.sh: %s\n' "$*" >&2; }

die() {
  warn "$@"
  exit 1
}

# Prints a file without what Windows adds: a byte order mark, carriage returns, and the NUL bytes of UTF-16.
plain_text_of() { tr -d '\000\r' <"$1" | sed '1s/^[^ -~]*//'; }

# Prints a file of the settings folder without comment lines and empty lines.
lines_of() {
  [ -e "$folder/$1" ] || return 0
  plain_text_of "$folder/$1" | awk 'NF && $1 !~ /^#/'
}

words_of() { lines_of "$1" | awk '{ for (i = 1; i <= NF && $i !~ /^#/; i++) print $i }' | tr -d "\"'"; }

# Whether an editor has left the file as a backup, a swap file or a lock.
is_backup() {
  case ${1##*/} in *~ | '#'*'#' | '.#'* | .*.sw[a-p] | .*.kate-swp | *.bak | *.save | *.save.[0-9]) ;; *) return 1 ;; esac
}

# A file under a mistyped name would silently have no effect.
check_folder() {
  [ -f "$folder/control" ] || die "cannot read $folder/control; start from a copy of examples/settings"
  for path in "$folder"/*; do
    case ${path##*/} in
      control | grants | debian-13-devices | public-files | files) [ -r "$path" ] || die "cannot read $path" ;;
      *.md) ;;
      *) is_backup "$path" ||
        die "cannot use $path: the folder may hold only control, grants, debian-13-devices, public-files, files and *.md" ;;
    esac
  done
}

# The files are not marked as conffiles, because a system upgrade would then keep a device's own version of a file.
copy_files() {
  [ -e "$folder/files" ] || return 0
  [ ! -e "$folder/files/DEBIAN" ] || die "cannot use $folder/files/DEBIAN: the build writes that folder itself"
  for name in "$NAME" harmony-fleet-upgrade; do
    [ ! -e "$folder/files/etc/$name" ] || die "cannot use $folder/files/etc/$name: devices keep their saved files there"
  done
  for name in $INSTALLER_FILES; do
    { [ ! -e "$folder/files/$name" ] && [ ! -L "$folder/files/$name" ]; } ||
      die "cannot use $folder/files/$name: settings may not replace this file, which install.sh writes"
  done
  mkdir -p -- "$tree"
  # The Rust cp of Debian 12 cannot copy FOLDER/. at all.
  find "$folder/files/" -mindepth 1 -maxdepth 1 -exec cp -RP -t "$tree" -- {} +
  drop_backups
  check_secrets
  make_links
  set_modes
  check_certificates
  check_text_files
  check_apt_files
  check_pin_names
  check_pin_lines
  check_dpkg_files
  check_support_file
  check_sudoers
}

# Some programs read every file in a folder, so a backup would keep an old setting in effect.
drop_backups() {
  find "$tree" ! -type d -printf '%P\n' | while IFS= read -r name; do
    is_backup "$name" || continue
    # An application's own data may have such a name.
    case $name in *.bak | *.save) warn "warning: $folder/files/$name is left out, because it looks like a backup" ;; esac
    rm -f -- "$tree/$name"
  done
}

# Whoever reaches a repository without a login can read every file of the package.
check_secrets() {
  [ "$has_login" = no ] || return 0
  lines_of public-files | sed -E 's,^[[:blank:]]*(\./)?(files)?/?,,; s/[[:blank:]]+$//' >"$work/public-files"
  secrets=$(find "$tree" -type f -printf '%P\n' | grep -Fvx -f "$work/public-files" | sort | while IFS= read -r name; do
    ! holds_secret "$tree" "$name" || printf '%s, ' "$folder/files/$name"
  done)
  [ -z "$secrets" ] || die "cannot publish ${secrets%, }: anyone who reaches the repository could read the password or private key;" \
    "pass --has-login if the repository has a login, or list a file that may be public in $folder/public-files;" \
    'removing a profile or key that you have already shipped deletes it on the devices; see docs/guides/settings.md'
}

# Prints the mode without which a file's program ignores the file, if there is such a mode.
required_mode() {
  case $1 in
    */NetworkManager/system-connections/* | etc/netplan/* | lib/netplan/* | usr/lib/netplan/*) echo 600 ;;
    etc/sudoers | etc/sudoers.d/*) echo 440 ;;
    # The file belongs to root, and sshd opens it as the user.
    */.ssh/authorized_keys | */.ssh/authorized_keys2) echo 644 ;;
    # The agent does not run as root.
    "$SUPPORT_FILE") echo 644 ;;
  esac
}

# git keeps only the executable bit, so a build from a clone would give other modes than a build from the first folder.
# Files without a required mode keep theirs, except that only root may write.
set_modes() {
  find "$tree" -type d -exec chmod 00755 {} +
  find "$tree" -type f -printf '%m %P\n' | while read -r mode name; do
    case $name in etc/sudoers.d/*[.~]*) warn "warning: sudo ignores $folder/files/$name, because its name has a . or a ~" ;; esac
    required=$(required_mode "$name")
    if [ -n "$required" ]; then
      chmod "$required" "$tree/$name"
    elif [ "$mode" != 644 ] && [ "$mode" != 755 ]; then
      warn "warning: $folder/files/$name has the mode $mode, which git does not keep; a clone has 644 or 755"
    fi
  done
}

# Where git cannot make a link, as on Windows, it writes a text file that holds the link's target. In these places, only a
# link has any effect.
make_links() {
  find "$tree" -type f \( -path '*/systemd/*.wants/*' -o -path '*/systemd/*.requires/*' -o -path "$tree/etc/localtime" \) \
    -size -2 -printf '%P\n' | while IFS= read -r name; do
    target=$(lines_of "files/$name")
    case $target in *[!A-Za-z0-9/@._+-]*) ;; */*) ln -sf -- "$target" "$tree/$name" ;; esac
  done
}

check_certificates() {
  [ -d "$tree/$CERTIFICATES" ] || return 0
  find "$tree/$CERTIFICATES" -type f -printf '%P\n' | while IFS= read -r name; do
    case $name in *.crt) ! grep -q -e '^-----BEGIN CERTIFICATE-----' "$tree/$CERTIFICATES/$name" || continue ;; esac
    warn "warning: devices will not trust $folder/files/$CERTIFICATES/$name: it must be a PEM certificate named *.crt"
  done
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
  problem=$(printf '%s\n' "$problem" | sed -n 's/^W: Did not understand pin type //p' | head -n 1)
  [ -z "$problem" ] || die "cannot use a pin in $folder/files/etc/apt: Pin must begin with version, release or origin, not \"$problem\""
}

# A pin that apt ignores would let a bad package through. A file that is named after a version has such a name.
check_pin_names() {
  for path in "$tree"/etc/apt/preferences.d/*; do
    grep -qsi '^Pin:' "$path" || continue
    case ${path##*/} in *.md | *.disabled) continue ;; *[!A-Za-z0-9_:.-]*) ;; *.pref) continue ;; *.*) ;; *) continue ;; esac
    die "cannot use $folder/files/${path#"$tree/"}: apt would ignore it; name it NAME.pref, with only letters, digits and _:.-"
  done
}

# apt silently skips a paragraph that has a priority but no Pin line, as when Version was typed in its place.
check_pin_lines() {
  for path in "$tree/etc/apt/preferences" "$tree"/etc/apt/preferences.d/*; do
    case ${path##*/} in *.md | *.disabled) continue ;; esac
    [ -f "$path" ] || continue
    awk -v RS= '{ text = "\n" tolower($0) } text ~ /\npin-priority:/ && text !~ /\npin:/ { exit 1 }' "$path" ||
      die "cannot use $folder/files/${path#"$tree/"}: apt would ignore a paragraph without a line such as 'Pin: version 1.2-3'"
  done
}

# dpkg refuses every command if its configuration has a mistake. The guard of 0.4.0 then accepts the version that replaces
# its own without a trial.
check_dpkg_files() {
  for path in "$tree/etc/dpkg/dpkg.cfg" "$tree"/etc/dpkg/dpkg.cfg.d/*; do
    name=${path#"$tree/"}
    # dpkg ignores a file with such a name.
    case $name in etc/dpkg/dpkg.cfg.d/*[!A-Za-z0-9_-]*) continue ;; esac
    [ -f "$path" ] || continue
    cat -- "$path" >"$work/.dpkg.cfg"
    problem=$(HOME=$work dpkg --print-architecture 2>&1) ||
      die "dpkg cannot read $folder/files/$name: $(printf '%s\n' "$problem" | sed 's/.*\.dpkg\.cfg:/line /; q')"
  done
}

# The agent allows nothing if it cannot use the whole file; see agent/support/permissions_file.ts.
check_support_file() {
  [ -f "$tree/$SUPPORT_FILE" ] || return 0
  # shellcheck disable=SC2119 # The argument is optional.
  members=$(json_members <"$tree/$SUPPORT_FILE") ||
    die "cannot use $folder/files/$SUPPORT_FILE: it is not a JSON object; look for a comment, a quote or a comma"
  problem=$(printf '%s\n' "$members" | awk -F '\t' -v max="$SUPPORT_PORTS_MAX" '
    function refuse(problem) { print problem; exit }
    function are_ports(list, ports, count, i) {
      if (list !~ /^\[([1-9][0-9]*(, )?)*\]$/) return 0
      count = split(substr(list, 2, length(list) - 2), ports, ", ")
      for (i = 1; i <= count; i++) if (ports[i] + 0 > 65535) return 0
      return count <= max
    }
    !NF { next }
    seen[$1]++ { refuse($1 " appears twice") }
    $1 !~ /^(exec|ports|[$]schema)$/ { refuse("it has the field " $1 ", but may have only exec and ports") }
    $1 == "exec" && $2 !~ /^(true|false)$/ { refuse("exec must be true or false") }
    $1 == "ports" && !are_ports($2) { refuse("ports must be a list of at most " max " numbers from 1 to 65535") }')
  [ -z "$problem" ] || die "cannot use $folder/files/$SUPPORT_FILE: $problem"
}

# sudo skips a line that it cannot read, so a mistake would silently give nobody the right.
check_sudoers() {
  visudo=$(PATH=$PATH:/usr/sbin:/sbin command -v visudo) || return 0
  for path in "$tree/etc/sudoers" "$tree"/etc/sudoers.d/*; do
    name=${path#"$tree/"}
    case $name in etc/sudoers.d/*[.~]*) continue ;; esac
    [ -f "$path" ] || continue
    # visudo would read included files from this machine.
    sed -E 's/^[[:blank:]]*[@#]include(dir)?[[:blank:]].*//' "$path" >"$work/sudoers"
    problem=$(cd "$work" && "$visudo" -c -f sudoers 2>&1) ||
      die "cannot use $folder/files/$name: $(printf '%s\n' "$problem" | sed 's/^\(visudo: \)\{0,1\}sudoers:/line /; q')"
  done
}

# install.sh refuses to run during a system upgrade, so the package carries the installer's functions.
add_library() {
  mkdir -p "$tree/DEBIAN" "$library"
  for part in constants output command_line json changes upgrades_in_progress services grants support grant_owners upgrade_trial; do
    cat -- "$here/../installer/$part.sh"
  done >"$library/installer.sh"
  cat -- "$here/settings/configure.sh" >"$library/configure.sh"
  cat -- "$here/settings/debian_13.sh" >"$library/debian_13.sh"
  echo 'Tells the next version that this one has saved the originals of its files.' >"$library/saves-originals"
  echo 'Tells the next version that this one has recorded its grants.' >"$library/records-grants"
  [ ! -f "$tree/$SUPPORT_FILE" ] || echo 'Tells configure.sh that this version has its own support.json.' >"$library/ships-support"
}

# Every maintainer script is the whole guard, because dpkg runs some of them while the package's files are missing.
add_guard() {
  while IFS= read -r line; do
    case $line in
      '. "'*) part=${line#*/} && cat -- "$here/settings/${part%\"}" ;;
      PACKAGE_VERSION=*) echo "PACKAGE_VERSION=$(sed -n 's/^Version:[[:blank:]]*//Ip' "$control" | tr -cd 'A-Za-z0-9.+~:-')" ;;
      *) printf '%s\n' "$line" ;;
    esac
  done <"$here/settings/guard.sh" >"$work/guard"
  for script in preinst postinst prerm postrm; do install -m 755 -- "$work/guard" "$tree/DEBIAN/$script"; done
  find "$tree" \( -path "$tree/DEBIAN" -o -path "$library" \) -prune -o ! -type d -printf '#path /%P\n' >>"$tree/DEBIAN/preinst"
}

# On a command line the last option wins, but in a file the other one is easily overlooked.
refuse_both() {
  ! { grep -qx -e "$1" "$library/grants" && grep -qx -e "$2" "$library/grants"; } ||
    die "$folder/grants: $1 cannot be combined with $2; delete one of them"
}

add_grants() {
  words_of grants >"$library/grants"
  other=$(grep -e '^-' "$library/grants" | grep -Evx -e '--((allow-device|lowest-port|allow-port)(=.*)?|allow-exec|no-exec|(no-)?upgrade-trial)' | head -n 1)
  [ -z "$other" ] ||
    die "$folder/grants: $other is not --allow-device, --lowest-port, --allow-exec, --no-exec, --allow-port or --[no-]upgrade-trial"
  refuse_both --allow-exec --no-exec
  refuse_both --upgrade-trial --no-upgrade-trial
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
  check_fields
  # Devices install only a higher version, and the time always rises.
  grep -qi '^Version:' "$control" || date -u '+Version: %Y%m%d.%H%M%S' >>"$control"
  [ ! -s "$library/debian-13-devices" ] || echo "Depends: $DEBIAN_13_DEPENDS" >>"$control"
  [ ! -d "$tree/$CERTIFICATES" ] || echo 'Depends: ca-certificates' >>"$control"
  merge_dependencies
}

# dpkg accepts any field, so a mistyped "Depends" would silently install nothing.
check_fields() {
  sed -n 's/^\([^[:blank:]:]*\):.*/\1/p' "$control" | grep -Eivx "$CONTROL_FIELDS" | while IFS= read -r field; do
    warn "warning: $folder/control has the field $field, which apt does not know"
  done
}

# Joins all dependencies in one field, Pre-Depends. dpkg then configures those packages first, so that their own files
# exist when the guard saves the originals.
merge_dependencies() {
  awk '
    /^[^ \t]/ { is_dependency = tolower($0) ~ /^(pre-)?depends:/; if (is_dependency) sub(/^[^:]*:/, ",") }
    is_dependency { list = list $0; next }
    { print }
    END {
      gsub(/[ \t]*,[ \t,]*/, ", ", list)
      gsub(/^, |, $/, "", list)
      if (list != "") print "Pre-Depends: " list
    }' "$control" >"$work/control"
  mv -- "$work/control" "$control"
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
    die "cannot pack $folder: $(printf '%s' "$problem" | sed "s,$tree/DEBIAN/,,g; s/'Pre-Depends'/'Depends'/" | tr -s '\n ' ' ')"
  version=$(dpkg-deb --field "$work/package.deb" Version)
  check_version
  package=$repository/${NAME}_${version}_all.deb
  mkdir -p -- "$repository"
  mv -- "$work/package.deb" "$package"
  printf '%s\n' "$package"
}

case ${1:-} in -h | --help) echo "$USAGE" && exit 0 ;; esac
has_login=no
for argument; do
  shift
  case $argument in --has-login) has_login=yes ;; -*) die "$USAGE" ;; *) set -- "$@" "$argument" ;; esac
done
[ $# = 2 ] || die "$USAGE"
command -v dpkg-deb >/dev/null || die 'dpkg-deb is missing; install the package dpkg'
folder=${1%/} repository=${2%/}
here=$(dirname -- "$(readlink -f -- "$0")")
# shellcheck source=deploy/installer/json.sh
. "$here/../installer/json.sh"
# shellcheck source=deploy/apt/settings/secrets.sh
. "$here/settings/secrets.sh"
work=$(mktemp -d)
trap 'rm -rf -- "$work"' EXIT
tree=$work/tree
library=$tree/usr/lib/$NAME

check_folder
copy_files
add_library
add_grants
add_devices
add_control
add_guard
pack
