#!/bin/sh
# build.sh image|box|virtualbox|ova|iso|validate [PACKER'S ARGUMENTS]: builds the disk with qemu and wraps it in that
# format, or checks the template for all sources. The results are in target/image (or $OUTPUT), and are built again
# only if an input changed; image.qcow2, image.iso, image.ova, libvirt.box and virtualbox.box there are links to the latest.
#
#   SWARMER      the agent (default target/release/swarmer)
#   ARCH         the agent's CPU: amd64, arm64; default: this machine's
#   SUITE        the Debian that it starts from: trixie, bookworm; default: that of packer/swarmer.pkr.hcl
#   BASE         local: Debian made here by base.sh (as root); else Packer's own default is downloaded
#   ACCELERATOR  kvm, tcg; default: kvm if /dev/kvm works
set -eu
cd "$(dirname "$0")/.."
what=$1
shift
out=${OUTPUT:-target/image}
swarmer=${SWARMER:-target/release/swarmer}
mkdir -p "$out"
SUITE=${SUITE:-$(sed -n '/^variable "suite"/,/^}/s/.*default *= "\(.*\)"/\1/p' packer/swarmer.pkr.hcl)}
ARCH=${ARCH:-$(dpkg --print-architecture)}
export SUITE ARCH
case $what:$ARCH in
image:a??64 | box:a??64 | virtualbox:a??64 | ova:amd64 | iso:amd64 | validate:*) ;;
*)
    echo "Cannot build $what for $ARCH. The formats are image, box and virtualbox, and for amd64 also ova and iso." >&2
    exit 2
    ;;
esac
export CHECKPOINT_DISABLE=1 PACKER_CACHE_DIR="$out/packer_cache" TMPDIR="${TMPDIR:-/tmp}"

# Packer before 1.7 reads a single file and has its plugins built in; later versions download them.
template=packer/swarmer.pkr.hcl
if packer plugins >/dev/null 2>&1 || packer init -h 2>&1 | grep -q 'Usage: packer init'; then
    template=packer
    packer init packer >/dev/null
fi

if [ ! -s "$out/build_key" ]; then
    ssh-keygen -q -t rsa -b 3072 -m PEM -N '' -C packer -f "$out/build_key"
fi
if [ "$what" = validate ]; then
    # Works offline: with local files and no checksums nothing is downloaded.
    touch "$out/validate.tar" "$out/validate.iso"
    exec packer validate -var "suite=$SUITE" -var "output=$out" -var "payload=$out/validate.tar" -var "ssh_key=$out/build_key" \
        -var "base_image=$out/validate.iso" -var base_checksum=none \
        -var "debian_iso=$out/validate.iso" -var debian_iso_checksum=none -var vsphere_password=unknown "$@" $template
fi

deb=$(packer/deb/build.sh "$swarmer" "$out")
version=$(dpkg-deb -f "$deb" Version)
name=swarmer-$version
[ "$ARCH" = amd64 ] || name=$name-$ARCH
work=$(mktemp -d "$out/payload.XXXXXX")
trap 'rm -rf "$work"' EXIT
cp -r packer/image packer/provision.sh packer/manifest.sh packer/packages.txt packer/vagrant.pub packer/box/vagrant-user "$work/"
cp "$deb" "$work/swarmer.deb"
tar -C "$work" --sort=name --owner=0 --group=0 --mtime=@0 -cf "$out/payload.tar" .

case ${BASE:-local} in
local)
    # A process that copied the host's mounts meanwhile would keep the image's partition busy.
    unshare --mount --propagation private packer/base.sh "$out/base.qcow2"
    base=$(readlink -f "$out/base.qcow2")
    set -- -var "base_image=$base" -var base_checksum=none -var disk_size=2G "$@"
    ;;
*) base='' ;;
esac
made=$out/$name/$name.qcow2
folder=$out/$name
stamp=$folder.stamp
hash=$(cat "$out/payload.tar" packer/*.hcl | sha256sum | cut -d' ' -f1)-$SUITE-${base##*/}
# Debian's cloud image gets its updates during the build, so that result is current only for a day.
[ -n "$base" ] || hash=$hash$(date -u +%F)
# wrap FILE LINK COMMAND...: runs the command to make the file from the disk, unless the file is up to date.
wrap() {
    file=$out/$1
    link=$out/$2
    shift 2
    file_hash=$hash-$(cat packer/iso.sh packer/wrap.sh packer/root-partition.sh packer/machine.ovf packer/box.Vagrantfile packer/box/* | sha256sum | cut -c1-12)
    if [ ! -f "$file" ] || [ "$(cat "$file.stamp" 2>/dev/null)" != "$file_hash" ]; then
        rm -f "$file.stamp"
        "$@" "$made" "$file" >&2
        echo "$file_hash" >"$file.stamp"
    fi
    ln -sf "${file##*/}" "$link"
    made=$file
}
finish() {
    ln -sf "$name/$name.qcow2" "$out/image.qcow2"
    case $what in
    iso) wrap "$name.iso" image.iso unshare --mount --propagation private packer/iso.sh ;;
    box) wrap "$name-libvirt.box" libvirt.box packer/wrap.sh box ;;
    virtualbox) wrap "$name-virtualbox.box" virtualbox.box packer/wrap.sh virtualbox ;;
    ova) wrap "$name.ova" image.ova packer/wrap.sh ova ;;
    esac
    echo "$made"
    exit 0
}
[ -f "$made" ] && [ "$(cat "$stamp" 2>/dev/null)" = "$hash" ] && finish
cat >"$work/user-data" <<EOF
#cloud-config
users:
  - name: packer
    shell: /bin/bash
    sudo: ALL=(ALL) NOPASSWD:ALL
    ssh_authorized_keys: ["$(cat "$out/build_key.pub")"]
locale: false
EOF
printf 'instance-id: build\nlocal-hostname: build\n' >"$work/meta-data"
xorrisofs -quiet -V CIDATA -J -R -o "$out/build_seed.iso" "$work/user-data" "$work/meta-data" 2>/dev/null
accelerator=${ACCELERATOR:-tcg}
# /dev/kvm may exist without being of use: in some virtual machines it is itself emulated, takes seconds for this boot
# sector that ends QEMU at once (with 33), and stops at Debian's kernel.
kvm_works() {
    [ "$ARCH" = "$(dpkg --print-architecture)" ] || return 1
    [ "$ARCH" = amd64 ] || return 0
    { printf '\260\020\346\364\364\353\375' && head -c 503 /dev/zero && printf '\125\252'; } >"$work/sector"
    code=0
    timeout 3 qemu-system-x86_64 -machine accel=kvm -cpu host -nodefaults -display none \
        -device isa-debug-exit,iobase=0xf4 -drive "file=$work/sector,format=raw" >/dev/null 2>&1 || code=$?
    [ $code = 33 ]
}
if [ -z "${ACCELERATOR:-}" ] && [ -w /dev/kvm ] && kvm_works; then accelerator=kvm; fi
# Emulated, choose a processor without Meltdown: page-table isolation is very slow in emulation.
cpu=host
case $accelerator:$ARCH in
tcg:amd64) cpu=Opteron_G2 ;;
tcg:arm64) cpu=cortex-a72 ;;
esac
# The local base has all packages, so the machine gets no network.
isolated() {
    if [ -z "$base" ]; then "$@"; else unshare --net sh -ec 'ip link set lo up; exec "$@"' sh "$@"; fi
}
rm -rf "$folder" "$stamp" "$made"
isolated packer build -color=false -only=qemu.image -var "arch=$ARCH" -var "suite=$SUITE" -var "version=$version" -var "output=$out" -var "payload=$out/payload.tar" \
    -var "ssh_key=$out/build_key" -var "seed=$out/build_seed.iso" -var "accelerator=$accelerator" -var "cpu_model=$cpu" \
    "$@" $template >&2
echo "$hash" >"$stamp"
finish
