#!/bin/sh
# with-disk.sh COMMAND...: runs the command with an empty file system of a fixed size as /tmp. Needs root.
#
# Agents thin out backups and refuse pushes when their disk is nearly full, so tests must not see the host's disk.
# The file system is a sparse file in /var/tmp, and disappears with the command's last process.
set -eu
PATH=$PATH:/usr/sbin:/sbin
size=64G

if [ "${1:-}" != --in-namespace ]; then
    if [ "$(id -u)" != 0 ]; then
        echo "These tests need root. Run them as root, or run 'make test', which does not." >&2
        exit 1
    fi
    exec unshare --mount sh "$0" --in-namespace "$@"
fi
shift

project=$(pwd -P)
image=$(mktemp /var/tmp/swarmer-disk.XXXXXX)
trap 'rm -f "$image"' EXIT
truncate --size $size "$image"
# No file outlives a crash, so the file system needs neither a journal nor barriers.
mkfs.ext4 -q -m 0 -O ^has_journal "$image"
mount -o loop,discard,nobarrier,noinit_itable "$image" /tmp
rm "$image"
chmod 1777 /tmp

# A checkout below /tmp must stay visible.
case $project in
/tmp/*)
    mkdir -p "$project"
    mount --no-canonicalize --rbind . "$project"
    cd "$project"
    ;;
esac
export TMPDIR=/tmp
exec "$@"
