# Builds the machine images with the programs of the artifact dist-linux.
name: Images

on:
  workflow_call:
    inputs:
      ref: { type: string, description: The tag to build instead of the caller's commit. }

jobs:
  images:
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
      - uses: actions/checkout@v7
        with:
          ref: ${{ inputs.ref }}
          persist-credentials: false
      - uses: actions/download-artifact@v8
        with:
          name: dist-linux
          path: target/dist/
      - name: Build the disk with the released program, and wrap it
        # A job that exceeds its own limit is cancelled, which would block the release.
        timeout-minutes: 120
        uses: ./.github/actions/debian
        with:
          command: .ci/images ${{ matrix.targets }}
      - uses: actions/upload-artifact@v7
        with:
          name: dist-images-${{ matrix.arch }}
          path: target/dist-images/
          compression-level: 0
          if-no-files-found: error
