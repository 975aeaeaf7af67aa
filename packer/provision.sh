#!/bin/sh
# provision.sh FOLDER: turns a running Debian 12 or 13 into the image. As root, in the machine that packer
# started. FOLDER holds the package of the agent (swarmer.deb), packages.txt and the tree image/.
set -eu
files=$1
# box: with the user vagrant and its public key, for machines on a private network.
variant=${VARIANT:-image}
export DEBIAN_FRONTEND=noninteractive LC_ALL=C
# Units are only enabled for the next boot. Reloading the running systemd each time takes seconds in emulation.
export SYSTEMD_OFFLINE=1
# Installed services must not start yet: they are not configured.
printf '#!/bin/sh\nexit 101\n' >/usr/sbin/policy-rc.d && chmod +x /usr/sbin/policy-rc.d
trap 'rm -f /usr/sbin/policy-rc.d' EXIT

echo "provision: packages"
suite=$(sed -n 's/^VERSION_CODENAME=//p' /etc/os-release)
wanted=$(sed -e '/^#/d' -e "/ -$suite\$/d" -e 's/ .*//' "$files/packages.txt")
if [ -e /etc/swarmer-base ]; then
    rm /etc/swarmer-base
else
    apt-get -qq update --error-on=any
    apt-get -qq dist-upgrade -y -o Dpkg::Options::=--force-confold >/dev/null
    # Words: each is a package.
    # shellcheck disable=SC2086
    apt-get -qq install -y --no-install-recommends $wanted >/dev/null
fi
for unwanted in unattended-upgrades needrestart ifupdown netplan.io; do
    dpkg-query -W $unwanted >/dev/null 2>&1 && apt-get -qq purge -y $unwanted >/dev/null
done

# The engine's version is the image's: an upgrade on a running node would restart it, and be gone after the next boot.
dpkg-query -W -f '${Package}\n' docker.io docker-cli containerd runc 2>/dev/null | xargs apt-mark hold >/dev/null

echo "provision: files"
cp -r --preserve=mode "$files/image/." /
chown -R root:root /etc/systemd /etc/udev/rules.d /etc/docker /etc/initramfs-tools /etc/cloud /etc/ssh /usr/lib/swarmer
mkdir -p /data /var/log/journal
dpkg -i "$files/swarmer.deb" >/dev/null
systemctl -q mask apt-daily.timer apt-daily-upgrade.timer dpkg-db-backup.timer e2scrub_all.timer man-db.timer \
    e2scrub_reap.service systemd-growfs-root.service getty@tty1.service serial-getty@ttyS0.service \
    serial-getty@ttyAMA0.service
systemctl -q enable systemd-networkd systemd-resolved systemd-timesyncd ssh docker swarmer.service swarmer.path \
    swarmer-data.service swarmer-saved-configuration.service \
    swarmer-console@tty1.service swarmer-console@ttyS0.service swarmer-console@ttyAMA0.service
# The root is a read-only image with an overlay in memory: nothing to mount or remount.
: >/etc/fstab
ln -sf /run/systemd/resolve/resolv.conf /etc/resolv.conf
echo swarmer >/etc/hostname
printf '127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n' >/etc/hosts
printf 'Swarmer %s\n' "$(swarmer --version | cut -d' ' -f2)" >/etc/motd
rm -f /etc/initramfs-tools/modules /etc/systemd/network/*cloud-init* /etc/netplan/* /etc/network/interfaces.d/*

if [ "$variant" = box ]; then
    echo "provision: Vagrant's user"
    sh "$files/vagrant-user" "$files/vagrant.pub"
fi

echo "provision: initramfs and boot loader"
# One kernel is enough for a root that is never upgraded.
update-initramfs -u -k all >/dev/null
update-grub 2>/dev/null
sh "$files/manifest.sh" "$variant" >/usr/share/swarmer-image.json
cp /usr/share/swarmer-image.json /tmp/swarmer-image.json

echo "provision: remove what belongs to this machine"
SYSTEMD_OFFLINE=0 systemctl -q stop docker.socket docker containerd 2>/dev/null || true
# At the shutdown, these two would write their files again.
SYSTEMD_OFFLINE=0 systemctl -q stop systemd-random-seed
journalctl --relinquish-var
cloud-init clean --logs >/dev/null 2>&1 || true
apt-get clean
rm -rf /var/lib/apt/lists/* /var/lib/cloud /var/lib/docker/* /var/lib/containerd/* /var/lib/swarmer/* /var/log/journal/* \
    /var/log/*.log /var/log/apt /var/cache/debconf/*-old /var/cache/man /root/.ssh /root/.bash_history /etc/swarmer/* \
    /etc/ssh/ssh_host_*_key* /var/lib/systemd/random-seed /var/lib/systemd/credential.secret /var/lib/dhcp/* "$files"
find /var/lib/systemd/timesync -type f -delete 2>/dev/null || true
# Empty, not missing: with a missing file systemd would reset the enabled units at the first boot.
: >/etc/machine-id
rm -f /var/lib/dbus/machine-id
fstrim / 2>/dev/null || true
sync
