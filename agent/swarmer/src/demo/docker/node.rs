//! A node of the demo: a machine that runs an agent, a Docker Engine and a proxy, and restarts them when they exit.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use super::record::{Demo, Node};
use super::{network, tree};
use crate::demo::error::DemoError;
use crate::demo::{directory, files, processes, programs};
use swarmer_core::model::Role;
use swarmer_launcher::namespaces::MACHINE;
use swarmer_launcher::{self as launcher, Ports, Settings, machine, services};
use swarmer_runtime::pki::Token;

/// The demo's copy of this program. With it, a node can be started after the original was rebuilt or removed.
pub(super) const PROGRAM: &str = "swarmer";
/// The directory with a node's program and configuration, below its `/var/lib`.
const INSTALLED: &str = "swarmer-demo";
/// The address of Docker's bridge, the containers' DNS server and the limit of their logs, as in the image.
const DAEMON_JSON: &str = r#"{
  "bip": "172.17.0.1/16",
  "dns": ["172.17.0.1"],
  "log-opts": { "max-size": "16m", "max-file": "3" }
}
"#;
/// Completes the setup of the machine.
///
/// * A new `/sys` shows the machine's own interfaces, and keeps Docker from loading an AppArmor profile.
/// * containerd creates a directory in `/opt`, and killed programs leave temporary files.
/// * The agent listens on the bridges that exist when it starts.
const SETUP: &str = "
mkdir /run/cgroup
mount --rbind /sys/fs/cgroup /run/cgroup
mount -t sysfs sysfs /sys
mount --move /run/cgroup /sys/fs/cgroup
for path in /opt /tmp /var/tmp; do
    if [ -d $path ]; then mount -t tmpfs private $path; fi
done
chmod 755 /etc /var/lib $installed
cp $installed/swarmer.yaml /etc/swarmer/
cp $installed/daemon.json /etc/docker/
mkdir -m 700 /run/swarmer /run/home
export HOME=/run/home NO_COLOR=1
ip link add docker0 type bridge
ip addr add 172.17.0.1/16 dev docker0
ip link set docker0 up
";
/// Runs the services. The agent has a higher priority, so that busy containers do not cost the node its lease. Its
/// exit codes 10 and 78 mean that it has left the cluster, or that its configuration is wrong.
const SERVICES: &str = r#"
set +e
while :; do nice -n -10 $installed/swarmer agent; case $? in 10 | 78) break ;; esac; sleep 1; done >&4 2>&4 &
while :; do sh -c "$engine" $installed/swarmer; sleep 2; done >&5 2>&5 &
while :; do sh -c "$proxy" $installed/swarmer; sleep 1; done >&6 2>&6 &
wait
"#;

pub(super) fn copy_program(demo: &Demo, program: &Path) -> Result<(), DemoError> {
    let copy = demo.dir.join(PROGRAM);
    fs::copy(program, &copy)
        .and_then(|_| fs::set_permissions(&copy, Permissions::from_mode(0o755)))
        .map_err(|error| DemoError::io("copy the program to", copy.display(), error))
}

/// Creates the node's disk and its boot script.
pub(super) fn install(demo: &Demo, node: &Node, server_token: &Token) -> Result<(), DemoError> {
    let directory = demo.dir.join(&node.name);
    let installed = directory.join("lib").join(INSTALLED);
    directory::make(&installed)?;
    let prepare = || -> io::Result<String> {
        fs::hard_link(demo.dir.join(PROGRAM), installed.join(PROGRAM))?;
        machine::prepare(&node.name, node.address, &directory)
    };
    let machine =
        prepare().map_err(|error| DemoError::io("write to", directory.display(), error))?;
    let token = match node.role {
        Role::Server => server_token.clone(),
        role => server_token.derive(role)?,
    };
    let settings = settings(demo, node, token.expose());
    directory::write(&installed.join("swarmer.yaml"), &settings.to_string())?;
    directory::write(&installed.join("daemon.json"), DAEMON_JSON)?;
    // The logs are opened first, because the machine's mounts can hide the demo's directory.
    let logs = directory.display();
    let setup = format!(
        "exec 4>>{logs}/agent.log 5>>{logs}/dockerd.log 6>>{logs}/proxy.log\n\
         installed=/var/lib/{INSTALLED}\n{machine}{SETUP}"
    );
    // With a fixed MAC address, the other nodes' ARP caches stay valid when this node restarts.
    let [.., number] = node.address.octets();
    let main = format!(
        "ip link set eth0 address 02:00:00:00:77:{number:02x}\n{}engine={}\nproxy={}{SERVICES}",
        machine::set_address(node.address, demo.subnet().gateway()),
        programs::quoted(&services::engine(
            &["engine-starting"],
            &demo.label(&node.name)
        )),
        programs::quoted(services::PROXY),
    );
    tree::write(demo, &node.name, &setup, &main)
}

fn settings(demo: &Demo, node: &Node, token: String) -> Settings {
    Settings {
        stack: files::STACK.to_owned(),
        dc: files::DC.to_owned(),
        name: node.name.clone(),
        role: match node.role {
            Role::Server => launcher::Role::Server,
            _ => launcher::Role::Worker,
        },
        expect: demo.servers().count(),
        address: node.address.into(),
        join: demo
            .servers()
            .map(|server| server.address.to_string())
            .collect(),
        token,
        data_dir: "/var/lib/swarmer".into(),
        ports: Ports::DEFAULT,
        recursors: network::recursors(),
        docker: "{ enabled: true }".to_owned(),
        registry: Some(Settings::filesystem(Path::new("/var/lib/swarmer/registry"))),
        more: "log: { format: text }".to_owned(),
        environment: BTreeMap::new(),
    }
}

/// Starts the node, and does not wait for its services.
pub(super) async fn boot(demo: &Demo, node: &Node) -> Result<(), DemoError> {
    let options = [&MACHINE[..], &["--mount-proc"]].concat();
    let machine = tree::start(demo, &node.name, &options).await?;
    network::plug(demo, node, machine.pid).await?;
    machine.release().await
}

/// The last lines of the node's logs, for an error message.
pub(super) fn logs(demo: &Demo, node: &Node) -> String {
    let directory = demo.dir.join(&node.name);
    ["boot.log", "agent.log", "dockerd.log"]
        .map(|log| processes::last_lines(&directory.join(log)))
        .join("\n")
}

#[cfg(test)]
mod tests {
    use super::*;
    use swarmer_core::config::Config;
    use swarmer_launcher::switch::Subnet;

    #[test]
    fn the_agent_accepts_a_node_s_configuration() {
        let demo = Demo::plan("/demo".into(), 3, 1, Subnet([192, 168, 77]));
        for node in &demo.nodes {
            let text = settings(&demo, node, "file:/token".to_owned()).to_string();
            let config = Config::parse("test", &text).unwrap();
            assert_eq!((config.role, config.join.len()), (node.role, 3));
            assert!(config.docker.enabled && config.registry.enabled);
        }
    }
}
