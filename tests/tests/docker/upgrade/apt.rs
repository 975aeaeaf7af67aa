//! The package's installer and dependencies, with the real apt and dpkg on a machine that has only stub packages.

use std::fs::File;
use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab, Machine};
use harness::needs::{self, Need};
use harness::process;
use rustix::fs::{FlockOperation, fcntl_lock};

const PACKER: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../packer");
/// Gives the machine a writable `/usr`, an empty package database, and a local repository as apt's only source.
const SETUP: &str = r#"
mkdir /run/apt-test
cd /run/apt-test
mkdir upper overlay repository
mount -t overlay usr -o lowerdir=/usr,upperdir=/run/apt-test/upper,workdir=/run/apt-test/overlay /usr
for directory in /var/cache /var/log /etc/apt; do mount -t tmpfs empty $directory; done
mkdir -p /var/cache/apt/archives/partial /var/lib/apt/lists/partial /var/lib/dpkg/info /var/lib/dpkg/updates \
    /var/log/apt /etc/apt/apt.conf.d /etc/apt/preferences.d /var/lib/swarmer/package
touch /var/lib/dpkg/status repository/Packages
echo 'deb [trusted=yes] copy:/run/apt-test/repository ./' >/etc/apt/sources.list
echo 'DPkg::Lock::Timeout "1"; APT::Sandbox::User "root";' >/etc/apt/apt.conf.d/test
"#;
/// The shell functions that every script can use.
const FUNCTIONS: &str = r#"
# stub NAME VERSION [FIELD...] builds NAME.deb. A version of swarmer that ends in 'broken' has an agent that is not healthy.
stub() {
    name=$1 version=$2
    shift 2
    rm -rf tree && mkdir -p tree/DEBIAN
    printf '%s\n' "Package: $name" "Version: $version" 'Architecture: all' 'Maintainer: test' 'Description: stub' "$@" \
        >tree/DEBIAN/control
    if [ "$name" = swarmer ]; then
        install -D "$PACKER/deb/install-package" tree/usr/lib/swarmer/install-package
        printf '#!/bin/sh\ncase %s in *broken) exit 1 ;; esac\n' "$version" | install -D /dev/stdin tree/usr/bin/swarmer
    fi
    dpkg-deb -Znone --build tree "$name.deb" >/dev/null
}
# publish NAME VERSION [FIELD...] adds a stub to the repository.
publish() {
    stub "$@"
    mv "$1.deb" repository/
    printf '%s\nFilename: %s\nSize: %s\nSHA256: %s\n\n' "$(cat tree/DEBIAN/control)" "$1.deb" \
        "$(stat -c %s "repository/$1.deb")" "$(sha256sum <"repository/$1.deb" | cut -d' ' -f1)" >>repository/Packages
}
# upgrade VERSION [FIELD...] runs the installer with a stub, and prints its result and the packages' states.
upgrade() {
    stub swarmer "$@"
    mv swarmer.deb /var/lib/swarmer/package/next.deb
    echo 'digest 1' >/var/lib/swarmer/package/wanted
    /usr/lib/swarmer/install-package /var/lib/swarmer
    cat /var/lib/swarmer/package/result
    dpkg-query --show --showformat '${Package} ${Version} ${Status}\n'
}
"#;
/// Builds the real package around a stub program, and publishes Docker's packages with their real relations: those of
/// Ubuntu, whose docker.io contains the CLI, of Docker's own repository, and of Microsoft's.
const DOCKER_PACKAGES: &str = r#"
printf '#!/bin/sh\necho swarmer 1 # GLIBC_2.17\n' | install /dev/stdin program
mv "$(DPKG_DEB_COMPRESSOR_TYPE=none "$PACKER/deb/build.sh" ./program out)" real.deb
for name in libc6 libgcc-s1 init-system-helpers iproute2 nftables cloud-init restic; do publish $name 9; done
publish docker.io 28.2 'Conflicts: docker-ce'
publish docker-ce 5:29 'Depends: docker-ce-cli' 'Conflicts: docker.io'
publish docker-ce-cli 5:29 'Conflicts: docker.io, docker-cli'
publish docker-buildx 0.21 'Depends: docker.io'
publish docker-buildx-plugin 0.30 'Enhances: docker-ce-cli'
publish moby-engine 28 'Conflicts: docker.io, docker-ce'
apt-get -qq update
"#;

struct Host {
    machine: Arc<Machine>,
    _lab: Lab,
}

impl Host {
    /// Returns `None` if the test cannot run here.
    fn new() -> Result<Option<Self>> {
        let programs = [Need::Program("dpkg-deb"), Need::Program("apt-get")];
        if !needs::met(&[lab::NEEDS, &programs].concat()) {
            return Ok(None);
        }
        let lab = Lab::new()?;
        let machine = lab.machine("host")?;
        process::run(machine.command("sh").args(["-ec", SETUP]))?;
        Ok(Some(Self { machine, _lab: lab }))
    }

    fn run(&self, script: &str) -> Result<String> {
        let script = format!("cd /run/apt-test\n{FUNCTIONS}\n{script}");
        let mut shell = self.machine.command("sh");
        process::run(shell.env("PACKER", PACKER).args(["-ec", &script]))
    }

    /// Runs the script, and checks that its output has all `expected` texts and reports no failed rollback.
    fn expect(&self, script: &str, expected: &[&str]) -> Result<()> {
        let output = self.run(script)?;
        let has_all = expected.iter().all(|text| output.contains(text));
        ensure!(
            has_all && !output.contains("also failed"),
            "{script}: expected {expected:?} in:\n{output}"
        );
        Ok(())
    }
}

#[test]
fn the_installer_respects_holds_conflicts_and_locks() -> Result<()> {
    let Some(host) = Host::new()? else {
        return Ok(());
    };
    host.run("stub swarmer 1; stub neighbour 1; dpkg --install swarmer.deb neighbour.deb")?;
    let unchanged = "swarmer 1 install ok installed";

    let held = ["is on hold", "swarmer 1 hold ok installed"];
    host.expect(
        "apt-mark hold swarmer; upgrade 1; upgrade 2; apt-mark unhold swarmer",
        &held,
    )?;

    let conflict = [
        "REMOVED: neighbour",
        "neighbour 1 install ok installed",
        unchanged,
    ];
    host.expect("upgrade 2 'Conflicts: neighbour'", &conflict)?;

    let lock = host.machine.path("/var/lib/dpkg/lock-frontend");
    let lock = File::options().write(true).open(lock)?;
    fcntl_lock(&lock, FlockOperation::LockExclusive)?;
    host.expect("upgrade 2", &["lock-frontend", unchanged])
}

#[test]
fn the_installer_fetches_new_dependencies_and_rolls_back() -> Result<()> {
    let Some(host) = Host::new()? else {
        return Ok(());
    };
    host.run("stub swarmer 1; dpkg --install swarmer.deb; apt-get -qq update")?;

    let missing = ["Depends: library", "swarmer 1 install ok installed"];
    host.expect("upgrade 2 'Depends: library'", &missing)?;

    // The dependency appears in the repository, but not yet in the host's package lists.
    let installed = [
        "digest \n",
        "library 1 install ok installed",
        "swarmer 2 install ok installed",
    ];
    host.expect(
        "publish library 1; upgrade 2 'Depends: library'",
        &installed,
    )?;

    let rolled_back = [
        "the new agent is not healthy",
        "swarmer 2 install ok installed",
    ];
    host.expect("upgrade 3broken", &rolled_back)
}

#[test]
fn the_package_never_removes_docker_or_installs_cloud_init() -> Result<()> {
    let Some(host) = Host::new()? else {
        return Ok(());
    };
    host.run(DOCKER_PACKAGES)?;
    for (installed, expected) in [
        ("", &["docker.io"][..]),
        ("docker.io", &[]),
        ("docker-ce-cli docker-ce", &[]),
        ("docker-ce-cli", &[]),
        ("moby-engine", &[]),
    ] {
        let plan = host.run(&format!(
            ": >/var/lib/dpkg/status
            for name in {installed}; do dpkg --install repository/$name.deb >/dev/null; done
            apt-get --simulate install ./real.deb"
        ))?;
        let new = plan
            .lines()
            .filter_map(|line| line.strip_prefix("Inst ")?.split(' ').next());
        let new: Vec<&str> = new
            .filter(|name| name.contains("docker") || *name == "cloud-init")
            .collect();
        ensure!(
            new == expected && !plan.contains("Remv"),
            "with {installed:?}:\n{plan}"
        );
    }

    // The image installs no recommendations or suggestions, so its own list must have them.
    let image = std::fs::read_to_string(format!("{PACKER}/packages.txt"))?;
    let image: Vec<&str> = image
        .lines()
        .filter_map(|line| line.split(' ').next())
        .collect();
    let optional =
        host.run("dpkg-deb --field real.deb Recommends; dpkg-deb --field real.deb Suggests")?;
    for clause in optional.trim().split([',', '\n']) {
        let mut alternatives = clause.split('|');
        ensure!(
            alternatives.any(|name| image.contains(&name.trim())),
            "the image lacks {clause}"
        );
    }
    Ok(())
}
