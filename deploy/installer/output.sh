# Messages, failures and progress.

# Ignore write errors: the terminal may be gone.
say() { printf '%s\n' "$*" 2>/dev/null || :; }
warn() { printf 'install.sh: %s\n' "$*" >&2 2>/dev/null || :; }
die() {
  warn "$*"
  exit 1
}
usage_error() {
  warn "$*; see install.sh --help"
  exit "$EXIT_USAGE"
}
has() { command -v "$1" >/dev/null 2>&1; }
# Agent output is untrusted, so keep escape sequences away from root's terminal.
printable() { tr -c '\n -~' '?'; }

# Runs a slow command and prints progress every two seconds. The ticker exits even if this script is killed.
with_progress() {
  progress_what=$1
  shift
  (
    progress_seconds=2
    while sleep 2 >/dev/null 2>&1 && kill -0 $$ 2>/dev/null; do
      say "  ... $progress_what, $progress_seconds s"
      progress_seconds=$((progress_seconds + 2))
    done
  ) 9>&- &
  progress_ticker=$!
  progress_code=0
  "$@" || progress_code=$?
  # Not TERM: a new subshell may still have our trap, and would miss the signal.
  kill -KILL "$progress_ticker" 2>/dev/null || :
  wait "$progress_ticker" 2>/dev/null || :
  return "$progress_code"
}
