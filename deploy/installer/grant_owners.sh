# Records who gave each grant, so that the settings' grants can end with the settings, and root's stay.
#
# Each line of $GRANT_OWNERS is "root GRANT" or "settings GRANT". A grant is "exec", "port N", "device PATH" or
# "ports-below N", where N is the lowest port without the settings. A grant that the file does not list is root's.

grants_of() { [ ! -f "$root$GRANT_OWNERS" ] || sed -n "s/^$1 //p" "$root$GRANT_OWNERS"; }

# list_grants EXEC PORTS DEVICES
list_grants() (
  set -f
  [ "$1" != true ] || echo exec
  for list_port in $2; do echo "port $list_port"; done
  for list_path in $3; do printf 'device %s\n' "$list_path"; done
)

requested_grants() { list_grants "$allow_exec" "$allowed_ports" "$allowed_devices"; }

# except FILE: filters the grants on standard input by those in the file.
except() { grep -Fvx -f "$1" || [ $? = 1 ]; }

# Filters the grants on standard input by those that this run's options withdraw.
except_withdrawn() {
  while read -r except_kind except_value; do
    case $except_kind/$allow_exec/$keep_ports/$keep_devices in exec/false/* | port/*/no/* | device/*/no) continue ;; esac
    printf '%s\n' "$except_kind${except_value:+ $except_value}"
  done
}

# put_owners ROOT-FILE SETTINGS-FILE
put_owners() {
  { sed 's/^/root /' "$1" && sed 's/^/settings /' "$2"; } | sort -u >"$work/owners"
  if [ -s "$work/owners" ]; then put_file "$work/owners" "$GRANT_OWNERS" 644 root:root ''; else remove "$GRANT_OWNERS"; fi
}

# Makes this run's grants root's, also those that the settings have given before.
claim_grants() {
  requested_grants >"$work/requested"
  grants_of root | except_withdrawn | cat - "$work/requested" >"$work/by-root"
  grants_of settings | except_withdrawn | except "$work/requested" >"$work/by-settings"
  [ -z "$lowest_port" ] || sed -i '/^ports-below /d' "$work/by-settings"
  put_owners "$work/by-root" "$work/by-settings"
}
