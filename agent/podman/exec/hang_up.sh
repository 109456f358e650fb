#!/bin/sh
# Ends a remote command and its descendants. It runs in the command's container, and needs no other program than `sleep`.
# Usage: hang_up.sh MARK [PID], where MARK is an entry of the command's environment. With a PID, the script ends only that
# process and its descendants.
#
# The script cannot inspect another user's process, not even as the container's root. So it prints "UID:GID PID", and waits
# while the agent runs it again as that user. If it cannot find the command, it prints "UID:GID" for the others who may own it.
#
# Process 1 must adopt none of the processes: PostgreSQL takes an adopted child that a signal has ended for a crashed
# backend, and drops every connection. So each round stops the whole tree, signals only its leaves, and lets their
# parents run just long enough to reap them.
#
# The lists of process IDs are split into words on purpose.
# shellcheck disable=SC2086,SC3013

exec 2>/dev/null

# From this second on, a leaf gets SIGKILL instead of SIGHUP.
KILL_AFTER_S=5
# From this second on, a parent that does not reap its dead children counts as a leaf.
REAP_WITHIN_S=7
# From this second on, rounds are a second apart.
HURRY_S=10
GIVE_UP_S=600
# How long another user's run of this script may take.
HAND_OVER_S=30
# A loop may start its next command before it is stopped again, above all on a single core. Once so many rounds have found
# new leaves, the parents lose the right to fork, if the image has prlimit.
FORKING_ROUNDS_MAX=10
# Once so many rounds have found new leaves, the loop is left running. To kill it would orphan its child.
ROUNDS_MAX=40

# The bits of signals in the masks of /proc/PID/stat.
SIGHUP=1 SIGINT=2 SIGQUIT=4 SIGPIPE=4096 SIGTERM=16384 SIGCHLD=65536
# A script starts its background jobs with these signals ignored.
BACKGROUND=$((SIGINT | SIGQUIT))

# has LIST WORD
has() {
  case " $1 " in *" $2 "*) return 0 ;; esac
  return 1
}

# Sets stat, state, parent, session, ignored and caught for a process. Fails if the process is gone.
read_process() {
  read -r stat <"/proc/$1/stat" || return
  set -- ${stat##*) }
  state=$1 parent=$2 session=$4 ignored=${31} caught=${32}
}

# Sets user to the real UID:GID of a process. Fails if the process is gone.
read_user() {
  while read -r key id _; do
    case $key in
    Uid:) user=$id ;;
    Gid:) user=$user:$id && return ;;
    esac
  done <"/proc/$1/status" && return 1
}

is_foreign() {
  read_user $1 && [ "$user" != "$own_user" ]
}

read_clock() {
  read -r now _ </proc/uptime
  now=${now%.*}
}

# Sets root to the command's first process, whose parent is outside the container. Lists the other users who have such a
# process in suspects.
find_root() {
  for path in /proc/[0-9]*; do
    root=${path#/proc/}
    if [ $root = 1 ] || ! read_process $root || [ "$parent" != 0 ]; then continue; fi
    while read -r line || [ -n "$line" ]; do
      case $line in *"$1"*) return 0 ;; esac
    done <"$path/environ"
    if is_foreign $root; then suspects="$suspects $user"; fi
  done
  return 1
}

# Whether a process reads neither a pipe nor a terminal. If it cannot be inspected, a background job is taken to read neither.
has_no_input() {
  read_process $1 || return
  [ -f "/proc/$1/fd/0" ] || [ "/proc/$1/fd/0" -ef /dev/null ] || { [ ! -d "/proc/$1/root" ] && [ $((ignored & SIGINT)) != 0 ]; }
}

# Whether the process that was read last may be a background job. A program can take SIGINT back, so SIGQUIT counts too.
# A shell cannot, and BusyBox's shell ignores SIGQUIT even in the foreground.
is_background() {
  [ $((ignored & SIGINT)) != 0 ] || { [ $((ignored & SIGQUIT)) != 0 ] && ! has "$stat" '(sh)'; }
}

# Whether a process has detached itself with `nohup JOB` or `setsid JOB &`. One that still reads a pipe or a terminal has
# not. Nor has the child of `su -c`, which has a session of its own, but runs in the foreground.
is_detached() {
  has_no_input $1 || return
  [ "$session" = $1 ] && [ $((ignored & BACKGROUND)) != 0 ] && return
  [ $((ignored & SIGHUP)) != 0 ] && read_process $parent && [ $((ignored & SIGHUP)) = 0 ]
}

# Whether a process is a background job whose shell has turned into another program, as in `JOB & exec psql`. That program
# will never reap it, so process 1 adopts it in any case, and should not find it ended by a signal.
is_abandoned() {
  has_no_input $1 && [ $((ignored & BACKGROUND)) = $BACKGROUND ] || return
  read_process $parent && [ $((ignored & BACKGROUND)) != $BACKGROUND ] && [ $((caught & SIGCHLD)) = 0 ]
}

# feeds PARENT CHILD: whether the parent writes to the child, and would exit without reaping it if the pipe broke. Such a
# child is left to finish, unless its parent passes on input that may be cut.
feeds() {
  [ -p "/proc/$2/fd/0" ] && [ ! -p "/proc/$1/fd/0" ] || return
  read_process $1 || return
  # BusyBox's `tar -cz` ignores SIGPIPE, but exits at the failed write.
  [ $(((ignored | caught) & SIGPIPE)) = 0 ] || has "$stat" '(tar)' || has "$stat" '(busybox)' || return
  for file in "/proc/$1/fd/"*; do
    [ "$file" -ef "/proc/$2/fd/0" ] && return
  done
  return 1
}

# Stops the tree from the top down, so that no process forks unseen and no shell sees its job stop. Fails once the
# command has ended. Sets these lists:
#   tree        the stopped processes, children first
#   parents     those with a child
#   job_owners  those with a background job
#   zombies     the dead children
# Other users' processes are left running. The youngest of them is stored in foreign, which is otherwise 0.
freeze() {
  read_process $root && [ "$parent" = "$root_parent" ] && [ "$state" != Z ] || return
  unreaped=$zombies previous=$tree level=$root
  tree='' parents='' zombies='' job_owners='' foreign=0
  while [ -n "$level" ]; do
    kill -s STOP $level
    tree="$level $tree" above=$level level=''
    for path in /proc/[0-9]*; do
      pid=${path#/proc/}
      if ! read_process $pid || ! has "$above" $parent; then continue; fi
      owner=$parent
      ! is_background || job_owners="$job_owners $owner"
      if [ "$state" = Z ]; then
        zombies="$zombies $pid"
        [ $age -ge $REAP_WITHIN_S ] && has "$unreaped" $pid && continue
      elif is_detached $pid || is_abandoned $pid; then
        continue
      elif is_foreign $pid; then
        [ $pid -lt $foreign ] || foreign=$pid
      elif ! feeds $owner $pid; then
        level="$level $pid"
      fi
      parents="$parents $owner"
    done
  done
  # A process whose parent has exited is no longer in the tree, and no later round would let it run.
  for pid in $previous; do
    has "$tree" $pid || kill -s CONT $pid
  done
  return 0
}

# Whether SIGINT makes a parent reap its children before it does anything else. A script of dash or ash then ends
# without its next command, and an interactive shell collects its jobs. Others, even `wait` in dash, may exit at once.
takes_interrupt() {
  [ -z "$BASH_VERSION" ] && [ "/proc/$1/exe" -ef /proc/$$/exe ] || return
  read_process $1 && [ $((caught & SIGINT)) != 0 ] || return
  [ $((ignored & SIGTERM)) != 0 ] || ! has "$job_owners" $1
}

# Signals the stopped tree, and counts the round if it has found a new leaf.
signal_tree() {
  known=$signalled
  for pid in $tree; do
    if has "$parents" $pid; then
      [ $rounds -lt $FORKING_ROUNDS_MAX ] || prlimit --pid $pid --nproc=0
      takes_interrupt $pid && kill -s INT $pid
      continue
    fi
    [ $age -lt $KILL_AFTER_S ] || kill -s KILL $pid
    has "$signalled" $pid && continue
    kill -s HUP $pid
    signalled="$signalled $pid"
  done
  [ "$signalled" = "$known" ] || rounds=$((rounds + 1))
}

pause() {
  if [ $age -ge $HURRY_S ] || ! sleep 0.1; then sleep 1; fi
}

# Lets the tree run, and stops it again as soon as the zombies are reaped. Otherwise a loop would start its next command
# at once, and never become a leaf.
reap() {
  kill -s CONT $tree
  spins=0
  for pid in $zombies; do
    while [ -e /proc/$pid ]; do
      [ $((spins += 1)) -lt 2000 ] || return
    done
  done
  [ -z "$parents" ] || kill -s STOP $parents
}

# Lets the leaves die. Their parents stay stopped at first, but a child that is left to finish needs its parent.
release_leaves() {
  for pid in $tree; do
    if ! has "$parents" $pid || [ $age -ge $KILL_AFTER_S ]; then kill -s CONT $pid; fi
  done
}

# Has the foreign process ended by its own user, while the tree stays stopped. The pipe between two such processes may be
# one that nobody can keep open. So they end one by one, the youngest first: a shell starts a pipe's reader after its writer.
hand_over() {
  read_user $foreign && echo "$user $foreign"
  read_clock
  deadline=$((now + HAND_OVER_S))
  while read_process $foreign && [ "$state" != Z ]; do
    [ $now -lt $deadline ] || return
    pause
    read_clock
  done
  # The tree has not run meanwhile, so its time starts anew.
  start=$now
}

run_rounds() {
  while [ $age -lt $GIVE_UP_S ]; do
    if [ $foreign != 0 ]; then
      hand_over || break
    elif signal_tree && [ -z "$zombies" ]; then
      release_leaves
      pause
    elif [ $rounds -ge $ROUNDS_MAX ]; then
      break
    else
      reap || pause
    fi
    read_clock
    age=$((now - start))
    freeze || break
  done
  exit 0
}

# Runs the rounds while it keeps the given processes' input pipes open, so that none of them sees its input end. Each
# call adds one descriptor, because the shell keeps the previous one until the call returns.
hold_inputs() {
  [ $# != 0 ] || run_rounds
  input=/proc/$1/fd/0
  shift
  [ ! -p "$input" ] || hold_inputs "$@" 3>>"$input"
  hold_inputs "$@"
}

root=$2 age=0 rounds=0 suspects='' tree='' zombies='' signalled=''
trap 'kill -s CONT $tree' EXIT
trap exit HUP INT TERM
read_clock
start=$now
read_user $$
own_user=$user
if [ -n "$root" ] || find_root "$1"; then
  read_process $root && root_parent=$parent && freeze && hold_inputs $tree
else
  printf '%s\n' $suspects
fi
