#!/bin/sh
# Never fails: a half-configured package would fail every system upgrade, and keep the device from rebooting.

if [ "$1" = configure ]; then
  for step in apply_grants prepare_debian_13; do
    sh "$DPKG_ROOT/usr/lib/harmony-fleet-settings/configure.sh" "$step" ||
      echo "harmony-fleet-settings: $step failed; the next version of the package tries again" >&2
  done
  # If something else installed the package, the next system upgrade still reboots.
  touch "$DPKG_ROOT/run/reboot-required"
fi
exit 0
