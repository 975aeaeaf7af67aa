//! Traefik on every server, as `examples/traefik` has it, with the cluster's certificates.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result, ensure};
use harness::needs::Need;
use harness::process;
use harness::{Node, binary, needs, phases::Phases};

use crate::docker::proxy::acme::{HOSTS, PEBBLE, pebble, use_pebble};
use crate::docker::proxy::{Web, briefly, needed};

const TRAEFIK: &str = "traefik/traefik";
const IMAGE: &str = "traefik:test";
const STACK: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/traefik/stack.yml");
/// The Traefik from conda-forge needs the dynamic loader, but no libraries.
const LOADER: &str = if cfg!(target_arch = "aarch64") {
    "lib/ld-linux-aarch64.so.1"
} else {
    "lib64/ld-linux-x86-64.so.2"
};

/// Imports an image that contains only Traefik and the host's dynamic loader.
fn import(node: &Node) -> Result<()> {
    let program = binary::target_directory()?.join(TRAEFIK);
    let folder = program.parent().context("no folder")?;
    let mut tar = Command::new("tar");
    tar.arg("-C").arg(folder).args(["-c", "traefik"]);
    let packed = process::output(tar.args(["--dereference", "-C", "/", LOADER]))?;
    let mut import = node.command("docker");
    import.args([
        "import",
        "--change",
        r#"ENTRYPOINT ["/traefik"]"#,
        "-",
        IMAGE,
    ]);
    let done = process::with_input(&mut import, &packed.stdout)?;
    ensure!(done.status.success(), "{}", process::printed(&done));
    Ok(())
}

/// The serial number of the certificate that a node shows for a name.
fn serial(web: &Web, node: &str, host: &str) -> Result<String> {
    let at = web.cluster.node(node).address();
    let line = format!(
        "openssl s_client -connect {at}:443 -servername {host} </dev/null 2>/dev/null | openssl x509 -noout -serial"
    );
    let mut ask = web.cluster.node("s1").command("sh");
    process::run(ask.args(["-c", &line]))
}

fn deploy_traefik(web: &Web) -> Result<()> {
    let manager = web.manager()?;
    let mut deploy = web.cluster.node(&manager).command("docker");
    deploy.args([
        "stack",
        "deploy",
        "--resolve-image",
        "never",
        "-c",
        STACK,
        "traefik",
    ]);
    process::run(deploy.env("TRAEFIK_IMAGE", IMAGE)).map(drop)
}

/// With the labels that people have for Traefik.
fn create_shop(web: &Web, host: &str) -> Result<()> {
    let labels = [
        "traefik.enable=true".to_owned(),
        format!("traefik.http.routers.shop.rule=Host(`{host}`)"),
        "traefik.http.routers.shop.entrypoints=websecure".to_owned(),
        "traefik.http.routers.shop.tls=true".to_owned(),
        "traefik.http.services.shop.loadbalancer.server.port=8080".to_owned(),
    ];
    let labels = labels.map(|label| format!("--label {label}")).join(" ");
    web.wait("the network is there", || {
        briefly();
        web.docker("network inspect web")
    })?;
    web.create("shop", &format!("--network web {labels}"))
}

fn root_of_pebble(web: &Web) -> Result<PathBuf> {
    let root = web.cluster.folder().join("root.pem");
    let mut curl = web.cluster.node("s1").command("curl");
    curl.args(["-sSk", "https://ca.example.com:15000/roots/0"]);
    std::fs::write(&root, process::run(&mut curl)?)?;
    Ok(root)
}

#[test]
#[ignore = "make soak installs Traefik and runs this test"]
fn traefik_on_every_server_has_the_cluster_s_certificates() -> Result<()> {
    let own = [
        Need::Target(TRAEFIK),
        Need::Target(PEBBLE),
        Need::Program("openssl"),
    ];
    if !needs::met(&[&needed()[..], &own].concat()) {
        return Ok(());
    }
    let phases = Phases::of("Traefik on every server gets its certificates from the cluster");
    let web = Web::start(3, 0)?;
    for node in web.cluster.nodes() {
        import(node)?;
    }
    let (_pebble, folder) = pebble(&web)?;
    web.wait("Pebble listens", || {
        briefly();
        let log = std::fs::read_to_string(folder.join("log"))?;
        ensure!(log.contains("Listening on"), "{log}");
        Ok(())
    })?;
    use_pebble(&web, &folder, &["--certificates-only"])?;
    deploy_traefik(&web)?;
    web.wait("Traefik runs on each", || {
        briefly();
        let tasks = "service ps --no-trunc --format {{.CurrentState}}:{{.Error}} traefik_proxy";
        let tasks = web.docker(tasks)?;
        ensure!(tasks.matches("Running").count() == 3, "{tasks}");
        Ok(())
    })?;

    phases.phase("a service with Traefik's labels has HTTPS on each server");
    let host = HOSTS[0];
    create_shop(&web, host)?;
    let root = root_of_pebble(&web)?;
    let get =
        |node: &str, root: &Path| web.curl_trusting(root, node, &format!("https://{host}/"), &[]);
    for node in ["s1", "s2", "s3"] {
        web.wait(&format!("{node} serves the shop"), || {
            briefly();
            get(node, &root)
        })?;
    }

    phases.phase("an agent is restarted: Traefik goes on");
    web.cluster.node("s2").kill()?;
    get("s2", &root)?;
    web.cluster.node("s2").start()?;
    web.cluster.wait_serving()?;
    get("s2", &root)?;

    phases.phase("the certificate is replaced, and each Traefik has the next one");
    let before = serial(&web, "s2", host)?;
    web.swarmer(&["certificate", "remove", host])?;
    for node in ["s1", "s2", "s3"] {
        web.wait(&format!("{node} has the next certificate"), || {
            briefly();
            let now = serial(&web, node, host)?;
            ensure!(now.contains("serial=") && now != before, "{now}");
            get(node, &root)
        })?;
    }
    Ok(())
}
