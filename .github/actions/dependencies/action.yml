name: Cached dependencies
description: Gets the compiled dependencies of one kind of build from the cache. dependencies.yml is the only workflow that fills the cache.
inputs:
  build:
    description: quick, full or benchmark, as dev/ci/dependencies describes them
    required: true
  fill:
    description: Instead of getting the dependencies, compile and save them if the cache lacks them
    default: "false"
runs:
  using: composite
  steps:
    - id: cache
      shell: bash
      env:
        BUILD: ${{ inputs.build }}
        FILES: ${{ hashFiles('Cargo.lock', '**/Cargo.toml', '.cargo/config.toml', 'dev/lib/rust.sh', 'dev/lib/releases.sh', 'dev/ci/dependencies') }}
      run: |
        prefix=dependencies-$BUILD-$(rustc --version --verbose | sha256sum | cut -c1-16)-
        {
          echo "prefix=$prefix"
          echo "key=$prefix$FILES"
          echo "folders<<END"
          dev/ci/dependencies folders "$BUILD"
          echo END
        } >>"$GITHUB_OUTPUT"
    # After a change of Cargo.lock, the newest entry for the same compiler still has most of the dependencies.
    - id: restore
      uses: actions/cache/restore@v5
      with:
        path: ${{ steps.cache.outputs.folders }}
        key: ${{ steps.cache.outputs.key }}
        restore-keys: ${{ steps.cache.outputs.prefix }}
        lookup-only: ${{ inputs.fill }}
    - if: inputs.fill == 'true' && steps.restore.outputs.cache-hit != 'true'
      shell: bash
      env:
        BUILD: ${{ inputs.build }}
      run: dev/ci/dependencies compile "$BUILD"
    - if: inputs.fill == 'true' && steps.restore.outputs.cache-hit != 'true'
      uses: actions/cache/save@v5
      with:
        path: ${{ steps.cache.outputs.folders }}
        key: ${{ steps.cache.outputs.key }}
