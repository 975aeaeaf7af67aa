#!/bin/sh
# cargo.sh SUBCOMMAND TARGET ARGUMENT...: runs `cargo-zigbuild SUBCOMMAND` for another system.
# A Linux target may end with a glibc version. `tests/setup.sh dist` installs what this script needs.
set -eu
root=$(CDPATH="" cd "$(dirname "$0")/../.." && pwd)
subcommand=$1
target=$2
shift 2
PATH=$root/target/zig/bin:$PATH

# Without rustup's target, the standard library is compiled too. Cargo offers that only as an unstable feature.
if [ ! -d "$(rustc --print target-libdir --target "${target%%.*}")" ]; then
    library=$root/target/rust-src/lib/rustlib/src/rust/library
    if [ ! -d "$library" ]; then
        echo "dist: Rust has no standard library for ${target%%.*}. Install rustup or micromamba, and run tests/setup.sh dist." >&2
        exit 1
    fi
    export RUSTC_BOOTSTRAP=1 __CARGO_TESTS_ONLY_SRC_ROOT="$library"
    set -- -Zbuild-std=std,panic_abort "$@"
fi
exec cargo-zigbuild "$subcommand" --locked --target "$target" "$@"
