# shellcheck shell=bash
# Messages of the scripts in this repository: one line when a step starts, one with its duration when it ends.
# Each finished step is also recorded in $FELIX_STEPS (a file), from which `dev/steps` prints where the time went.

say() {
  # A terminal may show how far something is on this line.
  if [ -t 2 ]; then printf '\r\033[K%s\n' "$*" >&2; else printf '%s\n' "$*" >&2; fi
}
fail() {
  say "${0##*/}: $*"
  exit 1
}

milliseconds() { # since an arbitrary point; whole seconds where bash is older than 5 (macOS)
  local now=${EPOCHREALTIME:-$(date +%s).000000}
  echo $((${now/[.,]/} / 1000))
}
seconds() { printf '%d.%d' "$(($1 / 1000))" "$(($1 % 1000 / 100))"; } # milliseconds

note_step() { # milliseconds status what
  [ -z "${FELIX_STEPS:-}" ] || printf '%s\t%s\t%s\n' "$@" >>"$FELIX_STEPS"
}

# progress WHAT TOTAL: reads a line for each part of a long step that is done, and shows how many are: in place on a terminal, twice
# a minute in a log.
progress() {
  local what=$1 total=$2 parts=0 told=$SECONDS
  while read -r _; do
    parts=$((parts + 1))
    if [ -t 2 ]; then
      printf '\r\033[K    %s: %d of %d' "$what" "$parts" "$total" >&2
    elif ((SECONDS - told >= 30)); then
      say "    $what: $parts of $total"
      told=$SECONDS
    fi
  done
  if [ -t 2 ]; then printf '\r\033[K' >&2; fi
}

# go_on COMMAND...: runs it, and goes on if it fails. A script that uses this ends with `finish`, which then fails.
go_on() {
  local status
  set +e
  (set -e; "$@")
  status=$?
  set -e
  [ "$status" = 0 ] || has_failed=yes
}
finish() { [ -z "${has_failed:-}" ] || exit 1; }

# step WHAT COMMAND...: says what it does and how long it took. Call it plainly, never in a condition: bash would
# then ignore `set -e` within COMMAND.
step() {
  local what=$1 start status
  shift
  start=$(milliseconds)
  say "==> $what"
  set +e
  (set -e; "$@")
  status=$?
  set -e
  local took=$(($(milliseconds) - start))
  note_step "$took" "$status" "$what"
  if [ "$status" = 0 ]; then say "    $what: $(seconds "$took") s"; else say "    $what: FAILED after $(seconds "$took") s"; fi
  return "$status"
}
