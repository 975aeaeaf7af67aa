name: Soak

on:
  schedule:
    - cron: "17 2 * * 0"
  workflow_dispatch:

permissions:
  contents: read

jobs:
  parts:
    runs-on: ubuntu-24.04
    timeout-minutes: 5
    outputs:
      names: ${{ steps.list.outputs.names }}
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(tools/runner/soak.py soak --list | sed 's/$/ arm64 macos/' | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"

  soak:
    needs: parts
    runs-on: ubuntu-24.04
    # An hour for the tests, and an hour to install their programs and to build the current and the old releases.
    timeout-minutes: 120
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          command: make soak PART=${{ matrix.part }}
