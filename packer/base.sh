#!/bin/sh
# base.sh OUT.qcow2: makes a disk image of Debian's $SUITE for the tests, instead of Debian's own cloud image, which
# is the default. It boots with UEFI, including Secure Boot, and on x86-64 with a BIOS too. Run as root. The result is
# cached beside OUT under the hashes of its inputs and of Debian's package lists.
set -eu
here=$(CDPATH="" cd "$(dirname "$0")" && pwd)
out=$1
suite=${SUITE:?trixie or bookworm}
mirror=${DEBIAN_MIRROR:-http://deb.debian.org/debian}
security=${DEBIAN_SECURITY:-http://deb.debian.org/debian-security}
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
arch=${ARCH:-amd64}
case $arch in
amd64) efi=x64 bios=grub-pc-bin ;;
arm64) efi=aa64 bios= ;;
esac

# Prints the checksums of Debian's current package lists.
package_lists() {
    for list in "$mirror/dists/$suite" "$mirror/dists/$suite-updates" "$security/dists/$suite-security"; do
        curl -fsSL --max-time 60 --retry 2 "$list/InRelease" | grep " main/binary-$arch/Packages" || return
    done
}
prefix=$(dirname "$out")/base-$suite-$arch
inputs=$(cat "$0" "$here/packages.txt" | sha256sum | cut -c1-12)
if lists=$(package_lists); then
    kept=$prefix-$inputs-$(echo "$lists" | sha256sum | cut -c1-12).qcow2
else
    set -- "$prefix-$inputs"-*.qcow2
    kept=$1
    echo "base: WARNING: cannot get the package lists from $mirror and $security to check for security updates." >&2
    [ -f "$kept" ] || exit 1
    echo "base: WARNING: the image gets the packages of $(date -r "$kept" +%F), which may be outdated." >&2
fi
if [ -f "$kept" ]; then
    ln -sf "$(basename "$kept")" "$out"
    exit 0
fi
mkdir -p "$(dirname "$out")"
work=$(mktemp -d "$(dirname "$out")/base.XXXXXX")
root=$work/root
loop=
cleanup() {
    for mount in "$work/disk/dev" "$work/disk/proc" "$work/disk/sys" "$work/disk" "$root/dev" "$root/proc" "$root/sys"; do
        if mountpoint -q "$mount"; then umount "$mount"; fi
    done
    if [ -n "$loop" ]; then
        partx -d "$loop" 2>/dev/null || true
        losetup -d "$loop"
    fi
    rm -rf --one-file-system "$work"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

echo "base: debootstrap of $suite"
debootstrap --variant=minbase --arch="$arch" "$suite" "$root" "$mirror" >"$work/log" 2>&1 ||
    { tail -5 "$work/log" >&2; exit 1; }
# Its own /dev: maintainer scripts change the owners of devices, and those of the host must not change.
mount -t tmpfs -o mode=755 dev "$root/dev"
for node in null zero full random urandom tty; do cp -a /dev/$node "$root/dev/"; done
ln -s /proc/self/fd "$root/dev/fd"
mount -t proc proc "$root/proc"
mount -t sysfs sys "$root/sys"
printf '#!/bin/sh\nexit 101\n' >"$root/usr/sbin/policy-rc.d"
chmod +x "$root/usr/sbin/policy-rc.d"
cat >"$root/etc/apt/sources.list" <<EOF
deb $mirror $suite main
deb $mirror $suite-updates main
deb $security $suite-security main
EOF
cp /etc/resolv.conf "$root/etc/resolv.conf"
inside() { DEBIAN_FRONTEND=noninteractive LC_ALL=C chroot "$root" "$@" >>"$work/log" 2>&1 || {
    tail -20 "$work/log" >&2
    exit 1
}; }
# The default initramfs, for any machine, takes minutes to load in an emulated one.
mkdir -p "$root/etc/initramfs-tools/conf.d"
echo MODULES=list >"$root/etc/initramfs-tools/conf.d/swarmer"
printf '%s\n' virtio_pci virtio_blk ext4 crc32c_generic >"$root/etc/initramfs-tools/modules"
echo "base: packages"
inside apt-get update --error-on=any
inside apt-get dist-upgrade -y
# The lines that end with this suite, such as "-bookworm", are packages that it lacks.
packages=$(sed -e '/^#/d' -e "/ -$suite\$/d" -e 's/ .*//' -e '/^systemd-resolved$/d' "$here/packages.txt")
# Words: each is a package.
# shellcheck disable=SC2086
inside apt-get install -y --no-install-recommends grub2-common "grub-efi-$arch-signed" shim-signed $bios "linux-image-$arch" $packages
# Last, since it makes resolv.conf a link to a file that exists only while it runs.
inside apt-get install -y --no-install-recommends systemd-resolved
inside apt-get clean
rm -rf "$root"/var/lib/apt/lists/* "$root"/etc/ssh/ssh_host_*_key* "$root/usr/sbin/policy-rc.d"
: >"$root/etc/machine-id"
rm -f "$root/var/lib/dbus/machine-id"
echo debian >"$root/etc/hostname"
# This tells provision.sh that all packages are installed and current.
: >"$root/etc/swarmer-base"
echo 'LABEL=root / ext4 errors=remount-ro 0 1' >"$root/etc/fstab"
ln -sf ../run/systemd/resolve/stub-resolv.conf "$root/etc/resolv.conf"
chroot "$root" systemctl enable systemd-networkd systemd-resolved systemd-timesyncd ssh >>"$work/log" 2>&1
printf '[Match]\nName=en* eth*\n[Network]\nDHCP=yes\n' >"$root/etc/systemd/network/90-dhcp.network"
cat >"$root/etc/default/grub" <<'EOF'
GRUB_DEFAULT=0
GRUB_TIMEOUT=0
GRUB_DISTRIBUTOR=Debian
GRUB_CMDLINE_LINUX_DEFAULT=""
GRUB_CMDLINE_LINUX="console=tty0 console=ttyS0,115200 console=ttyAMA0 net.ifnames=0"
GRUB_TERMINAL=console
GRUB_DEVICE=LABEL=root
GRUB_DISABLE_LINUX_UUID=true
EOF
umount "$root/dev" "$root/proc" "$root/sys"

echo "base: disk"
truncate -s 2G "$work/disk.raw"
parted -s "$work/disk.raw" mklabel gpt mkpart bios 1MiB 2MiB set 1 bios_grub on \
    mkpart efi 2MiB 18MiB set 2 esp on mkpart root ext4 18MiB 100%
# Firmware starts the loader at this default path without a boot entry. Debian's signed GRUB reads EFI/debian.
esp=$work/disk.raw@@2M
mformat -i "$esp" -T 32768 -h 64 -s 32 ::
mmd -i "$esp" ::EFI ::EFI/BOOT ::EFI/debian
mcopy -i "$esp" "$root/usr/lib/shim/shim$efi.efi.signed" "::EFI/BOOT/boot$efi.efi"
mcopy -i "$esp" "$root"/usr/lib/grub/*-efi-signed/"grub$efi.efi.signed" "::EFI/BOOT/grub$efi.efi"
cat >"$work/grub.cfg" <<'EOF'
search --label root --set root
set prefix=($root)/boot/grub
configfile $prefix/grub.cfg
EOF
mcopy -i "$esp" "$work/grub.cfg" ::EFI/debian/
loop=$(losetup --show -f "$work/disk.raw")
# Not losetup -P: some kernels are built without partition tables.
partx -u "$loop"
mkfs.ext4 -q -L root "${loop}p3"
mkdir "$work/disk"
mount "${loop}p3" "$work/disk"
cp -a "$root/." "$work/disk/"
mount --bind /dev "$work/disk/dev"
mount -t proc proc "$work/disk/proc"
mount -t sysfs sys "$work/disk/sys"
root=$work/disk
mkdir -p "$root/boot/grub"
[ -z "$bios" ] || inside grub-install --target=i386-pc "$loop"
inside update-grub
umount "$work/disk/dev" "$work/disk/proc" "$work/disk/sys" "$work/disk"
partx -d "$loop"
losetup -d "$loop"
loop=
qemu-img convert -O qcow2 "$work/disk.raw" "$work/base.qcow2"
rm -f "$prefix"-*.qcow2
mv "$work/base.qcow2" "$kept"
ln -sf "$(basename "$kept")" "$out"
echo "base: $kept, $(du -h "$kept" | cut -f1)"
