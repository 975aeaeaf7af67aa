//! Changes of stored variables, judged by what the containers get. The checks share the cluster of `team.rs`.

use anyhow::{Result, ensure};
use harness::{Cluster, process};
use serde_json::{Value, json};

use super::Project;

fn project<'c>(cluster: &'c Cluster, name: &str, file: Value, stored: &str) -> Result<Project<'c>> {
    let project = Project::new(cluster, name)?;
    project.compose(file)?;
    project.write("stored.json", stored)?;
    project.run("env import stored.json")?;
    project.run("up")?;
    Ok(project)
}

fn has(project: &Project<'_>, service: &str, variables: &str, expected: &str) -> Result<()> {
    let found = project.inside(service, &format!("echo {variables}"))?;
    ensure!(found == expected, "{service} has {found:?} in {variables}");
    Ok(())
}

pub(super) fn check_undo(cluster: &Cluster) -> Result<()> {
    let web = json!({ "run": "[ $$MODE = live ] && exec sleep 1000", "env_file": ".env", "restart": "always" });
    let project = project(
        cluster,
        "undo",
        json!({ "services": { "web": web } }),
        r#"{"MODE": "live"}"#,
    )?;
    project.fails(
        "env set MODE=lvie --timeout 8s",
        "swarmer env undo 2 --name undo",
    )?;
    project.fails("stack rollback --yes", "changed only variables")?;
    project.run("env set KEY=leaked --no-deploy")?;
    project.fails("env undo 2", "changed MODE")?;
    project.run("env undo 2 --yes")?;
    has(&project, "web", "$MODE $KEY", "live leaked")?;

    project.fails(
        "env set MODE=lvie KEY=new --rollback-on-failure --timeout 8s",
        "was undone",
    )?;
    has(&project, "web", "$MODE $KEY", "live leaked")?;
    let history = project.prints("env history", "undo of 5; changed KEY, MODE")?;
    ensure!(!history.contains("leaked") && !history.contains("lvie"));
    project.run("env forget KEY --yes")?;
    project.fails("env undo --yes", "env forget")?;
    project.prints("env set MODE=live --name undoo", "Did you mean undo?")?;
    Ok(())
}

pub(super) fn check_values_in_use(cluster: &Cluster) -> Result<()> {
    let web = json!({ "environment": { "ALL": "${A}${B}${C} ${PASSWORD}", "KEY": "${KEY}" } });
    let cache = json!({ "run": "exec sleep 1000 # ${PASSWORD}" });
    let stored = r#"{"A": "0", "B": "0", "C": "0", "KEY": "live", "PASSWORD": "old"}"#;
    let project = project(
        cluster,
        "inuse",
        json!({ "services": { "web": web, "cache": cache } }),
        stored,
    )?;
    project.prints("env set PASSWORD=new", "Nothing was deployed")?;
    std::thread::scope(|scope| {
        let project = &project;
        let threads = ["A=1", "B=2", "C=3"]
            .map(|change| scope.spawn(move || project.run(&format!("env set {change}"))));
        threads
            .into_iter()
            .try_for_each(|thread| thread.join().unwrap().map(drop))
    })?;
    has(&project, "web", "$ALL", "123 old")?;
    project.prints("env ls", "C\nKEY\nPASSWORD (not deployed)")?;
    project.run("up web")?;
    project.prints("env ls", "PASSWORD (not deployed)")?;
    super::until(cluster, "status names the variable", || {
        project.prints("status", "inuse does not use the stored values of PASSWORD")
    })?;

    let up_with_key =
        |options: &[&str]| process::output(project.command(options)?.env("KEY", "test"));
    let refusal = process::printed(&up_with_key(&["up", "--yes"])?);
    ensure!(
        refusal.contains("risk variables_overridden: The shell overrides"),
        "{refusal}"
    );
    let accepted = up_with_key(&["up", "--accept", "variables_overridden"])?;
    ensure!(accepted.status.success());
    has(&project, "web", "$ALL $KEY", "123 new test")?;
    project.docker("service update -d --env-add POOL=5 inuse_web")?;
    project.fails(
        "env set KEY=live",
        "environment.POOL of inuse_web was changed with Docker",
    )?;
    project.run("env set KEY=live --yes")?;
    has(&project, "web", "$KEY$POOL", "live")
}

pub(super) fn check_failed_migration(cluster: &Cluster) -> Result<()> {
    let release = |number: u8| {
        let service = |run: &str| json!({ "run": run, "env_file": ".env", "environment": { "RELEASE": number }, "volumes": ["data:/data"] });
        let migrate =
            service("[ $$RELEASE = 1 -o -n \"$$REGION\" ] && echo $$RELEASE >/data/schema");
        let mut web = service("exec sleep 1000");
        web["depends_on"] = json!({ "migrate": { "condition": "service_completed_successfully" } });
        json!({ "services": { "migrate": migrate, "web": web }, "volumes": { "data": {} } })
    };
    let project = project(cluster, "half", release(1), r#"{"MODE": "live"}"#)?;
    project.compose(release(2))?;
    project.fails("up", "half_migrate")?;
    for region in ["eu", "us"] {
        project.prints(
            &format!("env set REGION={region}"),
            "job half_migrate belongs to a release that is not deployed",
        )?;
        has(
            &project,
            "web",
            "$REGION $RELEASE $(cat /data/schema)",
            &format!("{region} 1 1"),
        )?;
    }
    Ok(())
}

pub(super) fn check_t12_template(cluster: &Cluster) -> Result<()> {
    let file = |agent: &str, name: &str| {
        let agent = json!({ "volumes": ["/etc:/host:ro"], "environment": { "LEVEL": agent } });
        json!({ "services": { "agent": agent, "web": { "environment": { "SERVICE_NAME": name } } } })
    };
    let operator = project(
        cluster,
        "guarded",
        file("${LEVEL}", "guarded"),
        r#"{"LEVEL": "info"}"#,
    )?;
    let mut pipeline = Project::new(cluster, "pipeline/guarded")?;
    let token = process::run(
        &mut operator.command(&["token", "create", "deployer", "--stack", "guarded"])?,
    )?;
    pipeline.token = Some(token.trim().to_owned());
    // Both templates render as the operator's do, until another variable is set.
    pipeline.compose(file("${LEVEL}${NEXT:+ planted}", "${TAKE:-guarded}"))?;
    pipeline.run("up")?;
    operator.run("env set NEXT=1 LEVEL=debug")?;
    has(&operator, "agent", "$LEVEL", "debug")?;
    operator.fails("env set TAKE=registry", "a deployer may have written")?;
    ensure!(!operator.run("env ls")?.contains("TAKE"));
    Ok(())
}
