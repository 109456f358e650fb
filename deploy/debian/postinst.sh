#!/bin/sh
# Touches no service and never fails: the updater may be running the very upgrade that installs this package.

if [ "$1" = configure ]; then
  # Reinstalling grants new tries.
  rm -f "$DPKG_ROOT/var/lib/harmony-fleet/updater/package/tries"
  if [ -L "$DPKG_ROOT/usr/local/sbin/fleet-updater" ]; then
    # If something else installed the package, the next system upgrade still reboots.
    touch "$DPKG_ROOT/run/reboot-required"
    echo "$DPKG_MAINTSCRIPT_PACKAGE takes over at the next boot"
  else
    echo "$DPKG_MAINTSCRIPT_PACKAGE does nothing until install.sh has set up this device"
  fi
fi
exit 0
