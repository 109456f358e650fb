# Runs fleetctl as the fleet's administrator, and writes the first join file.

# as_admin ARGUMENTS: runs fleetctl with the first administrator's login, and saves what it prints in $work/output.
as_admin() { admin_fleetctl "$@" >"$work/output" 2>&1; }
admin_fleetctl() { env -i "$root$FLEETCTL" --config "$(admin_config)" "$@" </dev/null; }

admin_config() {
  set -- "$root$CONFIG"/admins/*/fleetctl.json
  printf '%s' "$1"
}

# Writes join.json into the current directory. An existing file stays, so that a repeated run creates no second token.
write_join_file() {
  if [ -e join.json ]; then
    say "Note: join.json exists, so no token was created; for a new token, delete the file and run this again"
  elif [ "$dry" = yes ]; then
    changed 'write join.json'
  else
    as_admin token create --dir "$root$CONFIG" --group "$join_group" --uses "${join_uses:-1}" ||
      die "the control plane is ready, but join.json was not written: $(init_failure)"
    say "$(cat "$work/output")"
  fi
}
