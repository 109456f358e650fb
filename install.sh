#!/bin/sh
# Sets up a Harmony Fleet device from a release folder or HTTPS URL. See `install.sh --help`.
#
# Every change is an atomic rename or an idempotent command, and a pending restart is recorded before the change that
# needs it. If the script is killed at any point, the device still works and the next run finishes the job.

set -eu
umask 022
LC_ALL=C
# Plain su omits the directories that hold useradd and groupadd.
PATH=$PATH:/usr/sbin:/sbin
export LC_ALL PATH

LIBRARY=/usr/lib/harmony-fleet
STATE=/var/lib/harmony-fleet
CONFIG=/etc/harmony-fleet
UNITS=/etc/systemd/system
AGENT_LINK=/usr/local/bin/fleet-agent
UPDATER_LINK=/usr/local/sbin/fleet-updater
DENO=$LIBRARY/deno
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
# The units of agent, updater and Podman read the proxy from this file. apt's files are derived from it.
PROXY_FILE=$CONFIG/proxy.env
PROXY_APT=/etc/apt/apt.conf.d/90harmony-fleet-proxy
PROXY_APT_LOGIN=/etc/apt/auth.conf.d/harmony-fleet-proxy.conf
PROXY_PODMAN=/etc/systemd/user/podman.service.d/harmony-fleet-proxy.conf
# The fleet's apt repository. While APT_SOURCE exists, a system upgrade installs $PACKAGE from it.
APT_SOURCE=/etc/apt/sources.list.d/harmony-fleet.sources
APT_KEY=/etc/apt/keyrings/harmony-fleet.asc
# What starts containers at boot and stops them at shutdown, as NAME-IN-RELEASE:PATH. Each file needs only those before it.
CONTAINERS_STOP=fleet-containers-stop.service
CONTAINER_UNITS="stop-containers.sh:$LIBRARY/stop-containers.sh
$CONTAINERS_STOP:$UNITS/$CONTAINERS_STOP
user-manager.conf:$UNITS/user@.service.d/harmony-fleet.conf
fleet-containers-start.service:/etc/systemd/user/fleet-containers-start.service
fleet-containers-cleanup.service:/etc/systemd/user/fleet-containers-cleanup.service
podman-restart.conf:/etc/systemd/user/podman-restart.service.d/harmony-fleet.conf
podman-service.conf:/etc/systemd/user/podman.service.d/harmony-fleet.conf"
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

usage() {
  cat <<'EOF'
usage: install.sh [--from DIR|URL] --join FILE --podman [OPTIONS]                 set up or repair a device
       install.sh [--from DIR|URL] --device-id ID --nats-server URL --podman ...  the same, for an enrolled device
       install.sh [--from DIR|URL] [OPTIONS]                                      change settings, or upgrade the updater
       install.sh --uninstall [--purge]                                           remove programs and units
       install.sh --control-plane --host NAME [OPTIONS]                           set up or upgrade the control plane

Verifies a release against its SHA256SUMS, creates the fleet-agent user, directories, configuration, units and links,
starts the updater and the agent, and waits until the agent is READY. It is safe to run again.

release:
  --from DIR|URL             release folder or its HTTPS URL (default: this script's folder; required when piped)
  --sums-sha256 HEX          expected SHA-256 of the release's SHA256SUMS, as printed by ./dev build
  --form compiled|script     build type (default: compiled if that build runs on this machine, otherwise script; a
                             device that has script builds keeps them; an aarch64 image gets them if Deno is found)
  --deno FILE                Deno for script builds (default: the release's Deno, then the installed Deno, then PATH)
  --switch-agent             replace the device's current agent with this release's

configuration (each option changes only its own setting, and a login replaces the previous one):
  --join FILE                join with a file from 'fleetctl token create'; --nats-server and --ca-file override it
  --device-id ID             the device's name, if you enrolled it instead of using --join
  --nats-server URL          tls://host:4222, wss://host/path or nats://host:4222; repeat it to list all servers
  --nats-user NAME           log in as this user, with --nats-password-file FILE
  --token-file FILE          log in with a token
  --creds-file FILE          log in with a NATS credentials file
  --zitadel-key FILE         log in with a service user's key, with --zitadel-url URL and --zitadel-project ID
  --oidc-key FILE            log in at another OpenID issuer, with --oidc-issuer URL; --oidc-scope SCOPE may be repeated
  --ca-file FILE             extra CA certificates (PEM) for NATS, or none
  --artifact-ca-file FILE    extra CA certificates (PEM) for artifact hosts, or none
  --podman, --no-podman      whether the agent runs deployments with rootless Podman (new device: no)
  --logs, --no-logs          whether fleetctl logs may read this device (new device: yes)
  --agent-config FILE        a complete agent.json, instead of the NATS and Podman options
  --updater-config FILE      a complete updater.json
  --reset-config             forget agent.json and updater.json, and write them from this run's options alone

what containers may use (remembered for later runs; these options change no other setting):
  --allow-device PATH|CLASS  a path below /dev, or serial, usb, gpio, i2c, spi, video, sound or input; may be repeated,
                             and adds to earlier grants; none withdraws all earlier grants
  --lowest-port N            let containers, and every other user, listen on ports from N up; 1024 restores the default

proxy for agent, updater, apt and Podman (remembered for later runs; these options change no other setting):
  --proxy URL                http://[user:password@]host:port, or none; the agent needs a wss:// server to use it
  --proxy-file FILE          the same URL from a file, which keeps a password out of the process list and sudo's log
  --no-proxy LIST            all hosts, .domains and address ranges to reach directly, separated by commas, or none

updater upgrades (remembered for later runs; these options change no other setting):
  --apt-repository URL       your apt repository, from which system upgrades install new updaters, or none; if it is
                             not flat, give 'URL SUITE COMPONENT'
  --apt-key FILE             that repository's public key, from gpg --armor --export

control plane (NATS, operator and auth callout on this machine; options are remembered):
  --host NAME                name or address at which devices reach this machine
  --nats-binary FILE         nats-server 2.10 or newer, 2.10.4 with an issuer (default: the installed server, then PATH)
  --zitadel-url URL          admit devices with tokens from this issuer, with --zitadel-project ID
  --oidc-issuer URL          the same for another OpenID issuer, with --oidc-audience NAME and --oidc-claim NAME=VALUE
  --websocket-port N         also accept wss:// on this port, such as 443; --websocket-url URL names a reverse proxy for it
  --oidc-device-claim NAME, --oidc-scope SCOPE,
  --fleet-size N, --admin NAME, --viewer NAME, --no-viewers, --listen ADDRESS, --port N,
  --tls-cert FILE, --tls-key FILE, --tls-ca FILE
                             see fleetctl nats init --help
  --allow-lockout            make a change even if it cuts off enrolled devices

other:
  --dry-run                  show what would change, without changing it
  --no-start                 do not start or restart services
  --root DIR                 install into a system image at DIR; its first boot sets up the user and Podman
  --arch x86_64|aarch64      architecture of that image (default: the one installed there, then this machine's)
  --live                     with --root: treat DIR as a running system (for tests)
  --uninstall                stop and remove programs, links and units; keep configuration and data
  --purge                    with --uninstall: also remove configuration, data and the user
  --help                     show this help

exit codes: 0 success, 1 refused or failed, 4 an upgrade is in progress, 64 usage error,
            75 installed, but the agent is waiting for the network, NATS, the clock or approval, and keeps retrying
EOF
}

# Ignore write errors: the terminal may be gone.
say() { printf '%s\n' "$*" 2>/dev/null || :; }
warn() { printf 'install.sh: %s\n' "$*" >&2 2>/dev/null || :; }
die() {
  warn "$*"
  exit 1
}
usage_error() {
  warn "$*; see install.sh --help"
  exit "$EXIT_USAGE"
}
has() { command -v "$1" >/dev/null 2>&1; }
# Agent output is untrusted, so keep escape sequences away from root's terminal.
printable() { tr -c '\n -~' '?'; }

# ---- Command line ----

parse() {
  root='' from='' sums_sha256='' form=auto deno_given='' arch='' action=install
  switch_agent=no dry=no start=yes live=no purge=no interrupted=no
  device_id='' servers='' user='' password_file='' token_file='' creds_file='' ca_file='' artifact_ca_file=''
  podman='' logs='' reset='' agent_config='' updater_config='' zitadel_key='' zitadel_url='' zitadel_project=''
  oidc_key='' oidc_issuer='' oidc_scopes='' join_file='' join_ca=''
  allowed_devices='' keep_devices=yes lowest_port=''
  proxy='' proxy_exceptions='' apt_repository='' apt_key=''
  control=no nats_binary='' init_options=''
  while [ $# -gt 0 ]; do
    case $1 in
      --dry-run) dry=yes ;;
      --no-start) start=no ;;
      --live) live=yes ;;
      --switch-agent) switch_agent=yes ;;
      --podman) podman=true ;;
      --no-podman) podman=false ;;
      --logs) logs=true ;;
      --no-logs) logs=false ;;
      --reset-config) reset=yes ;;
      --uninstall) action=uninstall ;;
      --control-plane) control=yes ;;
      --allow-lockout | --no-viewers) init_options=$(printf '%s\n' "$init_options" "$1") ;;
      --purge) purge=yes ;;
      -h | --help) usage && exit 0 ;;
      --*=*)
        parse_option=${1%%=*}
        parse_value=${1#*=}
        shift
        set -- "$parse_option" "$parse_value" "$@"
        continue
        ;;
      --from | --sums-sha256 | --form | --deno | --root | --arch | --device-id | --nats-server | --nats-user | \
        --nats-password-file | --token-file | --creds-file | --ca-file | --artifact-ca-file | --agent-config | \
        --updater-config | --zitadel-key | --zitadel-url | --zitadel-project | --nats-binary | --host | --fleet-size | \
        --admin | --viewer | --listen | --port | --tls-cert | --tls-key | --tls-ca | --oidc-key | --oidc-issuer | --oidc-scope | \
        --proxy | --proxy-file | --no-proxy | --websocket-port | --websocket-url | --apt-repository | --apt-key | \
        --oidc-audience | --oidc-claim | --oidc-device-claim | --join | --allow-device | --lowest-port)
        if [ $# -lt 2 ] || [ -z "$2" ]; then usage_error "$1 needs a value"; fi
        parse_value "$1" "$2"
        shift
        ;;
      *) usage_error "unknown option: $1" ;;
    esac
    shift
  done
  check_command_line
}

parse_value() {
  case $1 in
    --from) from=$2 ;;
    --sums-sha256) sums_sha256=$2 ;;
    --form) form=$2 ;;
    --deno) deno_given=$2 ;;
    --root) root=$2 ;;
    --arch) arch=$2 ;;
    --join) join_file=$2 ;;
    --device-id) device_id=$2 ;;
    --nats-server)
      matches "$2" "(nats|tls)://$HOST_PATTERN(:[0-9]{1,5})?/?|wss://$HOST_PATTERN(:[0-9]{1,5})?(/[A-Za-z0-9._~/-]*)?" ||
        usage_error '--nats-server: must look like tls://host:4222 or wss://host/path, without a user'
      servers="$servers${servers:+ }$2"
      ;;
    --nats-user) user=$2 ;;
    --nats-password-file) password_file=$2 ;;
    --token-file) token_file=$2 ;;
    --creds-file) creds_file=$2 ;;
    --ca-file) ca_file=$2 ;;
    --artifact-ca-file) artifact_ca_file=$2 ;;
    --agent-config) agent_config=$2 ;;
    --updater-config) updater_config=$2 ;;
    --zitadel-key) zitadel_key=$2 ;;
    --zitadel-url) zitadel_url=${2%/} ;;
    --zitadel-project) zitadel_project=$2 ;;
    --oidc-key) oidc_key=$2 ;;
    --oidc-issuer) oidc_issuer=$2 ;;
    --oidc-scope)
      matches "$2" '[A-Za-z0-9._:/@#=+-]{1,255}' || usage_error '--oidc-scope: must be one scope, such as openid'
      oidc_scopes="$oidc_scopes $2"
      ;;
    --allow-device) allow_device "${2%/}" ;;
    --lowest-port)
      { matches "$2" '0|[1-9][0-9]{0,3}' && [ "$2" -le 1024 ]; } || usage_error '--lowest-port: must be a number from 0 to 1024'
      lowest_port=$2
      ;;
    --proxy) parse_proxy "$1" "$2" ;;
    --proxy-file)
      { [ -r "$2" ] && [ ! -d "$2" ]; } || die "cannot read $2"
      # Drops line ends, a byte order mark and the NUL bytes of UTF-16.
      parse_proxy "$1" "$(head -c 4096 -- "$2" | tr -d '\000\r\n' | sed 's/^[^!-~]*//; s/ *$//')"
      ;;
    --no-proxy)
      proxy_exceptions=$proxy_exceptions,$(printf '%s' "$2" | tr -s ', ' ,)
      matches "$proxy_exceptions" '[A-Za-z0-9._:/*,-]+' || usage_error '--no-proxy: must look like mirror.example,.lan,10.0.0.0/8'
      ;;
    --apt-repository)
      matches "$2" "none|https?://$HOST_PATTERN(:[0-9]{1,5})?(/[A-Za-z0-9._~:+%/-]*)?(( [A-Za-z0-9][A-Za-z0-9._/-]*){2,})?" ||
        usage_error "--apt-repository: must look like https://apt.example/ or 'https://apt.example/ stable main', without a user"
      apt_repository=$2
      ;;
    --apt-key) apt_key=$2 ;;
    --nats-binary) nats_binary=$2 ;;
    *) for_init "$1" "$2" ;;
  esac
}

# Collects the paths of a class. A path covers what is below it, and a final * stands for any ending.
allow_device() {
  case $1 in
    none) keep_devices=no && return 0 ;;
    serial) set -- '/dev/ttyUSB* /dev/ttyACM* /dev/ttyAMA* /dev/ttyS* /dev/serial*' ;;
    usb) set -- /dev/bus/usb ;;
    gpio) set -- '/dev/gpiochip* /dev/gpiomem*' ;;
    i2c) set -- '/dev/i2c-*' ;;
    spi) set -- '/dev/spidev*' ;;
    video) set -- '/dev/video* /dev/media* /dev/v4l* /dev/dri' ;;
    sound) set -- /dev/snd ;;
    input) set -- /dev/input ;;
    *)
      { matches "$1" '/dev(/[A-Za-z0-9_][A-Za-z0-9_.:+@=#-]*)+\*?' && [ "${#1}" -le 128 ]; } ||
        usage_error '--allow-device: must be a class such as serial, or a path below /dev of at most 128 characters'
      [ ! -b "$1" ] || usage_error "--allow-device: $1 is a disk; mount it, and give containers a folder"
      ;;
  esac
  allowed_devices="$allowed_devices $1"
}

# parse_proxy OPTION URL. Its messages omit the URL, which may hold a password.
parse_proxy() {
  proxy=${2%/}
  proxy_word='([A-Za-z0-9._~!$&*+,=-]|%[0-9A-Fa-f]{2})+'
  { matches "$proxy" "none|http://($proxy_word:$proxy_word@)?$HOST_PATTERN:[1-9][0-9]{0,4}" &&
    { [ "$proxy" = none ] || [ "${proxy##*:}" -le 65535 ]; }; } ||
    usage_error "$1: must look like http://host:3128 or http://user:password@host:3128, with signs such as @ written as %40"
  ! matches "$proxy" '.*%([01].|20).*' || usage_error "$1: apt cannot use a login with a space or a control character"
}

# Collects an option for fleetctl nats init, one word per line.
for_init() { [ -z "$2" ] || init_options=$(printf '%s\n' "$init_options" "$1" "$2"); }

# matches TEXT PATTERN: whether TEXT is one line that matches PATTERN in full.
matches() {
  case $1 in
    *'
'*) return 1 ;;
  esac
  printf '%s\n' "$1" | grep -Eqx -e "$2"
}

check_command_line() {
  case $form in auto | compiled | script) ;; *) usage_error "--form: \"$form\" is not compiled or script" ;; esac
  case $arch in '' | x86_64 | aarch64) ;; *) usage_error "--arch: \"$arch\" is not x86_64 or aarch64" ;; esac
  [ -z "$sums_sha256" ] || matches "$sums_sha256" '[0-9a-f]{64}' || usage_error '--sums-sha256: must be 64 hexadecimal digits'
  [ "$live" = no ] || [ -n "$root" ] || usage_error '--live requires --root'
  [ "$purge" = no ] || [ "$action" = uninstall ] || usage_error '--purge requires --uninstall'
  [ -n "$root" ] || live=yes
  if [ -n "$root" ]; then
    [ -d "$root" ] || usage_error "--root: $root is not a directory"
    root=$(cd -- "$root" && pwd -P)
    [ "$root" != / ] || root=''
    [ -n "$root" ] || live=yes
  fi
  configured=no
  [ -z "$device_id$servers$user$password_file$token_file$creds_file$ca_file$artifact_ca_file$podman$logs" ] || configured=yes
  [ -z "$agent_config$updater_config$zitadel_key$oidc_key$join_file$reset" ] || configured=yes
  [ "$allowed_devices$lowest_port/$keep_devices" = /yes ] || [ "$control/$action" = no/install ] ||
    usage_error '--allow-device and --lowest-port cannot be combined with --control-plane or --uninstall'
  [ -z "$proxy$proxy_exceptions" ] || [ "$control/$action" = no/install ] ||
    usage_error '--proxy and --no-proxy cannot be combined with --control-plane or --uninstall'
  [ -z "$apt_repository$apt_key" ] || [ "$control/$action" = no/install ] ||
    usage_error '--apt-repository and --apt-key cannot be combined with --control-plane or --uninstall'
  if [ "$control" = yes ]; then
    [ "$configured/$switch_agent/$live" = no/no/yes ] || usage_error "--control-plane cannot be combined with --root or a device's options"
    for_init --zitadel-url "$zitadel_url"
    for_init --zitadel-project "$zitadel_project"
    for_init --oidc-issuer "$oidc_issuer"
    for check_scope in $oidc_scopes; do for_init --oidc-scope "$check_scope"; done
    return 0
  fi
  [ -z "$nats_binary$init_options" ] || usage_error "the control plane's options require --control-plane"
  choose_login
  [ -z "$login" ] || configured=yes
  [ "$configured" = no ] || check_configuration
}

# Sets login to the kind that the options are about, if any.
choose_login() {
  login=''
  [ -z "$user$password_file" ] || login=password
  [ -z "$token_file" ] || login="$login token"
  [ -z "$creds_file" ] || login="$login creds"
  [ -z "$zitadel_key$zitadel_url$zitadel_project" ] || login="$login zitadel"
  [ -z "$oidc_key$oidc_issuer$oidc_scopes" ] || login="$login oidc"
  login=${login# }
}

# Checks the options by themselves. Whether they are enough depends on what the device has: see plan_configuration.
check_configuration() {
  for check_file in "$password_file" "$token_file" "$creds_file" "$agent_config" "$updater_config" "$zitadel_key" \
    "$oidc_key" "$join_file"; do
    check_readable "$check_file"
  done
  for check_file in "$ca_file" "$artifact_ca_file"; do [ "$check_file" = none ] || check_readable "$check_file"; done
  if [ -n "$join_file" ]; then
    [ -z "$device_id$login$agent_config" ] || usage_error '--join cannot be combined with --device-id, --agent-config or another login'
    read_join_file
    return 0
  fi
  [ -z "$device_id" ] || matches "$device_id" '[a-z0-9]([a-z0-9-]{0,61}[a-z0-9])?' ||
    usage_error "--device-id: \"$device_id\" must be 1 to 63 of a-z, 0-9 and -, with a letter or digit at both ends"
  [ -z "$agent_config" ] || [ -z "$servers$login$ca_file$podman$logs" ] ||
    usage_error '--agent-config cannot be combined with the NATS and Podman options, --logs or --no-logs'
  [ -z "$user" ] || matches "$user" '[A-Za-z0-9._@-]{1,128}' || usage_error '--nats-user: must be 1 to 128 of A-Z a-z 0-9 . _ @ -'
  [ "$login" = "${login% *}" ] ||
    usage_error 'more than one login: --nats-user, --token-file, --creds-file, --zitadel-key and --oidc-key cannot be combined'
  check_issuer --zitadel-url "$zitadel_url"
  check_issuer --oidc-issuer "$oidc_issuer"
  [ -z "$zitadel_project" ] || matches "$zitadel_project" '[A-Za-z0-9._-]{1,63}' ||
    usage_error "--zitadel-project: must be the project's ID, 1 to 63 of A-Z a-z 0-9 . _ -"
}

check_readable() { [ -z "$1" ] || { [ -r "$1" ] && [ ! -d "$1" ]; } || die "cannot read $1"; }

# check_issuer OPTION URL
check_issuer() {
  [ -z "$2" ] || matches "$2" '(https://[A-Za-z0-9._-]+|http://(127\.0\.0\.1|localhost))(:[0-9]{1,5})?(/[A-Za-z0-9._~%/-]*)?' ||
    usage_error "$1: must be a URL such as https://id.example.com"
}

# Sets fleet_id, join_token, and unless options have, join_ca and servers. No program of the release can read the file
# for us, because an image may be of another architecture.
read_join_file() {
  # Printable ASCII is all that counts, whatever the encoding, the line ends and the indentation.
  join_text=$(head -c 1048576 -- "$join_file" | tr -cd ' -~' | sed 's,\\/,/,g; s/\\u002[bB]/+/g')
  join_token=$(join_field token) fleet_id=$(join_field fleetId)
  [ -n "$join_token$fleet_id" ] ||
    die "cannot use $join_file: it has no \"token\" in straight quotes; give the whole file that fleetctl token create wrote"
  matches "$join_text" '.*"schema" *: *1 *[,}].*' || die "cannot use $join_file: schema: must be 1; use a newer release"
  matches "$join_token" '[0-9a-f]{8}\.[0-9a-f]{64}' || die "cannot use $join_file: token: is missing or damaged"
  matches "$fleet_id" '[0-9a-f]{32}' || die "cannot use $join_file: fleetId: is missing or damaged"
  if [ -z "$ca_file" ] && matches "$join_text" '.*"ca" *:.*'; then
    join_ca=$(join_field ca | sed 's/\\r//g; s/\\n/\n/g')
    printf '%s\n' "$join_ca" | grep -qx -e '-----END CERTIFICATE-----' || die "cannot use $join_file: ca: is damaged"
  fi
  [ -z "$servers" ] || return 0
  servers=$(printf '%s\n' "$join_text" | sed -En 's/.*"servers" *: *\[(( *"[^"]*" *,?)+) *\].*/\1/p' | tr '",' '  ')
  matches "$servers" '.*[^ ].*' || die "cannot use $join_file: servers: is missing or damaged"
  # Do not glob IPv6 addresses in brackets.
  (set -f && for join_server in $servers; do parse_value --nats-server "$join_server"; done) 2>/dev/null ||
    die "cannot use $join_file: servers: each must be a URL such as tls://host:4222"
}

join_field() { printf '%s\n' "$join_text" | sed -n 's/.*"'"$1"'" *: *"\([^"]*\)".*/\1/p'; }

# ---- JSON ----
#
# A device may have no JSON tool, and an image's programs may be of another architecture. So a document is handled as its
# members, one per line: a name such as nats.servers, a tab, and the value as JSON.

# json_members [with-lists]: prints the members of the object on standard input, or fails. A list is one value, unless
# its items are asked for, as in checks.1.name.
json_members() {
  # Drops the NUL bytes of UTF-16 and a byte order mark, and then puts each token on a line.
  tr -d '\000' | sed '1s/^[^ -~]*//' | grep -aoE '"([^"\\]|\\.)*"|[-+.0-9A-Za-z]+|[^[:space:]]' | awk -v lists="${1:-}" '
    function advance() { if ((getline token) <= 0) token = "" }
    function take(wanted) { if (token != wanted) exit 1; advance() }
    function scalar(pattern, text) { text = token; if (text !~ pattern || text ~ /\t/) exit 1; advance(); return text }
    # Reads one value and returns its text. Its members are collected unless name is empty.
    function value(name, text, key, count) {
      if (token == "{") {
        for (advance(); token != "}"; count++) {
          if (count) take(",")
          key = scalar("^\".*\"$")
          take(":")
          text = text (count ? ", " : "") key ": " value(name == "" ? "" : name "." escaped(key))
        }
        advance()
        if (count) return "{ " text " }"
        text = "{}"
      } else if (token == "[") {
        for (advance(); token != "]"; count++) {
          if (count) take(",")
          text = text (count ? ", " : "") value(lists == "" ? "" : name "." (count + 1))
        }
        advance()
        text = "[" text "]"
      } else {
        text = scalar("^(\".*\"|-?[0-9][-+.0-9eE]*|true|false|null)$")
      }
      if (length(name) > 1) found[++total] = substr(name, 3) "\t" text
      return text
    }
    # A dot within a key must not look like one between keys.
    function escaped(key, at) {
      while ((at = index(key, ".")) > 0) key = substr(key, 1, at - 1) "\\u002e" substr(key, at + 1)
      return substr(key, 2, length(key) - 2)
    }
    BEGIN {
      advance()
      if (token != "{") exit 1
      value("$")
      if (token != "") exit 1
      for (i = 1; i <= total; i++) print found[i]
    }'
}

# Prints the document whose members are on standard input. Of two with one name, the later counts.
json_text() {
  awk -F '\t' '
    function text(name, indent, i, result, child) {
      if (!(name in size)) return value[name]
      for (i = 1; i <= size[name]; i++) {
        child = children[name, i]
        result = result (i > 1 ? "," : "") "\n  " indent "\"" child "\": " text(name "." child, indent "  ")
      }
      return "{" result "\n" indent "}"
    }
    NF == 2 {
      name = "$"
      depth = split($1, keys, ".")
      for (level = 1; level <= depth; level++) {
        if (!((name "." keys[level]) in value)) children[name, ++size[name]] = keys[level]
        name = name "." keys[level]
        value[name] = $2
      }
    }
    END { print text("$", "") }'
}

# These read and change the document in $members.
member() { printf '%s\n' "$members" | awk -F '\t' -v name="$1" '$1 == name { value = $2 } END { print value }'; }
has_member() { [ -n "$(member "$1")" ]; }

# drop_members NAME...: also drops what is below them.
drop_members() {
  for drop_name in "$@"; do
    members=$(printf '%s\n' "$members" | awk -F '\t' -v name="$drop_name" 'NF && index($1 ".", name ".") != 1')
  done
}

# set_member NAME JSON: does nothing if the value is empty.
set_member() {
  [ -n "$2" ] || return 0
  members=$(printf '%s\n' "$members" | VALUE=$2 awk -F '\t' -v name="$1" '
    $1 == name { $0 = name "\t" ENVIRON["VALUE"]; found = 1 }
    NF { print }
    END { if (!found) print name "\t" ENVIRON["VALUE"] }')
}

# All values were validated, so none needs escaping.
set_text() { set_member "$1" "${2:+\"$2\"}"; }
set_list() { set_member "$1" "$(printf '%s\n' "$2" | awk 'NF { $1 = $1; gsub(/ /, "\", \""); print "[\"" $0 "\"]" }')"; }

# set_path NAME GIVEN-FILE INSTALLED-NAME
set_path() { set_text "$1" "${2:+$CONFIG/$3}"; }
set_ca() { if [ "$2" = none ]; then drop_members "$1"; else set_path "$@"; fi; }

# ---- The configuration ----

# Applies the options to what the device has, and sets agent_members and updater_members. Changes nothing.
plan_configuration() {
  if [ -n "$agent_config" ]; then members=$(json_members <"$agent_config") || members=''; else plan_agent; fi
  agent_members=$members updater_members=''
  [ -z "$updater_config" ] || return 0
  set_text deviceId "$device_id"
  require_id
  plan_id=$(member deviceId)
  read_members updater.json
  if [ -z "$members" ]; then
    set_member deviceId "$plan_id"
    set_text services.kind systemd
    set_text agentUser "$ACCOUNT"
    set_text socketGroup "$ACCOUNT"
  elif [ -n "$device_id$join_file$agent_config" ]; then
    if [ -n "$plan_id" ]; then set_member deviceId "$plan_id"; else drop_members deviceId; fi
  fi
  set_ca tls.caFile "$artifact_ca_file" artifact-ca.pem
  updater_members=$members
  ! has_member tls.caFile || note_kept "$artifact_ca_file" --artifact-ca-file
}

# note_kept GIVEN WHAT: options that would do for a new device look like all of its configuration, so say what else stays.
note_kept() {
  [ -z "$1" ] && is_complete || return 0
  say "Note: keeping $2 from an earlier run; --reset-config keeps only what this run gives"
}

is_complete() { [ -n "$join_file$agent_config" ] || { [ -n "$device_id" ] && [ -n "$servers" ]; }; }

require_id() { has_member deviceId || has_member join.fleetId || usage_error 'the configuration needs --device-id, or --join'; }

# read_members NAME: sets members from the device's file. Options that are enough for a new device repair a damaged one.
read_members() {
  members=''
  [ -z "$reset" ] && [ -e "$root$CONFIG/$1" ] || return 0
  ! members=$(json_members <"$root$CONFIG/$1") || return 0
  read_problem="cannot keep the settings of $CONFIG/$1: it is not standard JSON, which has no comments or trailing commas"
  is_complete || die "$read_problem; correct it, or give all options again"
  warn "$read_problem; writing it anew"
}

plan_agent() {
  read_members agent.json
  if [ -n "$join_file" ]; then
    [ "$(member join.fleetId)" = "\"$fleet_id\"" ] || drop_members nats.caFile
    drop_members deviceId
    drop_other_logins
    set_text join.fleetId "$fleet_id"
  elif [ -n "$device_id$login" ] && has_member join.fleetId; then
    { [ -n "$device_id" ] && [ -n "$login$servers" ]; } ||
      usage_error 'this device has its id and login from --join: to replace them, give both --device-id and a login'
    drop_members join
  fi
  set_text deviceId "$device_id"
  require_id
  set_list nats.servers "$servers"
  has_member nats.servers || usage_error 'the configuration needs --nats-server'
  [ -z "$login" ] || plan_login
  set_ca nats.caFile "${ca_file:-$join_ca}" ca.pem
  set_member podman.enabled "$podman"
  set_member logs.enabled "$logs"
  ! has_login || note_kept "$login" 'the login'
  ! has_member nats.caFile || note_kept "$ca_file$join_ca" --ca-file
  [ "$(member podman.enabled)" != true ] || note_kept "$podman" --podman
  [ "$(member logs.enabled)" != false ] || note_kept "$logs" --no-logs
}

has_login() {
  has_member nats.user || has_member nats.tokenFile || has_member nats.credentialsFile || has_member identity.keyFile
}

drop_other_logins() {
  [ "$login" = password ] || drop_members nats.user nats.passwordFile
  [ "$login" = token ] || drop_members nats.tokenFile
  [ "$login" = creds ] || drop_members nats.credentialsFile
  case $login in
    zitadel) has_member identity.projectId || drop_issuer ;;
    oidc) [ "$(member identity.grant)" = '"client-credentials"' ] || drop_issuer ;;
    *) drop_members identity ;;
  esac
}

# The CA stays, since no option could bring it back.
drop_issuer() { drop_members identity.issuer identity.keyFile identity.projectId identity.scopes identity.grant identity.tokenUrl; }

set_issuer() {
  [ -z "$1" ] || [ "$(member identity.issuer)" = "\"$1\"" ] || drop_members identity.tokenUrl
  set_text identity.issuer "$1"
}

plan_login() {
  drop_other_logins
  case $login in
    password)
      set_text nats.user "$user"
      set_path nats.passwordFile "$password_file" nats-password
      has_member nats.user || usage_error '--nats-password-file needs --nats-user'
      has_member nats.passwordFile || usage_error '--nats-user needs --nats-password-file'
      ;;
    token) set_path nats.tokenFile "$token_file" nats-token ;;
    creds) set_path nats.credentialsFile "$creds_file" nats.creds ;;
    zitadel)
      set_issuer "$zitadel_url"
      set_text identity.projectId "$zitadel_project"
      set_path identity.keyFile "$zitadel_key" zitadel-key.json
      has_member identity.keyFile || usage_error '--zitadel-url and --zitadel-project need --zitadel-key'
      has_member identity.issuer || usage_error '--zitadel-key needs --zitadel-url, such as https://id.example.com'
      has_member identity.projectId || usage_error "--zitadel-key needs --zitadel-project with the project's ID"
      ;;
    oidc)
      set_issuer "$oidc_issuer"
      set_text identity.grant client-credentials
      [ -z "$oidc_scopes" ] || drop_members identity.projectId
      has_member identity.scopes || has_member identity.projectId || set_list identity.scopes openid
      set_list identity.scopes "$oidc_scopes"
      set_path identity.keyFile "$oidc_key" oidc-key.json
      has_member identity.keyFile || usage_error '--oidc-issuer and --oidc-scope need --oidc-key'
      has_member identity.issuer || usage_error '--oidc-key needs --oidc-issuer, such as https://id.example.com'
      ;;
  esac
  check_file=$zitadel_key$oidc_key
  # Without NUL bytes, UTF-16 matches too.
  [ -z "$check_file" ] || tr -d '\000' <"$check_file" | grep -q '"userId"' ||
    die "cannot use $check_file: it is not a service user's JSON key${oidc_key:+; use the oidc-key.json that fleetctl device enroll wrote}"
}

# ---- The system ----

check_system() {
  [ "$(uname -s)" = Linux ] || die "cannot install on $(uname -s): Harmony Fleet runs on Linux"
  machine=$(uname -m)
  [ "$machine" != arm64 ] || machine=aarch64
  [ -n "$arch" ] || [ "$live" = yes ] || find_image_arch
  arch=${arch:-$machine}
  case $arch in
    x86_64 | aarch64) ;;
    *) die "cannot install on $arch: only x86_64 and aarch64 are supported" ;;
  esac
  for check_command in sha256sum awk sed grep cmp stat mktemp getconf; do
    has "$check_command" || die "cannot install: the command $check_command is missing"
  done
  if [ "$live" = yes ]; then
    [ "$arch" = "$machine" ] || die "cannot install: this machine is $machine, not $arch; --arch requires --root"
    [ "$(getconf LONG_BIT)" = 64 ] || die 'cannot install: this is a 32-bit system on a 64-bit kernel; install a 64-bit one'
    check_libc
    [ "$(id -u)" = 0 ] || [ "$dry" = yes ] || die 'cannot install: must run as root'
    { [ -d "$root/run/systemd/system" ] && has systemctl; } || die 'cannot install: this system is not running systemd'
  fi
}

# Sets arch to that of the programs which an earlier run has put into the image, if there are any.
find_image_arch() {
  for image_program in "$(installed_updater)" "$root$DENO"; do
    for arch in x86_64 aarch64; do ! is_program "$image_program" || return 0; done
  done
  arch=''
}

# The runtime needs glibc 2.27; musl has no such variable.
check_libc() {
  check_libc=$(getconf GNU_LIBC_VERSION 2>/dev/null) || check_libc=''
  case $check_libc in
    'glibc '[3-9]* | 'glibc 2.'[3-9][0-9]* | 'glibc 2.'[1-9][0-9][0-9]* | 'glibc 2.27'* | 'glibc 2.28'* | 'glibc 2.29'*) ;;
    *) die "cannot install: glibc 2.27 or newer is required, found ${check_libc:-another C library}" ;;
  esac
}

# Skipped for --uninstall, which works with any systemd.
check_systemd() {
  [ "$live" = yes ] || return 0
  check_systemd=$(systemctl --version | sed -n '1s/^systemd \([0-9]\{1,\}\).*/\1/p')
  [ "${check_systemd:-0}" -ge "$SYSTEMD_MIN" ] ||
    die "cannot install: systemd $SYSTEMD_MIN or newer is required, found ${check_systemd:-an unknown version}"
}

# Only a warning, since the device may have a policy of its own for the programs.
check_selinux() {
  if [ "$live" = yes ]; then
    grep -qs 1 "$root/sys/fs/selinux/enforce" || return 0
  else
    grep -qs '^SELINUX="\{0,1\}enforcing' "$root/etc/selinux/config" || return 0
  fi
  warn 'SELinux is enforcing, which is not supported: the programs probably cannot start, since they need execmem.' \
    'To make it permissive, set SELINUX=permissive in /etc/selinux/config and reboot'
}

take_lock() {
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  has flock || return 0
  exec 9>"$root/run/harmony-fleet-setup.lock"
  flock -n 9 || die 'another install.sh is already running, or a packaged updater is on trial'
}

# Runs a slow command and prints progress every two seconds. The ticker exits even if this script is killed.
with_progress() {
  progress_what=$1
  shift
  (
    progress_seconds=2
    while sleep 2 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do
      say "  ... $progress_what, $progress_seconds s"
      progress_seconds=$((progress_seconds + 2))
    done
  ) 9>&- &
  progress_ticker=$!
  progress_code=0
  "$@" || progress_code=$?
  # Not TERM: a new subshell may still have our trap, and would miss the signal.
  kill -KILL "$progress_ticker" 2>/dev/null || :
  wait "$progress_ticker" 2>/dev/null || :
  return "$progress_code"
}

# ---- The release ----

open_release() {
  if [ -z "$from" ]; then
    # When piped, $0 is the shell, and we would trust whatever is in the current directory.
    case $-/${0##*/} in
      *[cs]*/* | */sh | */*[!.]sh) usage_error '--from is required when install.sh is piped' ;;
    esac
    from=$(dirname -- "$0")
    [ -f "$from/SHA256SUMS" ] || usage_error "no release found next to $0: use --from"
  fi
  make_work
  case $from in
    https://*)
      from=${from%/}
      has curl || has wget || die 'cannot fetch the release: neither curl nor wget is installed'
      ;;
    *://*) usage_error "--from: $from is neither a folder nor an https URL" ;;
    *) [ -f "$from/SHA256SUMS" ] || die "cannot use $from: it is not a release folder (no SHA256SUMS)" ;;
  esac
  copy_from_release SHA256SUMS "$work/SHA256SUMS"
  if [ -n "$sums_sha256" ]; then
    [ "$(digest_of "$work/SHA256SUMS")" = "$sums_sha256" ] ||
      die "cannot use $from: its SHA256SUMS does not match --sums-sha256"
  else
    case $from in
      https://*) say "Warning: trusting $from; use --sums-sha256 to verify the release" ;;
    esac
  fi
  fetch_verified VERSION "$work/VERSION"
  read -r version <"$work/VERSION" || :
  matches "$version" '[0-9]+\.[0-9]+\.[0-9]+([-+][0-9A-Za-z.+-]+)?' || die "cannot use $from: \"$version\" is not a valid version"
  [ "${#version}" -le 64 ] || die "cannot use $from: its version has more than 64 characters"
  say "Release $version from $from"
}

# Temporary files are removed on exit, or by the next run after a kill. A dropped SSH session does not stop the script.
make_work() {
  work=$(mktemp -d)
  trap finish EXIT
  trap 'exit 130' INT
  trap 'exit 143' TERM
  trap '' HUP PIPE
}

# The rollback command, set until the replacement is known to work.
undo=:
finish() {
  trap '' INT TERM
  $undo || :
  # The previous proxy may be back.
  [ "${proxy_shared:-no}" = no ] || { share_proxy && reload_podman; }
  remove_leftovers
  rm -rf -- "$work"
}

copy_from_release() {
  case $from in
    https://*)
      if has curl; then
        with_progress "fetching $1" curl -fsSL --max-redirs 0 --proto '=https' --retry 3 --connect-timeout 15 --speed-limit 1000 \
          --speed-time 60 -o "$2" "$from/$1" || die "cannot fetch $from/$1"
      else
        with_progress "fetching $1" wget -q --https-only --max-redirect=0 --tries=3 --timeout=60 -O "$2" "$from/$1" ||
          die "cannot fetch $from/$1"
      fi
      ;;
    *) cp -- "$from/$1" "$2" || die "cannot read $from/$1" ;;
  esac
}

digest_of() { sha256sum <"$1" | cut -c 1-64; }

# Prints a path's digest from SHA256SUMS, or nothing if it is not listed.
release_digest() { awk -v path="$1" '$2 == path && length($1) == 64 { print $1; exit }' "$work/SHA256SUMS"; }
in_release() { [ -n "$(release_digest "$1")" ]; }

# has_content PATH-IN-RELEASE FILE
has_content() { [ -f "$2" ] && [ "$(digest_of "$2")" = "$(release_digest "$1")" ]; }

fetch_verified() {
  fetch_want=$(release_digest "$1")
  [ -n "$fetch_want" ] || die "cannot use $from: its SHA256SUMS does not list $1"
  copy_from_release "$1" "$2"
  [ "$(digest_of "$2")" = "$fetch_want" ] || die "cannot use $from: $1 does not match SHA256SUMS"
}

# ---- The build type ----

# choose_form PROGRAM PATH INSTALLED-FILE: sets form and programs. PROGRAM, which will be installed at PATH, is tried for
# all of them, since they share a runtime. It runs as root, so it must not be the agent.
choose_form() {
  choose_hint=''
  [ "$form" != auto ] || detect_form "$@"
  programs=bin/$arch
  [ "$form" = compiled ] || programs=bin/script
  for choose_program in $PROGRAMS; do
    in_release "$programs/$choose_program" ||
      die "cannot use $from: it has no $form build of $choose_program for $arch$choose_hint"
  done
  [ "$form" = compiled ] || find_deno ||
    die "cannot install the script build: it needs deno 2.9; use --deno FILE, or a release with runtime/$choose_hint"
  say "Using the $form build for $arch"
  [ "$programs" != bin/aarch64 ] || in_release "$LARGE_PAGES" ||
    say 'Warning: this release was not built for 16 KiB pages, so its compiled programs may crash on a Raspberry Pi 5'
}

detect_form() {
  form=script
  in_release "bin/$arch/$1" || return 0
  # The device's AgentReleases may list only scripts.
  if [ -f "$3" ] && [ "$(head -c 2 -- "$3")" = '#!' ] && can_use_scripts "$1"; then return 0; fi
  if [ "$live" = yes ]; then
    try_compiled "$1" "$2"
    if [ -n "$trial_failure" ]; then
      can_use_scripts "$1" ||
        die "cannot run $1 $version on this machine: $trial_failure; falling back needs a release with scripts, and runtime/ or --deno FILE"
      say "The compiled build does not run on this machine: $trial_failure"
      return 0
    fi
  elif [ "$arch" = aarch64 ] && ! is_program "$3"; then
    # We cannot try anything on the kernel that will boot the image, and scripts run with every page size.
    if can_use_scripts "$1" || ! in_release "$LARGE_PAGES"; then
      choose_hint='; --form compiled may crash with 16 KiB pages, as on a Raspberry Pi 5'
      return 0
    fi
  fi
  form=compiled
}

can_use_scripts() { in_release "bin/script/$1" && find_deno; }

# try_compiled PROGRAM PATH: verifies and runs the program, and sets trial_failure if it fails.
try_compiled() {
  trial_failure=''
  if [ "$dry" = no ]; then
    # Next to its destination, because the temporary directory may be small or mounted noexec.
    put_parent "$LIBRARY"
    stage "bin/$arch/$1" "$2"
  else
    # A preview is worth a large download only where the outcome is in doubt.
    [ "$(getconf PAGESIZE)" != 4096 ] || return 0
    borrow "bin/$arch/$1"
    if [ ! -x "$staged" ]; then
      say "Assuming that the compiled build runs: a dry run cannot try it, because ${work%/*} is mounted noexec"
      return 0
    fi
  fi
  trial_code=0
  # The braces also capture the shell's own "Segmentation fault".
  { "$staged" --version || trial_code=$?; } </dev/null >"$work/output" 2>&1
  [ "$trial_code" != 0 ] || return 0
  trial_failure=$(first_output_line)
  trial_failure=${trial_failure:-exit code $trial_code}
  remove_leftovers
}

# Checks the ELF magic number and the machine type in bytes 18 and 19.
is_program() {
  [ -f "$1" ] && [ "$(od -An -tx1 -N4 "$1" | tr -d ' \n')" = 7f454c46 ] || return 1
  case $arch/$(od -An -tx1 -j18 -N2 "$1" | tr -d ' \n') in x86_64/3e00 | aarch64/b700) ;; *) return 1 ;; esac
}

# Sets deno_file to a local Deno, or deno_path to one in the release. If neither is set, the installed one is kept.
# Fails if there is no Deno at all.
find_deno() {
  deno_file='' deno_path=''
  if [ -n "$deno_given" ]; then
    deno_file=$(readlink -f -- "$deno_given") || deno_file=$deno_given
    is_program "$deno_file" || die "cannot use $deno_given: it is not a program for $arch"
  elif in_release "runtime/$arch/deno"; then
    deno_path=runtime/$arch/deno
  elif [ ! -f "$root$DENO" ]; then
    [ "$live" = yes ] && has deno && is_program "$(command -v deno)" && deno_file=$(readlink -f -- "$(command -v deno)")
  fi
}

# ---- One change at a time ----

changes=0
changed() {
  changes=$((changes + 1))
  if [ "$dry" = yes ]; then say "would $1"; else say "+ $1"; fi
}

# say_changes TEXT: prints the number of changes, or the text if there were none.
say_changes() {
  case $changes in 0) say "$1" ;; 1) say '1 change' ;; *) say "$changes changes" ;; esac
}

# Records a pending restart. Call it before making the change that needs one.
mark() {
  [ "$live" = yes ] || return 0
  for mark_what in "$@"; do
    [ "$dry" = yes ] || [ -e "$root$STATE/setup-$mark_what" ] || {
      : >"$root$STATE/setup-$mark_what"
      flush "$root$STATE"
    }
  done
}
marked() { [ -e "$root$STATE/setup-$1" ]; }
unmark() { rm -f -- "$root$STATE/setup-$1"; }

flush() { sync "$1" 2>/dev/null || sync; }

# An image has no fleet-agent user yet, so its ownership is set at first boot.
own() { [ "$live" = no ] || chown "$1" "$2"; }

mode_is() { [ "$(stat -c %a "$1")" = "$2" ]; }
owner_is() { [ -n "$root" ] || [ "$(stat -c %U:%G "$1")" = "$2" ]; }

# put_directory PATH MODE OWNER:GROUP
put_directory() {
  if [ -d "$root$1" ]; then
    ! mode_is "$root$1" "$2" || ! owner_is "$root$1" "$3" || return 0
    changed "set mode and owner of $1"
    [ "$dry" = no ] || return 0
  else
    changed "create $1"
    [ "$dry" = no ] || return 0
    (umask 077 && mkdir -p -- "$root$1")
  fi
  own "$3" "$root$1"
  chmod "$2" "$root$1"
}

# Creates a system directory that a minimal image may lack.
put_parent() {
  [ -d "$root$1" ] || [ "$dry" = yes ] || mkdir -p -- "$root$1"
}

temp_of() { printf '%s/%s.%s' "$root${1%/*}" "$TEMP" "${1##*/}"; }

# publish PATH MODE OWNER:GROUP: renames the staged file into place.
publish() {
  publish_temp=$(temp_of "$1")
  own "$3" "$publish_temp"
  chmod "$2" "$publish_temp"
  flush "$publish_temp"
  mv -f -T -- "$publish_temp" "$root$1"
  flush "$root${1%/*}"
}

# put_file SOURCE PATH MODE OWNER:GROUP MARKS: installs a local file.
put_file() {
  if [ -f "$root$2" ] && [ ! -L "$root$2" ] && cmp -s -- "$1" "$root$2" && mode_is "$root$2" "$3" &&
    owner_is "$root$2" "$4"; then
    return 0
  fi
  changed "write $2"
  [ "$dry" = no ] || return 0
  # shellcheck disable=SC2086 # a list of words
  mark $5
  put_temp=$(temp_of "$2")
  cmp -s -- "$1" "$put_temp" || (umask 077 && cat -- "$1" >"$put_temp")
  publish "$2" "$3" "$4"
}

# keep PATH SOURCE: saves PATH for rollback if SOURCE is about to change it.
keep() {
  [ "$dry" = yes ] || [ ! -f "$root$1" ] || [ -z "$2" ] || cmp -s -- "$2" "$root$1" || ln -f -- "$root$1" "$root$1.previous"
}

# set_aside PATH: saves a file for put_back, until this run ends.
set_aside() { [ "$dry" = yes ] || [ ! -f "$root$1" ] || ln -f -- "$root$1" "$(temp_of "$1").aside"; }
put_back() { [ ! -f "$(temp_of "$1").aside" ] || replace_with "$(temp_of "$1").aside" "$1"; }

# replace_with FILE PATH. If both are links to one file, mv would fail.
replace_with() {
  cmp -s -- "$1" "$root$2" || mv -f -T -- "$1" "$root$2"
  flush "$root${2%/*}"
}

# put_release PATH-IN-RELEASE PATH MODE MARKS: verifies and installs a file from the release.
put_release() {
  ! is_release_file "$1" "$2" "$3" || return 0
  changed "install $2"
  [ "$dry" = no ] || return 0
  # shellcheck disable=SC2086 # a list of words
  mark $4
  put_temp=$(temp_of "$2")
  has_content "$1" "$put_temp" || fetch_verified "$1" "$put_temp"
  publish "$2" "$3" root:root
}

is_release_file() {
  [ -f "$root$2" ] && [ ! -L "$root$2" ] && mode_is "$root$2" "$3" && owner_is "$root$2" root:root &&
    [ "$(digest_of "$root$2")" = "$(release_digest "$1")" ]
}

# put_link TARGET PATH MARKS
put_link() {
  [ "$(readlink -- "$root$2" || :)" != "$1" ] || return 0
  changed "link $2 to $1"
  [ "$dry" = no ] || return 0
  # shellcheck disable=SC2086 # a list of words
  mark $3
  rm -f -- "$(temp_of "$2")"
  ln -s -- "$1" "$(temp_of "$2")"
  mv -f -T -- "$(temp_of "$2")" "$root$2"
  flush "$root${2%/*}"
}

remove() {
  [ -e "$root$1" ] || [ -L "$root$1" ] || return 0
  changed "remove $1"
  [ "$dry" = yes ] || rm -rf -- "$root$1"
}

remove_leftovers() {
  [ "$dry" = no ] || return 0
  set --
  for leftover_folder in "$LIBRARY" "$CONFIG" "$STATE" "$UNITS" /usr/local/bin /usr/local/sbin "${DEVICES_RULES%/*}" \
    "${PORTS_FILE%/*}" "${PROXY_APT%/*}" "${PROXY_APT_LOGIN%/*}" "${PROXY_PODMAN%/*}" "${APT_SOURCE%/*}" \
    "${APT_KEY%/*}"; do
    set -- "$@" "$root$leftover_folder/$TEMP".*
  done
  for leftover_unit in $CONTAINER_UNITS; do set -- "$@" "$(temp_of "${leftover_unit#*:}")"; done
  rm -rf -- "$@"
}

# ---- Upgrades in progress ----

# The staged Deno if there is one, otherwise the installed one.
current_deno() { printf '%s' "${deno_now:-$root$DENO}"; }

# Runs a staged or installed updater.
run_updater() { FLEET_DENO=$(current_deno) "$@"; }

# as_agent [OPTION...] -- COMMAND...: runs a command as the agent's user, with output in $work/output. That user can
# choose which agent is installed, so an agent must never run as root or get root's terminal.
as_agent() {
  systemd-run --quiet --pipe --wait --collect --uid="$ACCOUNT" --property=ProtectSystem=strict \
    --property=NoNewPrivileges=yes --property=LimitFSIZE=1M --property=RuntimeMaxSec="$READY_SECONDS" \
    --setenv=FLEET_DENO="$(current_deno)" "$@" </dev/null >"$work/output" 2>&1
}
first_output_line() { head -n 1 "$work/output" | cut -c 1-300 | printable; }

# Runs `fleet-updater idle`. Sets answer to its output, and condition to idle, busy, quarantined, corrupt or unknown. A
# device with neither a journal nor a socket is idle.
ask_condition() {
  condition=idle answer=''
  [ -e "$root$STATE/updater/upgrade.json" ] || [ -S "$root/run/harmony-fleet/updater.sock" ] || return 0
  if [ ! -f "$1" ]; then
    condition=unknown answer='there is no updater to ask'
    return 0
  fi
  ask_code=0
  answer=$(run_updater "$1" idle --root "$root" 2>&1) || ask_code=$?
  answer=$(printf '%s' "$answer" | printable)
  case $ask_code in
    0) condition=idle ;;
    3) condition=quarantined ;;
    4) condition=busy ;;
    78) condition=corrupt ;;
    *) condition=unknown ;;
  esac
}

# False for images, --no-start and --dry-run.
may_start() { [ "$live" = yes ] && [ "$start" = yes ] && [ "$dry" = no ]; }
installed_updater() { printf '%s%s' "$root" "$(readlink -- "$root$UPDATER_LINK" || :)"; }

# Whether the updater is running or can be started. One that was killed may just be waiting for its restart.
updater_runs() {
  ! may_start || is_active fleet-updater.service || with_progress 'starting fleet-updater' systemctl start fleet-updater.service
}

# Call just before replacing something: an upgrade may have started since the last check.
ask_again() {
  ask_condition "$(installed_updater)"
  [ "$condition" != unknown ] || ask_condition "$root$updater_path"
  require_idle
}

# Exits if an upgrade is in progress or the state is unknown. An updater that cannot start would never finish its
# upgrade, so in that case we continue and let the new updater recover it.
require_idle() {
  case $condition in
    busy)
      if [ "$interrupted" = no ] && updater_runs; then
        require_hint='run this again when the upgrade has finished'
        may_start || [ "$live" = no ] || is_active fleet-updater.service ||
          require_hint='fleet-updater is not running: run this again without --dry-run and --no-start'
        warn "refused: $answer; $require_hint"
        exit "$EXIT_BUSY"
      fi
      interrupted=yes condition=interrupted
      ;;
    unknown) die "cannot determine whether an upgrade is in progress: $(printf '%s' "$answer" | head -n 1)" ;;
  esac
}

# ---- Install ----

install() {
  check_systemd
  check_selinux
  [ "$configured" = no ] || plan_configuration
  check_apt_repository
  complete_proxy
  fetch_through_proxy
  open_release
  check_package
  if [ "$configured" = no ] && ! { [ -f "$root$CONFIG/agent.json" ] && [ -f "$root$CONFIG/updater.json" ]; }; then
    usage_error 'this device has no configuration yet: --device-id and --nats-server are required, or --join'
  fi
  [ -z "$join_file" ] || [ "$live" = yes ] || [ ! -e "$root$DEVICE_KEY" ] ||
    die 'refused: this image has booted, and all its copies would share one key; first run --uninstall --purge with --root'
  list_devices
  remove_leftovers
  # Check before downloading. If the installed updater is too old to answer, we ask the new one below.
  ask_condition "$(installed_updater)"
  [ "$condition" = unknown ] || require_idle
  updater_path=$LIBRARY/fleet-updater-v$version
  choose_form fleet-updater "$updater_path" "$(installed_updater)"
  choose_agent
  stage_programs
  if [ "$condition" = unknown ] && [ "$dry" = no ]; then
    ask_condition "$updater_now"
    require_idle
  fi
  put_account "$ACCOUNT" "$STATE/home" 'Harmony Fleet agent'
  try_agents
  put_directories
  # A takeover that could not finish must not overwrite this release at the next boot.
  remove "$STATE/updater/package/passed"
  accept_proven_settings
  put_programs
  put_configuration
  put_proxy
  put_apt_repository
  put_units
  [ "$live" = yes ] || put_image_files
  reload_podman
  if [ "$live" = yes ]; then put_podman; else put_image_podman; fi
  put_devices
  put_lowest_port
  put_updater
  put_agent
  say_changes 'Nothing to change'
  if may_start; then wait_for_agent; else undo=:; fi
  # An image may be prepared for one device after another, and must not carry the last one's secret.
  [ "$live" = yes ] || [ "$dry" = yes ] || accept_settings
  note_containers_off
}

# This is the last line, where it is seen. Whoever has chosen --no-podman, now or earlier, needs no reminder.
note_containers_off() {
  [ "$configured" = yes ] && is_complete || return 0
  members=$agent_members
  has_member podman.enabled ||
    say 'Note: containers are OFF, so this device refuses every deployment; to run them, run install.sh again with --podman'
}

has_package() { [ -f "$root/usr/lib/$PACKAGE/VERSION" ]; }
debian_version() { printf '%s\n' "$1" | sed 's/.*fleet-updater-v//; s/+.*//; s/-/~/'; }

# The release that set up a device must not silently undo the fixes that apt has brought since.
check_package() {
  has_package && has dpkg && [ -f "$(installed_updater)" ] || return 0
  dpkg --compare-versions "$(debian_version "$version")" ge "$(debian_version "$(installed_updater)")" ||
    die "refused: $version is older than the device's updater; use a newer release, or first run apt-get remove $PACKAGE"
}

# Sets agent_path to the binary that the link will select; agent_new says whether it is this release's.
choose_agent() {
  agent_before=$(readlink -- "$root$AGENT_LINK" || :)
  agent_path=$LIBRARY/fleet-agent-v$version
  agent_new=yes
  if [ -n "$agent_before" ] && [ "$agent_before" != "$agent_path" ]; then
    # An unknown condition is checked again with the new updater before anything changes.
    if [ "$condition" != idle ] && [ "$condition" != unknown ]; then
      agent_new=no
    elif [ -x "$root$agent_before" ] && [ "$switch_agent" = no ]; then
      agent_new=no
      say "The agent stays at ${agent_before##*/fleet-agent-v}: upgrade it with an AgentRelease or --switch-agent"
    fi
  fi
  [ "$agent_new" = yes ] || agent_path=$agent_before
  if [ "$agent_before" = "$agent_path" ] && [ "$agent_new" = yes ] && [ -f "$root$agent_path" ]; then
    # The selected binary is never changed in place.
    [ "$(digest_of "$root$agent_path")" = "$(release_digest "$programs/fleet-agent")" ] ||
      die "refused: the device runs a different build of fleet-agent $version; give this build a new version"
  fi
}

# Stages and verifies the programs that changed, and runs Deno and the updater once, so that a working program is never
# replaced by one that this machine cannot run.
stage_programs() {
  deno_now='' updater_now=$(installed_updater)
  [ "$dry" = no ] || return 0
  put_parent "$LIBRARY"
  if [ "$form" = script ]; then
    [ -z "$deno_file" ] || stage_deno
    [ -z "$deno_path" ] || stage "$deno_path" "$DENO"
    [ -z "$deno_file$deno_path" ] || deno_now=$staged
    [ -z "$deno_now" ] || check_deno
  fi
  if [ "$agent_new" = yes ]; then
    stage "$programs/fleet-agent" "$agent_path"
    agent_now=$staged
  fi
  stage "$programs/fleet-updater" "$updater_path"
  updater_now=$staged
  if [ "$arch" = "$machine" ]; then
    stage_code=0
    run_updater "$updater_now" --version >"$work/output" 2>&1 || stage_code=$?
    check_version "fleet-updater $version" "$stage_code"
  fi
}

# stage PATH-IN-RELEASE PATH: sets staged to a file with the release's content for PATH.
stage() {
  staged=$root$2
  ! has_content "$1" "$staged" || return 0
  staged=$(temp_of "$2")
  if ! has_content "$1" "$staged"; then
    check_space "$1" "${staged%/*}"
    fetch_verified "$1" "$staged"
  fi
  chmod 755 "$staged"
}

# borrow PATH-IN-RELEASE: like stage, for a dry run, which must not write to the system.
borrow() {
  staged=$work/${1##*/}
  has_content "$1" "$staged" || fetch_verified "$1" "$staged"
  chmod 755 "$staged"
}

# Stages a local Deno, because the agent's user may not have access to its directory.
stage_deno() {
  staged=$root$DENO
  ! cmp -s -- "$deno_file" "$staged" || return 0
  staged=$(temp_of "$DENO")
  cmp -s -- "$deno_file" "$staged" || {
    check_space "$DENO" "${staged%/*}"
    cat -- "$deno_file" >"$staged"
  }
  chmod 755 "$staged"
}

# Requires space for the file plus the upgrade reserve, in KiB.
check_space() {
  space_need=170000
  [ "${1#bin/script/}" = "$1" ] || space_need=70000
  space_free=$(df -Pk -- "$2" | awk 'NR == 2 { print $4 }')
  [ "${space_free:-0}" -ge "$space_need" ] ||
    die "cannot install: ${2#"$root"} has ${space_free:-0} KiB free, $space_need are needed"
}

check_deno() {
  [ "$arch" = "$machine" ] || return 0
  case $("$deno_now" --version 2>&1 | head -n 1) in
    'deno 2.9'* | 'deno 2.'[1-9][0-9]* | 'deno '[3-9]*) ;;
    *) die "cannot use $deno_now: the script build needs deno 2.9 or newer" ;;
  esac
}

# check_version PROGRAM-AND-VERSION CODE: checks the result of --version.
check_version() {
  [ "$2" = 0 ] || die "cannot run $1 on this machine: $(first_output_line)"
  case $(first_output_line) in
    "$1"*) ;;
    *) die "cannot use $1: --version printed \"$(first_output_line)\"" ;;
  esac
}

# Skipped for images, which have no user to run the agent yet.
try_agents() {
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  if [ "$agent_new" = yes ]; then
    try_agent "$version" "$agent_now"
  elif [ -n "$deno_now" ] && [ "$condition" = idle ]; then
    # The current agent must also run on the new Deno.
    try_agent "${agent_path##*/fleet-agent-v}" "$root$agent_path"
  fi
}
try_agent() {
  try_code=0
  with_progress "testing fleet-agent $1" as_agent -- "$2" --version || try_code=$?
  check_version "fleet-agent $1" "$try_code"
}

# put_account NAME HOME COMMENT
put_account() {
  [ "$live" = yes ] || return 0
  if ! getent group "$1" >/dev/null; then
    changed "create the group $1"
    [ "$dry" = yes ] || groupadd --system "$1"
  fi
  if ! getent passwd "$1" >/dev/null; then
    changed "create the user $1"
    [ "$dry" = yes ] || useradd --system --gid "$1" --home-dir "$2" --no-create-home \
      --shell /usr/sbin/nologin --comment "$3" "$1"
  elif grep -qs "^$1:x:" "$root/etc/passwd" && [ -r "$root/etc/shadow" ] && ! grep -q "^$1:" "$root/etc/shadow"; then
    # A power cut can keep only half of useradd's work. PAM then refuses the user's manager, and so Podman.
    changed "complete the user $1"
    [ "$dry" = yes ] || usermod --password '!' "$1"
  fi
}

put_directories() {
  put_directory "$LIBRARY" 755 root:root
  put_directory "$STATE" 755 root:root
  put_directory "$STATE/updater" 700 root:root
  put_directory "$STATE/agent" 700 "$ACCOUNT:$ACCOUNT"
  put_directory "$STATE/home" 700 "$ACCOUNT:$ACCOUNT"
  put_directory "$CONFIG" 750 "root:$ACCOUNT"
  put_parent "$UNITS"
  put_parent /usr/local/bin
  put_parent /usr/local/sbin
}

put_programs() {
  if [ "$form" = script ]; then
    # Keep the old Deno until the running agent has started on the new one.
    [ "$live" = no ] || ! is_active fleet-agent.service || ! "$root$DENO" --version >/dev/null 2>&1 ||
      keep "$DENO" "$deno_now"
    [ -z "$deno_file" ] || put_file "$deno_file" "$DENO" 755 root:root 'updater agent'
    [ -z "$deno_path" ] || put_release "$deno_path" "$DENO" 755 'updater agent'
    deno_now=''
  fi
  [ "$agent_new" = no ] || put_release "$programs/fleet-agent" "$agent_path" 755 ''
  # The same version may have been rebuilt.
  keep "$updater_path" "$updater_now"
  put_release "$programs/fleet-updater" "$updater_path" 755 updater
}

put_configuration() {
  [ "$configured" = yes ] || return 0
  put_secret "$password_file" nats-password
  put_secret "$token_file" nats-token
  put_secret "$creds_file" nats.creds
  put_secret "$zitadel_key" zitadel-key.json
  put_secret "$oidc_key" oidc-key.json
  put_joining
  [ "${ca_file:-none}" = none ] || put_setting "$ca_file" ca.pem agent
  [ "${artifact_ca_file:-none}" = none ] || put_setting "$artifact_ca_file" artifact-ca.pem updater
  put_document "$agent_config" agent.json agent "$agent_members"
  put_document "$updater_config" updater.json updater "$updater_members"
  [ "$podman" != false ] || say 'Note: with --no-podman, containers that exist keep running, and nothing manages them'
}

put_joining() {
  if [ -z "$join_file" ]; then
    [ -z "$device_id" ] || [ -n "$agent_config" ] || remove "$JOIN_TOKEN"
    return 0
  fi
  if [ -n "$join_ca" ]; then
    ca_file=$work/ca.pem
    printf '%s\n' "$join_ca" >"$ca_file"
  fi
  has_joined || put_join_token
  [ "$live" = no ] || return 0
  # systemd gives each copy of the image a machine ID of its own if this file is empty.
  [ ! -s "$root/etc/machine-id" ] || [ -L "$root/etc/machine-id" ] || put_file /dev/null /etc/machine-id 444 root:root ''
  [ -L "$root/var/lib/dbus/machine-id" ] || remove /var/lib/dbus/machine-id
}

has_joined() { [ -f "$root$DEVICE_KEY" ] && [ -f "$root$MEMBERSHIP" ] && grep -qs "\"$fleet_id\"" "$root$MEMBERSHIP"; }

# The token goes where the agent can delete it. That directory keeps others out, so the file needs no owner, which an
# image does not have yet. It is staged elsewhere, because the agent's user could leave a link in its way.
put_join_token() {
  [ ! -f "$root$JOIN_TOKEN" ] || ! printf '%s\n' "$join_token" | cmp -s - "$root$JOIN_TOKEN" || return 0
  changed "write $JOIN_TOKEN"
  [ "$dry" = no ] || return 0
  mark agent
  token_folder=$(temp_of "$STATE/join")
  (umask 077 && mkdir -- "$token_folder")
  printf '%s\n' "$join_token" >"$token_folder/token"
  flush "$token_folder/token"
  mv -f -T -- "$token_folder/token" "$root$JOIN_TOKEN"
  flush "$root${JOIN_TOKEN%/*}"
}

put_secret() {
  [ -z "$1" ] || put_setting "$1" "$2" agent
}

# The configuration files that this run replaced.
settings=''

# put_setting SOURCE NAME MARKS: installs a configuration file. It is on trial until the agent has been READY with it.
# For that long, however many runs it takes, NAME.previous holds the file from before the trial.
put_setting() {
  if [ "$dry" = no ] && [ -f "$root$CONFIG/$2" ] && ! cmp -s -- "$1" "$root$CONFIG/$2"; then
    set_aside "$CONFIG/$2"
    settings="$settings $2"
    undo=revert_settings
    [ "$live" = no ] || property InvocationID >"$root$STATE/setup-invocation"
    if ! on_trial "$2"; then
      keep "$CONFIG/$2" "$1"
      flush "$root$CONFIG"
      mark "$2"
    fi
  fi
  put_file "$1" "$CONFIG/$2" 640 "root:$ACCOUNT" "$3"
}

on_trial() { marked "$1" && [ -f "$root$CONFIG/$1.previous" ]; }
settings_on_trial() { for trial_name in $SETTINGS; do ! on_trial "$trial_name" || printf '%s ' "$trial_name"; done; }

# Ends the trial. Old secrets are deleted, and other old files kept.
accept_settings() {
  for accept_name in $SECRETS; do rm -f -- "$root$CONFIG/$accept_name.previous"; done
  for accept_name in $SETTINGS invocation; do ! marked "$accept_name" || unmark "$accept_name"; done
}

# An earlier run may have left files on trial, and the agent may have become READY with them since.
accept_proven_settings() {
  [ "$live" = yes ] && [ "$dry" = no ] && [ -n "$(settings_on_trial)" ] && agent_is_ready || return 0
  [ -s "$root$STATE/setup-invocation" ] && [ "$(property InvocationID)" != "$(cat "$root$STATE/setup-invocation")" ] || return 0
  ! key_works || accept_settings
}

# READY does not prove a key, because the agent may still hold a token from the previous one. The test gets its own.
key_works() {
  [ -n "$(settings_on_trial)" ] && grep -qs '"identity"' "$root$CONFIG/agent.json" || return 0
  key_code=0
  with_progress 'testing the login' test_agent --test-login || key_code=$?
  [ "$key_code" = "$EXIT_USAGE" ] || return "$key_code"
  # An older agent lacks that option. Its self-test also fails for other causes, which only the report tells apart.
  with_progress 'testing the login' test_agent --self-test || ! failed_checks | grep -q '^nats: '
}

restore_settings() {
  for restore_name in $settings; do
    put_back "$CONFIG/$restore_name"
    drop_equal_previous "$restore_name"
  done
  [ -z "$settings" ] || warn 'restored the previous configuration'
}

drop_equal_previous() { ! cmp -s -- "$root$CONFIG/$1" "$root$CONFIG/$1.previous" || rm -f -- "$root$CONFIG/$1.previous"; }

# The agent needs no restart: it still has the old configuration, and rereads its secret at every login.
revert_settings() {
  restore_settings
  restart_updater_for "$settings"
  settings=''
}

# restart_updater_for NAMES: restarts the updater if it reads one of these files.
restart_updater_for() {
  may_start || return 0
  case " $1 " in
    *' updater.json '* | *' proxy.env '* | *' artifact-ca.pem '*)
      systemctl restart fleet-updater.service || warn 'fleet-updater failed to start; see journalctl -u fleet-updater'
      ;;
  esac
}

# Exits if the agent works with the files from before the trial. If it does not, the cause may be an outage, and the old
# password may be revoked: then the new files return, and stay on trial.
try_previous_settings() {
  previous_names=$(settings_on_trial)
  [ -n "$previous_names" ] || return 0
  say 'Trying the previous configuration'
  for previous_name in $previous_names; do
    set_aside "$CONFIG/$previous_name"
    ln -f -- "$root$CONFIG/$previous_name.previous" "$(temp_of "$CONFIG/$previous_name")"
    replace_with "$(temp_of "$CONFIG/$previous_name")" "$CONFIG/$previous_name"
  done
  restart_updater_for "$previous_names"
  restart_agent
  if wait_until_ready && key_works; then
    for previous_name in $previous_names; do drop_equal_previous "$previous_name"; done
    accept_settings
    unmark agent
    die 'restored the previous configuration, which works; fix the new one and run this again'
  fi
  for previous_name in $previous_names; do put_back "$CONFIG/$previous_name"; done
  restart_updater_for "$previous_names"
  restart_agent
  warn "the previous configuration does not work either, so the new one stays; the old files are $CONFIG/*.previous"
}

# put_document FILE-OR-NOTHING NAME MARKS MEMBERS: installs the given JSON file, or one with these members. A file that
# has them already stays as its author wrote it.
put_document() {
  put_source=${1:-$work/$2}
  if [ -z "$1" ]; then
    if [ -f "$root$CONFIG/$2" ] && [ "$(json_members <"$root$CONFIG/$2" | sort)" = "$(printf '%s\n' "$4" | sort)" ]; then
      cat -- "$root$CONFIG/$2" >"$put_source"
    else
      printf '%s\n' "$4" | json_text >"$put_source"
    fi
  fi
  put_setting "$put_source" "$2" "$3"
}

# They do nothing without Podman.
put_container_units() {
  for container_unit in $CONTAINER_UNITS; do
    container_source=containers/${container_unit%%:*} container_path=${container_unit#*:}
    # An earlier release has none.
    in_release "$container_source" || continue
    put_parent "${container_path%/*}"
    put_release "$container_source" "$container_path" 644 'reload podman'
  done
}

# The containers keep running, and Podman's own unit starts them at the next boot.
remove_container_units() {
  [ "$live" = no ] || [ "$dry" = yes ] || is_stopped "$CONTAINERS_STOP" || systemctl stop "$CONTAINERS_STOP" || :
  for container_unit in $CONTAINER_UNITS; do
    container_path=${container_unit#*:}
    remove "$container_path"
    case $dry/${container_path%/*} in no/*.d) rmdir -- "$root${container_path%/*}" 2>/dev/null || : ;; esac
  done
}

put_units() {
  put_container_units
  set_aside "$UNITS/fleet-updater.service"
  set_aside "$UNITS/fleet-agent.service"
  put_release systemd/fleet-updater.service "$UNITS/fleet-updater.service" 644 'reload updater'
  put_release systemd/fleet-agent.service "$UNITS/fleet-agent.service" 644 'reload agent'
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  systemctl enable --quiet fleet-updater.service fleet-agent.service
  # Without a sync, a power cut could lose the links and nothing would start at boot.
  [ ! -d "$root$UNITS/multi-user.target.wants" ] || flush "$root$UNITS/multi-user.target.wants"
}

restore_unit() {
  [ -f "$(temp_of "$UNITS/$1").aside" ] && ! cmp -s -- "$(temp_of "$UNITS/$1").aside" "$root$UNITS/$1" || return 0
  mark reload
  put_back "$UNITS/$1"
  reload
}

# Makes an image create the user, set ownership and start the units at first boot.
put_image_files() {
  cat >"$work/sysusers" <<EOF
u $ACCOUNT - "Harmony Fleet agent" $STATE/home /usr/sbin/nologin
EOF
  cat >"$work/tmpfiles" <<EOF
d $STATE/agent 0700 $ACCOUNT $ACCOUNT
d $STATE/home 0700 $ACCOUNT $ACCOUNT
d $CONFIG 0750 root $ACCOUNT
z $CONFIG/* 0640 root $ACCOUNT
EOF
  put_parent /usr/lib/sysusers.d
  put_parent /usr/lib/tmpfiles.d
  # In an image that has booted before, systemd creates users only if /usr has changed since.
  [ "$dry" = yes ] || [ -f "$root/usr/lib/sysusers.d/harmony-fleet.conf" ] || touch -- "$root/usr"
  put_file "$work/sysusers" /usr/lib/sysusers.d/harmony-fleet.conf 644 root:root ''
  put_file "$work/tmpfiles" /usr/lib/tmpfiles.d/harmony-fleet.conf 644 root:root ''
  put_parent "$UNITS/multi-user.target.wants"
  for image_unit in fleet-updater.service fleet-agent.service; do
    put_link "../$image_unit" "$UNITS/multi-user.target.wants/$image_unit" ''
  done
}

# Sets up rootless Podman for the agent's user, if Podman is installed. Failures are only warnings.
put_podman() {
  has podman || return 0
  check_podman_network
  check_memory_controller
  if ! has newuidmap; then
    warn 'newuidmap is missing: install the uidmap package for rootless containers'
    return 0
  fi
  for podman_kind in uid gid; do
    ! grep -qs "^$ACCOUNT:" "$root/etc/sub$podman_kind" || continue
    podman_first=$(first_free_id "$podman_kind")
    changed "give $ACCOUNT 65536 sub-${podman_kind}s from $podman_first"
    [ "$dry" = yes ] || usermod "--add-sub${podman_kind}s" "$podman_first-$((podman_first + 65535))" "$ACCOUNT" || {
      warn "cannot give $ACCOUNT sub-${podman_kind}s: containers will not run until you fix this and rerun install.sh"
      return 0
    }
  done
  if [ ! -e "$root/var/lib/systemd/linger/$ACCOUNT" ]; then
    changed "enable lingering for $ACCOUNT"
    [ "$dry" = yes ] || loginctl enable-linger "$ACCOUNT" 2>/dev/null || linger_by_hand
  fi
  if [ ! -e "$root$STATE/home/.config/systemd/user/sockets.target.wants/podman.socket" ]; then
    changed "enable podman.socket for $ACCOUNT"
    [ "$dry" = yes ] || with_progress 'starting podman.socket' enable_for_podman --now podman.socket ||
      warn "cannot start podman.socket for $ACCOUNT: $(first_output_line)"
  fi
  # For this user, a drop-in replaces the unit with fleet-containers-start.service. Podman 3 lacks it, and what ours needs.
  if [ -e "$root/usr/lib/systemd/user/podman-restart.service" ] &&
    [ ! -e "$root$STATE/home/.config/systemd/user/default.target.wants/podman-restart.service" ]; then
    changed "enable podman-restart.service for $ACCOUNT, to start containers at boot"
    [ "$dry" = yes ] || with_progress 'enabling podman-restart.service' enable_for_podman podman-restart.service ||
      warn "cannot enable podman-restart.service for $ACCOUNT: after a boot, containers wait until the agent is READY"
  fi
  # It acts when it is stopped. A user manager starts it, but this user's may have been running before it existed.
  may_start && [ -f "$root$UNITS/$CONTAINERS_STOP" ] && ! is_active "$CONTAINERS_STOP" || return 0
  systemctl start "$CONTAINERS_STOP" || warn "cannot start $CONTAINERS_STOP: the next shutdown may take 90 s"
}

# Debian's podman only recommends or suggests these. Without them containers do not start, or do not find each other.
check_podman_network() {
  network_major=$(awk '/^Package: / { ours = $2 == "podman" } ours && /^Version: / { sub(/^[0-9]+:/, "", $2); print int($2) }' \
    "$root/var/lib/dpkg/status" 2>/dev/null) || :
  case $network_major in
    [0-3]) network_needs slirp4netns slirp4netns ;;
    4) network_needs slirp4netns slirp4netns && network_needs iptables iptables ;;
    '') network_needs passt pasta slirp4netns && network_needs iptables iptables nft ;;
    *) network_needs passt pasta && network_needs nftables nft ;;
  esac
  case $network_major in
    [0-3]) warn 'Podman is older than 4: containers with sharedNetwork will not run, such as those of a Compose file' ;;
    *) network_needs aardvark-dns aardvark-dns dnsname ;;
  esac
}

# Raspberry Pi OS boots without it. An image cannot be asked, so its boot files tell.
check_memory_controller() {
  memory_file=/boot/firmware/cmdline.txt
  [ -d "$root/boot/firmware" ] || memory_file=/boot/cmdline.txt
  if [ "$live" = yes ]; then
    memory_controllers=$root/sys/fs/cgroup/cgroup.controllers
    [ -f "$memory_controllers" ] && ! grep -qw memory "$memory_controllers" || return 0
    [ -f "$root$memory_file" ] || memory_file=''
  else
    [ -f "$root/etc/rpi-issue" ] && ! grep -qsw cgroup_enable=memory "$root$memory_file" || return 0
  fi
  warn 'the memory controller is off, so containers with limits.memoryMiB will not run:' \
    "add cgroup_enable=memory to the end of the kernel's command line${memory_file:+ in $memory_file}, and reboot"
}

# network_needs PACKAGE PROGRAM...: warns unless one of the programs is installed.
network_needs() {
  network_package=$1
  shift
  for network_program in "$@"; do
    for network_folder in bin sbin lib/podman libexec/podman lib/cni libexec/cni; do
      # A link of Debian's alternatives leads out of an image.
      for network_file in "$root/usr/$network_folder/$network_program" "$root/usr/local/$network_folder/$network_program"; do
        [ ! -e "$network_file" ] && [ ! -L "$network_file" ] || return 0
      done
    done
  done
  warn "$1 is missing: install the $network_package package for the networks of containers"
}

# first_free_id uid|gid: the first subordinate ID above all ranges that are taken.
first_free_id() {
  { cat -- "$root/etc/sub$1" 2>/dev/null || :; } |
    awk -F: 'BEGIN { next_id = 100000 } $2 + $3 > next_id { next_id = $2 + $3 } END { printf "%.0f", next_id }'
}

image_has() { [ -e "$root/usr/bin/$1" ] || [ -e "$root/usr/local/bin/$1" ]; }

# The same for an image. Subordinate IDs go by name, so they need no user yet. systemd-tmpfiles does the rest before
# logind starts, and at every boot, so a power cut during the first one does no harm.
put_image_podman() {
  [ "$podman" = true ] || image_has podman || return 0
  image_has podman || warn 'the image has no Podman: install it there, or the agent will not become READY'
  ! image_has podman || check_podman_network
  check_memory_controller
  image_has newuidmap || warn 'the image has no newuidmap: install the uidmap package there for rootless containers'
  for podman_kind in uid gid; do
    ! grep -qs "^$ACCOUNT:" "$root/etc/sub$podman_kind" || continue
    {
      [ ! -f "$root/etc/sub$podman_kind" ] || awk 1 "$root/etc/sub$podman_kind"
      printf '%s:%s:65536\n' "$ACCOUNT" "$(first_free_id "$podman_kind")"
    } >"$work/ranges"
    put_file "$work/ranges" "/etc/sub$podman_kind" 644 root:root ''
  done
  podman_units=$STATE/home/.config/systemd/user
  cat >"$work/tmpfiles" <<EOF
f /var/lib/systemd/linger/$ACCOUNT 0644 root root
d $STATE/home/.config 0700 $ACCOUNT $ACCOUNT
d $STATE/home/.config/systemd 0755 $ACCOUNT $ACCOUNT
d $podman_units 0755 $ACCOUNT $ACCOUNT
d $podman_units/sockets.target.wants 0755 $ACCOUNT $ACCOUNT
d $podman_units/default.target.wants 0755 $ACCOUNT $ACCOUNT
L $podman_units/sockets.target.wants/podman.socket - - - - /usr/lib/systemd/user/podman.socket
L $podman_units/default.target.wants/podman-restart.service - - - - /usr/lib/systemd/user/podman-restart.service
EOF
  put_file "$work/tmpfiles" /usr/lib/tmpfiles.d/harmony-fleet-podman.conf 644 root:root ''
}

# Does logind's job, which it may refuse in a container.
linger_by_hand() {
  mkdir -p -- "$root/var/lib/systemd/linger"
  : >"$root/var/lib/systemd/linger/$ACCOUNT"
  systemctl start "user@$(id -u "$ACCOUNT").service" || warn "cannot start the user manager of $ACCOUNT"
}

# Retries, because the user manager takes a moment to start after lingering is enabled.
enable_for_podman() {
  podman_tries=0
  # Avoids systemctl --user -M, which needs systemd 248.
  until as_agent --setenv=XDG_RUNTIME_DIR="/run/user/$(id -u "$ACCOUNT")" -- systemctl --user enable "$@"; do
    podman_tries=$((podman_tries + 1))
    [ "$podman_tries" -lt 10 ] || return 1
    sleep 1
  done
}

# ---- Hardware and low ports ----

# Writes the paths that are granted after this run to $work/devices.
list_devices() {
  {
    [ "$keep_devices" = no ] || [ ! -f "$root$DEVICES_LIST" ] || cat -- "$root$DEVICES_LIST"
    printf '%s\n' "$allowed_devices"
  } | tr -s ' \r' '\n' | sed -n '\|^/dev/.|p' | sort -u >"$work/devices"
  [ "$(wc -l <"$work/devices")" -le "$DEVICES_MAX" ] ||
    usage_error "--allow-device: more than $DEVICES_MAX paths; start again with --allow-device none, and use classes or a final *"
}

# Access comes from an ACL for the agent's group. Unlike joining dialout it needs no reboot and covers only these nodes,
# and unlike a new owner it takes nothing from other users. udev renews it when hardware is plugged in.
put_devices() {
  if [ ! -s "$work/devices" ]; then
    remove_devices
    return 0
  fi
  # Stopping the unit withdraws what the old list granted.
  cmp -s -- "$work/devices" "$root$DEVICES_LIST" || ! may_start || stop_devices
  put_file "$work/devices" "$DEVICES_LIST" 640 "root:$ACCOUNT" ''
  cat >"$work/script" <<EOF
#!/bin/sh
# Written by install.sh. Sets the access of $ACCOUNT (rw or ---) to the character devices in $DEVICES_LIST.
# It skips those that everyone may use: --- would lock Podman out of /dev/net/tun.
for path in \$(cat $DEVICES_LIST); do find -L "\$path" -type c ! -perm -006 -exec readlink -f {} + 2>/dev/null; done |
  sort -u | sed "s/.*/a+ & - - - - group:$ACCOUNT:\$1,mask::rw/" | systemd-tmpfiles --create -
EOF
  put_file "$work/script" "$DEVICES_SCRIPT" 755 root:root ''
  while read -r devices_path; do
    case $devices_path in *'*') ;; *) devices_path="$devices_path|$devices_path/*" ;; esac
    printf 'ACTION!="remove", ENV{DEVNAME}=="%s", RUN+="%s rw"\n' "$devices_path" "$DEVICES_SCRIPT"
    printf 'ACTION!="remove", SYMLINK=="%s", RUN+="%s rw"\n' "$(printf '%s' "$devices_path" | sed 's,/dev/,,g')" "$DEVICES_SCRIPT"
  done <"$work/devices" >"$work/rules"
  put_parent "${DEVICES_RULES%/*}"
  put_file "$work/rules" "$DEVICES_RULES" 644 root:root ''
  cat >"$work/unit" <<EOF
[Unit]
Description=Hardware for Harmony Fleet containers
# The user manager, which starts the containers, waits for this.
Before=systemd-user-sessions.service fleet-agent.service

[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=$DEVICES_SCRIPT rw
ExecStop=$DEVICES_SCRIPT ---
TimeoutSec=30s
EOF
  put_file "$work/unit" "$UNITS/$DEVICES_UNIT" 644 root:root reload
  put_parent "$UNITS/multi-user.target.wants"
  put_link "../$DEVICES_UNIT" "$UNITS/multi-user.target.wants/$DEVICES_UNIT" reload
  may_start || return 0
  reload
  systemctl start "$DEVICES_UNIT" || warn "cannot grant the hardware; see journalctl -u $DEVICES_UNIT"
}

stop_devices() { is_stopped "$DEVICES_UNIT" || systemctl stop "$DEVICES_UNIT" || :; }

remove_devices() {
  remove "$DEVICES_RULES"
  [ "$live" = no ] || [ "$dry" = yes ] || [ ! -f "$root$UNITS/$DEVICES_UNIT" ] || stop_devices
  remove "$UNITS/multi-user.target.wants/$DEVICES_UNIT"
  remove "$UNITS/$DEVICES_UNIT"
  remove "$DEVICES_SCRIPT"
  remove "$DEVICES_LIST"
}

put_lowest_port() {
  [ -n "$lowest_port" ] || return 0
  # A running agent notices only a limit that falls, so it is restarted.
  if [ "$lowest_port" = 1024 ]; then
    [ ! -f "$root$PORTS_FILE" ] || mark agent
    remove_lowest_port
    return 0
  fi
  printf 'net.ipv4.ip_unprivileged_port_start = %s\n' "$lowest_port" >"$work/sysctl"
  put_parent "${PORTS_FILE%/*}"
  put_file "$work/sysctl" "$PORTS_FILE" 644 root:root agent
  set_lowest_port "$lowest_port"
}

# Leaves alone a value that someone else has set.
remove_lowest_port() {
  [ ! -f "$root$PORTS_FILE" ] || set_lowest_port 1024
  remove "$PORTS_FILE"
}

# Despite its name, the setting covers IPv6 too.
set_lowest_port() {
  [ "$live" = yes ] && [ "$dry" = no ] || return 0
  { echo "$1" >"$root/proc/sys/net/ipv4/ip_unprivileged_port_start"; } 2>/dev/null ||
    warn "cannot set the lowest port to $1 now; it takes effect at the next boot"
}

# ---- The proxy ----

# Go and curl read the lower-case names, and prefer them.
proxy_document() {
  [ "$proxy" != none ] || return 0
  printf 'https_proxy=%s\nhttp_proxy=%s\nno_proxy=localhost,127.0.0.1,::1%s\n' "$proxy" "$proxy" "$proxy_exceptions"
}

stored_proxy() { sed -n "s/^$1=//p" "$root$PROXY_FILE" 2>/dev/null || :; }

# --proxy keeps the stored exceptions, and --no-proxy the stored proxy.
complete_proxy() {
  if [ -n "$proxy_exceptions" ]; then
    proxy=${proxy:-$(stored_proxy https_proxy)}
    [ "${proxy:-none}" != none ] || usage_error '--no-proxy needs a proxy: give --proxy or --proxy-file'
    [ "$proxy_exceptions" != ,none ] || proxy_exceptions=''
  elif [ -n "$proxy" ]; then
    proxy_exceptions=$(stored_proxy no_proxy | sed 's/^localhost,127\.0\.0\.1,::1//; s/^[^,]/,&/')
  fi
}

# An image is prepared on another network than the one that it will boot in.
fetch_through_proxy() {
  [ "$live" = yes ] || return 0
  if [ -n "$proxy" ]; then proxy_variables=$(proxy_document); else proxy_variables=$(cat -- "$root$PROXY_FILE" 2>/dev/null) || :; fi
  while IFS= read -r proxy_variable; do
    case $proxy_variable in https_proxy=* | no_proxy=*) export "${proxy_variable?}" ;; esac
  done <<END
$proxy_variables
END
}

put_proxy_setting() {
  if [ ! -f "$root$PROXY_FILE" ] && [ -L "$root$AGENT_LINK" ]; then
    if [ "$proxy" = none ]; then
      put_file /dev/null "$PROXY_FILE" 640 "root:$ACCOUNT" ''
      return
    fi
    # An empty file stands for no proxy, so that a device can fall back on that too. The real file replaces it at once,
    # so a subshell keeps this write from being printed and counted.
    (put_file /dev/null "$PROXY_FILE" 640 "root:$ACCOUNT" '' >/dev/null)
  fi
  proxy_document >"$work/proxy.env"
  put_setting "$work/proxy.env" proxy.env 'updater agent'
}

put_proxy() {
  if [ -n "$proxy" ]; then
    put_proxy_setting
    [ "$proxy" = none ] || grep -qs '"wss://' "$work/agent.json" "$root$CONFIG/agent.json" ||
      say 'Note: only wss:// goes through the proxy, and this device has no such server; it connects to NATS directly'
  fi
  share_proxy
  [ "$dry" = yes ] || proxy_shared=yes
}

# Makes apt and Podman follow the proxy's file. Only root can read the file with apt's password.
share_proxy() {
  proxy_url=$(stored_proxy https_proxy)
  [ "$dry" = no ] || [ -z "$proxy" ] || proxy_url=${proxy#none}
  if [ -z "$proxy_url" ]; then
    unshare_proxy
    return 0
  fi
  proxy_address=${proxy_url#http://}
  proxy_login=${proxy_address%@*} proxy_address=http://${proxy_address##*@}
  if [ -d "$root/etc/apt" ]; then
    case $proxy_url in
      *@*)
        printf 'machine %s login %s password %s\n' "$proxy_address" "$(percent_decoded "${proxy_login%%:*}")" \
          "$(percent_decoded "${proxy_login#*:}")" >"$work/proxy"
        put_proxy_file "$PROXY_APT_LOGIN" 600 ''
        ;;
      *) remove "$PROXY_APT_LOGIN" ;;
    esac
    for proxy_scheme in http https; do
      printf 'Acquire::%s::Proxy "%s";\n' "$proxy_scheme" "$proxy_address"
      # apt's exceptions are single hosts.
      stored_proxy no_proxy | tr , '\n' | sed -n "s/^[A-Za-z0-9][A-Za-z0-9._-]*\$/Acquire::$proxy_scheme::Proxy::& \"DIRECT\";/p"
    done >"$work/proxy"
    put_proxy_file "$PROXY_APT" 644 ''
  fi
  # This applies to every user, but the others cannot read the file that it names.
  printf '[Service]\nEnvironmentFile=-%s\n' "$PROXY_FILE" >"$work/proxy"
  put_proxy_file "$PROXY_PODMAN" 644 podman
}

# Podman's service exits after seconds without a request, so it needs no restart for new settings.
reload_podman() {
  [ "$dry" = no ] && marked podman || return 0
  as_agent --setenv=XDG_RUNTIME_DIR="/run/user/$(id -u "$ACCOUNT")" -- systemctl --user daemon-reload || :
  unmark podman
}

# put_proxy_file PATH MODE MARKS
put_proxy_file() {
  put_parent "${1%/*}"
  put_file "$work/proxy" "$1" "$2" root:root "$3"
}

unshare_proxy() { for proxy_path in "$PROXY_APT" "$PROXY_APT_LOGIN" "$PROXY_PODMAN"; do remove "$proxy_path"; done; }

percent_decoded() {
  printf '%s\n' "$1" | awk -F% 'function digit(at) { return index("0123456789abcdef", tolower(substr($i, at, 1))) - 1 }
    { printf "%s", $1; for (i = 2; i <= NF; i++) printf "%c%s", 16 * digit(1) + digit(2), substr($i, 3) }'
}

# ---- The fleet's apt repository ----
#
# $CONFIG keeps a copy of the source and the key, so that a run without options restores them after --uninstall.

check_apt_repository() {
  [ -n "$apt_repository$apt_key" ] || return 0
  if [ "$apt_repository" = none ]; then
    [ -z "$apt_key" ] || usage_error '--apt-key cannot be combined with --apt-repository none'
    return 0
  fi
  [ -d "$root/etc/apt" ] || die 'cannot add an apt repository: this system has no /etc/apt'
  [ -n "$apt_repository" ] || [ -f "$root$CONFIG/apt.sources" ] || usage_error '--apt-key needs --apt-repository'
  [ -n "$apt_key" ] || [ -f "$root$CONFIG/apt-key.asc" ] || usage_error '--apt-repository needs --apt-key'
  [ -n "$apt_key" ] || return 0
  check_readable "$apt_key"
  # Read only once, because it may be a pipe.
  apt_key_text=$(head -c 1048576 -- "$apt_key" | tr -d '\000\r' | sed '1s/^[^ -~]*//')
  case $apt_key_text in
    *'PRIVATE KEY'*) die "cannot use $apt_key: it holds a private key; give the output of gpg --armor --export" ;;
    '-----BEGIN PGP PUBLIC KEY BLOCK-----'*'-----END PGP PUBLIC KEY BLOCK-----'*) ;;
    *) die "cannot use $apt_key: it is not a public key as text; give the output of gpg --armor --export" ;;
  esac
}

# apt_source_document URL [SUITE COMPONENT...]
apt_source_document() {
  printf 'Types: deb\nURIs: %s\nSuites: %s\nSigned-By: %s\n' "$1" "${2:-./}" "$APT_KEY"
  [ $# -gt 1 ] || return 0
  shift 2
  printf 'Components: %s\n' "$*"
}

# The key goes first: apt reports an error for a source whose key is missing.
put_apt_repository() {
  if [ "$apt_repository" = none ]; then
    remove_apt_source
    remove "$CONFIG/apt.sources"
    remove "$CONFIG/apt-key.asc"
    return 0
  fi
  [ -z "$apt_key" ] || printf '%s\n' "$apt_key_text" >"$work/apt-key.asc"
  # shellcheck disable=SC2086 # a list of words
  [ -z "$apt_repository" ] || (set -f && apt_source_document $apt_repository) >"$work/apt.sources"
  put_apt_file apt-key.asc "$APT_KEY"
  put_apt_file apt.sources "$APT_SOURCE"
  [ -n "$apt_repository" ] || return 0
  # A subscription made by hand would list the repository twice, and its pin would block the site's own packages.
  remove "${APT_SOURCE%.sources}.list"
  remove /etc/apt/preferences.d/harmony-fleet
}

# put_apt_file NAME PATH: installs this run's file. Without one, it restores only a file that is missing, because a
# package may have moved the source or replaced the key since.
put_apt_file() {
  apt_file=$work/$1
  if [ -f "$apt_file" ]; then
    put_file "$apt_file" "$CONFIG/$1" 640 "root:$ACCOUNT" ''
  else
    apt_file=$root$CONFIG/$1
    [ -f "$apt_file" ] && [ ! -e "$root$2" ] || return 0
  fi
  put_parent "${2%/*}"
  put_file "$apt_file" "$2" 644 root:root ''
}

remove_apt_source() {
  remove "$APT_SOURCE"
  # Leaves alone a key that someone else has put there.
  [ ! -f "$root$CONFIG/apt-key.asc" ] || remove "$APT_KEY"
}

# ---- Services ----

reload() {
  ! marked reload || { systemctl daemon-reload && unmark reload; }
}

property_of() { systemctl show -p "$2" --value "$1" 2>/dev/null || :; }
is_active() { [ "$(property_of "$1" ActiveState)" = active ]; }
is_stopped() { case $(property_of "$1" ActiveState) in inactive | failed | '') ;; *) return 1 ;; esac; }

# Shows a unit's last log lines after a failed start.
show_log() {
  ! has journalctl || journalctl --unit "$1" --lines 5 --output cat --no-pager 2>/dev/null |
    printable | sed 's/^/  | /' >&2 || :
}

# Uses a single restart job, which systemd completes even if this script dies.
put_updater() {
  updater_before=$(readlink -- "$root$UPDATER_LINK" || :)
  if may_start; then
    reload
    [ "$updater_before" != "$updater_path" ] || marked updater || ! is_active fleet-updater.service || return 0
    ask_again
    # Rolling back is pointless here: the previous updater cannot start either.
    case $condition in corrupt | interrupted) undo=: ;; *) [ -z "$updater_before" ] || undo=revert_updater ;; esac
  fi
  put_link "$updater_path" "$UPDATER_LINK" updater
  may_start || return 0
  systemctl reset-failed fleet-updater.service 2>/dev/null || :
  if with_progress 'starting fleet-updater' systemctl restart fleet-updater.service; then
    undo=:
    [ -z "$settings" ] || undo=revert_settings
    unmark updater
    rm -f -- "$root/run/harmony-fleet/package-problem" "$root$STATE/updater/package/tries"
    say "+ fleet-updater $version is running"
    return 0
  fi
  show_log fleet-updater.service
  [ "$condition" != corrupt ] ||
    die 'fleet-updater failed to start: its journal is corrupt; run fleet-updater repair'
  die "fleet-updater $version failed to start; see journalctl -u fleet-updater"
}

# Restores the previous updater with its Deno, the units and the configuration.
revert_updater() {
  restore_settings
  settings=''
  restore_unit fleet-updater.service
  restore_unit fleet-agent.service
  for revert_path in "$DENO" "$updater_path"; do
    [ ! -e "$root$revert_path.previous" ] || mv -f -T -- "$root$revert_path.previous" "$root$revert_path"
  done
  put_link "$updater_before" "$UPDATER_LINK" updater
  if systemctl restart fleet-updater.service; then
    unmark updater
    warn 'restored the previous fleet-updater'
  else
    warn 'the previous fleet-updater also failed to start; see journalctl -u fleet-updater'
  fi
}

# Whether the agent may be replaced now. If an upgrade or a recovery has moved the link since we read it, that wins.
agent_is_free() {
  [ "$live" = no ] || [ "$dry" = yes ] || ask_again
  agent_now=$(readlink -- "$root$AGENT_LINK" || :)
  [ "$condition" != idle ] || [ "$agent_now" = "$agent_before" ] ||
    condition=upgraded answer='a different agent is now selected'
  # A dry run stages no updater, so it may have none to ask.
  case $dry/$condition in */idle | yes/unknown) return 0 ;; esac
  say "Leaving the agent unchanged ($condition): $answer"
  ! may_start || settle
  start=no
  return 1
}

put_agent() {
  agent_is_free || return 0
  if may_start && [ -n "$agent_before" ] && [ -x "$root$agent_before" ]; then
    [ ! -e "$root$DENO.previous" ] || undo=revert_agent
    if [ "$agent_before" != "$agent_path" ]; then
      agent_failure=''
      with_progress "testing fleet-agent $version" test_agent --self-test || agent_failure=$(self_test_failure)
      # An upgrade may have started during the self-test, and we must not undo it.
      agent_undo=$undo undo=revert_settings
      agent_is_free || return 0
      undo=$agent_undo
      [ -z "$agent_failure" ] ||
        die "the agent stays at ${agent_before##*/fleet-agent-v}: $version failed its self-test: $agent_failure"
      undo=revert_agent
    fi
  fi
  put_link "$agent_path" "$AGENT_LINK" agent
}

# test_agent --self-test|--test-login: runs beside the current agent. The last line of output is the report, or the error
# of a program that failed earlier.
test_agent() {
  # NATS and the token issuer may be reachable only through the agent's proxy.
  test_environment=$(property_of fleet-agent.service Environment | grep -i _proxy= || :)
  as_agent --property=EnvironmentFile="-$root$PROXY_FILE" ${test_environment:+"--property=Environment=$test_environment"} -- \
    "$root$agent_path" "$1" --config "$root$CONFIG/agent.json"
}
self_test_failure() { { failed_checks | grep . || tail -n 1 "$work/output"; } | sed -n 1p | printable; }

# Prints "NAME: REASON" for each check that the report calls failed.
failed_checks() {
  tail -n 1 "$work/output" | json_members with-lists | awk -F '\t' '
    function text(name) { return substr(value[name], 2, length(value[name]) - 2) }
    { value[$1] = $2 }
    END {
      for (i = 1; ("checks." i ".name") in value; i++) {
        if (text("checks." i ".result") == "failed") print text("checks." i ".name") ": " text("checks." i ".reason")
      }
    }'
}

revert_agent() {
  if [ -e "$root$DENO.previous" ]; then revert_updater; else revert_settings; fi
  restore_unit fleet-agent.service
  put_link "$agent_before" "$AGENT_LINK" agent
  restart_agent
  warn "the agent was switched back to ${agent_before##*/fleet-agent-v}; see journalctl -u fleet-agent"
}

revert_running_settings() {
  revert_settings
  restart_agent
}

# Commits to the new programs by discarding the old ones.
settle() {
  undo=:
  rm -f -- "$root$DENO.previous" "$root$updater_path.previous"
}

# ---- READY ----

property() { property_of fleet-agent.service "$1" | printable; }

# An agent that waits to join lets the boot finish, so systemd calls it active. Its status then names a startup step.
agent_is_ready() { is_active fleet-agent.service && ! matches "$(property StatusText)" '\[.*'; }

wait_for_agent() {
  if ! marked agent && agent_is_ready; then
    settle
    accept_settings
    say "fleet-agent is running: $(property StatusText)"
    return 0
  fi
  [ "$undo" != revert_settings ] || undo=revert_running_settings
  restart_agent
  wait_until_ready || not_ready
  if ! key_works; then
    warn "fleet-agent cannot log in with the new configuration: $(self_test_failure)"
    fall_back
    die 'fix the configuration and run this again'
  fi
  settle
  accept_settings
  unmark agent
  say "+ fleet-agent ${agent_path##*/fleet-agent-v} is READY"
}

restart_agent() {
  invocation_before=$(property InvocationID)
  systemctl reset-failed fleet-agent.service 2>/dev/null || :
  systemctl restart --no-block fleet-agent.service || die 'cannot start fleet-agent'
}

# Prints each new status until the agent is READY, exits, is kept out or times out.
wait_until_ready() {
  wait_seconds=0 wait_last_status=''
  while [ "$wait_seconds" -lt "$READY_SECONDS" ]; do
    wait_status=$(property StatusText)
    if [ -n "$wait_status" ] && [ "$wait_status" != "$wait_last_status" ]; then
      say "  fleet-agent: $wait_status"
      wait_last_status=$wait_status
    elif [ "$wait_seconds" -gt 0 ] && [ $((wait_seconds % 2)) = 0 ]; then
      say "  ... waiting for READY, $wait_seconds s"
    fi
    # Until the job starts, the properties describe the previous process.
    if [ "$(property InvocationID)" != "$invocation_before" ]; then
      case $(property ActiveState)/$(property SubState) in
        active/*) ! agent_is_ready || return 0 ;;
        */auto-restart* | failed/*) return 1 ;;
      esac
      case $(property StatusText) in *'] Cannot join'*) return 1 ;; esac
    fi
    sleep 1
    wait_seconds=$((wait_seconds + 1))
  done
  return 1
}

not_ready() {
  not_ready_code=$(property ExecMainStatus)
  not_ready_status=$(property StatusText)
  case $not_ready_status in
    *'] Cannot join'*)
      warn "fleet-agent is not READY: ${not_ready_status#*] }"
      case $not_ready_status in *'] Cannot join yet'*) not_ready_code=$EXIT_ENVIRONMENT ;; *) not_ready_code=1 ;; esac
      ;;
    *)
      show_log fleet-agent.service
      warn "fleet-agent is not READY: ${wait_last_status:-no status} ($(property Result), exit code $not_ready_code)"
      [ "$wait_seconds" -lt "$READY_SECONDS" ] || not_ready_code=$EXIT_ENVIRONMENT
      ;;
  esac
  fall_back
  if [ "$not_ready_code" = "$EXIT_ENVIRONMENT" ]; then
    warn 'everything is installed, and the agent keeps retrying; follow it with: journalctl -fu fleet-agent'
    exit "$EXIT_ENVIRONMENT"
  fi
  die 'see journalctl -u fleet-agent, fix the configuration and run this again'
}

# Returns to the previous agent or configuration and exits, if there is one to return to.
fall_back() {
  if [ "$undo" = revert_agent ]; then
    revert_agent
    undo=:
    ! wait_until_ready || unmark agent
    exit 1
  fi
  settle
  try_previous_settings
}

# ---- Uninstall ----

uninstall() {
  ! has_package || die "refused: the updater comes from a package; first run apt-get remove $PACKAGE"
  make_work
  deno_now=''
  ask_condition "$(installed_updater)"
  # No updater means a partial uninstall, so no upgrade can be in progress.
  [ -f "$(installed_updater)" ] || condition=idle
  require_idle
  if [ "$live" = yes ] && [ "$dry" = no ]; then stop_services; fi
  for uninstall_unit in fleet-agent.service fleet-updater.service; do
    remove "$UNITS/multi-user.target.wants/$uninstall_unit"
    remove "$UNITS/$uninstall_unit"
  done
  remove_container_units
  remove_devices
  remove_lowest_port
  unshare_proxy
  remove_apt_source
  [ "$live" = no ] || [ "$dry" = yes ] || systemctl daemon-reload
  remove "$AGENT_LINK"
  remove /usr/lib/sysusers.d/harmony-fleet.conf
  remove /usr/lib/tmpfiles.d/harmony-fleet.conf
  remove /usr/lib/tmpfiles.d/harmony-fleet-podman.conf
  for uninstall_mark in updater agent reload; do [ "$dry" = yes ] || unmark "$uninstall_mark"; done
  remove "$STATE/updater/package"
  # Remove the updater last, so that a rerun after a kill can still query it.
  remove "$UPDATER_LINK"
  remove "$LIBRARY"
  if [ "$purge" = yes ]; then purge_data; else say "Kept: $CONFIG, $STATE and the user $ACCOUNT (--purge removes them)"; fi
  say_changes 'Nothing to remove'
}

stop_services() {
  stop_service fleet-updater.service
  [ ! -f "$(installed_updater)" ] || ask_condition "$(installed_updater)"
  require_idle
  stop_service fleet-agent.service
  undo=:
  systemctl disable --quiet fleet-agent.service fleet-updater.service 2>/dev/null || :
}

stop_service() {
  ! is_stopped "$1" || return 0
  if [ "$undo" = : ]; then undo='systemctl start --no-block'; fi
  undo="$undo $1"
  with_progress "stopping ${1%.service}" systemctl stop "$1" || :
  is_stopped "$1" || die "cannot stop ${1%.service}; nothing was removed"
}

delete_user() {
  delete_seconds=0
  until userdel "$ACCOUNT" >/dev/null 2>"$work/userdel"; do
    delete_seconds=$((delete_seconds + 1))
    [ "$delete_seconds" -lt "$USER_SECONDS" ] || return 1
    sleep 1
  done
}

purge_data() {
  if [ "$live" = yes ] && getent passwd "$ACCOUNT" >/dev/null; then
    changed "remove the user $ACCOUNT"
    if [ "$dry" = no ]; then
      ! has loginctl || loginctl disable-linger "$ACCOUNT" 2>/dev/null || :
      rm -f -- "$root/var/lib/systemd/linger/$ACCOUNT"
      ! has loginctl || loginctl terminate-user "$ACCOUNT" 2>/dev/null || :
      with_progress "waiting for $ACCOUNT's processes to exit" delete_user ||
        die "cannot remove the user $ACCOUNT: $(head -n 1 "$work/userdel")"
      ! getent group "$ACCOUNT" >/dev/null || groupdel "$ACCOUNT"
    fi
  fi
  remove "$CONFIG"
  remove "$STATE"
  remove /run/harmony-fleet
}

main() {
  parse "$@"
  check_system
  take_lock
  if [ "$control" = yes ]; then
    open_release
    fetch_verified control-plane.sh "$work/control-plane.sh"
    # shellcheck source=/dev/null
    . "$work/control-plane.sh"
    action=control_$action
  fi
  "$action"
}

# Keep this last, so that a truncated download does nothing.
main "$@"
