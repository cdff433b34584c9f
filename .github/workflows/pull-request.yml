# Runs the code of a pull request, which may come from a fork, so it can only read. comment.yml posts the table.
name: Pull request
on: pull_request
permissions:
  contents: read
concurrency:
  group: pull-request-${{ github.event.number }}
  cancel-in-progress: true
jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: [test, lint, programs, kubernetes]
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests build the broker of the last release
          persist-credentials: false
      - uses: ./.github/actions/runner
      - uses: ./.github/actions/dependencies
        with:
          build: quick
      - run: make test-all PART="$PART_NAME"
        env:
          PART_NAME: ${{ matrix.part }}
  macos:
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: ./.github/actions/runner
      - run: dev/check/macos --quick
  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    continue-on-error: true
    steps:
      - uses: actions/checkout@v6
        with:
          ref: ${{ github.event.pull_request.head.sha }}
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/runner
      - uses: ./.github/actions/dependencies
        with:
          build: benchmark
      - run: dev/ci/compare "origin/$GITHUB_BASE_REF" "$RUNNER_TEMP/comparison" --case latency,throughput,fanout --pairs 100
      - if: ${{ !cancelled() }}
        uses: actions/upload-artifact@v6
        with:
          name: comparison
          path: ${{ runner.temp }}/comparison
          retention-days: 14
