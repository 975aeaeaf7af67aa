#!/bin/sh
# iso.sh IMAGE.qcow2 OUT.iso: makes a bootable read-only ISO of the image's root. Run as root (it mounts
# the image).
set -eu
image=$1
out=$2
PATH=$PATH:/usr/local/sbin:/usr/sbin:/sbin
work=$(mktemp -d "$(dirname "$out")/iso.XXXXXX")
cleanup() {
    if mountpoint -q "$work/root"; then umount "$work/root"; fi
    rm -rf --one-file-system "$work"
}
trap cleanup EXIT
trap 'exit 130' INT TERM

mkdir -p "$work/root" "$work/iso/live" "$work/iso/boot/grub"
qemu-img convert -O raw "$image" "$work/disk.raw"
partition=$("$(dirname "$0")/root-partition.sh" "$work/disk.raw")
mount -o "ro,noload,loop,offset=${partition% *},sizelimit=${partition#* }" "$work/disk.raw" "$work/root"
newest() { printf '%s\n' "$work/root/boot/$1"-* | sort -V | tail -1; }
cp "$(newest vmlinuz)" "$work/iso/live/vmlinuz"
cp "$(newest initrd.img)" "$work/iso/live/initrd"
cp "$work/root/usr/share/swarmer-image.json" "$work/iso/swarmer-image.json"
mksquashfs "$work/root" "$work/iso/live/root.squashfs" -comp zstd -Xcompression-level 6 -no-progress -quiet \
    -wildcards -e 'boot/*' 'proc/*' 'sys/*' 'dev/*' 'run/*' 'tmp/*' lost+found 'var/lib/apt/lists/*' \
    2>"$work/log" || { cat "$work/log" >&2; exit 1; }
cat >"$work/iso/boot/grub/grub.cfg" <<'EOF'
serial --speed=115200
terminal_input console serial
terminal_output console serial
set timeout=0
menuentry "Swarmer" {
    linux /live/vmlinuz boot=swarmer-iso swarmer.root=volatile console=ttyS0,115200 console=tty0 net.ifnames=0 fsck.mode=skip systemd.ssh_auto=no quiet
    initrd /live/initrd
}
EOF
# Boots with BIOS, and with UEFI if grub's files for it are installed here.
grub-mkrescue -o "$work/out.iso" "$work/iso" -- -volid SWARMER >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }
mv "$work/out.iso" "$out"
sha256sum "$out" | sed "s|  .*|  $(basename "$out")|" >"$out.sha256"
echo "$out"
