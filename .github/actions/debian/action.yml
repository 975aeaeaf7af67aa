name: Run on Debian 12
description: Runs a command as root in a privileged Debian 12 container that has Rust, Go, Python, Node.js, GCC, Terraform and micromamba.

inputs:
  command:
    description: The command, which runs in the checkout.
    required: true

runs:
  using: composite
  steps:
    # The bare Debian needs 10 GB, in addition to the container image and the caches of Cargo and Go.
    - name: Free disk space
      shell: bash
      run: |
        sudo rm -rf /usr/local/lib/android /usr/share/dotnet /usr/local/.ghcup
        df -h /

    # The container has no kernel modules, so Docker Swarm and the volume tests cannot load them on demand.
    # The tests are written for a host without IPVS. Those that need IPVS boot their own kernel.
    - name: Load kernel modules
      shell: bash
      run: |
        echo 'install ip_vs /bin/false' | sudo tee /etc/modprobe.d/no-ipvs.conf
        for module in overlay br_netfilter vxlan nf_tables sch_netem fuse loop xfs; do
          sudo modprobe "$module" || echo "::warning::The kernel module $module is not available."
        done

    # Without Go, Terraform or micromamba some tests fail.
    - uses: actions/setup-go@v7
      with:
        go-version: "1.27"
        cache: false
    - uses: hashicorp/setup-terraform@v4
      with:
        terraform_version: 1.17.3
        terraform_wrapper: false
    - uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: ${{ runner.temp }}/bin/micromamba
        init-shell: none

    # .ci/run must start as root on Debian 12, because it builds the bare system from the host's APT sources.
    # The tests create namespaces, cgroups and loop devices, so the container is privileged. They also start Docker
    # engines, whose storage cannot be on the container's overlay file system, so /tmp and /var/tmp are volumes.
    - name: Run the command on Debian 12
      env:
        COMMAND: ${{ inputs.command }}
      shell: bash
      run: |
        docker run --rm --init --privileged --cgroupns host --env CI --env COMMAND \
          --volume /dev:/dev --volume /tmp --volume /var/tmp \
          --volume "$(go env GOROOT):/usr/local/go:ro" \
          --volume "$(command -v terraform):/usr/local/bin/terraform:ro" \
          --volume "$RUNNER_TEMP/bin/micromamba:/usr/local/bin/micromamba:ro" \
          --volume "$PWD:/source" --workdir /source \
          rust:1-bookworm sh -ec '
            git config --global --add safe.directory "*"
            rustup toolchain install
            apt-get update -qq
            .ci/languages
            PATH=$PATH:/usr/local/go/bin exec $COMMAND'
