//! Deploys the example shop with the commands that a user would run.

use std::fs::{self, Permissions};
use std::io;
use std::os::unix::fs::{PermissionsExt as _, lchown};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use swarmer_cli::terminal::progress;
use swarmer_core::model::Role;
use swarmer_launcher::services::BUSYBOX;
use swarmer_runtime::task::clock;

use super::record::{Demo, Node};
use super::{commands, node, tree};
use crate::demo::error::DemoError;
use crate::demo::{directory, files, programs};

/// The directories of the Compose project and of the operator's credentials, in the demo's directory.
pub(super) const PROJECT: &str = "shop";
pub(super) const LOGIN: &str = "operator";
pub(super) const HOST: &str = "shop.example.com";
pub(super) const VOLUME: &str = "shop_data";
/// The process tree that requests the shop, so that its graphs are not empty.
pub(super) const VISITORS: &str = "visitors";
const IMAGE: &str = "registry.service.dev.demo:5000/busybox:1";
const COMPOSE: &str = include_str!("shop/compose.yaml");
const SCRIPTS: [(&str, &str); 2] = [
    ("web.cgi", include_str!("shop/web.cgi")),
    ("db.cgi", include_str!("shop/db.cgi")),
];
/// The offer in the Compose file, and that of the first deploy, to which the user can roll back.
const OFFER: &str = "Tea is 20% off today.";
const FIRST_OFFER: &str = "We sell tea.";
/// The time limit for each step that waits for the cluster.
const TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(300);

/// Waits for the cluster, deploys two versions of the shop, and returns the node of its volume once the shop answers.
pub(super) async fn deploy(demo: &Demo) -> Result<String, DemoError> {
    let first = demo.node("server-1")?;
    log_in(demo, first).await?;
    progress::set("Waiting for the Docker Engines");
    push_image(demo, first).await?;
    for node in &demo.nodes {
        let script = format!(
            "docker node ls --format '{{{{.Hostname}}}} {{{{.Status}}}}' | grep -x '{} Ready'",
            node.name
        );
        let pid = running(demo, first)?;
        let purpose = format!("find {} in the Swarm", node.name);
        retry(demo, node, &purpose, || commands::script_in(pid, &script)).await?;
    }
    // A server joins the Swarm as a worker, and cannot carry out a deploy until it has been promoted.
    let healthy = || swarmer(demo, &["status", "--wait-healthy", "--timeout", "5s"]);
    retry(demo, first, "wait for a healthy cluster", healthy).await?;
    let project = demo.dir.join(PROJECT);
    for (offer, step) in [
        (FIRST_OFFER, "Deploying the shop"),
        (OFFER, "Updating the shop"),
    ] {
        progress::set(step);
        write_project(&project, &COMPOSE.replace(OFFER, offer))?;
        let mut up = swarmer(demo, &["up", "--yes", "--ca", "cluster", "--host"]);
        up.arg(format!("web={HOST}")).current_dir(&project);
        let deployed = commands::run("deploy the shop", up).await;
        // A node that has exited is the cause of a failed deploy.
        all_running(demo).and(deployed)?;
    }
    progress::set("Waiting for the shop");
    for server in demo.servers() {
        retry(demo, server, "reach the shop", || {
            let mut curl = commands::on_host("curl");
            curl.args(["-sS", "--fail", "--max-time", "5"]);
            curl.args(curl_arguments(demo, server));
            curl
        })
        .await?;
    }
    start_visitors(demo).await?;
    let owner = volume_node(demo).await?;
    for directory in [project, demo.dir.join(LOGIN)] {
        give_to_sudo_user(&directory)
            .map_err(|error| DemoError::io("change the owner of", directory.display(), error))?;
    }
    Ok(owner)
}

/// Requests the shop from each server every few seconds, until the demo stops.
async fn start_visitors(demo: &Demo) -> Result<(), DemoError> {
    let visit = |server| {
        let words = curl_arguments(demo, server).map(|word| programs::quoted(&word));
        let arguments = words.join(" ");
        format!("curl -s -o /dev/null --max-time 5 {arguments}; sleep $(shuf -i 1-3 -n 1)\n")
    };
    let visits: String = demo.servers().map(visit).collect();
    tree::write(demo, VISITORS, "", &format!("while :; do\n{visits}done"))?;
    tree::start(demo, VISITORS, &[]).await?.release().await
}

/// The arguments with which `curl` requests the shop from a server's proxy, and verifies its certificate.
pub(super) fn curl_arguments(demo: &Demo, server: &Node) -> [String; 7] {
    [
        // A proxy from the user's environment would ignore --resolve.
        "--noproxy".to_owned(),
        HOST.to_owned(),
        "--cacert".to_owned(),
        files::ca_file(&demo.dir.join(LOGIN)).display().to_string(),
        "--resolve".to_owned(),
        format!("{HOST}:443:{}", server.address),
        format!("https://{HOST}/"),
    ]
}

fn swarmer(demo: &Demo, arguments: &[&str]) -> Command {
    let mut command = commands::on_host(demo.dir.join(node::PROGRAM));
    command.args(arguments);
    command.env("SWARMER_CLUSTER", demo.dir.join(LOGIN));
    command
}

async fn log_in(demo: &Demo, server: &Node) -> Result<(), DemoError> {
    retry(demo, server, "log in to the cluster", || {
        let mut login = swarmer(demo, &["login", &server.address.to_string()]);
        login
            .arg("--token-file")
            .arg(files::token_file(&demo.dir, Role::Operator));
        login.arg("--dir").arg(demo.dir.join(LOGIN));
        login
    })
    .await
}

/// Makes the shop's image from the host's BusyBox, so that the demo needs no Internet access.
async fn push_image(demo: &Demo, server: &Node) -> Result<(), DemoError> {
    let pid = running(demo, server)?;
    let version = || commands::script_in(pid, "docker version >/dev/null");
    retry(demo, server, "reach the Docker Engine", version).await?;
    let import = format!(
        "{BUSYBOX}tar -C $root -c . | docker import --change 'CMD [\"sh\"]' - {IMAGE}\nrm -r $root"
    );
    commands::run("create the shop's image", commands::script_in(pid, &import)).await?;
    let push = || commands::script_in(pid, &format!("docker push {IMAGE}"));
    retry(demo, server, "push the shop's image", push).await
}

async fn volume_node(demo: &Demo) -> Result<String, DemoError> {
    let list = swarmer(demo, &["volume", "ls", VOLUME, "--json"]);
    let listed = commands::run("find the shop's volume", list).await?;
    let listed: serde_json::Value = serde_json::from_str(&listed)
        .map_err(|error| DemoError::io("read the state of volume", VOLUME, error.into()))?;
    let name = listed["home"].as_str().unwrap_or_default();
    Ok(demo.node(name)?.name.clone())
}

/// Returns the PID of a node, or an error with its logs if it has exited.
fn running(demo: &Demo, node: &Node) -> Result<u32, DemoError> {
    tree::root(demo, &node.name).ok_or_else(|| DemoError::Died {
        name: node.name.clone(),
        how: "all its processes have ended".to_owned(),
        log: node::logs(demo, node),
    })
}

fn all_running(demo: &Demo) -> Result<(), DemoError> {
    let mut nodes = demo.nodes.iter();
    nodes.try_for_each(|node| running(demo, node).map(drop))
}

/// Repeats a command until it succeeds. An error includes the logs of `node`.
async fn retry(
    demo: &Demo,
    node: &Node,
    purpose: &str,
    command: impl Fn() -> Command,
) -> Result<(), DemoError> {
    let begun = clock::now();
    while let Err(error) = commands::run(purpose, command()).await {
        all_running(demo)?;
        if begun.elapsed() > TIMEOUT {
            return Err(DemoError::Late {
                after: begun.elapsed().as_secs(),
                missing: error.to_string(),
                log: node::logs(demo, node),
            });
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}

fn write_project(project: &Path, compose: &str) -> Result<(), DemoError> {
    directory::make(project)?;
    let scripts = SCRIPTS.map(|(name, text)| (name, text, 0o755));
    for (name, text, mode) in scripts
        .into_iter()
        .chain([("compose.yaml", compose, 0o644)])
    {
        let path = project.join(name);
        fs::write(&path, text)
            .and_then(|()| fs::set_permissions(&path, Permissions::from_mode(mode)))
            .map_err(|error| DemoError::io("write", path.display(), error))?;
    }
    Ok(())
}

/// The user and group that have run this program with sudo, unless that was root.
pub(super) fn sudo_user() -> Option<(u32, u32)> {
    let id = |name| std::env::var(name).ok()?.parse().ok();
    id("SUDO_UID").filter(|user| *user != 0).zip(id("SUDO_GID"))
}

/// Changes the directory last, so that the user cannot replace its files in the meantime.
fn give_to_sudo_user(directory: &Path) -> io::Result<()> {
    let Some((user, group)) = sudo_user() else {
        return Ok(());
    };
    for entry in fs::read_dir(directory)? {
        lchown(entry?.path(), Some(user), Some(group))?;
    }
    lchown(directory, Some(user), Some(group))
}
