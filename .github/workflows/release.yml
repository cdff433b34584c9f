# Publishes the version of a tag. The jobs that build code can only read, and those that can write run nothing that was built.
# Only the long checks use the cache of dependencies, so that all that is published was compiled from its source in this run.
name: Release
on:
  push:
    tags: ["v[0-9]*"]
permissions: {}
concurrency: release-${{ github.ref_name }}
jobs:
  check:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: dev/release check "$GITHUB_REF_NAME"
      - run: ': "${REGISTRY:?set the variable RELEASE_REGISTRY of the repository, as CONTRIBUTING.md says}"'
        env:
          REGISTRY: ${{ vars.RELEASE_REGISTRY }}
  test:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 180
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          fetch-depth: 0 # the tests build the broker of the last release
          persist-credentials: false
      - uses: ./.github/actions/runner
      - run: FULL=1 make test
  long-checks:
    needs: check
    uses: ./.github/workflows/nightly.yml
    permissions:
      contents: read
  build:
    needs: check
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 120
    permissions:
      contents: read
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - run: dev/ci/prepare
      # Debian 12 decides the base of the images, and the oldest glibc that the downloads run with. The container is privileged, since
      # mmdebstrap and buildah mount file systems. The job itself does not run in it, because it could then not make room on the disk.
      - name: Build in Debian 12
        run: |
          docker run --rm --privileged --env CI --volume "$PWD:/felix" --workdir /felix "rust:$(rustc --version | cut -d ' ' -f 2)-bookworm" \
            sh -c 'rustup component add llvm-tools && dev/release build out/release'
          sudo chown -R "$(id -u)" out
      - uses: actions/upload-artifact@v6
        with:
          name: build-${{ matrix.runner }}
          path: out/release
          if-no-files-found: error
          retention-days: 7
  publish:
    needs: [test, long-checks, build]
    runs-on: ubuntu-24.04
    timeout-minutes: 30
    permissions:
      contents: read
      packages: write
      id-token: write # the identity in the signatures
    env:
      REGISTRY: ${{ vars.RELEASE_REGISTRY }}
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          pattern: build-*
          merge-multiple: true
          path: out/release
      - name: Install micromamba # with the runner's conda, so that a job that can sign runs only GitHub's own actions
        run: |
          "$CONDA/bin/conda" create --yes --quiet --override-channels --channel conda-forge --prefix "$RUNNER_TEMP/conda" micromamba
          mkdir "$RUNNER_TEMP/bin"
          ln -s "$RUNNER_TEMP/conda/bin/micromamba" "$RUNNER_TEMP/bin"
          echo "$RUNNER_TEMP/bin" >>"$GITHUB_PATH"
      # The token is for GitHub's container registry. Another registry needs a login of its own here.
      - run: docker login "${REGISTRY%%/*}" --username "$GITHUB_ACTOR" --password-stdin <<<"$TOKEN"
        env:
          TOKEN: ${{ github.token }}
      - run: dev/release publish out/release "$REGISTRY" --keyless
      - uses: actions/upload-artifact@v6
        with:
          name: downloads
          path: out/release/felix-downloads
          if-no-files-found: error
          retention-days: 7
  announce:
    needs: publish
    runs-on: ubuntu-24.04
    timeout-minutes: 15
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v6
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v7
        with:
          name: downloads
          path: out/release/felix-downloads
      - run: dev/release announce out/release
        env:
          GH_TOKEN: ${{ github.token }}
