//! Today's program opens what a server of version 0.8.0 stored, and runs a script that follows that version's manual.

use anyhow::{Result, ensure};
use harness::needs::{self, Need};
use harness::phases::Phases;

use super::super::fixture::{responds_as_before, set_clock_ahead};
use super::super::interface;
use super::super::server::{self, Server};
use super::{FILES, FIXTURE, copy_stack_files, exec, serves_with_stored_certificates};

/// The fields that change with time, or whose wording may change.
const VARYING: [&str; 3] = ["changes", "now", "warnings"];

fn tokens_keep_their_rights(server: &Server) -> Result<()> {
    for (token, path, expected) in [
        ("viewer", "stacks/depot", "200"),
        ("viewer", "stacks/archive", "403"),
        ("viewer", "projects/depot", "403"),
        ("maintainer", "swarm/change-check/depot_web?restart", "200"),
        ("maintainer", "projects/wiki", "200"),
        ("maintainer", "projects/archive", "403"),
        ("operator", "alerts", "200"),
        ("expired", "alerts", "403"),
    ] {
        let status = server.status_with_token(token, path)?;
        ensure!(status == expected, "{token} gets {status} for {path}");
    }
    Ok(())
}

/// The stack files have no constraints, so only the stored pins and host directories can give them.
fn deploys_keep_the_data_in_place(server: &Server) -> Result<()> {
    copy_stack_files(server)?;
    let plan = server.json("deploy depot.yml --dry-run")?;
    let services = plan["services"].as_array().into_iter().flatten();
    let acts: Vec<_> = services.map(|service| &service["act"]).collect();
    ensure!(acts == ["keep"; 4], "{plan}");
    let plan = server.json("deploy archive.yml --dry-run")?.to_string();
    ensure!(plan.contains("node.labels.swarmer.machine.s1 =="), "{plan}");
    Ok(())
}

#[test]
fn the_data_and_the_script_of_0_8_0_still_work() -> Result<()> {
    if !needs::met(&[server::needs(), vec![Need::Program("faketime")]].concat()) {
        return Ok(());
    }
    let phases = Phases::of("today's program starts with the data of version 0.8.0, a year later");
    let cluster = FIXTURE.unpack()?;
    set_clock_ahead(&cluster)?;
    let server = Server::start(cluster)?;
    responds_as_before(&server, &FIXTURE.responses()?, &VARYING)?;
    serves_with_stored_certificates(&server)?;
    tokens_keep_their_rights(&server)?;

    // Unpacking replaced the volumes' directories, so their services run only after the restore.
    phases.phase("the services have their data, and a deploy leaves them there");
    server.sh("swarmer volume restore --stack depot --yes")?;
    for (service, file) in FILES {
        let content = exec(&server, service, &format!("cat {file}"))?;
        ensure!(content.trim() == service, "{file}: {content}");
    }
    deploys_keep_the_data_in_place(&server)?;

    phases.phase("JSON fields are as released, and a script written for 0.8.0 runs unchanged");
    interface::teams::check(&server)?;
    server.sh(&FIXTURE.path("operator-script.sh").display().to_string())?;
    server.cluster.still_serves()
}
