# shellcheck shell=bash
# A suite is a script that runs many checks, goes on after a failure, and ends with the times of its steps and the number of tests.

# begin_suite: sets $work to a temporary folder. A suite that another one has called adds to the report of its caller.
begin_suite() {
  work=$(mktemp -d)
  declare -gA background_jobs=()
  trap 'kill -- "${background_jobs[@]/#/-}" 2>/dev/null || true; rm -rf "$work"' EXIT
  export FELIX_STEPS=${FELIX_STEPS:-$work/steps} FELIX_COUNTS=${FELIX_COUNTS:-$work/counts} FELIX_FAILURES=${FELIX_FAILURES:-$work/failures}
  export FELIX_SKIPS=${FELIX_SKIPS:-$work/skips}
  touch "$FELIX_STEPS" "$FELIX_COUNTS" "$FELIX_FAILURES" "$FELIX_SKIPS"
}

# meanwhile NAME COMMAND...: runs at the lowest priority, in the time that the tests leave the processors idle.
meanwhile() {
  set -m # in a process group, which ends as a whole
  FELIX_STEPS=/dev/null nice -n 19 "${@:2}" >"$work/$1.log" 2>&1 </dev/null &
  background_jobs[$1]=$!
  set +m
}

# await NAME: waits for that command of `meanwhile`, and prints its output. If the command has failed, the suite will fail.
await() {
  local began status=0
  began=$(milliseconds)
  say "==> wait for $1"
  wait "${background_jobs[$1]}" || status=$?
  unset "background_jobs[$1]"
  cat "$work/$1.log" >&2
  note_step $(($(milliseconds) - began)) "$status" "wait for $1"
  [ "$status" = 0 ] || has_failed=yes
}

end_suite() {
  local passed failed
  dev/steps "$FELIX_STEPS"
  echo "In all: $((SECONDS / 60)) min $((SECONDS % 60)) s"
  read -r passed failed <<<"$(awk '{passed += $1; failed += $2} END {print passed + 0, failed + 0}' "$FELIX_COUNTS")"
  [ "$failed" = 0 ] || has_failed=yes
  # Logs of continuous integration are often cut to their end.
  [ ! -s "$FELIX_FAILURES" ] || say "The failed tests said:"$'\n'"$(cat "$FELIX_FAILURES")"
  sort -u "$FELIX_SKIPS" >&2
  # The caller of a refused skip may have ignored its failure.
  ! grep -q '^REFUSED' "$FELIX_SKIPS" || has_failed=yes
  [ -z "${has_failed:-}" ] || say "FAILED: see above for the steps and tests that did"
  echo "$passed passed, $failed failed"
  finish
}

# run_parts PART...: a suite that calls `run_part` for each of these. They must be among the script's `parts`.
run_parts() {
  local part
  # shellcheck disable=SC2154 # the script sets it
  for part; do [[ " ${parts[*]} " == *" $part "* ]] || fail "there is no part '$part'; there are: ${parts[*]}"; done
  need_rust
  begin_suite
  for part; do go_on step "$part" run_whole_part "$part"; done
  end_suite
}

# The report lists the parts, and not their steps.
run_whole_part() { # part
  has_failed=
  FELIX_STEPS=/dev/null
  run_part "$1"
  finish
}

# with_cluster COMMAND...: for a script that expects a running dev/kube. A cluster that is up already is used and kept.
with_cluster() {
  if dev/kube running; then "$@"; return; fi
  (
    trap 'dev/kube down' EXIT
    dev/kube up 3
    "$@"
  )
}
