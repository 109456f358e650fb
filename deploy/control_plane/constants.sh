# The paths, services and limits that all parts share.

LIBRARY=/usr/lib/harmony-control
STATE=/var/lib/harmony-control
CONFIG=/etc/harmony-control
DENO=$LIBRARY/deno
NATS_SERVER=$LIBRARY/nats-server
PROGRAMS='fleet-operator fleetctl'
FLEETCTL=/usr/local/bin/fleetctl
# In starting order. Each has a user of the same name.
SERVICES='fleet-nats fleet-callout fleet-operator fleet-dashboard'
# A server with a large store takes a while to open it.
CONTROL_READY_SECONDS=60
DEFAULT_BACKUP_DIR=/var/backups/harmony-control
# fleet-backup.service reads the first of these files, and touches the second.
BACKUP_SETTINGS=$CONFIG/backup.env
BACKUP_STAMP=$STATE/last-backup
# Exists while --restore is unfinished, and allows the next run to set aside what this run has restored. It is
# empty unless the keys are still being copied.
RESTORE_MARK=$STATE/restoring
# The configuration with which NATS restores a backup, and the drop-in that selects it. The configuration exists for as
# long as NATS may run without syncing each write. Both files are in /run, so no reboot leaves syncing off.
UNSYNCED_CONFIG=/run/harmony-control-restore.conf
UNSYNCED_DROP_IN=/run/systemd/system/fleet-nats.service.d/zz-restore.conf
# What to install if the release has no server for this machine. This version and all later ones are patched.
ADVISED_NATS=2.15.3
