//! How long it takes until a one-line change is served, with `swarmer up` and with Compose on one of the servers.

use std::fs;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use harness::{process, wait};
use serde_json::{Value, json};

use super::setup::Setup;
use super::stacks::IMAGE;
use crate::Bench;
use crate::cluster::Product;
use crate::figures::Better;

const SECTION: &str = "Release: from a one-line change until it is served";
/// Each project's name, whether it has a migration and two volumes, and its port with Compose.
const PROJECTS: [(&str, bool, u16); 2] = [("stateless", false, 9001), ("migration", true, 9002)];
/// The first release creates the stack, and the second creates its backup repositories.
const WARM_UP: usize = 2;

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    for build in bench.installed(&[Product::Swarmer, Product::Before]) {
        let program = std::path::absolute(&bench.programs[&build])?;
        let setup = Setup::start(&program)?;
        for project @ (name, ..) in PROJECTS {
            for round in 0..WARM_UP + bench.rounds {
                for product in [build, Product::Compose] {
                    let served = release(
                        &setup,
                        (product == build).then_some(&program),
                        project,
                        round,
                    )?;
                    if round >= WARM_UP {
                        bench
                            .figures
                            .line(SECTION, name, "s", Better::Less, None)
                            .add(product, served.as_secs_f64());
                    }
                }
            }
        }
    }
    Ok(())
}

fn compose_file(has_data: bool) -> Value {
    let until_stopped = |line: &str| json!(["sh", "-c", format!("trap exit TERM; {line} & wait")]);
    let web = json!({ "build": ".", "expose": [8080], "command": until_stopped("httpd -f -p 8080 -h /www") });
    let mut file = json!({ "services": { "web": web } });
    if has_data {
        let services = &mut file["services"];
        services["web"]["volumes"] = json!(["uploads:/uploads"]);
        services["web"]["depends_on"] =
            json!({ "migrate": { "condition": "service_completed_successfully" } });
        services["migrate"] = json!({ "build": ".", "command": ["true"], "depends_on": ["db"] });
        services["db"] = json!({ "image": IMAGE, "command": until_stopped("sleep 86400"), "volumes": ["db:/data"] });
        file["volumes"] = json!({ "db": {}, "uploads": {} });
    }
    file
}

/// Releases with `swarmer`, or else with Compose.
fn release(
    setup: &Setup,
    swarmer: Option<&Path>,
    (name, has_data, port): (&str, bool, u16),
    round: usize,
) -> Result<Duration> {
    let node = setup.cluster.node("s1");
    let mut file = compose_file(has_data);
    let (project, line, url) = if let Some(program) = swarmer {
        (
            name.to_owned(),
            format!(
                "{} up --yes --host web={name}.example.com",
                program.display()
            ),
            format!("https://{name}.example.com"),
        )
    } else {
        file["services"]["web"]["ports"] = json!([format!("{port}:8080")]);
        (
            format!("local-{name}"),
            format!(
                "docker buildx build -t local-{name}-web -t local-{name}-migrate . && docker compose up --no-build --wait"
            ),
            format!("http://{name}.example.com:{port}"),
        )
    };
    let directory = setup.cluster.folder().join(&project);
    let page = format!("{project} {round}");
    fs::create_dir_all(&directory)?;
    fs::write(directory.join("compose.yaml"), file.to_string())?;
    fs::write(
        directory.join("Dockerfile"),
        format!("FROM {IMAGE}\nCOPY index.html /www/\n"),
    )?;
    fs::write(directory.join("index.html"), &page)?;
    let script = format!("cd {} && {line}", directory.display());
    let server = format!("::{}:", node.address());
    let begun = Instant::now();
    thread::scope(|scope| {
        let command = scope.spawn(|| process::run(node.command("sh").args(["-c", &script])));
        let served = wait::until("the change is served", Duration::from_mins(2), || {
            wait::briefly(Duration::from_millis(100));
            ensure!(
                process::run(node.command("curl").args([
                    "-fskm40",
                    "--noproxy",
                    "*",
                    "--connect-to",
                    &server,
                    &url
                ]))? == page
            );
            Ok(begun.elapsed())
        });
        command
            .join()
            .map_err(|_| anyhow!("the release panicked"))??;
        served
    })
}
