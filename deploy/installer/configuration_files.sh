# Installs the configuration files, and restores the previous ones if the agent does not work with them.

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
  with_progress 'testing the login' test_agent --test-login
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
