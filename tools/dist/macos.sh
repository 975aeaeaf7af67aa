#!/bin/sh
# macos.sh check: on Linux, type-checks the program for macOS and its unit tests. A warning fails the check.
# macos.sh test:  on a Mac, runs those tests.
# macos.sh build: on a Mac with Apple silicon, builds the programs for both CPUs in target/dist.
#
# Linking needs Apple's frameworks, so it is not possible on Linux.
set -eu
cd "$(dirname "$0")/../.."
target=${CARGO_TARGET_DIR:-target}

fail() {
    echo "macos: $1" >&2
    exit 1
}

action=${1:-}
# These crates have the commands, and their access to files, processes and the network.
set -- -p swarmer -p swarmer-cli -p swarmer-runtime --all-targets

case $action in
check)
    output=$(tools/dist/cargo.sh check aarch64-apple-darwin --quiet "$@" 2>&1) || fail "The check has failed:
$output"
    ! echo "$output" | grep -q '^warning' || fail "The compiler warns:
$output"
    echo 'macos: the program and its unit tests type-check without warnings'
    ;;
test)
    # The skipped test lists the subcommands of `swarmer host`, which only Linux has.
    cargo test --locked --no-fail-fast "$@" -- --skip every_command_is_known_to_change_the_cluster_or_not
    ;;
build)
    rustup target add aarch64-apple-darwin x86_64-apple-darwin
    cargo build --release --locked -p swarmer --target aarch64-apple-darwin --target x86_64-apple-darwin
    native=$target/aarch64-apple-darwin/release/swarmer
    # Apple silicon kills a program whose signature from the linker is no longer valid.
    codesign --verify "$native"
    "$native" agent 2>&1 | grep -q 'needs Linux' || fail "$native does not run, or does not refuse to start an agent."
    version=$("$native" --version | cut -d' ' -f2)
    mkdir -p "$target/dist"
    cp "$native" "$target/dist/swarmer_${version}_darwin_arm64"
    cp "$target/x86_64-apple-darwin/release/swarmer" "$target/dist/swarmer_${version}_darwin_amd64"
    ;;
*)
    fail 'usage: tools/dist/macos.sh check|test|build'
    ;;
esac
