# The paths, the log and the error handling that all parts of the guard share.

NAME=harmony-fleet-settings
PACKAGE_FOLDER=/usr/lib/$NAME
# The guard's files lie on the root file system, because a bad fstab may leave /var unmounted.
GUARD=/etc/$NAME
# The paths of the version that dpkg has.
SHIPPED=$GUARD/shipped
# Why a grant or another part of the settings could not be applied.
PROBLEM=$GUARD/problem

root=${DPKG_ROOT:-}
DPKG_DATABASE=${DPKG_ADMINDIR:-$root/var/lib/dpkg}

say() { printf '%s %s\n' "${layer_folder##*/}" "$*" || :; }
warn() { printf '%s: %s\n' "${layer_folder##*/}" "$*" >&2 || :; }

# attempt COMMAND...: runs a command that ends at its first error, and sets $attempt_code. In "COMMAND || ...", the shell
# would ignore the command's errors.
attempt() {
  set +e
  (
    set -e
    "$@"
  )
  attempt_code=$?
  set -e
}

never_fail() {
  attempt "$@"
  [ "$attempt_code" = 0 ] || warn "$1 failed"
}

make_work_folder() {
  work=$(mktemp -d)
  trap 'rm -rf -- "$work"' EXIT
  # apt fetches the index as another user.
  chmod 711 "$work"
}
