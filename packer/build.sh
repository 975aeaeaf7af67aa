#!/bin/sh
# build.sh image|box|iso|validate [PACKER'S ARGUMENTS]: builds with qemu, or checks the template for all
# four sources. The results are in target/image (or $OUTPUT), and are built again only if an input changed;
# image.qcow2, image.iso and libvirt.box there are links to the latest.
#
#   SWARMER      the agent (default target/release/swarmer)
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
export SUITE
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
work=$(mktemp -d "$out/payload.XXXXXX")
trap 'rm -rf "$work"' EXIT
cp -r packer/image packer/provision.sh packer/manifest.sh packer/packages.txt packer/vagrant.pub "$work/"
cp "$deb" "$work/swarmer.deb"
tar -C "$work" --sort=name --owner=0 --group=0 --mtime=@0 -cf "$out/payload.tar" .

case ${BASE:-local} in
local)
    # A process that copied the host's mounts meanwhile would keep the image's partition busy.
    unshare --mount --propagation private packer/base.sh "$out/base.qcow2"
    base=$(readlink -f "$out/base.qcow2")
    set -- -var "base_image=$base" -var base_checksum=none "$@"
    ;;
*) base='' ;;
esac
source=$what
[ "$what" = box ] || source=image
if [ "$what" = box ]; then
    made=$out/$name-libvirt.box
    folder=$out/$name-box
else
    made=$out/$name/$name.qcow2
    folder=$out/$name
fi
stamp=$folder.stamp
hash=$(cat "$out/payload.tar" packer/*.hcl packer/box.Vagrantfile | sha256sum | cut -d' ' -f1)-$SUITE-${base##*/}
finish() {
    case $what in
    box) ln -sf "$(basename "$made")" "$out/libvirt.box" ;;
    *) ln -sf "$name/$name.qcow2" "$out/image.qcow2" ;;
    esac
    if [ "$what" = iso ]; then
        iso=$out/$name.iso
        iso_hash=$hash-$(sha256sum packer/iso.sh | cut -c1-12)
        if [ ! -f "$iso" ] || [ "$(cat "$iso.stamp" 2>/dev/null)" != "$iso_hash" ]; then
            rm -f "$iso.stamp"
            unshare --mount --propagation private packer/iso.sh "$made" "$iso" >&2
            echo "$iso_hash" >"$iso.stamp"
        fi
        ln -sf "$name.iso" "$out/image.iso"
        made=$iso
    fi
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
    { printf '\260\020\346\364\364\353\375' && head -c 503 /dev/zero && printf '\125\252'; } >"$work/sector"
    code=0
    timeout 3 qemu-system-x86_64 -machine accel=kvm -cpu host -nodefaults -display none \
        -device isa-debug-exit,iobase=0xf4 -drive "file=$work/sector,format=raw" >/dev/null 2>&1 || code=$?
    [ $code = 33 ]
}
if [ -z "${ACCELERATOR:-}" ] && [ -w /dev/kvm ] && kvm_works; then accelerator=kvm; fi
# Emulated, choose a processor without Meltdown: page-table isolation is very slow in emulation.
cpu=host
[ "$accelerator" = kvm ] || cpu=Opteron_G2
rm -rf "$folder" "$stamp" "$made"
packer build -color=false -only="qemu.$source" -var "suite=$SUITE" -var "version=$version" -var "output=$out" -var "payload=$out/payload.tar" \
    -var "ssh_key=$out/build_key" -var "seed=$out/build_seed.iso" -var "accelerator=$accelerator" -var "cpu_model=$cpu" \
    "$@" $template >&2
echo "$hash" >"$stamp"
finish
