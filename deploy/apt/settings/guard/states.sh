# The states of the settings on a device, and the record that stores the state.
#
# "Good" files are the last ones that passed a trial, or that root installed by hand. "New" files have yet to pass.
#
# FILES    Which files are in place. Only a state whose action completes the set may have mixed files at a boot.
# VERDICT  What the updater makes of the state; see updater/system_upgrade/guard_record.ts.
# ACTION   What the guard's service does in the state. It starts over after a power cut, so it must be repeatable.
# EVENT    What the action, dpkg or a task reports. A state ignores any event for which it has no row.
# NEXT     The next state, which is on disk before its action begins.

STATES='
STATE        FILES  VERDICT    ACTION          EVENT             NEXT
any          -      -          -               TaskUnpacks       unpacking
                                               RootUnpacks       accepted
accepted     good   accepted   tidy
unpacking    mixed  installed  -               Configured        armed
                                               Failed            restoring
                                               Booted            interrupted
interrupted  mixed  pending    inspect_unpack  UnpackWasWhole    applying
                                               UnpackWasCut      restoring
armed        new    installed  -               Booted            trial
trial        new    pending    check_new       Passed            accepted
                                               Failed            failed
                                               Rebuilt           applied
                                               Booted            trial
failed       new    pending    save_new        Saved             restoring
restoring    mixed  pending    restore_good    Switched          restored
                                               UndoneBeforeBoot  rejected
restored     good   pending    reboot_device   Booted            comparing
comparing    good   pending    check_agent     AgentReady        reconnected
                                               Failed            offline
                                               NothingToCompare  offline
                                               Rebuilt           restored
                                               Booted            offline
reconnected  good   pending    check_apt       PassedQuickly     rejected
                                               PassedLateAgain   rejected
                                               PassedLate        undecided
                                               Failed            undecided
                                               Booted            undecided
offline      good   undecided  await_nats      NatsReached       undecided
                                               TryIsDue          applying
                                               TryIsUnsafe       offline
                                               Rebuilt           restored
                                               TaskRetries       applying
                                               TaskFindsNoCopy   rejected
                                               Booted            offline
undecided    good   undecided  tidy            TaskRetries       applying
                                               TaskFindsNoCopy   rejected
rejected     good   rejected   tidy
applying     mixed  pending    apply_new       Switched          applied
                                               Failed            restoring
                                               Configured        armed
applied      new    pending    reboot_device   Booted            trial
'

# The record has a line NAME=VALUE for each of these variables. Later versions of the guard and the updater read it too.
RECORD_FIELDS='state verdict version boot started task boots cause is_suspect late_task undone_at tries'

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
}

# is_recorded_version VERSION: dpkg prints a version without the epoch 0. It cannot make the comparison itself, because
# it refuses every command once the settings have brought a mistake into its configuration.
is_recorded_version() { [ "$1" = "${version#0:}" ]; }

read_record() {
  # The record was written in the boot with the id $boot. The guard began its work in that boot at the uptime $started.
  state=accepted boot='' started=0
  begin_record '' ''
  [ -e "$root$RECORD" ] || return 0
  while IFS='=' read -r field value; do
    case " $RECORD_FIELDS " in *" $field "*) eval "$field=\$value" ;; esac
  done <"$root$RECORD"
}

write_record() {
  # shellcheck disable=SC2034 # The loop reads it.
  verdict=$(column_of_state VERDICT)
  for field in $RECORD_FIELDS; do
    eval "value=\$$field"
    printf '%s=%s\n' "$field" "$value"
  done >"$work/record"
  put_copy "$work/record" "$root$RECORD" || { release_reserve && put_copy "$work/record" "$root$RECORD"; }
}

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
  say "$version: $state, $1, $next_state"
  state=$next_state
  boot=$(boot_id)
  write_record
}

# dpkg, a task and the service take turns. Whoever holds the lock may change the record and the files.
lock_and_read() {
  exec 9<"$root$GUARD"
  flock 9
  read_record
}

# unlocked COMMAND...: runs a slow command without the lock. Exits if dpkg or a task has taken over meanwhile.
unlocked() {
  record_before=$(cat "$root$RECORD")
  flock --unlock 9
  unlocked_code=0
  "$@" || unlocked_code=$?
  flock 9
  [ "$(cat "$root$RECORD" 2>/dev/null)" = "$record_before" ] || exit 0
  return "$unlocked_code"
}
