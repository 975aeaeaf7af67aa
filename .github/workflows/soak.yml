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
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - id: list
        run: echo "names=$(tools/runner/soak.py soak --list | sed 's/$/ arm64 macos/' | jq -Rc 'split(" ")')" >>"$GITHUB_OUTPUT"

  soak:
    needs: parts
    runs-on: ubuntu-24.04
    # This is GitHub's maximum. Each job also builds its programs and the previous release, without a cache.
    timeout-minutes: 360
    strategy:
      fail-fast: false
      matrix:
        part: ${{ fromJSON(needs.parts.outputs.names) }}
    steps:
      - uses: actions/checkout@v7
        with:
          # The upgrade tests build the previous release from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          command: make soak PART=${{ matrix.part }}
