#!/bin/sh
# Turns the login into Mosquitto's password file, and starts the broker.
set -eu
cd /mosquitto/config
login=$(cat /run/secrets/mqtt-login)
case $login in
  ?*:?*) ;;
  *) echo "mqtt-login must be USER:PASSWORD" >&2 && exit 1 ;;
esac
rm -f passwords
mosquitto_passwd -c -b passwords "${login%%:*}" "${login#*:}"
chown mosquitto: passwords
exec mosquitto -c mosquitto.conf
