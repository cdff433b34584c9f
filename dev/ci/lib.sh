# shellcheck shell=bash
# What the scripts of the workflows share: the programs of a commit, and the branch with the results.

root=$(cd "$(dirname "${BASH_SOURCE[0]}")/../.." && pwd)
# shellcheck source=dev/lib/say.sh
. "$root/dev/lib/say.sh"
# shellcheck source=dev/lib/cache.sh
. "$root/dev/lib/cache.sh"

results_branch=benchmark-results
# Not the target folder of the checkout: cargo would take the crates of another commit for up to date there.
bench_target=$cache/bench-programs/target

usage() {
  sed -n '2,/^set /s/^# //p' "$0" >&2
  exit 2
}

# build_commit COMMIT [FEATURES]: sets `programs` to a folder with the broker and the benchmarks of that commit. They are built once.
build_commit() {
  local commit
  commit=$(git -C "$root" rev-parse --verify "$1^{commit}")
  programs=$cache/bench-programs/$commit${2:+-peers}
  [ -d "$programs" ] || step "build ${commit:0:12}" cached "$programs" build_into "$commit" "${2:-}"
}

build_into() { # commit features folder
  mkdir "$3/source"
  # The files get the present time, or cargo would take what it has built of another commit for up to date.
  git -C "$root" archive "$1" | tar -xm -C "$3/source"
  (cd "$3/source" && CARGO_TARGET_DIR=$bench_target FELIX_COMMIT=${1:0:12} \
    cargo build --quiet --locked --release -p felix-bench -p felix-broker --features "felix-bench/experiments $2")
  cp "$bench_target/release/felix-bench" "$bench_target/release/felix-broker" "$3"
  # A merge base may be older than this program.
  [ ! -e "$3/source/bench-jobs/src/bin/felix-experiments.rs" ] || cp "$bench_target/release/felix-experiments" "$3"
  rm -r "$3/source"
}

# Sets `tip` to the last commit of the results branch on the remote `origin`, or to nothing if there is no such branch yet.
# shellcheck disable=SC2034 # the callers read it
fetch_results() {
  local listed
  tip=
  listed=$(git -C "$root" ls-remote origin "refs/heads/$results_branch")
  [ -n "$listed" ] || return 0
  git -C "$root" fetch --quiet origin "refs/heads/$results_branch"
  tip=$(git -C "$root" rev-parse FETCH_HEAD)
}
