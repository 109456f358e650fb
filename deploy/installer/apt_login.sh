# Gives apt the login for the fleet's repository. Only root can read its file, and no message shows it.

check_apt_login() {
  [ "${apt_login_file:-none}" != none ] || return 0
  [ -n "$(subscribed_url)" ] || usage_error '--apt-login-file needs a repository: give --apt-repository URL'
  # The message omits the value, in case the login itself was given.
  { [ -r "$apt_login_file" ] && [ ! -d "$apt_login_file" ]; } || die 'cannot read the file of --apt-login-file'
  # Read only once, because it may be a pipe.
  apt_login=$(short_text_of "$apt_login_file")
  { matches "$apt_login" '[!-9;-~]+:[!-~]+' && [ "${#apt_login}" -le 2048 ]; } ||
    die "cannot use $apt_login_file: it must be one line USER:PASSWORD, of at most 2048 ASCII characters without spaces"
  case $(subscribed_url) in
    http:*) warn 'warning: with http://, anyone on the way to the repository can read its login and its packages; use https://' ;;
  esac
}

# Prints the repository's URL after this run, with a final slash, or nothing. Settings may have moved the source.
subscribed_url() {
  case $apt_repository in
    none) ;;
    '') cat -- "$root$APT_SOURCE" "$root$CONFIG/apt.sources" 2>/dev/null | sed -n 's/^URIs:[[:blank:]]*//Ip' ;;
    *) printf '%s\n' "$apt_repository" ;;
  esac | sed 's/[[:space:]].*//; s,/*$,/,; q'
}

# Prints the addresses to which apt may send the login. apt compares an IPv6 address without its brackets.
login_scope() { subscribed_url | tr -d '[]'; }

put_apt_login() {
  [ "${apt_login_file:-none}" != none ] || return 0
  printf 'machine %s login %s password %s\n' "$(login_scope)" "${apt_login%%:*}" "${apt_login#*:}" >"$work/apt-login"
  put_parent "${APT_LOGIN%/*}"
  put_file "$work/apt-login" "$APT_LOGIN" 600 root:root ''
}

# Another repository must not get the login of the previous one.
remove_unused_apt_login() {
  case $apt_login_file in
    none) remove "$APT_LOGIN" ;;
    '') [ -z "$apt_repository" ] || grep -Fqs "machine $(login_scope) login " "$root$APT_LOGIN" || remove "$APT_LOGIN" ;;
  esac
}
