# Tries fleetctl, the operator and Deno, and puts them in place.

# Runs each program once, before it replaces one that works. Sets fleetctl_now.
stage_control_programs() {
  put_parent "$LIBRARY"
  deno_now=${deno_file:-}
  if [ -n "${deno_path:-}" ]; then
    stage_or_borrow "$deno_path"
    deno_now=$staged
  fi
  [ -z "$deno_now" ] || check_deno
  for program in $PROGRAMS; do
    stage_or_borrow "$programs/$program"
    stage_code=0
    FLEET_DENO=$(current_deno) "$staged" --version >"$work/output" 2>&1 || stage_code=$?
    check_version "$program $version" "$stage_code"
    [ "$program" != fleetctl ] || fleetctl_now=$staged
  done
}

# A dry run needs fleetctl too.
stage_or_borrow() {
  if [ "$dry" = no ]; then stage "$1" "$LIBRARY/${1##*/}"; else borrow "$1"; fi
}

put_control_programs() {
  [ -z "${deno_file:-}" ] || put_file "$deno_file" "$DENO" 755 root:root ''
  [ -z "${deno_path:-}" ] || put_release "$deno_path" "$DENO" 755 ''
  put_nats
  for program in $PROGRAMS; do put_release "$programs/$program" "$LIBRARY/$program" 755 ''; done
  printf '#!/bin/sh\nexport FLEET_DENO=%s\nexec %s/fleetctl "$@"\n' "$DENO" "$LIBRARY" >"$work/wrapper"
  put_parent "${FLEETCTL%/*}"
  put_file "$work/wrapper" "$FLEETCTL" 755 root:root ''
}
