#!/bin/sh
# Builds the files of a release in target/dist: the Linux programs and packages for x86-64 and ARM64, the licences,
# and SHA256SUMS. `make dist` installs the tools and runs this script.
#
# SWARMER_RELEASE_URL  the URL at which the directory will be published; the programs download their packages from it
set -eu
cd "$(dirname "$0")/../.."
target=${CARGO_TARGET_DIR:-target}
dist=$target/dist
glibc=2.28

fail() {
    echo "dist: $1" >&2
    exit 1
}

# program CPU: prints the path of the program for that CPU.
program() {
    echo "$target/$1-unknown-linux-gnu/release/swarmer"
}

# cargo-zigbuild falls back to another glibc version without an error, so the result is checked.
check_glibc() {
    needed=$(grep -aoE 'GLIBC_2\.[0-9]+' "$1" | sort -Vu | tail -n 1 | cut -d_ -f2)
    [ -n "$needed" ] || fail "$1 is not linked with glibc."
    printf '%s\n' "$needed" $glibc | sort -CV || fail "$1 needs glibc $needed, but a release must run with $glibc."
}

rm -rf "$dist"
mkdir -p "$dist"
cp LICENSE-MIT LICENSE-APACHE "$dist"
python3 tools/dist/notices.py >"$dist/NOTICES"

for cpu in x86_64 aarch64; do
    tools/dist/cargo.sh zigbuild $cpu-unknown-linux-gnu.$glibc --release -p swarmer
    check_glibc "$(program $cpu)"
done

native=$(program "$(uname -m)")
version=$("$native" --version | cut -d' ' -f2)
for pair in x86_64:amd64 aarch64:arm64; do
    binary=$(program ${pair%:*})
    arch=${pair#*:}
    cp "$binary" "$dist/swarmer_${version}_linux_$arch"
    ARCH=$arch NATIVE=$native NOTICES=$dist/NOTICES packer/deb/build.sh "$binary" "$dist" >/dev/null
done

cd "$dist"
sums=$(sha256sum -- *)
echo "$sums" | tee SHA256SUMS
echo "dist: the files are in $dist"
