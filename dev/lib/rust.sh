# shellcheck shell=bash
# Building this workspace: where cargo puts things, and what it needs.

# shellcheck source=dev/lib/cache.sh
. "$(dirname "${BASH_SOURCE[0]}")/cache.sh"

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$cache/target}
# Incremental builds are slower from nothing, and write several gigabytes.
export CARGO_INCREMENTAL=${CARGO_INCREMENTAL:-0}
# A panic names its line without debug information too. For lines in backtraces, set this to line-tables-only.
export CARGO_PROFILE_DEV_DEBUG=${CARGO_PROFILE_DEV_DEBUG:-false}

# FULL=1 asks for the whole set of tests, on the programs of a release. The quick set builds nothing in release.
is_full() { [ -n "${FULL:-}" ]; }
# shellcheck disable=SC2034 # not every script uses it
if is_full; then tested_profile=release; else tested_profile=dev; fi

# What every debug build passes to cargo. A dependency's features follow from the chosen packages and features, and from whether a
# test is among the targets. Any other choice compiles tokio and all above it again. Targets such as --bin choose what is built.
debug_build=(--locked --workspace)
optimise_libraries=(--config "build.rustc-workspace-wrapper='$(cd "$(dirname "${BASH_SOURCE[0]}")" && pwd)/optimise-libraries'")
debug_build+=("${optimise_libraries[@]}")
# Only the whole set has the program felix-experiments. The feature changes no crate but felix-bench.
! is_full || debug_build+=(--features felix-bench/experiments)
# The same for single crates, which follow as `-p CRATE`. felix-features gives their dependencies the features of the workspace.
# shellcheck disable=SC2034 # not every script uses it
crate_build=(--locked -p felix-features "${optimise_libraries[@]}")
# Only the whole set tests how the benchmark measures other systems. Go builds the NATS server.
nats_feature=()
if is_full && command -v go >/dev/null; then
  nats_feature=(--features felix-bench/nats)
  debug_build+=("${nats_feature[@]}")
fi
# libzmq is measured where it is installed. The feature changes no crate but felix-bench.
has_libzmq() { [ -e "$(cc -print-file-name=libzmq.so 2>/dev/null)" ]; }
zmq_feature=()
! has_libzmq || zmq_feature=(--features felix-bench/zmq)
! is_full || debug_build+=("${zmq_feature[@]}")

cargo_auditable_version=0.7.7 # as in images/compile

need_rust() {
  require_rust
  refuse_if_lacking
  # shellcheck disable=SC2046 # one argument for each package
  need_packages "building Rust" $(compiler_packages)
  forget_other_checkout
}

# Checkouts share the cache, and cargo compares only the times of files. It would take another checkout's crates for up to date.
forget_other_checkout() {
  local last=$CARGO_TARGET_DIR/last-checkout
  [ "$(cat "$last" 2>/dev/null)" != "$root" ] || return 0
  mkdir -p "$CARGO_TARGET_DIR"
  rm -rf "$CARGO_TARGET_DIR"/{,clippy/}*/.fingerprint/{felix,hello,guides}-*
  echo "$root" >"$last"
}

# Makes cargo optimise all crates and keep their assertions, in a folder of its own. That pays only for thousands of seeds.
use_simulation_build() { export CARGO_TARGET_DIR=$cache/target-seeds CARGO_PROFILE_DEV_OPT_LEVEL=2; }

# Installs libzmq if that is possible, and adds its feature. Needs lib/packages.sh.
want_libzmq() {
  ! has_libzmq || return 0
  # A subshell, because root and Debian are optional.
  if (need_packages "measuring libzmq" libzmq3-dev) && has_libzmq; then
    zmq_feature=(--features felix-bench/zmq)
    debug_build+=("${zmq_feature[@]}")
  else
    skip libzmq "libzmq, since libzmq3-dev is missing"
  fi
}

workspace_version() { sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml"; }

# The commit of this checkout, which may belong to somebody else; whoever builds from an archive says it in FELIX_COMMIT.
commit_of_checkout() {
  echo "${FELIX_COMMIT:-$(git -c safe.directory='*' -C "$root" describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null || echo unknown)}"
}

# programs_folder PROFILE: where build_programs leaves them.
programs_folder() { if [ "$1" = dev ]; then echo "$CARGO_TARGET_DIR/debug"; else echo "$CARGO_TARGET_DIR/$1"; fi; }

# build_programs release|demo|dev PACKAGE...
build_programs() {
  need_rust
  local profile=$1 package packages=() targets=()
  for package in "${@:2}"; do
    packages+=(-p "$package")
    if [ "$package" = felix-cli ]; then targets+=(--bin felix --bin kubectl-felix); else targets+=(--bin "$package"); fi
  done
  if [ "$profile" = dev ]; then
    build_debug "${targets[@]}"
  else
    build_optimised "$profile" "${targets[@]}" | finished_crates | progress "crates built" "$(count_crates "${packages[@]}")"
  fi
}

# Programs that tell their commit read it from FELIX_COMMIT; only their own crates are built again for another one.
# cargo-auditable writes the list of its crates into each program, where scanners find it. It wraps the compiler only for this
# workspace, so dependencies are shared with other builds. All shipped packages are named, so that the features are always the same.
build_optimised() { # profile target...
  local cargo=(cargo) auditable=$cache/programs/auditable-$cargo_auditable_version
  if [ "$1" = release ]; then
    cached "$auditable" compile_cargo_auditable
    cargo+=(auditable)
  fi
  (cd "$root" && PATH=$auditable:$PATH FELIX_COMMIT=$(commit_of_checkout) "${cargo[@]}" build --quiet --locked --profile "$1" \
    -p felix-operator -p felix-broker -p felix-cli -p felix-bench "${@:2}" --message-format json-render-diagnostics)
}

# build_for_measuring ARGUMENT...: a release build of felix-broker, felix-bench and felix-experiments, with the client of NATS.
build_for_measuring() {
  need_rust
  (cd "$root" && FELIX_COMMIT=$(commit_of_checkout) cargo build --quiet --locked --release -p felix-broker -p felix-bench \
    --features felix-bench/experiments,felix-bench/nats "${zmq_feature[@]}" "$@" >&2)
}

# count_crates -p PACKAGE...: how many crates these need, with themselves.
count_crates() { cargo tree --manifest-path "$root/Cargo.toml" --quiet --locked --edges normal,build --prefix none --no-dedupe "$@" | sort -u | grep -c .; }

compile_cargo_auditable() { compile_crate "$1" cargo-auditable "$cargo_auditable_version"; }

# build_debug TARGET...: `wire` is the smallest test program, and is named only for the features that a test brings.
build_debug() { (cd "$root" && cargo build --quiet "${debug_build[@]}" --test wire "$@"); }

# clippy ARGUMENT...: uses a folder of its own, since cargo locks it, and tests may run meanwhile.
# Each release of clippy has new lints, so only the one of the workspace's rust-version can fail. A later one only warns.
clippy() {
  local level=(-D warnings)
  if [[ $(rust_version) != "$(oldest_rust)".* ]]; then
    skip clippy "failing at clippy's warnings, since this is Rust $(rust_version) and not $(oldest_rust)"
    level=(--cap-lints warn)
  fi
  cargo clippy --target-dir "$CARGO_TARGET_DIR/clippy" --quiet --locked "$@" -- "${level[@]}"
}

# A line for each crate that cargo has finished, once where it was built for two purposes.
finished_crates() {
  local message crate seen=' '
  while read -r message; do
    case $message in '{"reason":"compiler-artifact",'*) ;; *) continue ;; esac
    case $message in *'"kind":["custom-build"]'*) continue ;; esac
    crate=${message#*'"package_id":"'}
    crate=${crate%%'"'*}
    case $seen in *" $crate "*) continue ;; esac
    seen+="$crate "
    echo "$crate"
  done
}
