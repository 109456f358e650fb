#!/bin/sh
# Publishes four bytes of the serial port every two seconds, and puts what the broker has kept on the page.
trap 'exit 0' TERM
topic=mqtt://$MQTT_LOGIN@broker/meter/reading
date >>/www/starts.txt && sync /www/starts.txt
while :; do
  reading="$(date +%s)$(od -An -N4 -tx1 /dev/ttyUSB0)"
  mosquitto_pub -L "$topic" -q 1 -r -m "$reading" &&
    mosquitto_sub -L "$topic" -C 1 -W 5 >/www/reading.new &&
    mv /www/reading.new /www/reading.txt &&
    echo "published $reading"
  sleep 2
done
