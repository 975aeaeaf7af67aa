#!/bin/sh
# soak.sh --list: prints the names of the parts of `make soak`.
# soak.sh PARTS COMMAND...: runs the nextest command once for each of the parts, or for all parts if PARTS is empty.
# The part "macos" runs no tests: it type-checks the program for macOS.
#
# The scheduled workflow runs each part as a job. If a part takes nearly an hour, divide it.
set -u
cd "$(dirname "$0")/.." || exit
parts='keys images partitions volumes deploys applications recovery replacement hosts upgrades upgrades-0.2.0 upgrades-0.3.0'
parts="$parts replication half-year others engine-host engine-28 arm64 macos"

# Several parts repeat short tests of `make test-all`, with the release binary and more rounds of faults.
keys='test(/::(kv_faults|histories)::/)'
images='test(/^soak::images::|^cluster::images::faults::i1_no/)'
partitions='test(/^soak::volumes::partitions::/)'
volumes="test(/^(soak|docker)::volumes::/) - $partitions"
applications='test(/^soak::up::(django|virtual_ips)::/)'
half_year='test(/^soak::up::half_year::/)'
deploys="test(/^soak::(stacks|up)::|::(deploy_faults|outside_images)::/) - $applications - $half_year"
recovery='test(/^(soak|docker)::recovery::/)'
replacement='test(/^(soak|docker)::(replacement|swarm_recovery)::/)'
hosts='test(/^soak::(hosts|demo_docker|node_checks|proxy)::/) - test(::two_versions::)'
upgrades='test(/::(upgrade|two_versions)::/) - test(/^soak::hosts::/)'
replication='test(/^soak::replication::/)'
arm64='test(/^soak::arm64::/)'
# These tests do not start the release that SWARMER_OLD_RELEASE names.
fixed_release='test(/upgrade::(package|volumes|undo|an_image_whose)|pinned_data_moves/)'
# A new soak test belongs to the part "others" unless one of the other parts matches it.
assigned="$keys | $images | $partitions | ($volumes) | ($deploys) | $applications | $recovery | $replacement"
assigned="$assigned | ($hosts) | ($upgrades) | $half_year | $replication | $arm64"
engines='test(/^docker::(proxy::from_outside|proxy::labels|silent_nodes|volumes)::/)'

# Sets the filter and the environment of a part, and builds the old release that the part needs.
prepare() {
    case $1 in
    keys) filter=$keys ;;
    images) filter=$images ;;
    partitions) filter=$partitions ;;
    volumes) filter=$volumes ;;
    deploys) filter=$deploys ;;
    applications) filter=$applications ;;
    half-year) filter=$half_year ;;
    replication) filter=$replication ;;
    recovery) filter=$recovery ;;
    replacement) filter=$replacement ;;
    hosts)
        filter=$hosts
        tests/fixtures/v0.3.0/build.sh
        ;;
    upgrades)
        filter=$upgrades
        tests/fixtures/v0.2.0/build.sh
        ;;
    upgrades-*)
        filter="$upgrades - $fixed_release"
        export SWARMER_OLD_RELEASE="${1#upgrades-}"
        tests/fixtures/v0.2.0/build.sh && "tests/fixtures/v$SWARMER_OLD_RELEASE/build.sh"
        ;;
    arm64)
        filter=$arm64
        make dist && export SWARMER_BIN="${CARGO_TARGET_DIR:-$PWD/target}/x86_64-unknown-linux-gnu/release/swarmer"
        ;;
    others) filter="test(/^soak::|::(alerts|conformance|retries|prometheus)::/) - ($assigned)" ;;
    engine-host)
        filter=$engines
        export SWARMER_ENGINE=host
        ;;
    # Docker 28 has the containerd image store, which pushes, builds and lists images differently.
    engine-28)
        filter="$engines | test(/^docker::(stacks|up|registrator|swarm)::|^soak::images::engines::/)"
        export SWARMER_ENGINE=28
        ;;
    *)
        echo "make soak: there is no part $1. The parts are: $parts" >&2
        return 1
        ;;
    esac
}

# run PART COMMAND...
run() {
    if [ "$1" = macos ]; then
        tests/setup.sh dist && tools/dist/macos.sh check
    else
        prepare "$1" && shift && "$@" --filterset "$filter"
    fi
}

if [ "$1" = --list ]; then
    echo "$parts"
    exit
fi
chosen=${1:-$parts}
shift
failed=
for part in $chosen; do
    start=$(date +%s)
    (run "$part" "$@") || failed="$failed $part"
    echo "make soak: the part $part took $((($(date +%s) - start) / 60)) minutes"
done
[ -z "$failed" ] || echo "make soak: these parts failed:$failed"
[ -z "$failed" ]
