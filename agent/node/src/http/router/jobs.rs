//! The routes for scheduled jobs.

use swarmer_http::endpoint::{Endpoint, STALE, operator};

use crate::http::swarmer::jobs;

#[rustfmt::skip]
pub(super) fn scheduled_jobs() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/jobs/{name}")
            .on("GET", jobs::show).restricted().description("Returns a scheduled job with its next due time and its last runs, newest first").query(STALE)
            .on("PUT", jobs::run).deployers().description("Starts a run of a scheduled job now, unless one is still running").query(&[
                ("request_id", "Any text of up to 64 bytes; a repeated request with the same ID starts no second run"),
            ])
            .lists("Lists the scheduled jobs"),
        operator("/v1/swarmer/jobs-stop/{name}")
            .on("PUT", jobs::stop).deployers().description("Stops the run of a scheduled job that is pending or running, and returns it, or null if there is none").query(&[
                ("run", "Stop only the run with this ID"),
            ]),
        operator("/v1/swarmer/jobs-pause/{name}")
            .on("PUT", jobs::pause).deployers().description("Pauses the schedule of a job; a run in progress continues")
            .on("DELETE", jobs::resume).deployers().description("Resumes the schedule of a job, without making up for the runs that it has missed"),
        operator("/v1/swarmer/jobs-log/{name}")
            .on("GET", jobs::log).restricted().description("Returns a run of a scheduled job with the end of its output").query(&[
                ("run", "ID of the run (default: the newest run that was not skipped)"),
            ]),
    ]
}
