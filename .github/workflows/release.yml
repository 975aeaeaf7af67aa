name: Release

on:
  push:
    tags: ["v*"]
  # A manual run builds the same files, and publishes nothing.
  workflow_dispatch:

permissions:
  contents: read

env:
  # The programs download the packages for their hosts from this directory.
  SWARMER_RELEASE_URL: ${{ github.server_url }}/${{ github.repository }}/releases/download/${{ github.ref_name }}

jobs:
  test:
    uses: ./.github/workflows/test.yml

  linux:
    runs-on: ubuntu-24.04
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - name: Build the programs, the packages, the licence notices and their checksums
        uses: ./.github/actions/debian
        with:
          command: env SWARMER_RELEASE_URL=${{ env.SWARMER_RELEASE_URL }} .ci/release ${{ github.ref_type == 'tag' && github.ref_name || '' }}
      - uses: actions/upload-artifact@v7
        with:
          name: dist-linux
          path: target/dist/
          if-no-files-found: error

  macos:
    runs-on: macos-15
    # A failure does not block the release. A job that exceeds its own limit would, so only the steps have limits.
    continue-on-error: true
    steps:
      - uses: actions/checkout@v7
        with:
          persist-credentials: false
      - run: rustup toolchain install
      - name: Build the operator's programs
        timeout-minutes: 90
        run: tools/dist/macos.sh build
      - uses: actions/upload-artifact@v7
        with:
          name: dist-macos
          path: target/dist/
          if-no-files-found: error
      - name: Run the unit tests
        timeout-minutes: 60
        run: tools/dist/macos.sh test

  images:
    needs: linux
    uses: ./.github/workflows/images.yml

  # This job is separate so that the build scripts of dependencies never run with write permission.
  publish:
    needs: [test, linux, macos, images]
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    permissions: { contents: write, id-token: write, attestations: write }
    steps:
      - uses: actions/download-artifact@v8
        with:
          pattern: dist-*
          merge-multiple: true
      - name: Compute the checksums
        run: |
          sha256sum --check --quiet SHA256SUMS
          rm SHA256SUMS
          sums=$(sha256sum -- *)
          echo "$sums" | tee SHA256SUMS
      - name: Create a draft release
        if: github.event_name == 'push'
        env:
          GH_TOKEN: ${{ github.token }}
          GH_REPO: ${{ github.repository }}
        run: |
          gh release create "$GITHUB_REF_NAME" --draft --verify-tag --title "Swarmer ${GITHUB_REF_NAME#v}" \
            --notes "CHANGELOG.md lists the changes." ./*
      - uses: actions/attest@v4
        if: github.event_name == 'push'
        with:
          subject-path: ${{ github.workspace }}/*
