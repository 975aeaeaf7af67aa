#!/bin/sh
# libvirt-replace-root.sh DOMAIN DISK.qcow2: shuts a libvirt machine down, overwrites its root disk with a new image,
# and starts it again. Its data disk is not touched. Running the command again after a failure is safe.
set -eu
usage='usage: libvirt-replace-root.sh DOMAIN DISK.qcow2'
domain=${1:?$usage}
disk=${2:?$usage}
export LC_ALL=C LIBVIRT_DEFAULT_URI="${LIBVIRT_DEFAULT_URI:-qemu:///system}"

fail() {
    echo "Cannot replace the root disk of $domain: $1" >&2
    exit 1
}

qemu-img check -q -f qcow2 "$disk" || fail "$disk is not a complete qcow2 image."
devices=$(virsh domblklist --details --inactive "$domain")
disks=$(echo "$devices" | sed -n 's/^ *file  *disk  *[^ ]*  *//p')
# A machine that boots the ISO has only its data disk.
[ "$(echo "$disks" | wc -l)" = 2 ] || fail "it must have two disk files, the root disk first."
root=$(echo "$disks" | head -n 1)
virsh vol-dumpxml "$root" | grep -q "format type='qcow2'" || fail "$root is not a qcow2 volume of a storage pool."

[ "$(virsh domstate "$domain")" = 'shut off' ] || virsh shutdown "$domain"
seconds=0
until [ "$(virsh domstate "$domain")" = 'shut off' ]; do
    seconds=$((seconds + 1))
    [ $seconds -le 600 ] || fail "it has not shut down within ten minutes."
    sleep 1
done
virsh vol-upload "$root" "$disk"
virsh start "$domain"
