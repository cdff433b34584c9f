# Measures the whole matrix and all sweeps, and publishes their page.
name: Weekly
on:
  schedule:
    - cron: "17 3 * * 0"
  workflow_dispatch:
permissions: {}
# Each run adds to the results of the one before.
concurrency: weekly
jobs:
  results:
    uses: ./.github/workflows/results.yml
    with:
      run: weekly
    permissions:
      contents: write
      pages: write
      id-token: write
