name: Nightly

on:
  schedule:
    - cron: "17 2 * * *"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  list:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      checks: ${{ steps.list.outputs.checks }}
    steps:
      - uses: actions/checkout@v4
      - name: Read the names of the release checks
        id: list
        run: |
          checks=$(sed -nE 's/^CHECKS=\((.+)\)$/\1/p' .ci/release | jq -ceR 'split(" ")')
          echo "checks=$checks" >> "$GITHUB_OUTPUT"

  release:
    needs: list
    strategy:
      fail-fast: false
      matrix:
        check: ${{ fromJSON(needs.list.outputs.checks) }}
    runs-on: ubuntu-24.04
    # The longest check is ended after 120 minutes.
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v4
        with:
          # Some checks build earlier releases.
          fetch-depth: 0
      - uses: actions/setup-node@v4
        with:
          node-version: 26
      - uses: mamba-org/setup-micromamba@v2
      # The checks install system packages and create network namespaces, which needs root.
      - run: sudo env "PATH=$PATH" .ci/release "$CHECK"
        env:
          CHECK: ${{ matrix.check }}
