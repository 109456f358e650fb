#!/bin/sh
# A systemd generator that writes the drop-ins for the agent's user alone; those in /etc/systemd/user reach every user.
# Most of them keep an idle Podman from writing to the disk, where even a line in the journal costs up to 250 KiB.

set -eu

[ "$(id -un)" = fleet-agent ] || exit 0

units=$1
# During its smoke test, takeover.sh names the folder in which the new files wait.
library=${FLEET_LIBRARY:-/usr/lib/harmony-fleet}

mkdir -p "$units/service.d" "$units/podman.service.d"

# The unit of a health check is named after its container's ID. Podman 5 adds a dash and a suffix, and 6.2 also a prefix.
# Only a drop-in for all services reaches such units, so the condition must pass at once for any other name.
sed "s|@LIBRARY@|$library|" >"$units/service.d/harmony-fleet-health.conf" <<'END'
[Unit]
# A stop during the condition fails the unit, and Podman 4 needs the unit's name again for the container's next run.
CollectMode=inactive-or-failed

[Service]
# Only the exit code 77 skips Podman's check. The timeout ends a stuck script before systemd gives up on the unit.
ExecCondition=/bin/sh -c 'id=$${1#libpod-healthcheck-}; id=$${id%%%%-*}; [ $${#id} = 64 ] || exit 0; timeout --signal KILL 75 sh @LIBRARY@/health-check.sh "$$id"; [ $$? != 77 ]' sh %N
END

# This hides systemd's lines about routine starts, but neither failures nor what a service prints. No drop-in could do
# so, because Podman 4 starts a scope each time that it runs, and a scope has no log level.
cat >"$units/fleet-log-level.service" <<'END'
[Unit]
Description=Log level of the service manager for Harmony Fleet containers

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=-systemctl --user log-level notice
ExecStop=-systemctl --user log-level info
END

cat >"$units/podman.service.d/harmony-fleet-podman.conf" <<'END'
[Unit]
Wants=fleet-log-level.service

[Service]
# At the usual level, Podman logs each start and each request.
Environment=LOGGING=--log-level=warn
# systemd warns at each start that Podman's network helpers are still in the unit. This level hides that warning, and
# also the one about a failure, which the last line replaces.
LogLevelMax=err
SyslogLevel=err
ExecStopPost=-/bin/sh -c '[ "$$SERVICE_RESULT" = success ] || echo "%n: Failed with result $$SERVICE_RESULT, status $$EXIT_STATUS"'
END

# Podman starts without our settings if their script fails. systemd reads the environment file anew for each command. The
# file is removed afterwards, or the script would take its own variable for the device's.
cat >"$units/podman.service.d/harmony-fleet-settings.conf" <<END
[Service]
ExecStartPre=-/bin/sh $library/configure-podman.sh %t/harmony-fleet-podman.env
EnvironmentFile=-%t/harmony-fleet-podman.env
ExecStopPost=-/bin/rm -f %t/harmony-fleet-podman.env
END

mkdir -p "$units/fleet-containers-start.service.d"
cat >"$units/fleet-containers-start.service.d/harmony-fleet-settings.conf" <<END
[Service]
ExecStartPre=-/bin/sh $library/configure-podman.sh
END
