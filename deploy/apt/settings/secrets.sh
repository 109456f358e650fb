# Recognises Wi-Fi passwords and private keys for build-settings.sh. Each pattern has one alternative on each line, and
# ignores case.
# shellcheck shell=sh

# A value that is not empty, with or without quotes.
VALUE="[[:blank:]]*([^[:blank:]\"']|\"[^\"]|'[^'])"
WIREGUARD_KEY='[A-Za-z0-9+/]{43}='
WIFI_FIELD='psk|passphrase|pre-?shared-?key|wep[-_]key[0-3]|(sae|leap)[-_]password|private[-_]key2?[-_]passw(or)?d'
WIFI_FIELD="$WIFI_FIELD|(wi-?fi|wlan|wpa)[-_]?(pass|password|passphrase|psk|key)"

# Keys as PEM, OpenSSH, PGP, PuTTY, OpenVPN, age, NATS and WireGuard write them, also inside another file.
PRIVATE_KEYS='BEGIN [A-Z0-9 ]*PRIVATE KEY( BLOCK)? ?----+([[:blank:]]*$|\\[rn]| ?[A-Za-z0-9+/]{20})
^PuTTY-User-Key-File-
-BEGIN OpenVPN (Static key|tls-crypt)
^<(pkcs12|auth-user-pass)>
AGE-SECRET-KEY-1[A-Z0-9]{20}
-BEGIN [A-Z]+ NKEY SEED-'"
(private[-_]?key|[^a-z_-](key|private|shared))[\"']?[[:blank:]]*[=:][[:blank:]\"']*$WIREGUARD_KEY"

# The fields of NetworkManager, wpa_supplicant, hostapd, iwd and ConnMan, then those of ifupdown, and nmcli in a script.
# Comments count, because wpa_passphrase leaves the password in one.
WIFI_PASSWORDS="(^|[[:blank:]#;{])($WIFI_FIELD)[[:blank:]]*=$VALUE
^[[:blank:]#]*(wpa-(psk|passphrase|password|wep-key[0-3])|wireless[-_]key[1-4]?)[[:blank:]]$VALUE
nmcli .* (password|[a-z0-9-]+\\.(psk|password))[[:blank:]]$VALUE"

# Too many programs have a field "password", so it counts only in a file that configures a network.
NETWORK_FILE='\<(ssid|access-points)\>|^\[(802-1x|vpn-secrets|Security)\]'
NETWORK_PASSWORDS="(^[[:blank:]#]*|[[:blank:]{,])[\"']?([a-z0-9-]*password(-hash)?|$WIFI_FIELD)[\"']?[[:blank:]]*[=:]$VALUE"

# has_line PATTERN FILE: also reads what Windows saves, with CRLF, a byte order mark, or as UTF-16.
has_line() { tr -d '\000\r' <"$2" | sed '1s/^[^ -~]*//' | grep -Eaiq -e "$1"; }

# holds_secret FOLDER NAME
holds_secret() {
  set -- "$1/$2" "/$2"
  case $(od -An -N11 -tx1 "$1" | tr -d ' ') in
    # A program has the patterns' words for its own parsers.
    7f454c46*) return 1 ;;
    # A key in DER, or a PKCS #12 file, begins with a sequence and a version. A certificate begins with two sequences.
    30[0-7]?02010[01]* | 3081??02010[01]* | 3082????02010[013]* | 3080020103*) return 0 ;;
  esac
  case $2 in
    */dropbear_*_host_key | */id_dropbear | */private-keys-v1.d/*) return 0 ;;
    */etc/apt/auth.conf | */etc/apt/auth.conf.d/*) ! has_line '\<password\>' "$1" || return 0 ;;
  esac
  has_line "$PRIVATE_KEYS
$WIFI_PASSWORDS" "$1" || is_wireguard_key "$1" || { is_network_file "$1" "$2" && has_line "$NETWORK_PASSWORDS" "$1"; }
}

# "wg genkey" and "wg pubkey" write files that look the same, so the name decides.
is_wireguard_key() {
  case ${1##*/} in *[Pp]ub*) return 1 ;; esac
  [ "$(wc -c <"$1")" -le 100 ] && has_line "^$WIREGUARD_KEY\$" "$1"
}

# is_network_file FILE PATH
is_network_file() {
  case $2 in */NetworkManager/* | *.nmconnection | */netplan/* | */wpa_supplicant* | */iwd/*) return 0 ;; esac
  has_line "$NETWORK_FILE" "$1"
}
