# Allows fleetctl exec and fleetctl port-forward. The agent reads the file at each request, so nothing is restarted.

allow_port() {
  if [ "$1" = none ]; then
    keep_ports=no
    return 0
  fi
  { matches "$1" '[1-9][0-9]{0,4}' && [ "$1" -le 65535 ]; } ||
    usage_error '--allow-port: must be one number from 1 to 65535, or none; repeat the option for several ports'
  allowed_ports="$allowed_ports $1"
}

# Without these options the file is left alone, because it may belong to a package.
changes_support() { [ "$allow_exec$allowed_ports/$keep_ports" != /yes ]; }

# Writes what is allowed after this run to $work/support.
plan_support() {
  changes_support || return 0
  members=''
  [ ! -f "$root$SUPPORT_FILE" ] || members=$(json_members <"$root$SUPPORT_FILE") ||
    die "cannot change $SUPPORT_FILE: it is not a JSON object; correct or delete it"
  {
    [ "$keep_ports" = no ] || member ports
    printf '%s\n' "$allowed_ports"
  } | tr -cs '0-9' '\n' | sed '/^$/d' | sort -nu >"$work/ports"
  [ "$(wc -l <"$work/ports")" -le "$SUPPORT_PORTS_MAX" ] ||
    usage_error "--allow-port: more than $SUPPORT_PORTS_MAX ports; start again with --allow-port none"
  set_member exec "$allow_exec"
  set_member ports "[$(tr '\n' ' ' <"$work/ports" | sed 's/ $//; s/ /, /g')]"
  printf '%s\n' "$members" | json_text >"$work/support"
}

put_support() { ! changes_support || put_file "$work/support" "$SUPPORT_FILE" 644 root:root ''; }
