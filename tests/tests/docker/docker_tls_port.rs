//! The Docker Engines' TLS port: operators may use it, with `docker` and with `swarmer docker`; others may not.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;
use harness::binary;
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::node::Node;
use harness::phases::Phases;
use harness::process::{self, printed};

/// An engine that joins a Swarm on two busy cores.
const JOINS_WITHIN: Duration = Duration::from_secs(90);
#[derive(Clone, Debug)]
struct Credentials {
    ca: PathBuf,
    /// Certificate and key.
    own: Option<(PathBuf, PathBuf)>,
}

/// `docker` on `from` with these credentials, connected to the engine on `to`.
fn docker(from: &Node, to: &Node, credentials: &Credentials, words: &[&str]) -> Command {
    let mut command = from.command("docker");
    command
        .arg("--tlsverify")
        .arg("--tlscacert")
        .arg(&credentials.ca);
    if let Some((certificate, key)) = &credentials.own {
        command.arg("--tlscert").arg(certificate);
        command.arg("--tlskey").arg(key);
    }
    command.args(["-H", &format!("tcp://{}:2376", to.address())]);
    command.args(words);
    command
}

/// The certificate that a node uses for the registry; root can read it.
fn node_credentials(node: &Node, folder: &Path) -> Result<Credentials> {
    let certs = "/etc/docker/certs.d/registry.service.dev.test:5000";
    let copy = |name: &str| {
        let to = folder.join(format!("{}-{name}", node.name()));
        let text = process::run(node.command("cat").arg(format!("{certs}/{name}")))?;
        std::fs::write(&to, text)?;
        anyhow::Ok(to)
    };
    Ok(Credentials {
        ca: copy("ca.crt")?,
        own: Some((copy("client.cert")?, copy("client.key")?)),
    })
}

/// A self-signed certificate with an operator's name.
fn forged(folder: &Path, ca: &Path) -> Result<Credentials> {
    let certificate = folder.join("forged.pem");
    let key = folder.join("forged.key");
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-newkey", "ec", "-nodes", "-days", "2"]);
    openssl.args([
        "-pkeyopt",
        "ec_paramgen_curve:P-256",
        "-subj",
        "/CN=operator",
    ]);
    openssl
        .arg("-out")
        .arg(&certificate)
        .arg("-keyout")
        .arg(&key);
    process::run(&mut openssl)?;
    Ok(Credentials {
        ca: ca.to_owned(),
        own: Some((certificate, key)),
    })
}

fn log_in(cluster: &Cluster, on: &Node) -> Result<Credentials> {
    let mut login = on.command("sh");
    login.arg("-c").arg("\"$0\" login \"$1\" >&2 && cd && pwd");
    login.arg(binary::swarmer()?);
    login.arg(cluster.node("s1").address().to_string());
    let home = process::run(login.env("SWARMER_TOKEN", cluster.token()))?;
    let folder = Path::new(home.trim()).join(".swarmer/test/dev");
    Ok(Credentials {
        ca: folder.join("ca.pem"),
        own: Some((folder.join("cert.pem"), folder.join("key.pem"))),
    })
}

fn swarmer_docker(on: &Node, arguments: &[&str]) -> Result<Command> {
    let mut command = on.swarmer(&["docker", "test:dev"])?;
    command.args(arguments);
    Ok(command)
}

fn others_are_refused(cluster: &Cluster, operator: &Credentials) -> Result<()> {
    let server = cluster.node("s1");
    let worker = cluster.node("w1");
    let scratch = cluster.folder();
    let ca = operator.ca.clone();
    let forged = forged(scratch, &ca)?;
    for (credentials, why) in [
        (
            node_credentials(worker, scratch)?,
            "the client certificate belongs to a worker",
        ),
        (
            node_credentials(server, scratch)?,
            "the client certificate belongs to a server",
        ),
        (
            Credentials {
                ca: ca.clone(),
                own: None,
            },
            "requires an operator's certificate",
        ),
        // Docker does not send a certificate of a CA that the server does not request.
        (forged.clone(), "requires an operator's certificate"),
    ] {
        let refused = docker(worker, server, &credentials, &["version"]).output()?;
        let text = printed(&refused);
        ensure!(
            !refused.status.success(),
            "{credentials:?} was accepted: {text}"
        );
        ensure!(text.contains(why), "{credentials:?}: {text}");
    }

    let (certificate, key) = forged.own.context("it has some")?;
    let mut openssl = worker.command("openssl");
    openssl.args([
        "s_client",
        "-quiet",
        "-connect",
        &format!("{}:2376", server.address()),
    ]);
    openssl.arg("-cert").arg(certificate).arg("-key").arg(key);
    let shown = process::with_input(&mut openssl, b"GET /_ping HTTP/1.1\r\nHost: x\r\n\r\n")?;
    let text = printed(&shown);
    ensure!(
        !text.contains("HTTP/1.1") && text.contains("alert"),
        "{text}"
    );
    Ok(())
}

fn swarmer_docker_is_docker(cluster: &Cluster) -> Result<()> {
    let worker = cluster.node("w1");
    cluster.wait("the Swarm is there", JOINS_WITHIN, || {
        let listed =
            swarmer_docker(worker, &["node", "ls", "--format", "{{.Hostname}}"])?.output()?;
        let text = printed(&listed);
        ensure!(text.lines().count() == 2, "{text}");
        Ok(())
    })?;
    let exit = ["--", "exec", "web", "sh", "-c", "exit 7"];
    let ran = swarmer_docker(worker, &exit)?.output()?;
    ensure!(ran.status.code() == Some(7), "{ran:?}");
    let echo = ["exec", "-i", "web", "echo", "--json", "--", "--node"];
    let ran = swarmer_docker(worker, &echo)?.output()?;
    ensure!(ran.stdout == b"--json -- --node\n", "{}", printed(&ran));
    let there = ["--node", "w1", "info", "--format", "{{.Name}}"];
    let ran = swarmer_docker(worker, &there)?.output()?;
    ensure!(ran.stdout == b"w1\n", "{}", printed(&ran));
    Ok(())
}

#[test]
fn only_operators_may_use_the_engines_over_tls() -> Result<()> {
    let needs = [lab::ENGINE_NEEDS, &[Need::Program("openssl")]].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases = Phases::of("only operators may use the engines over TLS");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(1).workers(1).in_lab(&lab).docker().start()?;
    let server = cluster.node("s1");
    let worker = cluster.node("w1");
    cluster.engine("s1").import_busybox("busybox:test")?;
    cluster.engine("s1").docker(&[
        "run",
        "-d",
        "--name",
        "web",
        "busybox:test",
        "sleep",
        "3600",
    ])?;

    phases.phase("docker works with the files of `swarmer login`");
    let operator = log_in(&cluster, worker)?;
    let info = docker(
        worker,
        server,
        &operator,
        &["info", "--format", "{{.Name}}"],
    );
    let name = process::run(&mut { info })?;
    ensure!(name.trim() == "s1", "it is {name:?}");

    phases.phase("a hijacked connection carries both directions, and half-close");
    let mut cat = docker(worker, server, &operator, &["exec", "-i", "web", "cat"]);
    let echoed = process::with_input(&mut cat, b"typed by an operator\n")?;
    ensure!(
        echoed.stdout == b"typed by an operator\n",
        "{}",
        printed(&echoed)
    );
    let run = ["run", "--rm", "-i", "busybox:test", "sh"];
    let attached = process::with_input(
        &mut docker(worker, server, &operator, &run),
        b"echo $((6 * 7))\n",
    )?;
    ensure!(attached.stdout == b"42\n", "{}", printed(&attached));

    phases.phase("others are refused, with the reason");
    others_are_refused(&cluster, &operator)?;

    phases.phase("`swarmer docker` finds a manager, and docker's exit code is its own");
    swarmer_docker_is_docker(&cluster)?;

    phases.phase("an engine that is down is reported; another one is used unless --node names it");
    cluster.engine("s1").kill()?;
    cluster.wait("the error names the engine", JOINS_WITHIN, || {
        let ran = swarmer_docker(worker, &["--node", "s1", "version"])?.output()?;
        let text = printed(&ran);
        ensure!(
            text.contains("cannot connect to this node's Docker Engine"),
            "{text}"
        );
        ensure!(ran.status.code() == Some(1), "{ran:?}");
        Ok(())
    })?;
    let ran = swarmer_docker(worker, &["info", "--format", "{{.Name}}"])?.output()?;
    ensure!(ran.stdout == b"w1\n", "{}", printed(&ran));
    cluster.still_serves()
}
