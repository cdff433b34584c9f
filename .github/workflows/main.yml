# Measures each push to main, and publishes the page with the history of commits.
name: Main
on:
  push:
    branches: [main]
permissions: {}
# Each run adds to the results of the one before.
concurrency: main
jobs:
  results:
    uses: ./.github/workflows/results.yml
    with:
      run: main
    permissions:
      contents: write
      pages: write
      id-token: write
