//! Each change to a project is applied, or refused by name.

use anyhow::{Result, ensure};
use harness::Cluster;
use serde_json::json;

use super::{Project, sh};

pub(super) fn check_objects(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "objects")?;
    let shares = project.directory.display();
    let script = format!(
        "cd {shares}; mkdir old new; echo old >old/name; echo new >new/name; echo '-----BEGIN PRIVATE KEY-----' >id; chmod 600 id"
    );
    sh(cluster.node("s1"), &script)?;
    let options = json!({ "type": "none", "o": "bind", "device": format!("{shares}/$SHARE") });
    project.compose(json!({
        "services": { "web": { "user": "70", "networks": ["back"], "volumes": ["share:/share", "./id:/id:ro"] } },
        "networks": { "back": { "internal": "$INTERNAL" } },
        "volumes": { "share": { "driver_opts": options } },
    }))?;
    project.write(".env", "SHARE=old\nINTERNAL=false")?;
    project.run("up")?;
    ensure!(project.inside("web", "stat -Lc %a /id; grep -c KEY /id")? == "400\n1");

    project.write(".env", "SHARE=new\nINTERNAL=true")?;
    let text = project.fails(
        "up",
        "network objects_back exists with other settings (internal)",
    )?;
    ensure!(text.contains("volume objects_share exists on s1"), "{text}");
    ensure!(project.inside("web", "cat /share/name")? == "old");
    project.run("down")?;
    project.fails("up", "volume objects_share exists on s1")?;
    project.write(".env", "SHARE=old\nINTERNAL=true")?;
    project.run("up")?;
    ensure!(!project.inside("web", "ip route")?.contains("default"));
    Ok(())
}

pub(super) fn check_dependencies(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "needs")?;
    let completed = json!({ "condition": "service_completed_successfully" });
    project.compose(json!({ "services": {
        "cache": { "run": "exec nc -ll -p 7000 -e touch /tmp/filled", "environment": ["V"] },
        "fill": { "run": "until nc cache 7000 </dev/null; do sleep 1; done", "depends_on": ["cache"] },
        "warm": { "run": "exit 1" },
        "web": { "depends_on": {
            "fill": completed,
            "warm": { "condition": completed["condition"], "required": false },
            "cache": { "condition": "service_started", "restart": true },
        } },
    } }))?;
    let mut containers = Vec::new();
    for version in ["V=1", "V=2"] {
        project.write(".env", version)?;
        project.prints("up", "the optional dependency needs_warm has failed")?;
        project.inside("cache", "ls /tmp/filled")?;
        containers.push(project.inside("web", "hostname")?);
    }
    ensure!(containers[0] != containers[1], "web was not restarted");
    Ok(())
}

pub(super) fn check_restore(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "schema")?;
    project.compose(json!({
        "services": {
            "db": { "volumes": ["data:/data"] },
            "migrate": { "run": "echo $V >>/data/schema; test ! -e /data/fails", "volumes": ["data:/data"] },
            "web": { "depends_on": { "migrate": { "condition": "service_completed_successfully" } } },
        },
        "volumes": { "data": {} },
    }))?;
    project.write(".env", "V=1")?;
    project.run("up")?;
    project.run("volume backup schema_data")?;
    project.write(".env", "V=2")?;
    project.run("up")?;
    project.prints(
        "volume restore schema_data --yes",
        "The job schema_migrate ran after this backup",
    )?;
    ensure!(
        project.in_volume("schema_data", "cat schema")? == "1\n",
        "the restore has run the job"
    );
    project.prints("up", "has undone its last run")?;
    project.prints("up", "nothing has changed")?;
    ensure!(project.inside("db", "cat /data/schema")? == "1\n2");
    check_failed_migration(&project)
}

/// Rule D7, in the manual's procedure to undo a migration.
fn check_failed_migration(project: &Project<'_>) -> Result<()> {
    project.inside("db", "touch /data/fails")?;
    project.write(".env", "V=3")?;
    project.fails("up", "schema_migrate has failed")?;
    let inspect = "service inspect schema_migrate -f {{.Spec.Mode.ReplicatedJob.TotalCompletions}}";
    let wanted = project.docker(inspect)?;
    project.run("stack rollback --yes")?;
    project.run("volume restore schema_data --yes")?;
    project.prints("ps", "the job failed: task: non-zero exit (1)")?;
    project.in_volume("schema_data", "rm fails")?;
    project.prints("up", "has failed, so it runs again")?;
    let schema = project.inside("db", "cat /data/schema")?;
    ensure!(schema == "1\n2\n3", "these migrations ran: {schema:?}");
    ensure!(wanted.trim() == "0", "an election would have run the job");
    Ok(())
}

pub(super) fn check_one_service(cluster: &Cluster) -> Result<()> {
    let project = Project::new(cluster, "single")?;
    let service = json!({ "environment": ["V"] });
    project.compose(json!({ "services": { "web": service, "db": service } }))?;
    project.fails("up wbe", "Choose from: db, web.")?;
    for (version, line, expected) in [
        ("1", "up", ["1", "1"]),
        ("2", "up web", ["2", "1"]),
        ("3", "up", ["3", "3"]),
        ("3", "stack rollback single --yes", ["2", "1"]),
    ] {
        project.write(".env", &format!("V={version}"))?;
        project.run(line)?;
        let found = [
            project.inside("web", "echo $V")?,
            project.inside("db", "echo $V")?,
        ];
        ensure!(found == expected, "{line}: {found:?}");
    }
    project.compose(json!({ "services": { "web": service, "db": service, "added": service } }))?;
    project.run("up")?;
    project.run("stack rollback --yes")?;
    let services = project.docker("service ls")?;
    ensure!(!services.contains("single_added"), "{services}");
    Ok(())
}
