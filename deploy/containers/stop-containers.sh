#!/bin/sh
# Stops the containers of the agent's user during a shutdown, each before those that it depends on.
# A failure ends nothing: systemd stops whatever is left.

set -u
export LC_ALL=C

SOCKET=${XDG_RUNTIME_DIR:-/run/user/$(id -u)}/podman/podman.sock
LABEL=fleet.nationtech.io
# Each stop is a process of its own, because Podman's client stops a list one by one.
STOPS_AT_ONCE=32
# Twice the longest stop timeout of a container.
REQUEST_SECONDS=60
# A try fails only if a whole run of the container fits between two requests.
TRIES_MAX=5

# ask COMMAND...: runs a command of Podman.
ask() { timeout "$REQUEST_SECONDS" podman --remote --url "unix://$SOCKET" "$@"; }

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

# Turns a list into rounds, one line of IDs for each. A container waits for every one that needs it.
#
# An earlier agent wrote no label of dependencies. Its container has none if the restart policy is "always", and may
# otherwise need any container of its deployment that started before it.
rounds() {
  awk -F '|' -v independent="$1" '
    function needs(a, b) {
      if (deployment[a] == "" || deployment[a] != deployment[b]) return 0
      if (dependencies[a] != "") return index("," dependencies[a] ",", "," name[b] ",")
      return !index(independent, a) && (start[a] > start[b] || index(independent, b))
    }
    { left[$1]; count++; start[$1] = $3 + 0; deployment[$1] = $4; name[$1] = $5; dependencies[$1] = $6 }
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
        print round
        size = split(round, ids, " ")
        for (i = 1; i <= size; i++) delete left[ids[i]]
        count -= size
      }
    }'
}

# Removing or restarting the unit must leave the containers running.
[ "$(systemctl is-system-running)" = stopping ] && [ -S "$SOCKET" ] || exit 0

containers=$(list) || exit 0
ask_for_each "$(echo "$containers" | sed -n 's/|paused|.*//p')" unpause
# Podman 3 lacks this filter.
independent=$(ask ps --all --quiet --filter restart-policy=always 2>/dev/null | tr '\n' ' ')
echo "$containers" | rounds "$independent" | while read -r round; do ask_for_each "$round" stop; done

# Podman 4.3 ignores a stop between two runs, which is where a crash loop spends nearly all its time. "init" prepares the
# next run without starting it, and such a container can be stopped.
tries=0
while [ "$tries" -lt "$TRIES_MAX" ] && containers=$(list); do
  tries=$((tries + 1))
  round=$(echo "$containers" | cut -d '|' -f 1)
  ask_for_each "$round" init 2>/dev/null
  ask_for_each "$round" stop --time 0
done
