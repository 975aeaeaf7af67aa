#!/bin/sh
# build.sh BINARY FOLDER: packages the binary as FOLDER/swarmer_VERSION_ARCH.deb, and prints that name.
# The build is reproducible. It needs no dpkg if ARCH is set, so that operators can run it on any Linux system.
#
# ARCH                      the binary's architecture, as Debian names it (default: this machine's)
# NATIVE                    the same program for this machine, if BINARY is for another one
# NOTICES                   a file with the licence notices of the linked crates
# DPKG_DEB_COMPRESSOR_TYPE  xz (default), gzip or none
set -eu
umask 022
here=$(CDPATH="" cd "$(dirname "$0")" && pwd)
binary=$1
folder=$2
native=${NATIVE:-$binary}
version=$("$native" --version | cut -d' ' -f2)
arch=${ARCH:-$(dpkg --print-architecture)}
commit=$(git -C "$here" rev-parse --short=12 HEAD 2>/dev/null || echo unknown)
[ -z "$(git -C "$here" status --porcelain 2>/dev/null)" ] || commit=$commit-dirty
SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git -C "$here" log -1 --format=%ct 2>/dev/null || echo 0)}
export SOURCE_DATE_EPOCH
# The oldest libc that has all symbols that the binary needs.
libc=$(grep -aoE 'GLIBC_2\.[0-9]+' "$binary" | sort -Vu | tail -1 | cut -d_ -f2)

mkdir -p "$folder"
work=$(mktemp -d "$folder/deb.XXXXXX")
trap 'rm -rf "$work"' EXIT
tree=$work/tree
put() { install -D -m "$1" "$2" "$tree/$3"; }
put 755 "$binary" usr/bin/swarmer
for unit in "$here"/*.service "$here"/*.path; do
    put 644 "$unit" "lib/systemd/system/$(basename "$unit")"
done
put 644 "$here/docker.conf" lib/systemd/system/docker.service.d/swarmer-agent.conf
put 644 "$here/containerd.conf" lib/systemd/system/containerd.service.d/swarmer-agent.conf
put 644 "$here/resolv-conf.conf" lib/systemd/system/swarmer-resolv-conf.service.d/10-swarmer.conf
# The number lets an operator's drop-in, or `systemctl set-property`, override this one.
put 644 "$here/system-slice.conf" lib/systemd/system/system.slice.d/10-swarmer.conf
put 644 "$here/journald.conf" usr/lib/systemd/journald@swarmer-entry.conf.d/swarmer.conf
put 644 "$here/unattended-upgrades.conf" etc/apt/apt.conf.d/52swarmer
put 755 "$here/failure-log" usr/lib/swarmer/failure-log
put 755 "$here/drbd-handler" usr/lib/swarmer/drbd-handler
put 755 "$here/install-package" usr/lib/swarmer/install-package
put 644 "$here/copyright" usr/share/doc/swarmer/copyright
[ -z "${NOTICES:-}" ] || put 644 "$NOTICES" usr/share/doc/swarmer/NOTICES
mkdir -p "$tree/usr/share/bash-completion/completions" "$tree/etc/docker/certs.d" "$tree/DEBIAN"
"$native" completions bash >"$tree/usr/share/bash-completion/completions/swarmer"
install -d -m 755 "$tree/etc/swarmer"
printf '{"version": "%s", "commit": "%s"}\n' "$version" "$commit" >"$tree/usr/share/doc/swarmer/build.json"
for script in postinst prerm postrm; do put 755 "$here/$script" "DEBIAN/$script"; done
# apt installs a recommended package even if it must remove a conflicting one, and Docker's packages from different
# sources conflict. So any installed engine or CLI satisfies the one recommendation, and the rest is only suggested.
cat >"$tree/DEBIAN/control" <<EOF
Package: swarmer
Version: $version
Architecture: $arch
Maintainer: The Swarmer developers <swarmer@localhost>
Section: admin
Priority: optional
Depends: libc6${libc:+ (>= $libc)}, libgcc-s1, init-system-helpers, iproute2, nftables
Recommends: docker.io | docker-ce | docker-ce-cli | moby-engine | moby-cli, ca-certificates, restic
Suggests: docker-cli | docker-ce-cli, docker-buildx | docker-buildx-plugin, cloud-init, drbd-utils, keepalived, wireguard-tools
Installed-Size: $(du -sk --apparent-size "$tree" | cut -f1)
Description: one agent a node: discovery, keys, certificates, registry and Swarm
 One program that runs on every node of a cluster. From one YAML file it finds
 its peers, forms a cluster with its own CA, and gives every node Consul's HTTP
 API and DNS, one Docker Swarm of all engines, and an image registry over TLS.
EOF
pack() { LC_ALL=C tar --create --format=gnu --sort=name --owner=root:0 --group=root:0 --mtime="@$SOURCE_DATE_EPOCH" "$@" .; }
echo 2.0 >"$work/debian-binary"
# `swarmer` reads the version and the architecture from this part, and can only unpack gzip.
pack --file "$work/control.tar" --directory "$tree/DEBIAN"
gzip --no-name "$work/control.tar"
pack --file "$work/data.tar" --directory "$tree" --exclude ./DEBIAN
case ${DPKG_DEB_COMPRESSOR_TYPE:-xz} in
none) ;;
gzip) gzip --no-name "$work/data.tar" ;;
*) xz "$work/data.tar" ;;
esac
# A package is an ar archive of these three files: deb(5).
deb=$folder/swarmer_${version}_$arch.deb
{
    echo '!<arch>'
    for part in "$work/debian-binary" "$work/control.tar.gz" "$work"/data.tar*; do
        size=$(wc -c <"$part")
        printf '%-16s%-12s%-6s%-6s%-8s%-10s`\n' "${part##*/}" "$SOURCE_DATE_EPOCH" 0 0 100644 "$size"
        cat "$part"
        [ $((size % 2)) = 0 ] || echo
    done
} >"$deb"
echo "$deb"
