# Lets `fleetctl nats init` write the configuration, and checks what that needs of this machine.

is_too_old_for_callout() { is_older "$nats_version" 2.10.4; }
has_callout() { [ -f "$keys/callout/callout.json" ] || grep -q callout.json "$work/init"; }

# A web server often has port 443, and NATS does not start at all if one of its ports is taken.
check_websocket_port() {
  websocket_port=$(printf '%s\n' "$init_options" | sed -n '/^--websocket-port$/{n;p;}' | tail -n 1)
  matches "$websocket_port" '[0-9]+' && has ss || return 0
  ss -Hltnp "sport = :$websocket_port" 2>/dev/null | grep -qv '"nats-server"' || return 0
  die "cannot use --websocket-port $websocket_port: another program listens there; choose another port, and let that program forward to it (--websocket-url)"
}

# Lists the changes in $work/init.
nats_init() {
  while IFS= read -r init_word; do [ -z "$init_word" ] || set -- "$@" "$init_word"; done <<EOF
$init_options
EOF
  init_code=0
  FLEET_DENO=$(current_deno) "$fleetctl_now" nats init "$@" --dir "$keys" --target-dir "$CONFIG" --data-dir "$STATE" \
    </dev/null >"$work/init" 2>"$work/output" || init_code=$?
  case $init_code in
    0) ;;
    2) usage_error "$(init_failure)" ;;
    *) die "$(init_failure)" ;;
  esac
}

# The last of fleetctl's messages: notes may come before it, and a hint after it. A crash has no such line.
init_failure() { { sed -n 's/^fleetctl: //p' "$work/output" | grep . || first_output_line; } | tail -n 1 | printable; }
