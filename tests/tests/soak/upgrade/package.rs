//! `swarmer upgrade --deb` on hosts that were installed with the package: real dpkg and apt, and what systemd does for
//! the package's units.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab, Machine};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::place::Place;
use harness::process;
use harness::{Cluster, Node, binary, wait};

use crate::docker::upgrade::Cloud;

const BUILD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packer/deb/build.sh");
/// A host of its own: `/usr` and dpkg's records can change, apt downloads nothing. `systemctl` and
/// `deb-systemd-invoke` ask the test, which restarts the agent.
const HOST: &str = r#"
set -e
folder=$1 package=$2
mkdir -p $folder/usr /var/lib/apt/lists/partial /run/systemd/system
# In memory: not every disk can be the upper layer.
mount -t tmpfs usr $folder/usr
mkdir $folder/usr/upper $folder/usr/work
mount -t overlay usr -o lowerdir=/usr,upperdir=$folder/usr/upper,workdir=$folder/usr/work /usr
mount -t tmpfs cache /var/cache
mkdir -p /var/cache/apt/archives/partial
cat >/usr/local/sbin/deb-systemd-invoke <<'END'
#!/bin/sh
case "$*" in "restart swarmer.service") ;; *) exit 0 ;; esac
[ -e /run/booted ] && [ ! -e /run/forbid-restarts ] || exit 0
touch /run/restart
while [ -e /run/restart ]; do sleep 0.1; done
END
printf '#!/bin/sh\n' >/usr/local/sbin/systemctl
chmod +x /usr/local/sbin/*
# apt's default path for maintainer scripts lacks /usr/local/sbin.
echo 'DPkg::Path "/usr/local/sbin:/usr/sbin:/usr/bin:/sbin:/bin";' >/etc/apt/apt.conf.d/99path
dpkg --install "$package"
touch /run/booted
"#;
/// Another package of the same program, with another version or a program that only fails.
const VARIANT: &str = r#"
set -e
rm -rf tree && dpkg-deb --raw-extract "$1" tree
sed -i "s/^Version: .*/&+$2/" tree/DEBIAN/control
if [ "$2" = broken ]; then printf '#!/bin/sh\nexit 1\n' >tree/usr/bin/swarmer; fi
dpkg-deb --root-owner-group -Znone --build tree "swarmer_$2.deb"
"#;

fn machine(node: &Node) -> Result<Arc<Machine>> {
    match node.place() {
        Place::Machine(machine) => Ok(machine),
        Place::Loopback => anyhow::bail!("{} has no machine", node.name()),
    }
}

fn package(folder: &Path) -> Result<PathBuf> {
    let program = folder.join("swarmer");
    let mut strip = process::child_command("strip");
    process::run(strip.arg("-o").arg(&program).arg(binary::swarmer()?))?;
    let mut build = process::child_command(BUILD);
    build.arg(&program).arg(folder);
    let output = process::run(build.env("DPKG_DEB_COMPRESSOR_TYPE", "none"))?;
    Ok(PathBuf::from(output.trim()))
}

/// What systemd does: restarts the agent, and starts the unit whose path exists.
fn systemd(node: &Node, over: &AtomicBool) -> Result<()> {
    let machine = machine(node)?;
    let data = node.settings().data_dir;
    let wanted = machine.path(&data.join("package/wanted").display().to_string());
    let restart = machine.path("/run/restart");
    thread::scope(|scope| {
        let unit = scope.spawn(|| {
            while !over.load(Ordering::Relaxed) {
                if wanted.exists() {
                    let mut install = machine.command("/usr/lib/swarmer/install-package");
                    process::run(install.arg(&data))?;
                }
                wait::briefly(Duration::from_millis(100));
            }
            anyhow::Ok(())
        });
        while !over.load(Ordering::Relaxed) {
            if restart.exists() {
                if node.is_running() {
                    node.terminate()?;
                }
                node.start()?;
                fs::remove_file(&restart)?;
            }
            wait::briefly(Duration::from_millis(100));
        }
        unit.join().expect("no panic")
    })
}

/// The package's version on each host.
fn installed(cluster: &Cluster) -> Result<Vec<String>> {
    let version = |node: &Node| {
        let mut query = machine(node)?.command("dpkg-query");
        process::run(query.args([
            "--show",
            "--showformat",
            "${Version} ${db:Status-Status}",
            "swarmer",
        ]))
    };
    cluster.nodes().iter().map(version).collect()
}

/// Three servers and a worker on hosts with the package; beside it in the cluster's folder is a newer one, `2`, and
/// one whose agent is `broken`.
fn hosts(lab: &Arc<Lab>) -> Result<Cluster> {
    let cluster = Cluster::of(3).workers(1).in_lab(lab).registry().prepare()?;
    let first = package(cluster.folder())?;
    for version in ["2", "broken"] {
        let mut variant = process::child_command("sh");
        variant.args(["-c", VARIANT, "sh"]).arg(&first).arg(version);
        process::run(variant.current_dir(cluster.folder()))?;
    }
    for node in cluster.nodes() {
        let machine = machine(node)?;
        let mut copy = process::child_command("cp");
        copy.args(["-a", "/var/lib/dpkg"]);
        process::run(copy.arg(machine.folder().join("lib")))?;
        let mut host = machine.command("sh");
        host.args(["-c", HOST, "sh"]).arg(machine.folder());
        process::run(host.arg(&first))?;
    }
    cluster.run_with(Some(Path::new("/usr/bin/swarmer")));
    cluster.start_all()?;
    cluster.wait_serving()?;
    Ok(cluster)
}

/// Runs `act` while each host has its systemd.
fn with_systemd(cluster: &Cluster, act: impl FnOnce() -> Result<()>) -> Result<()> {
    let over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let start = |node| scope.spawn(move || systemd(node, over));
        let systems: Vec<_> = cluster.nodes().iter().map(start).collect();
        let acted = act();
        over.store(true, Ordering::Relaxed);
        for system in systems {
            system.join().expect("no panic")?;
        }
        acted
    })
}

/// Whether the roll has reached its end, and what it said.
fn upgrade(cloud: &Cloud<'_>, version: &str) -> Result<(bool, String)> {
    let deb = cloud
        .cluster
        .folder()
        .join(format!("swarmer_{version}.deb"));
    let mut command = cloud.swarmer(&["upgrade", "--yes", "--bake", "1s", "--timeout", "60s"])?;
    command.arg("--deb").arg(deb);
    let output = process::output(command.args(["--cluster", &cloud.operator]))?;
    let printed = process::printed(&output);
    eprintln!("{printed}");
    Ok((output.status.success(), printed))
}

#[test]
#[ignore = "make release-check"]
fn a_package_is_given_to_one_host_after_the_other() -> Result<()> {
    let programs = [Need::Program("dpkg-deb"), Need::Program("apt-get")];
    if !needs::met(&[lab::NEEDS, &programs].concat()) {
        return Ok(());
    }
    let phases = Phases::of("a new package of the agent is given to one host after the other");
    let lab = Arc::new(Lab::new()?);
    let cluster = hosts(&lab)?;
    phases.phase("four hosts with the package");
    let cloud = Cloud::of(&cluster, Some(&lab))?;
    let before = installed(&cluster)?;
    with_systemd(&cluster, || {
        let (is_done, output) = upgrade(&cloud, "broken")?;
        ensure!(
            !is_done && output.contains("w1: the node kept or rolled back to its previous package"),
            "{output}"
        );
        let now = installed(&cluster)?;
        ensure!(now == before, "{now:?}");
        cluster.wait_serving()?;
        phases.phase("its agent does not work: the first host went back, the others never had it");

        let end = ["upgrade", "abort", "--cluster", &cloud.operator];
        process::run(&mut cloud.swarmer(&end)?)?;
        let policy = machine(cluster.node("w1"))?.path("/run/forbid-restarts");
        fs::write(&policy, "")?;
        let (is_done, output) = upgrade(&cloud, "2")?;
        ensure!(
            !is_done && output.contains("the previous agent is still running"),
            "{output}"
        );
        fs::remove_file(&policy)?;
        phases.phase("a host that does not restart its agent does not count as upgraded");

        let (is_done, output) = upgrade(&cloud, "2")?;
        ensure!(is_done, "{output}");
        let now = installed(&cluster)?;
        let is_new = |version: &String| version.ends_with("+2 installed");
        ensure!(now.len() == 4 && now.iter().all(is_new), "{now:?}");
        phases.phase("all hosts have the next one");
        cluster.still_serves()
    })
}
