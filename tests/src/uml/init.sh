#!/bin/sh
# The first process of a User-mode Linux machine. Its root is the file system of a lab's machine, read-only. Changes
# to /etc and /var/lib go to the machine's disk. The kernel's command line sets ADDRESS and GATEWAY, and may
# set NFTABLES to the result of nftables.sh.
set -eu
export PATH=/usr/sbin:/usr/bin HOME=/run/home TMPDIR=/run/tmp
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t cgroup2 cgroup /sys/fs/cgroup
mount -t tmpfs -o mode=755 run /run
mkdir -p /dev/pts /dev/shm /run/disk /run/home /run/lock /run/tmp /run/usr /run/usr.work
mount -t devpts devpts /dev/pts
mount /dev/ubda /run/disk
mkdir -p /run/disk/etc /run/disk/etc.work /run/disk/lib

modules=/usr/lib/uml/modules/$(uname -r)
insmod "$modules/kernel/fs/overlayfs/overlay.ko"
# Unlike the host's file system, an overlay also keeps programs in the page cache between their runs.
mount -t overlay -o "lowerdir=${NFTABLES:+$NFTABLES/usr:}/usr,upperdir=/run/usr,workdir=/run/usr.work" usr /usr
mount -t overlay -o lowerdir=/etc,upperdir=/run/disk/etc,workdir=/run/disk/etc.work etc /etc
mount --bind /run/disk/lib /var/lib
mount --make-rshared /
mkdir -p /usr/lib/modules
ln -s "$modules" /usr/lib/modules/
for program in iptables iptables-restore iptables-save ip6tables; do
    ln -sf xtables-legacy-multi "/usr/sbin/$program"
    [ -z "${NFTABLES:-}" ] || ln -sf xtables-nft-multi "/usr/sbin/$program"
done

hostname -F /etc/hostname
ip link set lo up
ip addr add "$ADDRESS/24" dev eth0
ip link set eth0 up
ip route add default via "$GATEWAY"

# The harness sends its scripts to this port, which exists only in the lab's network.
# After some scripts socat misses the end of their output, and closes the connection only when -t has passed.
socat -t 1 TCP-LISTEN:23,fork,reuseaddr EXEC:/bin/sh,stderr &
# The shell reaps orphans while it waits.
wait
