# Runs the long forms of all checks, each part on a runner of its own.
name: Nightly
on:
  schedule:
    - cron: "43 1 * * *"
  workflow_dispatch:
permissions:
  contents: read
jobs:
  parts:
    runs-on: ubuntu-24.04
    outputs:
      parts: ${{ steps.list.outputs.parts }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - id: list
        shell: bash # with pipefail
        run: |
          parts=$(dev/test-long --list | jq --compact-output --null-input --raw-input '[inputs]')
          echo "parts=$parts" >>"$GITHUB_OUTPUT"
  test:
    needs: parts
    runs-on: ubuntu-24.04
    timeout-minutes: 240 # the runners of a private repository have only two cores
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.parts) }}
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests build the broker of the last release
          persist-credentials: false
      - uses: ./.github/actions/runner
      - uses: ./.github/actions/dependencies
        with:
          build: full
      - run: make test-long PART="$PART_NAME"
        env:
          PART_NAME: ${{ matrix.part }}
      - name: Keep the logs of failed seeds
        if: failure() && matrix.part == 'mixed'
        uses: actions/upload-artifact@v6
        with:
          name: mixed
          path: |
            /tmp/felix-mixed-*/*.log
            /tmp/felix-mixed-*/*.metrics
            /tmp/felix-mixed-*/*.files
      - name: Keep the samples and graphs of the soak test
        if: always() && matrix.part == 'soak'
        uses: actions/upload-artifact@v6
        with:
          name: soak
          path: /tmp/felix-soak-*/
