# Recognises Wi-Fi passwords and private keys for build-settings.sh. Each pattern has one alternative on each line, and
# ignores case.
# shellcheck shell=sh disable=SC2154 # build-settings.sh sets $work.

# A value that is not empty, with or without quotes.
VALUE="[[:blank:]]*([^[:blank:]\"']|\"[^\"]|'[^'])"
WIREGUARD_KEY='[A-Za-z0-9+/]{43}='
WIFI_FIELD='psk|passphrase|pre-?shared-?key|wep[-_]key[0-3]|(sae|leap)[-_]password|private[-_]key2?[-_]passw(or)?d'
# The end of a name that says what it holds, such as SHOP_WIFI_PASSWORD.
WIFI_NAME='(wi-?fi|wlan|wpa)[-_.]?(pass|password|passphrase|psk|key)'

# Keys as PEM, OpenSSH, PGP, PuTTY, OpenVPN, age, NATS, NetworkManager and WireGuard write them, also inside another file.
PRIVATE_KEYS='BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)? ?----+([[:blank:]]*$|\\[rn]| ?[A-Za-z0-9+/]{20})
^PuTTY-User-Key-File-
-BEGIN OpenVPN (Static key|tls-crypt)
^<(pkcs12|auth-user-pass)>
AGE-SECRET-KEY-1[A-Z0-9]{20}
private-key=data:
-BEGIN [A-Z]+ NKEY SEED-'"
(private[-_]?key|[^a-z_-](key|private|shared))[\"']?[[:blank:]]*[=:][[:blank:]\"']*$WIREGUARD_KEY"

# The fields of NetworkManager, wpa_supplicant, hostapd, iwd and ConnMan, then those of ifupdown, and commands in a script.
# Comments count, because wpa_passphrase leaves the password in one.
WIFI_PASSWORDS="(^|[[:blank:]#;{])($WIFI_FIELD)[[:blank:]]*=$VALUE
${WIFI_NAME}[\"']?[[:blank:]]*[=:]$VALUE
^[[:blank:]#]*(wpa-(psk|passphrase|password|wep-key[0-3])|wireless[-_]key[1-4]?)[[:blank:]]$VALUE
nmcli .* (password|[a-z0-9-]+\\.(psk|password))[[:blank:]]$VALUE
iwctl .*(--passphrase[ =]|-P )$VALUE
^[^#]*(wpa_passphrase|do_wifi_ssid_passphrase) +(\"[^\"]*\"|'[^']*'|[^ \"']+) +([^ <>|;&\"']|\"[^\"]|'[^'])"

# Too many programs have a field "password", so it counts only in a file that configures a network.
NETWORK_FILE='\<(ssid|access-points)\>|^\[(802-1x|vpn-secrets|Security)\]'
NETWORK_PASSWORDS="(^[[:blank:]#]*|[[:blank:]{,.])[\"']?([a-z0-9-]*password(-hash|-raw)?|$WIFI_FIELD)[\"']?[[:blank:]]*[=:]$VALUE"

# Puts each command of a script on one line, and empties the values that the script gets from a command or an argument.
# A variable's value still counts, because the script may set it under any name.
# shellcheck disable=SC2016 # The dollar signs are for sed.
literal_commands() { sed -E ':join; /\\$/ { $!{ N; s/\\\n/ /; b join; }; }; s/([= ])"?\$(\(|[1-9]\>)/\1""/g'; }

# Puts a YAML value from a later line behind its key. A comment behind a key is no value, so it gets a line of its own.
joined_yaml() {
  awk '
    !NF || $1 ~ /^#/ { print; next }
    { match($0, /^ */); indent = RLENGTH }
    key != "" && indent > key_indent && $1 !~ /^[A-Za-z0-9_.-]+:$/ { print key, $0 }
    { key = "" }
    /^[^#]*:[ \t]+#/ { print substr($0, index($0, "#")); sub(/#.*/, "") }
    /:[ \t]*$/ { key = $0; key_indent = indent }
    { print }'
}

# searchable_text FILE NAME: prints the text in which the patterns look for values.
searchable_text() {
  plain_text_of "$1" | if is_script "$1"; then literal_commands; else
    case $2 in
      *.yaml | *.yml | */etc/cloud/* | */network-config) joined_yaml ;;
      # Only wpa_supplicant takes ext:NAME for the name of a password that is stored elsewhere.
      */wpa_supplicant*) sed 's/^\([[:blank:]#]*[a-z0-9_]*=\)ext:[^[:blank:]]*/\1""/' ;;
      *) cat ;;
    esac
  fi
}

has_line() { grep -Eaiq -e "$1" "$work/text"; }

# holds_secret FOLDER NAME
holds_secret() {
  set -- "$1/$2" "/$2"
  case $(od -An -N11 -tx1 "$1" | tr -d ' ') in
    # A program has the patterns' words for its own parsers.
    7f454c46*) return 1 ;;
    # A key in DER, or a PKCS #12 file, begins with a sequence and a version. A certificate begins with two sequences.
    30[0-7]?02010[01]* | 3081??02010[01]* | 3082????02010[013]* | 3080020103*) return 0 ;;
  esac
  searchable_text "$1" "$2" >"$work/text"
  case $2 in
    */dropbear_*_host_key | */id_dropbear | */private-keys-v1.d/*) return 0 ;;
    */etc/apt/auth.conf | */etc/apt/auth.conf.d/*) ! has_line '\<password\>' || return 0 ;;
    */etc/apt/*) ! has_line '^[^#/]*[a-z]://[^/ :]+:[^/ ]+@' || return 0 ;;
    */hostapd*psk) ! has_line '\<([0-9a-f]{2}:){5}[0-9a-f]{2} +[^ ]' || return 0 ;;
  esac
  has_line "$PRIVATE_KEYS
$WIFI_PASSWORDS" || is_wireguard_key "$1" || { is_network_file "$2" && has_line "$NETWORK_PASSWORDS"; }
}

# "wg genkey" and "wg pubkey" write files that look the same, so the name decides. It must call the key public, and not
# only begin like pub-wifi.key.
is_wireguard_key() {
  [ "$(wc -c <"$1")" -le 100 ] && has_line "^$WIREGUARD_KEY\$" &&
    ! printf '%s\n' "${1##*/}" | grep -Eiq 'pub(lic)?[-_]?key|(^|[^a-z])pub(lic)?(\.key|\.txt)?$'
}

is_network_file() {
  case $1 in */NetworkManager/* | *.nmconnection | */netplan/* | */wpa_supplicant* | */iwd/*) return 0 ;; esac
  has_line "$NETWORK_FILE"
}
