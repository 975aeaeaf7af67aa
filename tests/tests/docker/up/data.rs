//! Local data, one-shot services, orphans, and stacks of the other command.

use anyhow::{Result, ensure};
use harness::{Cluster, process};
use serde_json::json;

use super::{BASE, Project, WITH_VOLUME, operator, sh};

/// The constraint keeps the volume away from the server that receives the upload.
const COMPOSE: &str = r#"
services:
  db:
    image: ${BASE}
    command: sleep 1000
    stop_signal: SIGKILL
    volumes: [./data:/data, a-log:/log]
    deploy: { placement: { constraints: [node.role == worker] } }
  seed:
    image: ${BASE}
    command: [sh, -c, "echo ${SEED:-first} >>/data/seeded"]
    volumes: [./data:/data]
volumes: { a-log: {} }
"#;
/// The large file needs more than one request.
const LOCAL_DATA: &str =
    "mkdir -p data/base; head -c 9000000 /dev/urandom >data/base/table; ln -s base/table data/link
    chmod 640 data/base/table; chmod 750 data; chown -hR 999:998 data";
const LISTING: &str = "stat -c '%n %u:%g %a' . base base/table link; sha256sum link";

pub(super) fn check(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "ledger")?;
    project.write("compose.yaml", COMPOSE)?;
    project.write(".env", &format!("BASE={BASE}"))?;
    let directory = project.directory.display();
    let local = sh(
        operator(cluster),
        &format!("cd {directory}; {LOCAL_DATA}; cd data; {LISTING}"),
    )?;
    project.prints("up --dry-run --data ./data", "add --copy-data")?;
    project.fails(
        "up --data ./data --copy-data",
        "no local data for the new volume ledger_a-log",
    )?;
    let text = project.prints(
        "up --data ./data --copy-data --accept local_data_left_behind",
        "is copied into the new volume",
    )?;
    let volume = text
        .split("into the new volume ")
        .nth(1)
        .and_then(|rest| rest.lines().next());
    let volume = volume.unwrap_or_default();
    let copied = project.in_volume(volume, LISTING)?;
    ensure!(copied == local, "{copied}\ninstead of\n{local}");

    project.prints("ps ledger_seed", "completed")?;
    let text = project.prints("up --copy-data", "nothing has changed")?;
    ensure!(text.contains("is not copied"), "{text}");
    project.write(".env", &format!("BASE={BASE}\nSEED=second"))?;
    project.prints("up", "runs again")?;
    let seeded = project.in_volume(volume, "cat seeded")?;
    ensure!(
        seeded == "first\nsecond\n",
        "each version must run once: {seeded:?}"
    );

    project.write("compose.yaml", &COMPOSE.replace("a-log", "renamed"))?;
    let plan = project.run("up --dry-run --strict")?;
    ensure!(
        !plan.contains("risk"),
        "an empty volume may be exchanged: {plan}"
    );
    project.in_volume("ledger_a-log", "touch entry")?;
    project.fails("up --yes", "instead of the data in ledger_a-log")?;
    project.write("compose.yaml", &COMPOSE.replace("  db:", "  database:"))?;
    project.fails("up", "--remove-orphans")?;
    project.prints("up --remove-orphans --dry-run", "db (removed)")?;
    project.run("down").map(drop)
}

/// The steps of `docs/migrate.md` for one host, each with the refusal that asks for it.
pub(super) fn check_compose_host(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "notes")?;
    // A pull of `BASE` by its tag would make the worker the builder in the middle of the check of builds.
    let db = json!({
        "image": WITH_VOLUME, "command": ["sleep", "1000"], "stop_signal": "SIGKILL",
        "volumes": ["pages:/pages", "./empty:/empty"],
        "deploy": { "placement": { "constraints": ["node.role == worker"] } },
    });
    let file = json!({ "services": { "db": db }, "volumes": { "pages": {} } });
    project.write("compose.yaml", &file.to_string())?;
    let script = |script| process::run(project.program("sh").args(["-ec", script]));
    script(
        "docker compose up -d; docker compose exec -T db sh -c 'echo a >/pages/a; echo b >/data/b'",
    )?;
    let up = "up --copy-data --data ./empty";
    project.prints(&format!("{up} --dry-run"), "writer_added")?;
    project.fails(
        &format!("{up} -p renamed"),
        "container notes-db-1 can write to the local Docker volume notes_pages",
    )?;
    script("docker compose stop")?;
    project.fails(up, "docker network rm notes_default")?;
    script("docker network rm notes_default")?;
    project.run(up)?;
    script("docker compose rm --force")?;
    let found = project.inside("db", "cat /pages/a /data/b")?;
    ensure!(found == "a\nb", "{found}");
    project.run("down").map(drop)
}

pub(super) fn check_conversion(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "wiki")?;
    let compose = |keys: &str| {
        let db = format!(
            "image: {BASE}, command: [sh, -c, 'echo row >>/data/rows; exec sleep 1000'], stop_signal: SIGKILL"
        );
        let text = format!(
            "services:\n  db: {{ {db}, volumes: ['pages:/data'], {keys} }}\nvolumes: {{ pages: {{}} }}"
        );
        project.write("compose.yaml", &text)
    };
    compose("shm_size: 1m")?;
    project.fails("deploy compose.yaml", "`swarmer up` accepts this file")?;
    compose("privileged: true")?;
    let text = project.fails("deploy compose.yaml", "privileged")?;
    ensure!(!text.contains("`swarmer up` accepts"), "{text}");

    compose("deploy: { endpoint_mode: dnsrr }")?;
    project.run("deploy compose.yaml")?;
    project.fails("up", "was made by `swarmer deploy`")?;
    project.fails("up --convert", "--accept stack_converted")?;
    project.run("up --convert --yes")?;
    ensure!(project.in_volume("wiki_pages", "head -n 1 rows")? == "row\n");
    project.fails("deploy compose.yaml", "was made by `swarmer up`")?;
    project.run("deploy compose.yaml --convert --dry-run")?;
    project.run("down")?;
    project
        .prints(
            "down --volumes --yes",
            "The data of wiki_pages was set aside",
        )
        .map(drop)
}

/// Docker removes a service at once, while its container may still be writing.
pub(super) fn check_removed_service(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "archive")?;
    let compose = format!(
        "services:
  db:
    image: {BASE}
    command: [sh, -c, 'trap \"sleep 15; echo last >/data/rows; exit\" TERM; sleep 1000 & wait']
    stop_grace_period: 1m
    volumes: ['rows:/data']
    deploy: {{ placement: {{ constraints: [node.role == worker] }} }}
volumes: {{ rows: {{}} }}"
    );
    project.write("compose.yaml", &compose)?;
    project.run("up")?;
    sh(cluster.node("s1"), "docker service rm archive_db")?;
    project.run("volume move archive_rows s1")?;
    ensure!(project.owner("archive_rows")?.name() == "s1");
    ensure!(project.in_volume("archive_rows", "cat rows")? == "last\n");

    let by_hand = format!("docker run -d --name reader -v archive_rows:/data {BASE} sleep 1000");
    sh(cluster.node("s1"), &by_hand)?;
    project.fails("volume move archive_rows w1", "the container reader on s1")?;
    sh(cluster.node("s1"), "docker rm -f reader").map(drop)
}

/// Two stacks ask for one volume at the same time. The one that gets it then makes it external.
pub(super) fn check_two_stacks(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "rivals")?;
    let compose = |volume| {
        let db = json!({ "volumes": ["rows:/data"], "restart": "always" });
        project.compose(json!({ "services": { "db": db }, "volumes": { "rows": volume } }))
    };
    compose(json!({ "name": "contested" }))?;
    let up = |name: &str| project.attempt(&format!("up --name {name}"));
    let (first, second) = std::thread::scope(|scope| {
        let first = scope.spawn(|| up("first"));
        let second = up("second");
        (first.join().unwrap(), second)
    });
    let (first, second) = (first?, second?);
    ensure!(first.0 != second.0, "{first:?}\n{second:?}");
    let winner = if first.0 { "first" } else { "second" };
    project.in_volume("contested", "echo row >rows")?;
    compose(json!({ "name": "contested", "external": true }))?;
    project.run(&format!("up --name {winner}"))?;
    project.run(&format!("down --name {winner} --volumes --yes"))?;
    ensure!(project.in_volume("contested", "cat rows")? == "row\n");
    Ok(())
}
