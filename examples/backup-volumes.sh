#!/bin/sh
# Exports one deployment's volumes from every device of a group, once in each device's night.
# Run it every hour. A device whose export fails gets another try in the next hour of its night.
#
# Usage: backup-volumes.sh GROUP DEPLOYMENT FOLDER
set -eu

if [ $# != 3 ]; then
  echo "usage: ${0##*/} GROUP DEPLOYMENT FOLDER" >&2
  exit 2
fi
group=$1 deployment=$2 folder=$3
first_hour=2 last_hour=4 # by the device's time zone
kept_files=14            # for each device

# Succeeds if the argument is a time in the future.
is_ahead() {
  [ -n "$1" ] && [ "$(date -d "$1" +%s)" -gt "$(date +%s)" ]
}

fields='{.metadata.name},{.status.inventory.timeZone},{.spec.hold.until},{.status.localHold.until},{.spec.retired.at}'
devices=$(fleetctl get devices --group "$group" -o jsonpath="{range .items[*]}$fields{\"\\n\"}{end}")
if [ -z "$devices" ]; then
  echo "the group $group has no devices" >&2
  exit 1
fi

status=0
while IFS=, read -r device zone held_until locally_held_until retired_at; do
  # An export ignores holds, but whoever has set one does not want the application to stop.
  if [ -n "$retired_at" ] || is_ahead "$held_until" || is_ahead "$locally_held_until"; then continue; fi
  if [ -z "$zone" ]; then
    echo "$device has not reported its time zone, so it gets no backup" >&2
    status=1
    continue
  fi
  hour=$(TZ=$zone date +%H)
  if [ "$hour" -lt "$first_hour" ] || [ "$hour" -gt "$last_hour" ]; then continue; fi
  file=$folder/$device/$deployment.$(TZ=$zone date +%F).tgz
  if [ -e "$file" ]; then continue; fi

  mkdir -p "$folder/$device"
  if fleetctl volume export "$device" "$deployment" -o "$file" --yes </dev/null; then
    # Old files go only after a success, so a device that has died keeps its last backups.
    printf '%s\n' "$folder/$device/$deployment".????-??-??.tgz | head -n "-$kept_files" | xargs -r -d '\n' rm --
  else
    status=1
  fi
done <<END
$devices
END
exit "$status"
