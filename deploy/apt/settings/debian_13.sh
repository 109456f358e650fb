# What both configure.sh and the guard know about the move from Debian 12 to 13.
# shellcheck shell=sh disable=SC2034,SC2154 # The scripts that read this file set and read the variables.

MAIL_SERVER_PIN=/etc/apt/preferences.d/harmony-fleet-debian-13
# Exists on a device that has been listed for Debian 13. Such a device cannot go back to Debian 12.
MOVE_MARK=$CONFIG/debian-13

# runs_release PATTERN: whether the code name of the device's OS release matches.
runs_release() { grep -Eqx "VERSION_CODENAME=\"?($1)\"?" "$root/etc/os-release"; }

# source_for_debian_13 PATH FILE: prints the file, which is the apt source of that path, with Debian 13's suites. A URL
# or a key's path that has "bookworm" in it stays.
source_for_debian_13() {
  # The fleet's own repository must keep working, because every correction arrives through it.
  if [ "$1" = "$APT_SOURCE" ] || grep -q '# *keep-suites' "$2"; then
    cat -- "$2"
  else
    sed -E ':again; s,([[:space:]:])bookworm([-/[:space:]]|$),\1trixie\2,; t again' "$2"
  fi
}
