#!/bin/sh
# sbom.sh OUT VERSION [DISK.qcow2]: writes an SBOM in SPDX with Syft: that of the program, from its lock files, or that
# of the machine image on this disk. Reading a disk needs root.
set -eu
root=$(CDPATH="" cd "$(dirname "$0")/../.." && pwd)
"$root/tests/setup.sh" sbom
work=$(mktemp -d "$root/target/sbom.XXXXXX")
trap '! mountpoint -q "$work/files" || umount "$work/files"; rm -rf --one-file-system "$work"' EXIT
trap 'exit 130' INT TERM
mkdir "$work/files"

if [ $# = 2 ]; then
    name=swarmer catalogers=rust-cargo-lock-cataloger,javascript-lock-cataloger
    cp "$root/Cargo.lock" "$root/agent/ui/package-lock.json" "$work/files"
else
    name=swarmer-image catalogers=dpkg-db-cataloger,go-module-binary-cataloger
    qemu-img convert -O raw "$3" "$work/disk.raw"
    partition=$("$root/packer/root-partition.sh" "$work/disk.raw")
    mount -o "ro,noload,loop,offset=${partition% *}" "$work/disk.raw" "$work/files"
fi
# The SBOM lists packages, and not each of their files.
export SYFT_RELATIONSHIPS_PACKAGE_FILE_OWNERSHIP=false SYFT_CHECK_FOR_APP_UPDATE=false
"$root/target/syft/bin/syft" scan "dir:$work/files" --base-path "$work/files" --output "spdx-json=$1" \
    --override-default-catalogers file,$catalogers --source-name $name --source-version "$2"
