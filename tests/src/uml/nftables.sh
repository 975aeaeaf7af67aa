#!/bin/sh
# Usage: nftables.sh DIRECTORY
# Debian builds User-mode Linux without the nftables families ip, ip6 and inet, so neither iptables-nft nor the agent's
# tables work on it. This compiles the affected modules again, into DIRECTORY/usr, which init.sh lays over /usr.
set -eu
release=$(linux.uml --version)
installed=/usr/lib/uml/modules/$release
result=$1$installed
work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
cd "$work"

apt-get download -qq "linux-source-${release%.*}=$release-1"
dpkg-deb --fsys-tarfile ./*.deb | tar -xO --wildcards '*/linux-source-*.tar.xz' | tar -xJ
cd linux-source-*/
gzip -dc /usr/share/doc/user-mode-linux/config.gz >.config
scripts/config --enable NF_TABLES_IPV4 --enable NF_TABLES_IPV6 --enable NF_TABLES_INET --module NFT_NAT \
    --disable DEBUG_INFO_DWARF_TOOLCHAIN_DEFAULT --enable DEBUG_INFO_NONE
set --
for module in nf_nat nf_tables nft_chain_nat nft_nat nft_reject_inet; do set -- "$@" "net/netfilter/$module.ko"; done
# A module needs the kernel's compiler. Its imports are unknown here, because the kernel itself is not compiled.
for targets in olddefconfig modules_prepare "$*"; do
    # shellcheck disable=SC2086 # The last round has several targets.
    make --silent --jobs "$(nproc)" ARCH=um CC=gcc-12 HOSTCC=gcc-12 KERNELRELEASE="$release" KBUILD_MODPOST_WARN=1 $targets
done

# depmod indexes one tree, in which the new modules replace the installed ones.
tree=$work/lib/modules/$release
mkdir -p "$tree" "$result/kernel"
cp --recursive --symbolic-link "$installed/kernel" "$tree"
cp "$installed"/modules.builtin "$installed"/modules.builtin.modinfo "$installed"/modules.order "$tree"
cp --parents --remove-destination "$@" "$tree/kernel"
depmod --basedir "$work" "$release"
cp "$tree"/modules.* "$result"
cp --parents "$@" "$result/kernel"
