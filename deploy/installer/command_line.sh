# Reads the options and the join file into variables, and checks them.

parse() {
  root='' from='' sums_sha256='' form=auto deno_given='' arch='' action=install
  switch_agent=no dry=no start=yes live=no purge=no interrupted=no
  device_id='' servers='' user='' password_file='' token_file='' creds_file='' ca_file='' artifact_ca_file=''
  podman='' logs='' reset='' agent_config='' updater_config='' zitadel_key='' zitadel_url='' zitadel_project=''
  oidc_key='' oidc_issuer='' oidc_scopes='' join_file='' join_ca=''
  allowed_devices='' keep_devices=yes lowest_port='' allow_exec='' allowed_ports='' keep_ports=yes
  proxy='' proxy_exceptions='' apt_repository='' apt_key='' apt_login_file='' upgrade_trial=''
  control=no nats_binary='' init_options='' backup_dir='' restore_from='' join_group='' join_uses=''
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
      --allow-exec) allow_exec=true ;;
      --no-exec) allow_exec=false ;;
      --upgrade-trial) upgrade_trial=on ;;
      --no-upgrade-trial) upgrade_trial=off ;;
      --reset-config) reset=yes ;;
      --uninstall) action=uninstall ;;
      --control-plane) control=yes ;;
      --allow-lockout | --no-viewers | --help-desk | --no-help-desk) init_options=$(printf '%s\n' "$init_options" "$1") ;;
      --no-backups) backup_dir=none ;;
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
        --oidc-audience | --oidc-claim | --oidc-device-claim | --join | --allow-device | --lowest-port | --backup-dir | --restore | \
        --allow-port | --join-group | --join-uses | --apt-login-file)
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
    --allow-port) allow_port "$2" ;;
    --lowest-port)
      { matches "$2" '0|[1-9][0-9]{0,3}' && [ "$2" -le 1024 ]; } || usage_error '--lowest-port: must be a number from 0 to 1024'
      lowest_port=$2
      ;;
    --proxy) parse_proxy "$1" "$2" ;;
    --proxy-file)
      { [ -r "$2" ] && [ ! -d "$2" ]; } || die "cannot read $2"
      parse_proxy "$1" "$(short_text_of "$2" | tr -d '\n')"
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
    --apt-login-file) apt_login_file=$2 ;;
    --backup-dir)
      matches "$2" 'none|(/[A-Za-z0-9._@+ -]+)+/?' ||
        usage_error '--backup-dir: must be an absolute path of A-Z a-z 0-9 . _ @ + - and spaces'
      backup_dir=${2%/}
      ;;
    --restore) restore_from=$2 ;;
    --join-group)
      [ -z "$join_group" ] || usage_error '--join-group: may be given only once; fleetctl token create takes several groups'
      matches "$2" '[A-Za-z0-9]([A-Za-z0-9._:/-]{0,126}[A-Za-z0-9])?' ||
        usage_error '--join-group: must be 1 to 128 of A-Z a-z 0-9 . _ : / -, with a letter or digit at both ends'
      join_group=$2
      ;;
    --join-uses)
      matches "$2" '[1-9][0-9]{0,4}|100000' || usage_error '--join-uses: must be a number from 1 to 100000'
      join_uses=$2
      ;;
    --nats-binary) nats_binary=$2 ;;
    *) for_init "$1" "$2" ;;
  esac
}

# Prints a short file without what editors add: a byte order mark, the NUL bytes of UTF-16, and spaces at the end of a line.
short_text_of() { head -c 4096 -- "$1" | tr -d '\000\r' | sed 's/^[^!-~]*//; s/ *$//'; }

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
  ! changes_support || [ "$control/$action" = no/install ] ||
    usage_error '--allow-exec, --no-exec and --allow-port cannot be combined with --control-plane or --uninstall'
  [ -z "$upgrade_trial" ] || [ "$control/$action" = no/install ] ||
    usage_error '--upgrade-trial and --no-upgrade-trial cannot be combined with --control-plane or --uninstall'
  [ -z "$proxy$proxy_exceptions" ] || [ "$control/$action" = no/install ] ||
    usage_error '--proxy and --no-proxy cannot be combined with --control-plane or --uninstall'
  [ -z "$apt_repository$apt_key$apt_login_file" ] || [ "$control/$action" = no/install ] ||
    usage_error '--apt-repository, --apt-key and --apt-login-file cannot be combined with --control-plane or --uninstall'
  if [ "$control" = yes ]; then
    [ "$configured/$switch_agent/$live" = no/no/yes ] || usage_error "--control-plane cannot be combined with --root or a device's options"
    [ -z "$restore_from" ] || [ "$action/$start" = install/yes ] ||
      usage_error '--restore cannot be combined with --no-start or --uninstall'
    [ -z "$join_uses" ] || [ -n "$join_group" ] || usage_error '--join-uses needs --join-group'
    [ -z "$join_group" ] || [ "$action/$start" = install/yes ] ||
      usage_error '--join-group cannot be combined with --no-start or --uninstall'
    for_init --zitadel-url "$zitadel_url"
    for_init --zitadel-project "$zitadel_project"
    for_init --oidc-issuer "$oidc_issuer"
    for check_scope in $oidc_scopes; do for_init --oidc-scope "$check_scope"; done
    return 0
  fi
  [ -z "$nats_binary$init_options$backup_dir$restore_from$join_group$join_uses" ] ||
    usage_error "the control plane's options require --control-plane"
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
