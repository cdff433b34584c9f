# shellcheck shell=bash
# Building this workspace: where cargo puts things, and what it needs.

# shellcheck source=dev/lib/cache.sh
. "$(dirname "${BASH_SOURCE[0]}")/cache.sh"

export CARGO_TARGET_DIR=${CARGO_TARGET_DIR:-$cache/target}

cargo_auditable_version=0.7.7

need_rust() {
  command -v cargo >/dev/null || fail "Rust is missing: install the stable toolchain (https://rustup.rs)"
  if command -v dpkg-query >/dev/null && ! command -v cc >/dev/null; then need_packages "building Rust" gcc libc6-dev; fi
}

workspace_version() { sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml"; }

# The commit of this checkout, which may belong to somebody else; whoever builds from an archive says it in FELIX_COMMIT.
commit_of_checkout() {
  echo "${FELIX_COMMIT:-$(git -c safe.directory='*' -C "$root" describe --always --dirty --abbrev=12 --exclude='*' 2>/dev/null || echo unknown)}"
}

# Programs that tell their commit read it from FELIX_COMMIT; only their own crates are built again for another one.
# cargo-auditable writes the list of its crates into each program, where scanners find it. It wraps the compiler only for this
# workspace, so dependencies are shared with other builds.
build_release() { # package...
  need_rust
  local package packages=() auditable=$cache/programs/cargo-auditable-$cargo_auditable_version
  for package; do packages+=(-p "$package"); done
  cached "$auditable" install_cargo_auditable
  (cd "$root" && PATH=$auditable/bin:$PATH FELIX_COMMIT=$(commit_of_checkout) cargo_build --release "${packages[@]}")
}

# Without optimisation, which would take longer than it ever saves.
install_cargo_auditable() { # folder
  say "    compiling cargo-auditable, once"
  CARGO_PROFILE_DEV_DEBUG=false PATH=$1/bin:$PATH \
    cargo install --quiet --locked --debug --root "$1" --target-dir "$1/target" "cargo-auditable@$cargo_auditable_version"
  rm -r "$1/target"
}

# Quickly rather than for speed, as for a program that somebody works on.
build_hello() { (cd "$root" && cargo_build -p hello); }

# cargo_build ARGUMENT...: `cargo build`, which shows how many crates are done. A release needs cargo-auditable on the PATH.
cargo_build() {
  local crates argument packages=() build=(build)
  for argument; do
    if [ "$argument" = --release ]; then build=(auditable build); else packages+=("$argument"); fi
  done
  crates=$(cargo tree --quiet --locked --edges normal,build --prefix none --no-dedupe "${packages[@]}" | sort -u | grep -c .)
  cargo "${build[@]}" --quiet --locked --message-format json-render-diagnostics "$@" | finished_crates | progress "crates built" "$crates"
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
