# Fills the cache of compiled dependencies. It runs on main, because a pull request cannot read what another one has cached.
name: Dependencies
on:
  push:
    branches: [main]
  schedule:
    - cron: "13 0 * * *" # GitHub evicts entries beyond 10 GB or after a week without use, and nightly.yml starts 90 minutes later
permissions:
  contents: read
concurrency: dependencies
jobs:
  fill:
    runs-on: ubuntu-24.04
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix:
        build: [quick, full, benchmark]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the broker of the last release is cached too
          persist-credentials: false
      - uses: ./.github/actions/runner
      - uses: ./.github/actions/dependencies
        with:
          build: ${{ matrix.build }}
          fill: true
