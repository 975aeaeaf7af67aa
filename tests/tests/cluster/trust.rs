//! Certificates of other clusters, expired and revoked ones are refused.

use std::io::{Read, Write};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::http::Connection;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::{Cluster, Node, binary, process, wait};

/// The shortest possible validity.
const SHORT: &str = "timing: { certificate: 10s }";
const EXPIRES_AFTER: Duration = Duration::from_secs(11);

/// Requests the node's HTTPS API with curl. Returns whether that succeeded, and all output.
fn curl(node: &Node, ca: &Path, own: &Path) -> Result<(bool, String)> {
    let at = format!("https://{}:8501/v1/agent/self", node.address());
    let file = |folder: &Path, name: &str| folder.join(name).display().to_string();
    let answer = process::output(Command::new("curl").args([
        "-sS",
        "--cacert",
        &file(ca, "ca.pem"),
        "--cert",
        &file(own, "cert.pem"),
        "--key",
        &file(own, "key.pem"),
        &at,
    ]))?;
    Ok((answer.status.success(), process::printed(&answer)))
}

#[test]
fn a_certificate_of_another_cluster_is_refused() -> Result<()> {
    let phases = Phases::of("a certificate of another cluster is refused");
    let ours = Cluster::of(1).start()?;
    let theirs = Cluster::of(1).start()?;
    let own = ours.log_in()?;
    let foreign = theirs.log_in()?;
    phases.phase("our operator is accepted, theirs is refused");
    let (accepted, output) = curl(ours.node("s1"), &own, &own)?;
    ensure!(accepted && output.contains("NodeID"), "ours: {output}");
    let (accepted, output) = curl(ours.node("s1"), &own, &foreign)?;
    ensure!(!accepted, "theirs: {output}");
    ensure!(
        output.contains("alert"),
        "theirs, without a reason: {output}"
    );
    phases.phase("their operator does not trust our server");
    let (accepted, output) = curl(ours.node("s1"), &foreign, &foreign)?;
    ensure!(!accepted && output.contains("certificate"), "{output}");
    ours.still_serves()
}

#[test]
fn an_expired_login_is_renewed_unless_its_token_is_revoked() -> Result<()> {
    let phases = Phases::of("an expired login is renewed, unless its token is revoked");
    let cluster = Cluster::of(1).with(SHORT).start()?;
    let files = cluster.log_in()?;
    let temporary = cluster.folder().join("temporary");
    let mut login = Command::new(binary::swarmer()?);
    login.args([
        "login",
        &cluster.node("s1").rpc_address().to_string(),
        "--no-renew",
        "--dir",
    ]);
    process::run(login.arg(&temporary).env("SWARMER_TOKEN", cluster.token()))?;
    let (accepted, printed) = curl(cluster.node("s1"), &files, &files)?;
    ensure!(accepted, "{printed}");
    wait::sleep("the operator's certificate expires", EXPIRES_AFTER);
    let (accepted, printed) = curl(cluster.node("s1"), &files, &files)?;
    ensure!(!accepted && printed.contains("expired"), "{printed}");

    phases.phase("a command renews the certificate with the stored operator token");
    let swarmer = |words: &[&str], files: &Path| -> Result<(bool, String)> {
        let mut command = Command::new(binary::swarmer()?);
        let output = process::output(command.args(words).arg("--cluster").arg(files))?;
        Ok((output.status.success(), process::printed(&output)))
    };
    let token = files.join("operator-token");
    let stored = std::fs::read_to_string(&token)?;
    ensure!(
        stored.starts_with("swarmer-operator-"),
        "another token is stored"
    );
    ensure!(token.metadata()?.permissions().mode() & 0o777 == 0o600);
    let (succeeded, printed) = swarmer(&["kv", "put", "a", "1"], &files)?;
    ensure!(succeeded, "{printed}");
    let (accepted, printed) = curl(cluster.node("s1"), &files, &files)?;
    ensure!(
        accepted,
        "the renewed certificate was not stored: {printed}"
    );

    phases.phase("without a token, or with a revoked one, the command says what to do");
    let (succeeded, printed) = swarmer(&["status"], &temporary)?;
    let advice = printed.contains("has expired") && printed.contains("swarmer login");
    ensure!(!succeeded && advice, "{printed}");
    let (succeeded, printed) = swarmer(&["token", "rotate", "operator"], &files)?;
    ensure!(succeeded, "{printed}");
    std::fs::write(temporary.join("operator-token"), stored)?;
    let (succeeded, printed) = swarmer(&["status"], &temporary)?;
    ensure!(
        !succeeded && printed.contains("cannot be renewed") && printed.contains("revoked"),
        "{printed}"
    );
    Ok(())
}

#[test]
fn t5_a_cluster_restarts_after_all_its_certificates_have_expired() -> Result<()> {
    let phases = Phases::of("a cluster restarts after all its certificates have expired");
    let cluster = Cluster::of(3).workers(1).with(SHORT).start()?;
    cluster.node("w1").kv_put("kept", "while it was off")?;
    for node in cluster.nodes() {
        node.kill()?;
    }
    wait::sleep("all certificates expire", EXPIRES_AFTER);
    phases.phase("all nodes start again");
    cluster.start_all()?;
    cluster.wait_serving()?;
    let found = cluster.node("w1").kv_get("kept")?;
    ensure!(found.as_deref() == Some(b"while it was off"), "{found:?}");
    ensure!(
        cluster
            .nodes()
            .iter()
            .all(|node| node.log().contains("certificate expired")),
        "no certificate had expired: the test is too short"
    );
    Ok(())
}

/// A TLS connection with a client certificate, made by openssl.
struct Tls(Child);

impl Tls {
    /// Connects to the node's HTTPS API. `own`: certificate, key, and the key's format.
    fn open(to: &Node, own: (&Path, &Path, &str)) -> Result<Connection<Self>> {
        let host = format!("{}:8501", to.address());
        let (certificate, key, format) = own;
        let mut openssl = process::child_command("openssl");
        openssl.args(["s_client", "-quiet", "-connect", &host, "-keyform", format]);
        openssl.arg("-cert").arg(certificate).arg("-key").arg(key);
        openssl.stdin(Stdio::piped()).stdout(Stdio::piped());
        let child = openssl.stderr(Stdio::null()).spawn()?;
        Ok(Connection::over(Self(child), &host))
    }
}

impl Read for Tls {
    fn read(&mut self, buffer: &mut [u8]) -> std::io::Result<usize> {
        let stdout = self.0.stdout.as_mut();
        stdout.map_or(Ok(0), |stdout| stdout.read(buffer))
    }
}

impl Write for Tls {
    fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
        let stdin = self.0.stdin.as_mut();
        stdin.map_or(Ok(0), |stdin| stdin.write(bytes))
    }

    fn flush(&mut self) -> std::io::Result<()> {
        self.0.stdin.as_mut().map_or(Ok(()), Write::flush)
    }
}

impl Drop for Tls {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

#[test]
fn t9_who_was_removed_or_revoked_is_cut_off_at_once() -> Result<()> {
    if !needs::met(&[Need::Program("openssl")]) {
        return Ok(());
    }
    let phases = Phases::of("who was removed, or whose token was revoked, is cut off at once");
    let cluster = Cluster::of(1).workers(1).start()?;
    let s1 = cluster.node("s1");
    let w1 = cluster.node("w1");
    let operator = cluster.log_in()?;
    let certificate = operator.join("cert.pem");
    let key = operator.join("key.pem");
    let mut person = Tls::open(s1, (&certificate, &key, "PEM"))?;
    person.call("GET", "/v1/swarmer/tokens", b"")?.ok()?;
    let data = w1.settings().data_dir;
    let credentials = std::fs::read(data.join("credentials.json"))?;
    let credentials: serde_json::Value = serde_json::from_slice(&credentials)?;
    let stolen = cluster.folder().join("stolen.pem");
    let text = credentials["body"]["certificate"].as_str();
    std::fs::write(&stolen, text.context("no certificate")?)?;
    let mut thief = Tls::open(s1, (&stolen, &data.join("node.key"), "DER"))?;
    thief.call("PUT", "/v1/kv/a", b"mine")?.ok()?;

    let swarmer = |words: &[&str]| {
        let mut command = Command::new(binary::swarmer()?);
        process::output(command.args(words).arg("--cluster").arg(&operator))
    };
    phases.phase("the worker is removed");
    let removed = swarmer(&["members", "remove", "w1", "--yes"])?;
    ensure!(removed.status.success(), "{}", process::printed(&removed));
    let answer = thief.call("PUT", "/v1/kv/a", b"mine again");
    ensure!(answer.is_err(), "it was served: {answer:?}");
    person.call("GET", "/v1/swarmer/tokens", b"")?.ok()?;

    phases
        .phase("the operator rotates the token that it logged in with, and still gets the new one");
    let rotated = swarmer(&["token", "rotate", "operator"])?;
    let output = process::printed(&rotated);
    ensure!(output.starts_with("swarmer-operator-"), "{output}");
    let answer = person.call("GET", "/v1/swarmer/tokens", b"");
    ensure!(answer.is_err(), "it was served: {answer:?}");
    let refused = swarmer(&["token", "list"])?;
    ensure!(!refused.status.success(), "{}", process::printed(&refused));
    let (accepted, output) = curl(s1, &operator, &operator)?;
    ensure!(accepted && output.contains("Permission denied"), "{output}");
    Ok(())
}

#[test]
fn t17_revoking_the_server_token_ends_its_login_and_keeps_the_operator_logged_in() -> Result<()> {
    let cluster = Cluster::of(1).start()?;
    let own = cluster.log_in()?;
    let colleague = cluster.folder().join("colleague");
    let swarmer = |line: &str, files: &Path| {
        process::output(
            Command::new(binary::swarmer()?)
                .args(line.split(' '))
                .arg("--cluster")
                .arg(files),
        )
    };
    let said =
        |line: &str, files: &Path| swarmer(line, files).map(|output| process::printed(&output));
    let log_in = |token: &str| -> Result<String> {
        let mut login = Command::new(binary::swarmer()?);
        login.args([
            "login",
            &cluster.node("s1").rpc_address().to_string(),
            "--dir",
        ]);
        Ok(process::printed(&process::output(
            login.arg(&colleague).env("SWARMER_TOKEN", token),
        )?))
    };
    ensure!(log_in(cluster.token())?.contains("Logged in"));
    said(
        "token create deployer --stack shop --description pipeline",
        &colleague,
    )?;

    // A program that uses the API sends only this request.
    let mut rotate = Command::new("curl");
    rotate
        .current_dir(&own)
        .args("-sSf --cacert ca.pem --cert cert.pem --key key.pem -X PUT".split(' '));
    process::run(rotate.args([
        "-d",
        r#"{"Role": "server"}"#,
        &format!(
            "https://{}:8501/v1/swarmer/tokens/rotate",
            cluster.node("s1").address()
        ),
    ]))?;
    ensure!(said("status", &colleague)?.contains("operator login is still valid"));

    let rotated = swarmer("token rotate server", &own)?;
    let token = String::from_utf8(rotated.stdout)?;
    let notes = String::from_utf8(rotated.stderr)?;
    ensure!(
        token.starts_with("swarmer-server-") && token.lines().count() == 1,
        "{token}{notes}"
    );
    for part in [
        "Every colleague",
        "Your login now uses",
        "The worker token",
        "pipeline",
    ] {
        ensure!(notes.contains(part), "{notes}");
    }
    let status = said("status", &own)?;
    ensure!(
        status.contains("healthy") && !status.contains("still valid"),
        "{status}"
    );
    ensure!(said("token ls", &own)?.contains("derived from the founding token"));
    for refusal in [said("token ls", &colleague)?, log_in(cluster.token())?] {
        ensure!(refusal.contains("was revoked"), "{refusal}");
    }
    ensure!(log_in(&token)?.contains("Use an operator token"));
    Ok(())
}
