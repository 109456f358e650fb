# Decides what agent.json and updater.json will hold.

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
