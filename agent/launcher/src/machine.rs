//! A machine has its own network, host name, `/etc`, `/run` and `/var/lib`, so that every program runs with its
//! default paths and sees nothing of the host's Docker.

use std::fs;
use std::io;
use std::net::Ipv4Addr;
use std::path::Path;

/// `/etc` is an overlay on the host's. Its files are replaced instead of written, because some are links into `/run`.
const SETUP: &str = "
set -e
mount -t overlay etc -o lowerdir=/etc,upperdir=$directory/etc,workdir=$directory/etc.work /etc || {
    cp -a /etc/. $directory/etc/
    mount --bind $directory/etc /etc
}
for file in hosts resolv.conf hostname; do
    rm -f /etc/$file
    cp $directory/seed/$file /etc/$file
done
rm -rf /etc/docker /etc/swarmer
mkdir /etc/docker /etc/swarmer
cp $directory/seed/daemon.json /etc/docker/
mount --bind $directory/lib /var/lib
mount -t tmpfs -o mode=755 run /run
ip link set lo up
for key in iptables ip6tables; do
    file=/proc/sys/net/bridge/bridge-nf-call-$key
    if [ -e $file ]; then echo 0 > $file; fi
done
echo 1 > /proc/sys/net/ipv4/ip_forward
";

/// Creates a machine's files in `directory`, and returns the script that sets the machine up in new namespaces.
/// `directory/lib` becomes its `/var/lib`. The path must need no quoting, and must have no comma or colon.
///
/// # Errors
/// If a file cannot be created.
pub fn prepare(name: &str, address: Ipv4Addr, directory: &Path) -> io::Result<String> {
    for part in [
        "lib/docker",
        "lib/swarmer",
        "lib/swarmer-peers",
        "seed",
        "etc",
        "etc.work",
    ] {
        fs::create_dir_all(directory.join(part))?;
    }
    let seed = |file: &str, text: String| fs::write(directory.join("seed").join(file), text);
    seed("hosts", format!("127.0.0.1 localhost\n{address} {name}\n"))?;
    // As in the image, the node uses its own DNS server.
    seed("resolv.conf", format!("nameserver {address}\n"))?;
    seed("hostname", format!("{name}\n"))?;
    // As after `swarmer init`, container logs have a limit.
    let settings = r#"{"log-opts": {"max-size": "16m", "max-file": "3"}}"#;
    seed("daemon.json", format!("{settings}\n"))?;
    let directory = directory.display();
    Ok(format!("directory={directory}\nhostname {name}\n{SETUP}"))
}

/// The script that configures `eth0`, or changes its address. It runs on the machine.
pub fn set_address(address: Ipv4Addr, gateway: Ipv4Addr) -> String {
    format!(
        "set -e
ip addr flush dev eth0
ip addr add {address}/24 dev eth0
ip link set eth0 up
ip route replace default via {gateway}
echo nameserver {address} > /etc/resolv.conf
"
    )
}
