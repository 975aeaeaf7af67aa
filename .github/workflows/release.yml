name: Release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  # The programs download the packages for their hosts from this directory.
  SWARMER_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

jobs:
  test:
    uses: ./.github/workflows/test.yml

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
        run: |
          names=$(tools/runner/soak.py release-check --stage 1 --list)
          echo "names=$(jq -Rc 'split(" ")' <<<"$names")" >>"$GITHUB_OUTPUT"

  # Each part has its own job, because the whole stage takes nearly the six hours that GitHub allows a job.
  release-check-1:
    needs: [test, parts]
    runs-on: ubuntu-24.04
    timeout-minutes: 180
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
          command: make release-check PART=${{ matrix.part }}
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: results-1-${{ matrix.part }}
          path: target/results/

  release-check-2:
    needs: test
    runs-on: ubuntu-24.04
    timeout-minutes: 360
    steps:
      - uses: actions/checkout@v5
        with:
          # The upgrade tests build earlier releases from the history.
          fetch-depth: 0
          persist-credentials: false
      - uses: ./.github/actions/debian
        with:
          command: make release-check STAGE=2
      - uses: actions/upload-artifact@v4
        if: always()
        with:
          name: results-2
          path: target/results/

  linux:
    runs-on: ubuntu-24.04
    timeout-minutes: 120
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - name: Build the programs, the packages, the licence notices and their checksums
        uses: ./.github/actions/debian
        with:
          command: env SWARMER_RELEASE_URL=${{ env.SWARMER_RELEASE_URL }} .ci/release ${{ github.ref_name }}
      - uses: actions/upload-artifact@v4
        with:
          name: dist-linux
          path: target/dist/
          if-no-files-found: error

  macos:
    runs-on: macos-15
    timeout-minutes: 90
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - name: Run the unit tests
        run: tools/dist/macos.sh test
      - name: Build the operator's programs
        run: tools/dist/macos.sh build
      - uses: actions/upload-artifact@v4
        with:
          name: dist-macos
          path: target/dist/
          if-no-files-found: error

  images:
    needs: linux
    strategy:
      fail-fast: false
      matrix:
        include:
          - { arch: amd64, runner: ubuntu-24.04, targets: box box-virtualbox ova }
          - { arch: arm64, runner: ubuntu-24.04-arm, targets: box box-virtualbox }
    runs-on: ${{ matrix.runner }}
    # The release is published without the ARM64 images if they fail.
    continue-on-error: ${{ matrix.arch == 'arm64' }}
    timeout-minutes: 150
    steps:
      - uses: actions/checkout@v5
        with:
          persist-credentials: false
      - uses: actions/download-artifact@v4
        with:
          name: dist-linux
          path: target/dist/
      - run: install target/dist/swarmer_*_linux_${{ matrix.arch }} target/swarmer
      - name: Build the disk with the released program, and wrap it
        # A job that exceeds its own limit is cancelled, which would block the release.
        timeout-minutes: 120
        uses: ./.github/actions/debian
        with:
          command: make ${{ matrix.targets }} --assume-old=build SWARMER=target/swarmer
      - run: mkdir images && find target/image -type f -regex '.*/swarmer-[^/]*\.\(qcow2\|box\|ova\)' -exec sudo install -m 644 -t images {} +
      - uses: actions/upload-artifact@v4
        with:
          name: dist-images-${{ matrix.arch }}
          path: images/
          compression-level: 0
          if-no-files-found: error

  # This job is separate so that the build scripts of dependencies never run with write permission.
  publish:
    needs: [test, release-check-1, release-check-2, linux, macos, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions:
      contents: write
    steps:
      - uses: actions/download-artifact@v4
        with:
          pattern: dist-*
          merge-multiple: true
      - name: Create a draft release
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          sha256sum swarmer_*_darwin_* swarmer-*.qcow2 swarmer-*.box swarmer-*.ova >>SHA256SUMS
          sha256sum --check SHA256SUMS
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Swarmer ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md lists the changes." ./*
