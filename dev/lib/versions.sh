# shellcheck shell=bash disable=SC2034 # not every script uses all
# Versions of other people's programs that `dev/tools` gets: conda-forge's builds where micromamba is installed, Go modules elsewhere.

# What dev/kube runs unless KUBERNETES names another minor of the table.
kubernetes_default=1.34
# Each minor with conda-forge's build and the release of the Go module. docs/src/install.md says what was tested on which.
kubernetes_versions='
1.33  1.33.4  1.33.13
1.34  1.34.3  1.34.4
1.37  -       1.37.3
'

# conda-forge's builds. Their Go modules are pinned in dev/programs/go.mod.
etcd_build=3.4.16
coredns_build=1.8.4
helm_build=4.2.0
prometheus_build=2.34.0
node_build=22.22.3
seaweedfs_build=4.18

# conda-forge's builds for dev/check/book.
mdbook_build=0.5.2
lychee_build=0.23.0

# conda-forge's builds for dev/release.
cosign_build=3.0.4
crane_build=0.21.6
syft_build=1.44.0

# conda-forge's builds for dev/check/macos, arm64 and next-rust. This Rust is the one after `rust-version` in Cargo.toml.
next_rust_build=1.96.0
zig_build=0.15.2

# From npm, for dev/check/backup. Later versions need Node.js 22. The date pins its dependencies.
azurite_version=3.35.0
azurite_dependencies_before=2026-12-01

# Tools for the checks of Rust code, from conda-forge or else from crates.io.
cargo_nextest_version=0.9.132
cargo_deny_version=0.19.0

# Checks .github/workflows; from conda-forge or else from its Go module.
actionlint_version=1.7.12

kubernetes_minors() { awk 'NF { print $1 }' <<<"$kubernetes_versions"; }

# kubernetes_minor: the one that KUBERNETES names (1.33, v1.33 and 1.33.4 are the same), or the default.
kubernetes_minor() {
  local minor=${KUBERNETES:-$kubernetes_default}
  minor=$(cut -d. -f1,2 <<<"${minor#v}")
  awk -v minor="$minor" '$1 == minor { print $1; found = 1 } END { exit !found }' <<<"$kubernetes_versions" ||
    fail "KUBERNETES names one of these: $(kubernetes_minors | xargs). '$KUBERNETES' is none of them"
}

# kubernetes_build, kubernetes_module MINOR: conda-forge's build ("-" where there is none), and the release of the Go module.
kubernetes_build() { awk -v minor="$1" '$1 == minor { print $2 }' <<<"$kubernetes_versions"; }
kubernetes_module() { awk -v minor="$1" '$1 == minor { print $3 }' <<<"$kubernetes_versions"; }
