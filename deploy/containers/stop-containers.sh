#!/bin/sh
# Stops the containers of the agent's user during a shutdown, each before those that it depends on.
# A failure ends nothing: systemd stops whatever is left.

set -u
export LC_ALL=C

SOCKET=${XDG_RUNTIME_DIR:-/run/user/$(id -u)}/podman/podman.sock
LABEL=fleet.nationtech.io
# Each stop is a process of its own, because Podman's client stops a list one by one.
STOPS_AT_ONCE=32
REQUEST_SECONDS=60
# The longest stop timeout of a container, and the time for a request.
STOP_SECONDS=660
# A try fails only if a whole run of the container fits between two requests.
TRIES_MAX=5

# ask_within SECONDS COMMAND...: runs a command of Podman, and returns 124 if it takes longer.
ask_within() {
  ask_seconds=$1
  shift
  timeout "$ask_seconds" podman --remote --url "unix://$SOCKET" "$@"
}

ask() { ask_within "$REQUEST_SECONDS" "$@"; }

# ask_for_each IDS COMMAND...: runs a command of Podman for several containers at the same time.
ask_for_each() {
  each_ids=$1
  shift
  echo "$each_ids" |
    xargs -r -n 1 -P "$STOPS_AT_ONCE" timeout "$REQUEST_SECONDS" podman --remote --url "unix://$SOCKET" "$@" >/dev/null
}

# Prints "ID|STATE|START|DEPLOYMENT|NAME|DEPENDENCIES" for each container that has a process, or is between two runs.
list() {
  list_format='{{.ID}}|{{.ListContainer.State}}|{{.StartedAt}}'
  # From Podman 6 on, .Labels is a text and no longer a map.
  for list_label in deployment-id container depends-on; do
    list_format="$list_format|{{index .ListContainer.Labels \"$LABEL/$list_label\"}}"
  done
  ask ps --all --format "$list_format" | grep -E '^[^|]*\|(running|paused|stopping|stopped|initialized)\|'
}

# Turns a list into lines of "ID STATE AWAITED-ID...". A container waits for every one that needs it, and those come on
# earlier lines. It waits for no other, or the long stops of separate chains would add up.
#
# An earlier agent wrote no label of dependencies. Its container has none if the restart policy is "always", and may
# otherwise need any container of its deployment that started before it.
stop_order() {
  awk -F '|' -v independent="$1" -v at_once="$STOPS_AT_ONCE" '
    function needs(a, b) {
      if (deployment[a] == "" || deployment[a] != deployment[b]) return 0
      if (dependencies[a] != "") return index("," dependencies[a] ",", "," name[b] ",")
      return !index(independent, a) && (start[a] > start[b] || index(independent, b))
    }
    { left[$1]; count++; state[$1] = $2; start[$1] = $3 + 0; deployment[$1] = $4; name[$1] = $5; dependencies[$1] = $6 }
    END {
      while (count > 0) {
        all = round = ""
        for (b in left) {
          all = all " " b
          needed = 0
          for (a in left) if (needs(a, b)) needed = 1
          if (!needed) round = round " " b
        }
        # A guess about a container without the label can close a circle.
        if (round == "") round = all
        size = split(round, ids, " ")
        for (i = 1; i <= size; i++) {
          b = order[++lines] = ids[i]
          awaited = ""
          for (line = 1; line < lines; line++) {
            if (line == lines - at_once || (!(order[line] in left) && needs(order[line], b))) awaited = awaited " " order[line]
          }
          print b, state[b] awaited
        }
        for (i = 1; i <= size; i++) delete left[ids[i]]
        count -= size
      }
    }'
}

# stop_container ID STATE: gives a container its time to stop. One that is stopping already gets no second signal, which
# ends many servers at once.
stop_container() {
  if [ "$2" != stopping ] && ask_within "$STOP_SECONDS" stop "$1"; then return; fi
  seconds=$(ask container inspect --format '{{if eq .State.Status "stopping"}}{{.Config.StopTimeout}}{{end}}' "$1")
  [ -n "$seconds" ] || return
  # Podman kills the container on time, unless its service has restarted since the signal. A limit of 0 would mean none.
  ask_within "$((seconds + 1))" wait "$1"
  [ $? != 124 ] || ask kill "$1"
}

# log_kill ID: tells the journal if a container's stop has ended with the kill at its timeout. No agent runs to see that.
log_kill() {
  kill_text='killed {{.Name}}, which did not stop within its stopTimeoutSeconds of {{.Config.StopTimeout}}'
  ask container inspect --format "{{if eq .State.ExitCode 137}}$kill_text{{end}}" "$1" | grep .
}

# Stops the containers of stop_order, each in a job that first waits for the jobs of those that it awaits.
stop_in_order() {
  while read -r id state awaited; do
    (
      for other in $awaited; do
        while eval "kill -0 \$job_$other" 2>/dev/null; do sleep 0.1; done
      done
      stop_container "$id" "$state" >/dev/null
      # The exit code of a container that was between two runs is that of its crash.
      case $state in running | paused | stopping) log_kill "$id" ;; esac
    ) &
    eval "job_$id=\$!"
  done
  wait
}

# Removing or restarting the unit must leave the containers running.
[ "$(systemctl is-system-running)" = stopping ] && [ -S "$SOCKET" ] || exit 0

containers=$(list) || exit 0
ask_for_each "$(echo "$containers" | sed -n 's/|paused|.*//p')" unpause
# Podman 3 lacks this filter.
independent=$(ask ps --all --quiet --filter restart-policy=always 2>/dev/null | tr '\n' ' ')
echo "$containers" | stop_order "$independent" | stop_in_order

# Podman 4.3 ignores a stop between two runs, which is where a crash loop spends nearly all its time. "init" prepares the
# next run without starting it, and such a container can be stopped.
tries=0
while [ "$tries" -lt "$TRIES_MAX" ] && containers=$(list); do
  tries=$((tries + 1))
  round=$(echo "$containers" | cut -d '|' -f 1)
  ask_for_each "$round" init 2>/dev/null
  ask_for_each "$round" stop --time 0
done
