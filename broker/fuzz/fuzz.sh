#!/usr/bin/env bash
# Fuzzes the parsers of stored files, of messages between brokers, of QUIC over TCP and of Kafka's protocol, coverage-guided, on the stable compiler.
#
#   broker/fuzz/fuzz.sh [minutes [target...]]     10 minutes; the targets are the files of corpus/, and run at the same time
#
# Needs a C++ compiler. Prints executions and edges, and the input of each finding. What it learned is merged into corpus/, which the
# ordinary tests replay.
set -euo pipefail
here=$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)
cd "$here/../.."
# shellcheck source=../../dev/lib/cache.sh
. dev/lib/cache.sh
# shellcheck source=../../dev/lib/rust.sh
. dev/lib/rust.sh
# shellcheck source=../../dev/lib/corpus.sh
. dev/lib/corpus.sh

minutes=${1:-10}
targets=("${@:2}")
[ ${#targets[@]} -gt 0 ] || mapfile -t targets < <(basename -s .hex "$here"/corpus/*.hex)
work=$cache/fuzz/parsers
limits=(-max_len=4096 -timeout=120 -rss_limit_mb=1024)

# libFuzzer comes from the fuzzer of the wire. As a dependency of the workspace it would change the features of other crates.
build_libfuzzer() { # folder
  cargo build --quiet --locked --manifest-path broker/wire/fuzz/Cargo.toml -p libfuzzer-sys --target-dir "$1/target" \
    --config profile.dev.opt-level=1 --config profile.dev.debug=false
  cp "$1"/target/debug/build/libfuzzer-sys-*/out/libfuzzer.a "$1"
  rm -rf "$1/target"
}

fuzz() { # target
  local found=$work/$1 corpus=$work/$1.corpus packed=$here/corpus/$1.hex
  unpack_corpus "$packed" "$corpus"
  export FUZZ_TARGET=$1
  mkdir -p "$found"
  # These inputs have to reach beyond the padding of a commit. Each target runs in a subshell.
  [[ $1 != direct-segment && $1 != shared-file ]] || limits+=(-max_len=8192)
  if ! "$work/fuzzer" "${limits[@]}" -max_total_time=$((minutes * 60 + 1)) -artifact_prefix="$found.finding-" "$found" "$corpus" \
    2>"$found.log"; then
    echo "$1: $(grep -A 1 -E 'panicked at|ERROR: libFuzzer|Test unit written' "$found.log")"
    return 1
  fi
  # The smallest set of inputs that reaches every edge.
  rm -rf "$found.merged" && mkdir "$found.merged"
  "$work/fuzzer" "${limits[@]}" -set_cover_merge=1 -use_counters=0 "$found.merged" "$corpus" "$found" 2>"$found.merge.log"
  pack_corpus "$found.merged" "$packed"
  echo "$1: $(sed -nE 's/^#([0-9]+)\s+DONE\s+cov: ([0-9]+).*/\1 executions, \2 edges/p' "$found.log"), $(wc -l <"$packed") inputs"
}

libfuzzer=$cache/fuzz/libfuzzer-$(content_hash broker/wire/fuzz/Cargo.lock)
cached "$libfuzzer" build_libfuzzer
# Cargo keeps what a workspace wrapper compiles apart, and shares all other crates with the ordinary tests.
RUSTC_WORKSPACE_WRAPPER=$here/instrument.sh cargo rustc --quiet --locked -p felix-broker --features fuzzer --example fuzzer -- \
  -L "$libfuzzer" -l static=fuzzer -l stdc++
mkdir -p "$work"
cp "$CARGO_TARGET_DIR/debug/examples/fuzzer" "$work"

jobs=()
for target in "${targets[@]}"; do
  fuzz "$target" &
  jobs+=($!)
done
status=0
for job in "${jobs[@]}"; do wait "$job" || status=1; done
exit $status
