//! `swarmer trust` with the system's own tools.

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use anyhow::{Result, ensure};
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::{self, printed};
use harness::{Cluster, Node, binary};

const NEEDS: &[Need] = &[
    Need::Program("update-ca-certificates"),
    Need::Program("curl"),
];

/// Mounts a tmpfs for the machine's CAs, so that the host's do not change.
const OWN_CAS: &str = "
mount -t tmpfs local /usr/local/share && mkdir /usr/local/share/ca-certificates
";

/// Whether curl, with the system's CAs, trusts the server.
fn trusts(on: &Node, server: &Node) -> Result<bool> {
    let address = format!("https://{}:8501/v1/status/leader", server.address());
    let curl = on.command("curl").args(["-sS", &address]).output()?;
    let text = printed(&curl);
    let refused = text.contains("certificate") && !curl.status.success();
    ensure!(refused || curl.status.success(), "{text}");
    Ok(!refused)
}

#[test]
fn trust_installs_the_ca_and_undo_removes_it() -> Result<()> {
    let needs = [lab::NEEDS, NEEDS].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases =
        Phases::of("`swarmer trust` installs the CA with the system's own tools, and undoes it");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).start()?;
    let server = cluster.node("s1");
    let machine = cluster.node("w1");
    process::run(machine.command("sh").args(["-c", OWN_CAS]))?;
    let mut login = machine.swarmer(&["login", &server.address().to_string()])?;
    process::run(login.env("SWARMER_TOKEN", cluster.token()))?;
    ensure!(!trusts(machine, server)?, "it trusts the CA already");

    phases.phase("it shows what it will do, and does nothing without a yes");
    let trust = ["trust", "test:dev"];
    let plan = printed(
        &machine
            .swarmer(&[&trust[..], &["--dry-run"]].concat())?
            .output()?,
    );
    let certs = "/etc/docker/certs.d/registry.service.dev.test:5000/ca.crt";
    for line in [
        "write    /usr/local/share/ca-certificates/swarmer-test-dev.crt",
        &format!("write    {certs}"),
        "run      update-ca-certificates",
    ] {
        ensure!(plan.contains(line), "{line:?} is not in\n{plan}");
    }
    let no = process::with_input(&mut machine.swarmer(&trust)?, b"no\n")?;
    ensure!(no.status.code() == Some(1), "{no:?}");
    ensure!(
        printed(&no).contains("nothing was changed"),
        "{}",
        printed(&no)
    );
    ensure!(!trusts(machine, server)?, "it was done anyway");

    phases.phase("the form for the registry changes only Docker's certificates");
    process::run(&mut machine.swarmer(&[&trust[..], &["--yes", "--registry"]].concat())?)?;
    process::run(machine.command("test").args(["-s", certs]))?;
    ensure!(!trusts(machine, server)?, "curl trusts it");

    phases.phase("with a yes, programs on this machine trust the cluster");
    process::run(&mut machine.swarmer(&[&trust[..], &["--yes"]].concat())?)?;
    ensure!(trusts(machine, server)?, "curl does not trust it");
    process::run(
        machine
            .command("grep")
            .args(["-q", "BEGIN CERTIFICATE", certs]),
    )?;
    let again = printed(
        &machine
            .swarmer(&[&trust[..], &["--yes"]].concat())?
            .output()?,
    );
    ensure!(again.contains("nothing needs to be done"), "{again}");

    phases.phase("and it can be undone");
    process::run(&mut machine.swarmer(&[&trust[..], &["--undo", "--yes"]].concat())?)?;
    ensure!(!trusts(machine, server)?, "it is still trusted");
    let left = machine.command("ls").arg("/etc/docker/certs.d").output()?;
    ensure!(printed(&left).trim().is_empty(), "{}", printed(&left));
    Ok(())
}

#[test]
fn without_root_it_prints_the_sudo_command() -> Result<()> {
    let needs = [NEEDS, &[Need::Root, Need::Program("setpriv")]].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let _phases = Phases::of("without root it prints the sudo command");
    let cluster = Cluster::of(1).start()?;
    let files = Path::new("/tmp").join(format!("swarmer-trust-{}", std::process::id()));
    let mut login = Command::new(binary::swarmer()?);
    login.args([
        "login",
        &cluster.node("s1").rpc_address().to_string(),
        "--dir",
    ]);
    process::run(login.arg(&files).env("SWARMER_TOKEN", cluster.token()))?;
    process::run(Command::new("chmod").args(["-R", "a+rX"]).arg(&files))?;
    let program = std::fs::read(binary::swarmer()?)?;
    let own = files.join("swarmer");
    std::fs::write(&own, program)?;
    process::run(Command::new("chmod").arg("755").arg(&own))?;
    let mut trust = Command::new("setpriv");
    trust
        .args(["--reuid", "65534", "--clear-groups"])
        .arg(&own)
        .arg("trust")
        .arg(&files);
    let text = printed(&trust.output()?);
    std::fs::remove_dir_all(&files)?;
    let next = format!("sudo swarmer trust {}", files.display());
    ensure!(text.contains("trust store requires root"), "{text}");
    ensure!(text.contains(&next), "{text}");
    Ok(())
}
