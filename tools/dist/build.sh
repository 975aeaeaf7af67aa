#!/bin/sh
# Builds the files of a release in target/dist: the Linux programs and packages for x86-64 and ARM64, the licences,
# and SHA256SUMS. `make dist` installs the tools and runs this script.
#
# SWARMER_RELEASE_URL  the URL at which the directory will be published; the programs download their packages from it
# SWARMER_REQUIRE_PGO  if set, the build fails instead of leaving out profile-guided optimization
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

# Prints what this machine lacks for pgo.sh.
missing_for_pgo() {
    unshare --net --mount --pid --fork true 2>/dev/null || echo 'full root privileges'
    for tool in dnsperf h2load; do command -v $tool >/dev/null || echo $tool; done
}

missing=$(missing_for_pgo)
[ -z "$missing" ] || [ -z "${SWARMER_REQUIRE_PGO:-}" ] || fail "Profile-guided optimization needs:
$missing"

rm -rf "$dist"
mkdir -p "$dist"
cp LICENSE-MIT LICENSE-APACHE "$dist"
python3 tools/dist/notices.py >"$dist/NOTICES"

for cpu in x86_64 aarch64; do
    system=$cpu-unknown-linux-gnu.$glibc
    if [ $cpu = "$(uname -m)" ] && [ -z "$missing" ]; then
        tools/dist/pgo.sh $system
    else
        tools/dist/cargo.sh zigbuild $system --release -p swarmer
    fi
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
[ -z "$missing" ] || echo "dist: The programs were built without profile-guided optimization, which needs:
$missing"
