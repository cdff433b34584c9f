# shellcheck shell=bash
# The released versions whose programs the tests build.

# The commits of 0.1.0 and of each later release, in order.
released_commits=(3fea839 bc39284 77b9d096 168aaa24 70772ec7 2a3feab8)

# build_released COMMIT [--client | --member]: exit code 3 says that the tests with two versions are skipped, and why.
build_released() { dev/check/older-broker "$@" >/dev/null || [ $? = 3 ]; }

build_last_release() { step "build the broker of the last release" build_released "${released_commits[-1]}"; }

build_all_releases() {
  local commit
  # The broker of 0.1.0 cannot join a cluster.
  for commit in "${released_commits[@]:1}"; do step "build the broker of $commit" build_released "$commit"; done
  for commit in "${released_commits[@]}"; do step "build the client of $commit" build_released "$commit" --client; done
  step "build the member of 0.6.0" build_released "${released_commits[5]}" --member
}
