# shellcheck shell=bash
# The last release, whose programs the tests build.

# The commit of 0.7.0.
# shellcheck disable=SC2034 # not every script uses it
last_release=485bd9a4

# build_released [--client]: exit code 3 says that the tests with two versions are skipped, and why.
build_released() { dev/check/older-broker "$@" >/dev/null || [ $? = 3 ]; }

build_last_release() { step "build the broker of the last release" build_released; }

build_last_client() { step "build the client of the last release" build_released --client; }
