//! libvirt's daemon in its own namespaces.

use std::ffi::OsStr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context, Result};

use crate::lab::Holder;
use crate::process::{self, Process};
use crate::wait;

/// The daemon first queries QEMU's capabilities.
const STARTS_WITHIN: Duration = Duration::from_secs(60);
/// Without libvirt's own sandbox: the namespaces are one.
const QEMU_CONF: &str = r#"namespaces = []
cgroup_controllers = []
security_driver = "none"
user = "root"
group = "root"
"#;
/// Makes a `/dev` without KVM: if the device exists and does not work, libvirt queries QEMU at every call. libvirt's
/// folders belong to the test, since it stores machines and networks there.
const SETUP: &str = "
set -eu
mkdir -p $folder/dev $folder/lib/images $folder/lib/boot $folder/lib/qemu $folder/cache $folder/log
mount -t tmpfs -o mode=755 dev $folder/dev
for node in null zero full random urandom tty net fuse; do
    if [ -e /dev/$node ]; then cp -a /dev/$node $folder/dev/; fi
done
mkdir $folder/dev/pts $folder/dev/shm
mount --bind /dev/pts $folder/dev/pts
mount --bind /dev/shm $folder/dev/shm
ln -s pts/ptmx $folder/dev/ptmx
ln -s /proc/self/fd $folder/dev/fd
mount --move $folder/dev /dev
mount -t tmpfs -o mode=755 run /run
cp -a /etc/libvirt/. $folder/etc/
rm -f $folder/etc/qemu/networks/autostart/* $folder/etc/qemu/autostart/*
cp $folder/qemu.conf $folder/etc/qemu.conf
mount --bind $folder/etc /etc/libvirt
mount --bind $folder/lib /var/lib/libvirt
mount --bind $folder/cache /var/cache/libvirt
mount --bind $folder/log /var/log/libvirt
ip link set lo up
";

/// A running daemon, and its machines' network.
#[derive(Debug)]
pub struct Libvirt {
    // Dropped before the namespaces, with its machines.
    _daemon: Process,
    holder: Holder,
}

impl Libvirt {
    /// Starts the daemon with all its files in `folder`.
    pub fn start(folder: &Path) -> Result<Self> {
        std::fs::create_dir_all(folder.join("etc"))?;
        std::fs::write(folder.join("qemu.conf"), QEMU_CONF)?;
        let script = format!("folder={}\n{SETUP}", folder.display());
        let holder = Holder::start("libvirt", &script)?;
        let mut command = holder.command("unshare");
        command.args("--pid --fork --kill-child --mount --mount-proc -- sh -c".split(' '));
        command.arg("virtlogd & libvirtd & wait");
        // The daemon looks for QEMU on its PATH, to which `make test-box` may have added a newer version.
        let path = std::env::var("PATH").unwrap_or_default();
        command.env("PATH", format!("{path}:/usr/sbin:/sbin"));
        let log = folder.join("libvirtd.log");
        let daemon = Process::spawn("libvirtd", command, &log)?;
        let libvirt = Self {
            _daemon: daemon,
            holder,
        };
        let answers = wait::until("libvirtd answers", STARTS_WITHIN, || {
            let mut list = libvirt.command("virsh");
            process::run(list.args(["-c", "qemu:///system", "list"])).map(drop)
        });
        answers.with_context(|| process::tail(&log, 15))?;
        Ok(libvirt)
    }

    /// A command in the namespace from which the machines can be reached.
    pub fn command(&self, program: impl AsRef<OsStr>) -> Command {
        self.holder.command(program)
    }
}
