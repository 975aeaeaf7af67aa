#!/bin/sh
# cargo.sh SUBCOMMAND TARGET ARGUMENT...: runs `cargo-zigbuild SUBCOMMAND` for another system.
# A Linux target may end with a glibc version. `tests/setup.sh dist` installs what this script needs.
set -eu
root=$(CDPATH="" cd "$(dirname "$0")/../.." && pwd)
subcommand=$1
target=$2
shift 2
PATH=$root/target/zig/bin:$PATH

exec cargo-zigbuild "$subcommand" --locked --target "$target" "$@"
