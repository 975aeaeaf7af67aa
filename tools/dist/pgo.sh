#!/bin/sh
# pgo.sh TARGET: builds the program for this machine's CPU with profile-guided optimization. The profile comes from
# an instrumented build that runs the benchmarks.
#
# Both builds must differ only in RUSTFLAGS. Otherwise their symbols differ, and the compiler silently ignores the profile.
set -eu
cd "$(dirname "$0")/../.."
target=$(realpath "${CARGO_TARGET_DIR:-target}")
system=$1
work=$target/pgo

# build FLAGS
build() {
    RUSTFLAGS="${RUSTFLAGS:-} -Cllvm-args=-disable-vp $1" tools/dist/cargo.sh zigbuild "$system" --release -p swarmer
}

rm -rf "$work"
mkdir -p "$work"

# The benchmarks kill their processes, so the counters are kept in a mapped file (%c). That mode needs relocated
# counters, and has no value profiles. Zig cannot link the profiler's runtime.
build '-Cprofile-generate -Cllvm-args=-runtime-counter-relocation -Clinker=cc'
mv "$target/${system%%.*}/release/swarmer" "$work/instrumented"
LLVM_PROFILE_FILE=$work/raw/%p%c.profraw cargo run --release --locked -p swarmer-benchmarks -- \
    --swarmer "$work/instrumented" --only puts,gets,dns,proxy --peers two-nodes --clients own --quick --rounds 1 >/dev/null
"$(rustc --print target-libdir)/../bin/llvm-profdata" merge --output "$work/swarmer.profdata" "$work/raw"
rm -r "$work/raw" "$work/instrumented"

build "-Cprofile-use=$work/swarmer.profdata"
