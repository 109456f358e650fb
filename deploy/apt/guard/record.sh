# Stores the state of one layer in its record, and moves it through the table in states.sh.

# Space that is set aside for the record and the folders of a rollback, in bytes.
RESERVE_BYTES=1048576
# The smallest block of ext4, which is twice the size of a long record.
RECORD_BYTES=1024
# The variables that both layers store. A guard ignores the fields that it does not know, and drops them when it writes.
SHARED_FIELDS='state verdict boot started task boots cause is_suspect tries held_seconds awaits_hold'

# Points the functions of this file at the settings. A layer's folder holds its record, and is its lock.
use_settings_layer() {
  layer_folder=$GUARD service=$SETTINGS_SERVICE first_state=accepted
  # The record has a line NAME=VALUE for each of these variables. Later versions of the guard and the updater read it too.
  record_fields="$SHARED_FIELDS version late_task undone_at"
}

# Resets the variables that describe one version's trial.
begin_record() {
  version=$1
  # The id of the task that has brought the version, or has last tried it again.
  task=$2
  # How many boots the new files have had in this trial.
  boots=0
  # Why the trial failed, and whether that says anything about the new files.
  cause='' is_suspect=no
  # The id of a task in which the good files passed their checks late.
  late_task=''
  # When the new files were last undone, in seconds since 1970, and how often the guard has tried them again by itself.
  undone_at=0 tries=0
  # How long a local hold has delayed the rollback, and whether the guard is waiting for it now; see holding.sh.
  held_seconds=0 awaits_hold=no
}

# is_recorded_version VERSION: dpkg prints a version without the epoch 0. It cannot make the comparison itself, because
# it refuses every command once the settings have brought a mistake into its configuration.
is_recorded_version() { [ "$1" = "${version#0:}" ]; }

read_record() {
  # The record was written in the boot with the id $boot. The guard began its work in that boot at the uptime $started.
  state=$first_state boot='' started=0
  begin_record '' ''
  [ -e "$root$layer_folder/record" ] || return 0
  while IFS='=' read -r field value; do
    case " $record_fields " in *" $field "*) eval "$field=\$value" ;; esac
  done <"$root$layer_folder/record"
}

write_record() {
  # shellcheck disable=SC2034 # The loop reads it.
  verdict=$(column_of_state VERDICT)
  for field in $record_fields; do
    eval "value=\$$field"
    printf '%s=%s\n' "$field" "$value"
  done >"$work/record"
  put_with_reserve "$work/record" "$root$layer_folder/record" || overwrite_record
}

# The last resort if a program keeps filling the disk. Empty lines cover the rest of the earlier record, within its block.
overwrite_record() {
  head -c "$RECORD_BYTES" /dev/zero | tr '\0' '\n' >>"$work/record"
  dd if="$work/record" of="$root$layer_folder/record" bs="$RECORD_BYTES" count=1 conv=nocreat,notrunc,fsync status=none
}

# put_with_reserve FROM TO: like put_copy, but uses the layer's reserve if the disk is full.
put_with_reserve() { put_copy "$1" "$2" || { release_reserve && put_copy "$1" "$2"; }; }

# Random bytes take their space on a file system that compresses, too.
fill_reserve() { head -c "$RESERVE_BYTES" /dev/urandom >"$root$layer_folder/reserve"; }
release_reserve() { rm -f -- "$root$layer_folder/reserve"; }

# column_of_state HEADING: prints the table's entry for the current state.
column_of_state() {
  printf '%s' "$STATES" | awk -v state="$state" -v heading="$1" '
    $1 == "STATE" { for (i = 1; i <= NF; i++) if ($i == heading) column = i }
    $1 == state { print $column }'
}

# fire EVENT: moves to the next state, and stores it together with the record's other variables.
fire() {
  next_state=$(printf '%s' "$STATES" | awk -v state="$state" -v event="$1" '
    /^[a-z]/ { applies = $1 == state || $1 == "any" }
    applies && NF > 1 && $(NF - 1) == event { print $NF }')
  [ -n "$next_state" ] || return 0
  say "${version:-$task}: $state, $1, $next_state"
  state=$next_state last_event=$1 awaits_hold=no
  boot=$(boot_id)
  write_record
}

# dpkg, a task and the service take turns. Whoever holds the lock may change the record and the files.
lock_and_read() {
  exec 9<"$root$layer_folder"
  flock 9
  read_record
}

# unlocked COMMAND...: runs a slow command without the lock. Exits if dpkg or a task has taken over meanwhile.
unlocked() {
  record_before=$(cat "$root$layer_folder/record")
  flock --unlock 9
  unlocked_code=0
  "$@" || unlocked_code=$?
  flock 9
  [ "$(cat "$root$layer_folder/record" 2>/dev/null)" = "$record_before" ] || exit 0
  return "$unlocked_code"
}

# Runs at each boot until the layer has a verdict. For the settings, it runs on until the device is online.
watch() {
  is_read_only=no is_boot_released=no
  is_writable "$layer_folder" || { is_read_only=yes && remount_writable "$layer_folder"; }
  lock_and_read
  count_boot Booted
  run_actions_until
  let_boot_continue
}

# count_boot EVENT...: in a new boot, fires the first of the events for which the state has a row.
count_boot() {
  # systemd also starts the service after a crash, and in the very boot in which a task has enabled it.
  is_booting=no
  [ "$boot" != "$(boot_id)" ] || return 0
  is_booting=yes
  started=$(uptime_seconds)
  boots=$((boots + 1))
  for boot_event; do
    [ "$boot" = "$(boot_id)" ] || fire "$boot_event"
  done
}

# run_actions_until ACTION...: runs each state's action, until the state stays or has one of the listed actions.
run_actions_until() {
  acted_in=''
  while [ "$state" != "$acted_in" ]; do
    acted_in=$state
    action=$(column_of_state ACTION)
    case " - $* " in *" ${action:--} "*) ;; *) "$action" ;; esac
  done
}
