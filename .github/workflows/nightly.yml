# Runs the long checks, each on a runner of its own. release.yml calls it too.
name: Nightly
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_call:
  workflow_dispatch:
permissions:
  contents: read
jobs:
  list:
    runs-on: ubuntu-24.04
    outputs:
      checks: ${{ steps.list.outputs.checks }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        shell: bash # with pipefail
        run: |
          checks=$(dev/test-long --list | awk '{ print $2 }' | jq --compact-output --null-input --raw-input '[inputs]')
          echo "checks=$checks" >>"$GITHUB_OUTPUT"
  test:
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 240 # the runners of a private repository have only two cores
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.list.outputs.checks) }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests build the broker of the last release
          persist-credentials: false
      - uses: ./.github/actions/runner
      - uses: ./.github/actions/dependencies
        with:
          build: full
      - run: make test-long PART="$CHECK"
        env:
          CHECK: ${{ matrix.check }}
      - name: Keep the logs of failed seeds
        if: failure() && matrix.check == 'mixed'
        uses: actions/upload-artifact@v6
        with:
          name: mixed
          path: |
            /tmp/felix-mixed-*/*.log
            /tmp/felix-mixed-*/*.metrics
            /tmp/felix-mixed-*/*.files
      - name: Keep the samples and graphs of the soak test
        if: always() && matrix.check == 'soak'
        uses: actions/upload-artifact@v6
        with:
          name: soak
          path: /tmp/felix-soak-*/
