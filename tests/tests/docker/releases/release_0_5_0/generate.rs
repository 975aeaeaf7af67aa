//! Generates the stored data in `tests/fixtures/v0.5.0` with the program of that release.

use std::fs;

use anyhow::{Result, ensure};
use harness::phases::Phases;
use harness::place::Place;
use harness::process::{Process, run};
use harness::{Node, binary};

use super::super::server::Server;
use super::{
    AS_PIPELINE, FIXTURE, HOST, UP_PREVIEW, answers_for_zone, copy_project, preview_has_key, shows,
};

/// The responses that today's program must repeat.
const REQUESTS: [&str; 8] = [
    "GET /v1/swarmer/stacks/blog",
    "GET /v1/swarmer/projects/blog",
    "GET /v1/swarmer/projects/blog-pr-7",
    "GET /v1/swarmer/variables/blog",
    "GET /v1/swarmer/variables/blog-pr-7",
    "GET /v1/swarmer/tokens?all",
    "GET /v1/swarmer/entry-zone",
    "GET /v1/swarmer/backup-retention",
];
/// The lab's switch.
const RESOLVER: &str = "10.77.0.1";
/// An address in the lab that no machine has.
const ABSENT: &str = "10.77.0.250";

/// Starts a resolver that knows the zone's name servers, and makes the server use it.
fn start_resolver(server: &Server) -> Result<Process> {
    let file = server.cluster.folder().join("unbound.conf");
    let address = server.node().address();
    let config = format!(
        r#"server:
        interface: {RESOLVER}
        access-control: 0.0.0.0/0 allow
        do-ip6: no
        module-config: iterator
        username: ""
        chroot: ""
        pidfile: ""
        local-zone: "." static
        local-data: "ns1.example.com A {address}"
        local-data: "ns2.example.com A {ABSENT}"
        "#
    );
    fs::write(&file, config)?;
    let mut unbound = server.cluster.net().command("unbound");
    unbound.args(["-dd", "-c"]).arg(&file);
    let resolver = Process::spawn("unbound", unbound, &file.with_extension("log"))?;
    let node = server.node();
    node.reconfigure(|settings| settings.recursors = format!("[{RESOLVER}]"));
    node.restart()?;
    server.cluster.wait_serving()?;
    Ok(resolver)
}

/// A zone can be set only while the cluster has two servers. The second one leaves again, so that the test of the
/// stored data needs only one machine.
fn set_zone(server: &Server) -> Result<()> {
    let machine = server.cluster.net().machine("s2")?;
    let mut settings = server.node().settings();
    "s2".clone_into(&mut settings.name);
    settings.address = machine.address().into();
    settings.registry = None;
    "{ enabled: false }".clone_into(&mut settings.docker);
    let directory = server.cluster.folder().join("s2");
    let second = Node::new(settings, Place::Machine(machine), directory)?;
    second.start()?;
    server.wait("the zone is set", || {
        let output = server
            .sh("swarmer proxy zone set apps.example.com --ns ns1.example.com,ns2.example.com")?;
        ensure!(output.contains(ABSENT), "{output}");
        Ok(())
    })?;
    server.wait("the second server leaves", || {
        run(second.command(binary::swarmer()?).args(["leave", "--yes"]))
    })?;
    answers_for_zone(server)
}

#[test]
#[ignore = "rewrites tests/fixtures/v0.5.0: see the README there"]
fn fixture_of_release_0_5_0() -> Result<()> {
    let phases = Phases::of("release 0.5.0 stores data");
    let server = FIXTURE.start_release(0)?;

    phases.phase("a public zone and the retention");
    let _resolver = start_resolver(&server)?;
    server.sh("swarmer proxy on --ca cluster")?;
    set_zone(&server)?;
    server.sh("swarmer backup retention volumes --daily 14 --weekly 4
         swarmer backup retention offsite --monthly 12")?;

    phases.phase("a stack with stored variables");
    copy_project(&server)?;
    server.sh(&format!(
        "cd blog; swarmer env set EDITION=production KEY=live
         swarmer up --host web={HOST} --strict --timeout 2m"
    ))?;
    shows(&server, "live")?;

    phases.phase("a token for a pattern deploys a preview");
    server.sh(&format!(
        "mkdir secrets; swarmer token create deployer --stack 'blog-pr-*' --expires 36500d >secrets/previews
         swarmer env set EDITION=preview KEY=test --name 'blog-pr-*'
         {AS_PIPELINE}; cd blog; {UP_PREVIEW} --host web=pr-7.example.com"
    ))?;
    preview_has_key(&server, "test")?;
    FIXTURE.save(&server, &REQUESTS)
}
