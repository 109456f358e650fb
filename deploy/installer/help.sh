# The text of --help.

usage() {
  cat <<'EOF'
usage: install.sh [--from DIR|URL] --join FILE --podman [OPTIONS]
           set up or repair a device
       install.sh [--from DIR|URL] --device-id ID --nats-server URL --podman
                  [OPTIONS]
           the same, for an enrolled device
       install.sh [--from DIR|URL] [OPTIONS]
           change settings, or upgrade the updater
       install.sh --uninstall [--purge]
           remove programs and units
       install.sh --control-plane --host NAME [OPTIONS]
           set up or upgrade the control plane
       install.sh --control-plane --restore DIR [OPTIONS]
           set it up from a backup

Verifies a release against its SHA256SUMS, creates the fleet-agent user,
directories, configuration, units and links, starts the updater and the agent,
and waits until the agent is READY. It is safe to run again.

release:
  --from DIR|URL             release folder or its HTTPS URL (default: this
                             script's folder; required when piped)
  --sums-sha256 HEX          expected SHA-256 of the release's SHA256SUMS, as
                             printed by ./dev build
  --form compiled|script     build type (default: compiled if that build runs on
                             this machine, otherwise script; a device that has
                             script builds keeps them; an aarch64 image gets
                             them if Deno is found)
  --deno FILE                Deno for script builds (default: the release's
                             Deno, then the installed Deno, then PATH)
  --switch-agent             replace the device's current agent with this
                             release's

configuration (each option changes only its own setting, and a login replaces
the previous one):
  --join FILE                join with a file from 'fleetctl token create';
                             --nats-server and --ca-file override it
  --device-id ID             the device's name, if you enrolled it instead of
                             using --join
  --nats-server URL          tls://host:4222, wss://host/path or
                             nats://host:4222; repeat it to list all servers
  --nats-user NAME           log in as this user, with --nats-password-file FILE
  --token-file FILE          log in with a token
  --creds-file FILE          log in with a NATS credentials file
  --zitadel-key FILE         log in with a service user's key, with
                             --zitadel-url URL and --zitadel-project ID
  --oidc-key FILE            log in at another OpenID issuer, with --oidc-issuer
                             URL; --oidc-scope SCOPE may be repeated
  --ca-file FILE             extra CA certificates (PEM) for NATS, or none
  --artifact-ca-file FILE    extra CA certificates (PEM) for artifact hosts, or
                             none
  --podman, --no-podman      whether the agent runs deployments with rootless
                             Podman (new device: no); --podman installs missing
                             packages with apt, except in an image
  --logs, --no-logs          whether fleetctl logs may read this device (new
                             device: yes)
  --agent-config FILE        a complete agent.json, instead of the NATS and
                             Podman options
  --updater-config FILE      a complete updater.json
  --reset-config             forget agent.json and updater.json, and write them
                             from this run's options alone

what containers may use (remembered for later runs; these options change no
other setting):
  --allow-device PATH|CLASS  a path below /dev, or serial, usb, gpio, i2c, spi,
                             video, sound or input; may be repeated, and adds to
                             earlier grants; none withdraws all earlier grants
  --lowest-port N            let containers, and every other user, listen on
                             ports from N up; 1024 restores the default

remote access for administrators (remembered for later runs; these options
change no other setting):
  --allow-exec, --no-exec    whether fleetctl exec may run commands in
                             containers, and fleetctl volume may export and
                             import their data (new device: no)
  --allow-port N             let fleetctl port-forward reach this TCP port on
                             127.0.0.1; may be repeated, and adds to earlier
                             ports; none withdraws all earlier ports

system upgrades (remembered for later runs; these options change no other
setting):
  --upgrade-trial            undo the packages of a system upgrade that cuts the
                             device off; the default for a new device, except
                             for a Raspberry Pi
  --no-upgrade-trial         keep them in any case, and forget which versions
                             were undone

proxy for agent, updater, apt and Podman (remembered for later runs; these
options change no other setting):
  --proxy URL                http://[user:password@]host:port, or none; the
                             agent needs a wss:// server to use it
  --proxy-file FILE          the same URL from a file, which keeps a password
                             out of the process list and sudo's log
  --no-proxy LIST            all hosts, .domains and address ranges to reach
                             directly, separated by commas, or none

updater upgrades (remembered for later runs; these options change no other
setting):
  --apt-repository URL       your apt repository, from which system upgrades
                             install new updaters, or none; if it is not flat,
                             give 'URL SUITE COMPONENT'
  --apt-key FILE             that repository's public key, from gpg --armor
                             --export
  --apt-login-file FILE      that repository's login, as one line USER:PASSWORD,
                             or none; a new URL needs the login again

control plane (NATS, operator and auth callout on this machine; options are
remembered):
  --host NAME                name or address at which devices reach this machine
  --nats-binary FILE         nats-server 2.10 or newer, 2.10.4 with an issuer
                             (default: the installed server, or else the newer
                             of the release's and the one in PATH)
  --join-group GROUP         in this run, write ./join.json for devices of this
                             group, unless that file exists
  --join-uses N              how many devices may join with that file (default:
                             1)
  --backup-dir DIR           where a daily timer keeps a week of backups
                             (default: /var/backups/harmony-control)
  --no-backups               turn that timer off; --backup-dir turns it on again
  --restore DIR              on an empty server, restore this backup, or the
                             newest backup in this folder
  --zitadel-url URL          admit devices with tokens from this issuer, with
                             --zitadel-project ID
  --oidc-issuer URL          the same for another OpenID issuer, with
                             --oidc-audience NAME and --oidc-claim NAME=VALUE
  --websocket-port N         also accept wss:// on this port, such as 443;
                             --websocket-url URL names a reverse proxy for it
  --help-desk                let the team's dashboard show logs and restart
                             containers; --no-help-desk turns that off again
  --oidc-device-claim NAME, --oidc-scope SCOPE, --fleet-size N, --admin NAME,
  --viewer NAME, --no-viewers, --listen ADDRESS, --port N, --tls-cert FILE,
  --tls-key FILE, --tls-ca FILE
                             see fleetctl nats init --help
  --allow-lockout            make a change even if it cuts off enrolled devices

other:
  --dry-run                  show what would change, without changing it
  --no-start                 do not start or restart services
  --root DIR                 install into a system image at DIR; its first boot
                             sets up the user and Podman
  --arch x86_64|aarch64      architecture of that image (default: the one
                             installed there, then this machine's)
  --live                     with --root: treat DIR as a running system (for
                             tests)
  --uninstall                stop and remove programs, links and units; keep
                             configuration and data
  --purge                    with --uninstall: also remove configuration, data
                             and the user
  --help                     show this help

exit codes:
  0   success
  1   refused or failed
  4   an upgrade is in progress
  64  usage error
  75  installed, but the agent is waiting for the network, NATS, the clock or
      approval, and keeps retrying
EOF
}
