//! Today's program opens what a server of version 0.7.0 stored.

use anyhow::Result;
use harness::needs::{self, Need};
use harness::phases::Phases;
use harness::process::run;
use harness::{binary, floating_ip};

use super::super::fixture::{responds_as_before, set_clock_ahead};
use super::super::interface;
use super::super::server::{self, Server};
use super::{BEGAN, ENDED, FIXTURE, SITE, pass_check, serves_at_floating_address, timeline_has};

/// The fields that change with time, or whose wording may change.
const VARYING: [&str; 3] = ["changes", "now", "warnings"];

pub(crate) fn check_a_year_later() -> Result<()> {
    let programs = ["faketime", "keepalived"].map(Need::Program);
    if !needs::met(&[server::needs(), programs.into()].concat()) {
        return Ok(());
    }
    let phases = Phases::of("today's program starts with the data of version 0.7.0, a year later");
    let cluster = FIXTURE.unpack()?;
    let settings = cluster.folder().join("site.yaml");
    run(cluster.node("s1").command("cp").arg(settings).arg(SITE))?;
    set_clock_ahead(&cluster)?;
    let server = Server::start(cluster)?;
    let _floating = floating_ip::start(server.node(), &binary::swarmer()?)?;
    responds_as_before(&server, &FIXTURE.responses()?, &VARYING)?;
    serves_at_floating_address(&server)?;

    phases.phase("the open failure ends, without having begun again");
    pass_check(&server, "printer")?;
    timeline_has(&server, "printer", &[BEGAN, ENDED])?;
    timeline_has(&server, "scanner", &[BEGAN, ENDED])?;

    phases.phase("JSON fields are as released");
    interface::site::check(&server)?;
    server.cluster.still_serves()
}
