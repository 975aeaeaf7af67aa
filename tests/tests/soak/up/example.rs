//! `examples/visits` with a real Redis, under `docker compose` and under Swarmer.

use anyhow::{Result, ensure};
use harness::needs::Need;
use harness::process;

use crate::docker::up::{BASE, Project, is_possible, push, sh, start, until};

const REDIS: &str = "registry.service.dev.test:5000/redis:7";
/// Adds this machine's Redis with its libraries. In Debian, `redis-check-rdb` is the server under another name.
const ADD_REDIS: &str = r#"
cp -L "$(command -v redis-check-rdb)" $root/bin/redis-server
cp -L "$(command -v redis-cli)" $root/bin/redis-cli
ldd $root/bin/redis-* | grep -o '/[^ :]*lib[^ :]*' | sort -u | xargs cp -L --parents -t $root /etc/ld.so.cache
mkdir $root/data
"#;
const EXPECTED: [&str; 6] = [
    "Hello from the visit counter. This is visit 1.",
    "Hello from the visit counter. This is visit 2.",
    "Welcome from the visit counter. This is visit 3.",
    "Welcome from the visit counter. This is visit 4.",
    "Welcome from the visit counter. This is visit 1.",
    "Welcome from the visit counter. This is visit 2.",
];

#[test]
#[ignore = "takes minutes: make soak"]
fn the_example_behaves_the_same_under_compose_and_swarmer() -> Result<()> {
    let needs = ["redis-cli", "redis-check-rdb"].map(Need::Program);
    if !is_possible(&needs) {
        return Ok(());
    }
    let cluster = start(0)?;
    push(
        &cluster,
        REDIS,
        ADD_REDIS,
        "--change 'VOLUME /data' --change 'EXPOSE 6379'",
    )?;
    let compose = Project::new(&cluster, "with-compose")?;
    let pages = visit(&compose, &|line| {
        let line = line.replace("up", "up -d").replace(" --yes", "");
        let mut docker = compose.program("docker");
        // The buildx of `tests/setup.sh` reports no version, so Compose refuses to use it.
        docker.env("DOCKER_BUILDKIT", "0");
        process::run(docker.arg("compose").args(line.split(' ')))
    })?;
    ensure!(pages == EXPECTED, "docker compose: {pages:#?}");
    let swarmer = Project::new(&cluster, "with-swarmer")?;
    let pages = visit(&swarmer, &|line| {
        swarmer.run(&line.replace("up", "up --publish web"))
    })?;
    ensure!(pages == EXPECTED, "swarmer: {pages:#?}");
    Ok(())
}

/// Takes the example through its life with a tool's `up` and `down`, and returns the page after each `up`.
fn visit(project: &Project<'_>, tool: &dyn Fn(&str) -> Result<String>) -> Result<Vec<String>> {
    let example = concat!(env!("CARGO_MANIFEST_DIR"), "/../examples/visits/.");
    process::run(project.program("cp").args(["-r", example, "."]))?;
    let node = project.cluster.node("s1");
    let mut pages = Vec::new();
    for (greeting, before) in [
        ("", None),
        ("", None),
        ("Welcome", None),
        ("Welcome", Some("down")),
        ("Welcome", Some("down --volumes --yes")),
        ("Welcome", None),
    ] {
        project.write(
            ".env",
            &format!("BUSYBOX_IMAGE={BASE}\nREDIS_IMAGE={REDIS}\nGREETING={greeting}\n"),
        )?;
        before.map(tool).transpose()?;
        tool("up")?;
        let get = || sh(node, "curl -sS --fail --max-time 10 http://127.0.0.1:8080/");
        pages.push(
            until(project.cluster, "the page is served", get)?
                .trim()
                .to_owned(),
        );
    }
    tool("down --volumes --yes")?;
    Ok(pages)
}
