name: Test

on:
  push:
    branches: [main]
  pull_request:
  workflow_dispatch:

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
      - uses: actions/checkout@v5
        with:
          # tests/bare-debian.sh clones this checkout, and tests may build earlier releases from its history.
          fetch-depth: 0
          persist-credentials: false

      # The bare Debian needs 10 GB, in addition to the container image and the caches of Cargo and Go.
      - name: Free disk space
        run: |
          sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
          df -h /

      # The container has no kernel modules, so Docker Swarm and the volume tests cannot load them on demand.
      - name: Load kernel modules
        run: |
          for module in overlay br_netfilter vxlan ip_vs ip_vs_rr xt_ipvs nf_tables sch_netem fuse loop xfs; do
            sudo modprobe "$module" || echo "::warning::The kernel module $module is not available."
          done

      # Without Go, Terraform or micromamba some tests are skipped, and a skip fails the run (see .ci/skips.txt).
      - uses: actions/setup-go@v6
        with:
          go-version: "1.26"
          cache: false
      - uses: hashicorp/setup-terraform@v3
        with:
          terraform_version: 1.11.4
          terraform_wrapper: false
      - uses: mamba-org/setup-micromamba@v2
        with:
          micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
          init-shell: none

      # .ci/run must start as root on Debian 12, because it builds the bare system from the host's APT sources.
      # The tests create namespaces, cgroups and loop devices, so the container is privileged. They also start Docker
      # engines, whose storage cannot be on the container's overlay file system, so /tmp and /var/tmp are volumes.
      - name: Run .ci/run on Debian 12
        run: |
          docker run --rm --init --privileged --cgroupns host --env CI \
            --volume /dev:/dev --volume /tmp --volume /var/tmp \
            --volume "$(go env GOROOT):/usr/local/go:ro" \
            --volume "$(command -v terraform):/usr/local/bin/terraform:ro" \
            --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
            --volume "$PWD:/source" --workdir /source \
            rust:1-bookworm sh -ec '
              git config --global --add safe.directory "*"
              rustup toolchain install
              apt-get update -qq
              PATH=$PATH:/usr/local/go/bin exec .ci/run'
