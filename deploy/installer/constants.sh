# The paths, limits and exit codes that all parts share.

LIBRARY=/usr/lib/harmony-fleet
STATE=/var/lib/harmony-fleet
CONFIG=/etc/harmony-fleet
UNITS=/etc/systemd/system
AGENT_LINK=/usr/local/bin/fleet-agent
UPDATER_LINK=/usr/local/sbin/fleet-updater
DENO=$LIBRARY/deno
# The SHA-256 and path of each agent that install.sh has installed. They tell a damaged file from another build.
AGENT_DIGESTS=$STATE/installed-agents.sha256
# The Debian package, which replaces the updater at boot.
PACKAGE=harmony-fleet-updater
ACCOUNT=fleet-agent
PROGRAMS='fleet-agent fleet-updater'
TEMP=.harmony-install
# The files in $CONFIG.
SECRETS='nats-password nats-token nats.creds zitadel-key.json oidc-key.json proxy.env'
SETTINGS="$SECRETS ca.pem artifact-ca.pem agent.json updater.json"
# The agent's own files on a device that joins.
JOIN_TOKEN=$STATE/agent/join-token
DEVICE_KEY=$STATE/agent/device-key
MEMBERSHIP=$STATE/agent/membership.json
# What root has granted to containers. The agent reads the list, and accepts no more than DEVICES_MAX lines.
DEVICES_LIST=$CONFIG/allowed-devices
DEVICES_MAX=32
DEVICES_SCRIPT=/usr/local/sbin/fleet-allow-devices
DEVICES_UNIT=fleet-allow-devices.service
DEVICES_RULES=/etc/udev/rules.d/99-harmony-fleet.rules
PORTS_FILE=/etc/sysctl.d/60-harmony-fleet.conf
# What root allows fleetctl exec and port-forward to do. The agent accepts no more than SUPPORT_PORTS_MAX ports.
SUPPORT_FILE=$CONFIG/support.json
SUPPORT_PORTS_MAX=32
# Whether root or the settings gave each grant; see grant_owners.sh.
GRANT_OWNERS=$CONFIG/grant-owners
# While this file exists, the packages of a system upgrade are on trial. Their guard writes the next three itself.
UPGRADE_TRIAL_MARK=$CONFIG/upgrade-trial
UPGRADE_GUARD=/etc/harmony-fleet-upgrade
UPGRADE_SERVICE=fleet-upgrade-trial.service
UPGRADE_DROP_IN=$UNITS/fleet-settings-trial.service.d/harmony-fleet-upgrade.conf
# Has a folder for each task whose rollback has saved root's files. Only root and --purge delete them.
SAVED_EDITS=$UPGRADE_GUARD/edits
# The units of agent, updater and Podman read the proxy from this file. apt's files are derived from it.
PROXY_FILE=$CONFIG/proxy.env
PROXY_APT=/etc/apt/apt.conf.d/90harmony-fleet-proxy
PROXY_APT_LOGIN=/etc/apt/auth.conf.d/harmony-fleet-proxy.conf
PROXY_PODMAN=/etc/systemd/user/podman.service.d/harmony-fleet-proxy.conf
# The fleet's apt repository. While APT_SOURCE exists, a system upgrade installs $PACKAGE from it.
APT_SOURCE=/etc/apt/sources.list.d/harmony-fleet.sources
APT_KEY=/etc/apt/keyrings/harmony-fleet.asc
# Only install.sh writes or removes the repository's login.
APT_LOGIN=/etc/apt/auth.conf.d/harmony-fleet-subscription.conf
HOSTS_HOOK=/usr/share/containers/oci/hooks.d/harmony-fleet.json
# Written by configure-podman.sh.
PODMAN_SETTINGS=$STATE/home/.config/containers/containers.conf.d/00-harmony-fleet.conf
USER_GENERATOR=/etc/systemd/user-generators/harmony-fleet
# What starts, checks and stops containers, as NAME-IN-RELEASE:PATH. Each file needs only those before it.
CONTAINERS_STOP=fleet-containers-stop.service
CONTAINER_UNITS="stop-containers.sh:$LIBRARY/stop-containers.sh
$CONTAINERS_STOP:$UNITS/$CONTAINERS_STOP
allow-ping.sh:$LIBRARY/allow-ping.sh
user-manager.conf:$UNITS/user@.service.d/harmony-fleet.conf
fleet-containers-start.service:/etc/systemd/user/fleet-containers-start.service
fleet-containers-cleanup.service:/etc/systemd/user/fleet-containers-cleanup.service
podman-restart.conf:/etc/systemd/user/podman-restart.service.d/harmony-fleet.conf
podman-service.conf:/etc/systemd/user/podman.service.d/harmony-fleet.conf
health-check.sh:$LIBRARY/health-check.sh
filter-hosts.sh:$LIBRARY/filter-hosts.sh
hosts-hook.json:$HOSTS_HOOK
configure-podman.sh:$LIBRARY/configure-podman.sh
user-generator.sh:$USER_GENERATOR"
# A release lists this file if its compiled programs are laid out for pages larger than 4 KiB.
LARGE_PAGES=bin/aarch64/LARGE-PAGES

HOST_PATTERN='(\[[0-9a-fA-F:.]+\]|[A-Za-z0-9._-]+)'

EXIT_BUSY=4
EXIT_USAGE=64
EXIT_ENVIRONMENT=75

# The oldest systemd with all the features that the updater uses.
SYSTEMD_MIN=245

# The agent unit's start timeout, plus the updater's margin.
READY_SECONDS=255
# systemd gives a user manager 90 s to stop before killing it.
USER_SECONDS=100
# How long Podman may take to delete its storage, which can be many gigabytes on a slow card.
RESET_SECONDS=1800
