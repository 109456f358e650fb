#!/bin/sh
# The device keeps the updater and Deno that are in service: they are not the package's files.

case $1 in remove | purge) rm -f "$DPKG_ROOT/run/harmony-fleet/package-problem" ;; esac
exit 0
