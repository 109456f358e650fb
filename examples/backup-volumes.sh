#!/bin/sh
# Exports one deployment's volumes from every device of a group, once in each device's night. Run it every hour.
# A device that has missed two nights is exported by day instead. The script exits with 1 if an export fails or kills a
# container, or if a device's newest backup is too old.
#
# Usage: backup-volumes.sh GROUP DEPLOYMENT FOLDER
set -eu

if [ $# != 3 ]; then
  echo "usage: ${0##*/} GROUP DEPLOYMENT FOLDER" >&2
  exit 2
fi
group=$1 deployment=$2 folder=$3
first_hour=2 last_hour=4 # by the device's time zone
missed_nights=2          # after so many, a device is exported by day
max_age_days=3           # a device whose newest backup is older is named
kept_files=14            # for each device

# Exit codes of fleetctl
UNREACHABLE=5 KILLED=12

complain() {
  echo "$1" >&2
  status=1
}

# Succeeds if the argument is a time in the future.
is_ahead() {
  [ -n "$1" ] && [ "$(date -d "$1" +%s)" -gt "$(date +%s)" ]
}

# An export ignores holds, but whoever has set one does not want the application to stop. The script asks just before
# each export, because a run can take hours.
is_held() {
  holds=$(fleetctl get device "$device" -o jsonpath='{.spec.hold.until},{.status.localHold.until}') || return 0
  is_ahead "${holds%,*}" || is_ahead "${holds#*,}"
}

# Prints the number of days from a date until today.
days_since() {
  echo $((($(date -d "${today}T00:00Z" +%s) - $(date -d "${1}T00:00Z" +%s)) / 86400))
}

# Lists the device's archives, oldest first.
archives() {
  for archive in "$prefix".????-??-??.tgz "$prefix".????-??-??.killed.tgz; do
    if [ -e "$archive" ]; then printf '%s\n' "$archive"; fi
  done | sort
}

# Prints the date of the device's newest archive, if it has one.
newest_date() {
  archives | tail -n 1 | sed -E 's/.*\.(....-..-..)(\.killed)?\.tgz$/\1/'
}

# Deletes the oldest archives, but never the newest one that was made without a kill.
rotate() {
  clean=$(archives | grep -v '\.killed\.tgz$' | tail -n 1)
  archives | head -n "-$kept_files" | grep -vxF -e "$clean" | xargs -r -d '\n' rm --
}

# Asks the device whether it would make an export now. A device that is off is no error until its backup is too old.
is_able() {
  refusal=$(fleetctl volume export "$device" "$deployment" -o "$file" --dry-run 2>&1 >/dev/null) && return
  [ $? = $UNREACHABLE ] || complain "$refusal"
  return 1
}

export_device() {
  code=0
  fleetctl volume export "$device" "$deployment" -o "$file" --yes || code=$?
  if [ $code = $KILLED ]; then mv -- "$file" "$prefix.$today.killed.tgz"; fi
  # Old files go only after a new one has come, so a device that has died keeps its last backups.
  case $code in 0 | "$KILLED") rotate ;; esac
  if [ $code != 0 ]; then status=1; fi
}

back_up() {
  prefix=$folder/$device/$deployment
  today=$(date +%F) hour=$(date +%H)
  file=$prefix.$today.tgz
  mkdir -p "$folder/$device"
  # These files hold the day on which the script first saw the device, and that of its last try by day.
  first_seen=$folder/$device/.$deployment.first-seen tried=$folder/$device/.$deployment.tried
  if [ ! -s "$first_seen" ]; then echo "$today" >"$first_seen"; fi
  newest=$(newest_date)
  age_days=$(days_since "${newest:-$(cat "$first_seen")}")

  if [ "$newest" = "$today" ] || [ "$hour" -lt "$first_hour" ]; then
    : # No export is due.
  elif [ "$hour" -le "$last_hour" ]; then
    if ! is_held && is_able; then export_device; fi
  elif [ "$age_days" -ge "$missed_nights" ] && ! grep -qsxF "$today" "$tried" && ! is_held && is_able; then
    # Even an export that fails may have stopped the application, so there is one try a day.
    echo "$today" >"$tried"
    export_device
  fi

  if [ "$age_days" -gt "$max_age_days" ] && [ "$(newest_date)" != "$today" ]; then
    complain "$device has had no backup of $deployment for $age_days days"
  fi
}

fields='{.metadata.name},{.status.agentVersion},{.status.inventory.timeZone},{.spec.retired.at}'
devices=$(fleetctl get devices --group "$group" -o jsonpath="{range .items[*]}$fields{\"\\n\"}{end}")
if [ -z "$devices" ]; then
  echo "the group $group has no devices" >&2
  exit 1
fi

status=0
own_zone=${TZ:-:/etc/localtime}
while IFS=, read -r device agent_version zone retired_at; do
  # A device that has never reported has no data yet.
  if [ -n "$retired_at" ] || [ -z "$agent_version" ]; then continue; fi
  export TZ="${zone:-$own_zone}"
  back_up </dev/null
done <<END
$devices
END
exit "$status"
