//! An ordinary mistake, or a second deploy, does not damage what runs.

use anyhow::{Result, ensure};
use harness::Cluster;
use serde_json::json;

use super::{Project, sh, until};

pub(super) fn check_inputs(cluster: &Cluster) -> Result<()> {
    let checkout = |path: &str, repository: &str| {
        let project = Project::new(cluster, &format!("{path}/docker"))?;
        project.compose(json!({
            "services": { "db": { "environment": { "PASSWORD": "$PASSWORD" }, "volumes": ["data:/data"] } },
            "volumes": { "data": { "name": "orders" } },
        }))?;
        let script = format!(
            "cd {}; git init -q; git remote add origin {repository}; git add .
            git -c user.name=a -c user.email=a@example.com commit -qm {path}",
            project.directory.display()
        );
        sh(cluster.node("s1"), &script).map(|_| project)
    };
    let mine = checkout("mine", "git@example.com:a/shop.git")?;
    mine.write("prod.env", "PASSWORD=real")?;
    mine.run("up --env-file prod.env")?;

    mine.write(".env", "PASSWORD=development")?;
    mine.fails("up", "took its variables from prod.env")?;
    mine.fails(
        "up --name staging",
        "staging_db would write to volume orders",
    )?;
    let clone = checkout("clone", "https://ci:token@example.com/a/shop")?;
    clone.fails("up", "which read prod.env: PASSWORD")?;
    let other = checkout("other", "git@example.com:a/wiki.git")?;
    other.write("prod.env", "PASSWORD=wiki")?;
    other.fails(
        "up --env-file prod.env",
        "from the repository example.com/a/shop",
    )?;
    ensure!(mine.inside("db", "echo $PASSWORD")? == "real");

    clone.write("prod.env", "PASSWORD=rotated")?;
    // The two repositories have no commit in common.
    clone.run("up --env-file prod.env --accept checkout_outdated")?;
    ensure!(mine.inside("db", "echo $PASSWORD")? == "rotated");
    mine.run("up --yes --accept checkout_outdated")?;
    ensure!(mine.inside("db", "echo $PASSWORD")? == "development");
    Ok(())
}

pub(super) fn check_running_migration(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "during")?;
    let migrate = "echo begin$V >>/data/log; while [ -e /data/hold ]; do sleep 1; done; echo end$V >>/data/log";
    project.compose(json!({
        "services": {
            "db": { "volumes": ["log:/data"] },
            "migrate": { "run": migrate, "volumes": ["log:/data"] },
            "web": { "depends_on": { "migrate": { "condition": "service_completed_successfully" } } },
        },
        "volumes": { "log": {} },
    }))?;
    project.write(".env", "V=1")?;
    project.run("up")?;
    project.inside("db", "touch /data/hold")?;
    project.write(".env", "V=2")?;
    project.run("up --detach")?;
    until(cluster, "the migration begins", || {
        project.inside("db", "grep begin2 /data/log")
    })?;

    project.write(".env", "V=3")?;
    project.fails(
        "up --timeout 5s",
        "waits until the running job during_migrate has ended",
    )?;
    project.run("up --detach")?;
    project.inside("db", "rm /data/hold")?;
    until(cluster, "the next migration ends", || {
        project.inside("db", "grep end3 /data/log")
    })?;
    let log = project.inside("db", "xargs </data/log")?;
    ensure!(log == "begin1 end1 begin2 end2 begin3 end3", "{log}");

    project.inside("db", "touch /data/hold")?;
    project.write(".env", "V=4")?;
    project.run("up --detach")?;
    until(cluster, "the migration hangs", || {
        project.inside("db", "grep begin4 /data/log")
    })?;
    project.prints("job stop migrate", "Aborted during_migrate")?;
    until(cluster, "the migration's container is gone", || {
        ensure!(project.docker("ps -q -f name=during_migrate")?.is_empty());
        Ok(())
    })?;
    project.inside("db", "rm /data/hold")?;
    project.run("up")?;
    let log = project.inside("db", "xargs </data/log")?;
    ensure!(log.ends_with("end3 begin4 begin4 end4"), "{log}");
    Ok(())
}
