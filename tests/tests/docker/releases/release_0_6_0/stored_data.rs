//! Today's program opens what a server of version 0.6.0 stored.

use anyhow::Result;
use harness::needs::{self, Need};
use harness::phases::Phases;

use super::super::fixture::{responds_as_before, set_clock_ahead};
use super::super::interface;
use super::super::server::{self, Server};
use super::{FIXTURE, only_the_labelled_service_writes, runs_with};

/// The fields that change with time, or whose wording may change.
const VARYING: [&str; 3] = ["changes", "now", "warnings"];

pub(crate) fn check_a_year_later() -> Result<()> {
    if !needs::met(&[server::needs(), vec![Need::Program("faketime")]].concat()) {
        return Ok(());
    }
    let phases = Phases::of("today's program starts with the data of version 0.6.0, a year later");
    let cluster = FIXTURE.unpack()?;
    set_clock_ahead(&cluster)?;
    let server = Server::start(cluster)?;
    responds_as_before(&server, &FIXTURE.responses()?, &VARYING)?;
    runs_with(&server, "second", "rotated")?;
    only_the_labelled_service_writes(&server, "after")?;

    phases.phase("JSON fields are as released");
    interface::history::check(&server)?;

    phases.phase("an undo deploys a value that only the stored history has");
    server.sh("swarmer env undo 2 --name polls --yes")?;
    runs_with(&server, "first", "rotated")?;
    server.cluster.still_serves()
}
