# Stores the proxy, and shares it with apt and Podman. The units read it with EnvironmentFile=, because every user can
# see Environment=.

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
    case $proxy_variable in http_proxy=* | https_proxy=* | no_proxy=*) export "${proxy_variable?}" ;; esac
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
  user_systemctl daemon-reload || :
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
