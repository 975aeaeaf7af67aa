name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:
  workflow_call:

permissions:
  contents: read

concurrency:
  group: ${{ github.workflow }}-${{ github.ref }}
  cancel-in-progress: ${{ github.event_name == 'pull_request' }}

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v7
        with:
          # tests/bare-debian.sh clones this checkout, and tests may build earlier releases from its history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          command: .ci/run
