# Runs `.ci/run long`. Each step gets a machine, because all together need more time and disk than one has.
# This workflow has never run on GitHub: see tools/releasing/README.md.
name: Night

on:
  schedule:
    - cron: "23 1 * * *"
  workflow_dispatch:

permissions: {}

jobs:
  # The list comes from .ci/run, so a new step needs no change here.
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    permissions:
      contents: read
    outputs:
      steps: ${{ steps.list.outputs.steps }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          persist-credentials: false
      - id: list
        shell: bash # with pipefail
        run: |
          # `kubernetes` needs cgroup v1, which these machines lack. Its job would always fail.
          steps="$(.ci/run --list-long | jq --compact-output '. - ["kubernetes"]')"
          echo "steps=$steps" >>"$GITHUB_OUTPUT"

  step:
    name: ${{ matrix.step }}
    needs: list
    runs-on: ubuntu-24.04
    timeout-minutes: 240
    permissions:
      contents: read
    strategy:
      fail-fast: false
      max-parallel: 10 # leaves machines for changes
      matrix:
        step: ${{ fromJSON(needs.list.outputs.steps) }}
    steps:
      - uses: actions/checkout@3d3c42e5aac5ba805825da76410c181273ba90b1 # v7.0.1
        with:
          fetch-depth: 0 # the step `upgrade` builds the commit of the last release
          persist-credentials: false
      - uses: ./.github/actions/prepare
      - run: sudo --preserve-env env "PATH=$PATH" "HOME=$HOME" .ci/run tools "$STEP"
        env:
          STEP: ${{ matrix.step }}
