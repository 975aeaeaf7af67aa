#!/bin/sh
# wrap.sh box|virtualbox|ova DISK.qcow2 OUT: wraps the disk as a Vagrant box for libvirt or VirtualBox, or as an OVA
# for vSphere. Only the boxes get Vagrant's user. It needs no root.
#
#   ARCH  the disk's CPU: amd64 (default) or arm64
set -eu
here=$(CDPATH="" cd "$(dirname "$0")" && pwd)
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
format=$1
disk=$(realpath "$2")
out=$(realpath "$3")
arch=${ARCH:-amd64}
work=$(mktemp -d "$out.XXXXXX")
trap 'rm -rf "$work"' EXIT
trap 'exit 130' INT TERM
cd "$work"

add_vagrant_user() {
    partition=$("$here/root-partition.sh" root.raw)
    root="root.raw?offset=${partition% *}"
    install -m 755 "$here/box/vagrant-user" .
    install -m 644 "$here/box/vagrant-user.service" "$here/vagrant.pub" .
    debugfs -R 'cat /usr/share/swarmer-image.json' "$root" 2>/dev/null |
        sed 's/"variant": "image"/"variant": "box"/' >manifest.json
    chmod 644 manifest.json
    debugfs -w -f - "$root" 2>errors >/dev/null <<EOF
cd /usr/share
rm swarmer-image.json
write manifest.json swarmer-image.json
cd /usr/lib/swarmer
write vagrant-user vagrant-user
write vagrant.pub vagrant.pub
cd /etc/systemd/system
write vagrant-user.service vagrant-user.service
cd multi-user.target.wants
symlink vagrant-user.service ../vagrant-user.service
EOF
    # debugfs exits with 0 after an error, and always prints its version.
    if grep -v '^debugfs [0-9]' errors >&2; then exit 1; fi
    cp manifest.json "${out%-*}-box.json"
}

# describe SYSTEM OS BUS CONTROLLER ADAPTER: makes root.vmdk, and prints the OVF descriptor of a machine with that disk.
describe() {
    # vSphere rejects some of the files that qemu-img makes.
    vmdk-convert root.raw root.vmdk >/dev/null
    sed -e "s/@NAME@/$(basename "$disk" .qcow2)/; s/@SIZE@/$(wc -c <root.vmdk)/; s/@CAPACITY@/$(wc -c <root.raw)/" \
        -e "s/@SYSTEM@/$1/; s/@OS@/$2/; s/@BUS@/$3/; s/@CONTROLLER@/$4/; s/@ADAPTER@/$5/" "$here/machine.ovf"
}

pack() {
    tar --create --format=ustar --owner=0 --group=0 --mode=644 --file packed "$@"
    mv packed "$out"
}

qemu-img convert -O raw "$disk" root.raw
cp "$here/box.Vagrantfile" Vagrantfile
case $format in
box)
    add_vagrant_user
    qemu-img convert -O qcow2 root.raw box.img
    printf '{"provider": "libvirt", "architecture": "%s", "format": "qcow2", "virtual_size": %s}\n' \
        "$arch" $((($(wc -c <root.raw) + (1 << 30) - 1) >> 30)) >metadata.json
    pack --gzip metadata.json Vagrantfile box.img
    ;;
virtualbox)
    add_vagrant_user
    case $arch in
    arm64) describe virtualbox-2.2 Debian_arm64 20 VirtioSCSI E1000 ;;
    *) describe virtualbox-2.2 Debian_64 20 AHCI E1000 ;;
    esac >box.ovf
    printf '{"provider": "virtualbox", "architecture": "%s"}\n' "$arch" >metadata.json
    pack metadata.json Vagrantfile box.ovf root.vmdk
    ;;
ova)
    # Hardware version 19 is that of vSphere 7.0 Update 2, the first that knows Debian 11.
    describe vmx-19 Debian_64 6 VirtualSCSI VmxNet3 >root.ovf
    sed -i '/vbox:OSType/d' root.ovf
    sha256sum root.ovf root.vmdk | sed -E 's/(.*)  (.*)/SHA256(\2)= \1/' >root.mf
    # The standard requires this order.
    pack root.ovf root.mf root.vmdk
    ;;
esac
