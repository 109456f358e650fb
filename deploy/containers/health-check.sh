#!/bin/sh
# Runs a container's health check through crun, so that Podman need not run it while the result stays the same. Each of
# Podman's checks writes about half a MiB to the disk, whereas all files of this script are in memory.
#
# Usage: health-check.sh CONTAINER-ID
#
# systemd runs this script before each of Podman's checks, and skips that check only on the exit code UNCHANGED. The
# script never changes a container's status, so after any fault here, Podman checks and decides by itself. When the
# result changes, Podman thus repeats the check, so the change can show one timeout later.
#
# The agent cannot run the checks instead, because its sandbox forbids entering a container. The price of this script is
# that it reads private files of Podman and crun. The lab's scenario health-checks notices if their format changes.

set -eu
export LC_ALL=C

UNCHANGED=77
# How long Podman runs every check after an unexpected result. A check that fails only now and then would otherwise get
# a second try each time.
SUSPENSION_SECONDS=600
# How often Podman repeats a check that keeps failing, which refreshes the output that it shows.
CONFIRMATION_SECONDS=900
# These stay below the limit that user-generator.sh gives this script.
CHECK_SECONDS_MAX=60
INSPECT_SECONDS=10

container=$1
# The folder is named after the storage driver, which is vfs on a Debian 12 without a storage.conf.
set -- "$XDG_RUNTIME_DIR"/containers/*-containers/"$container"
podman_folder=$1
health_log=$podman_folder/healthcheck.log
crun_root=$XDG_RUNTIME_DIR/crun
oci_config=$crun_root/$container/config.json
# Podman removes this folder with the container.
state=$podman_folder/userdata/harmony-fleet

leave_to_podman() { exit 0; }
timestamp() { date --utc +%FT%T.%NZ; }

# Deadlines count from the boot, because a device's clock may jump.
set_deadline() { echo "$((uptime_seconds + $2))" >"$state/$1"; }
is_before() { [ -s "$state/$1" ] && read -r deadline <"$state/$1" && [ "$uptime_seconds" -lt "$deadline" ]; }

# Sets `recorded` to the result that would leave Podman's status as it is. There is none while the container starts,
# while Podman counts failures, or after a timeout.
read_recorded_result() {
  log=$(cat "$health_log")
  last_code=$(printf '%s\n' "$log" | sed -n 's/.*{"Start":"[^"]*","End":"[^"]*","ExitCode":\([-0-9]*\),.*/\1/p')
  case $last_code/$log in
    '0/{"Status":"healthy","FailingStreak":0,'*) recorded=passed ;;
    '1/{"Status":"unhealthy",'*) recorded=failed ;;
    *) leave_to_podman ;;
  esac
}

# process_with ARGUMENTS: prints the container's OCI process with this JSON array as its command, and so with the same
# user, environment, capabilities and limits. Prints nothing for an unknown format. JSON escapes the quotes in a string,
# so no value can look like one of the keys.
process_with() {
  ARGUMENTS=$1 awk '
    NR == 1 && /^[{]"ociVersion":"[^"]*","process":[{]"user":/ {
      first = index($0, "{\"user\":")
      args = index($0, ",\"args\":[")
      env = index($0, "],\"env\":[")
      last = index($0, "},\"root\":{")
      if (first < args && args < env && env < last)
        print substr($0, first, args - first) ",\"args\":" ENVIRON["ARGUMENTS"] substr($0, env + 1, last - env)
    }' "$oci_config"
}

# Saves the process and the timeout of the check for this run of the container. The process stays empty unless the check
# has a timeout in whole seconds, and is a plain command or one line for the shell. The agent creates the first kind. The
# second is the usual HEALTHCHECK of an image, which Podman runs if the manifest has no check.
save_definition() {
  format='{{with .Config.Healthcheck}}{{.Timeout.Seconds}} {{json .Test}}{{end}}'
  definition=$(timeout "$INSPECT_SECONDS" podman container inspect --format "$format" "$container")
  arguments=$(printf '%s\n' "$definition" | sed -nE \
    -e 's#^[1-9][0-9]* \["CMD",#[#p' \
    -e 's#^[1-9][0-9]* \["CMD-SHELL",("([^"\\]|\\.)*"\])$#["/bin/sh","-c",\1#p')
  { [ -z "$arguments" ] || process_with "$arguments"; } >"$state/process.json"
  echo "${definition%% *}" >"$state/timeout"
  echo "$conmon" >"$state/conmon"
}

# Runs the check, and sets `result` to passed, failed or none.
run_check() {
  read -r seconds <"$state/timeout"
  [ "$seconds" -le "$CHECK_SECONDS_MAX" ] || seconds=$CHECK_SECONDS_MAX
  rm -f "$state/pid" "$state/errors"
  # Podman raises its own limit of open files, and a container without such a limit inherits that one.
  # shellcheck disable=SC3045 # dash and busybox have these options
  ulimit -S -n "$(ulimit -H -n)"
  # systemd makes a user's services the kernel's first victims when memory runs out. Podman's checks rank as the container.
  cat "/proc/$(cat "$podman_folder/userdata/pidfile")/oom_score_adj" >"/proc/$$/oom_score_adj"
  code=0
  # The timeout ends only crun, and leaves the check running, as Podman does before 5.6. The children of a killed check
  # would pass to the container's first process, and PostgreSQL takes the failure of such a child for a crash.
  timeout --foreground --signal KILL "$seconds" \
    nsenter --preserve-credentials --user --mount --target "$conmon" \
    crun --root "$crun_root" --log "$state/errors" exec --pid-file "$state/pid" --process "$state/process.json" "$container" \
    </dev/null >/dev/null 2>&1 || code=$?
  # nsenter and crun fail with the same codes as a check, but then crun has started no process or has logged an error.
  # The codes from 124 on stand for a timeout, a command that cannot run, or a signal.
  if [ ! -s "$state/pid" ] || [ -s "$state/errors" ] || [ "$code" -ge 124 ]; then
    result=none
  elif [ "$code" = 0 ]; then
    result=passed
  else
    result=failed
  fi
}

# record_times START END: gives Podman's last result the times of this check. If that result grew old, the agent would take
# any exec session in the container for a check that hangs.
record_times() {
  printf '%s' "$log" | sed -E 's/(.*[{]"Start":")[^"]*(","End":")[^"]*/\1'"$1"'\2'"$2/" >"$state/log"
  # Podman may have restarted the container, or checked it for the agent, while this check ran.
  [ "$(cat "$health_log")" = "$log" ] || leave_to_podman
  mv -f "$state/log" "$health_log"
}

# Another runtime keeps its files elsewhere.
for file in "$health_log" "$oci_config" "$podman_folder/userdata/conmon.pid"; do [ -s "$file" ] || leave_to_podman; done
IFS=. read -r uptime_seconds _ </proc/uptime
if is_before suspended-until; then leave_to_podman; fi
read_recorded_result

# The saved environment may hold secrets.
[ -d "$state" ] || mkdir -m 700 "$state"
# Each run of a container has its own conmon, a process in the namespaces that crun needs.
conmon=$(cat "$podman_folder/userdata/conmon.pid")
if ! grep -qsxF "$conmon" "$state/conmon"; then
  save_definition
  # Podman may have been slow to answer, and a check here could delay Podman's own by a timeout more.
  leave_to_podman
fi
[ -s "$state/process.json" ] || leave_to_podman

if [ "$recorded" = failed ] && ! is_before confirmed-until; then
  set_deadline confirmed-until "$CONFIRMATION_SECONDS"
  leave_to_podman
fi

# The suspension comes first, so that it also holds if this script is killed during the check.
set_deadline suspended-until "$SUSPENSION_SECONDS"
began=$(timestamp)
run_check
ended=$(timestamp)
[ "$result" = "$recorded" ] || leave_to_podman
rm "$state/suspended-until"
record_times "$began" "$ended"
exit "$UNCHANGED"
