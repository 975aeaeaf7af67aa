#!/bin/sh
# Builds release 0.2.0 from git as target/swarmer-0.2.0, unless that file exists already.
set -eu
commit=822fa9545cc4fc462015abe2da48d9c9aa727f78
root=$(CDPATH="" cd "$(dirname "$0")/../.." && pwd)
target=${CARGO_TARGET_DIR:-$root/target}
mkdir -p "$target"
target=$(CDPATH="" cd "$target" && pwd)
program=$target/swarmer-0.2.0

fail() {
    echo "Cannot build release 0.2.0: $1" >&2
    exit 1
}

[ ! -x "$program" ] || exit 0

command -v git >/dev/null || fail "git is not installed."
if ! git -C "$root" cat-file -e "$commit^{commit}" 2>/dev/null; then
    case $(git -C "$root" rev-parse --is-shallow-repository 2>/dev/null) in
    true) fail "this clone is shallow and lacks commit $commit. Run 'git fetch --unshallow'." ;;
    false) fail "this repository lacks commit $commit. Fetch the project's full history." ;;
    *) fail "$root is not a git repository, or git may not read it. Run this script in a full clone." ;;
    esac
fi

# The build has its own target directory, so that it does not replace today's target/release/swarmer. An
# interrupted build continues there.
work=$program.build
rm -rf "$work/source"
mkdir -p "$work/source"
git -C "$root" archive --output "$work/source.tar" "$commit"
tar -xf "$work/source.tar" -C "$work/source"
echo "Building release 0.2.0 (commit $commit) once, as $program"
(cd "$work/source" && CARGO_TARGET_DIR=$work/target cargo build --release --locked -p swarmer)
mv "$work/target/release/swarmer" "$program"
rm -rf "$work"
