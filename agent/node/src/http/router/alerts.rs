//! The routes for alert targets.

use swarmer_http::endpoint::{Endpoint, STALE, operator};

use crate::http::swarmer::alerts;

const TEST: &[(&str, &str)] = &[
    STALE[0],
    ("all", "Also send a message from each other server"),
];

#[rustfmt::skip]
pub(super) fn alert_targets() -> Vec<Endpoint> {
    vec![
        operator("/v1/swarmer/alerts")
            .on("GET", alerts::show).description("Lists the alert targets and their delivery status, without their URLs").query(STALE),
        operator("/v1/swarmer/alerts/targets/{name}")
            .on("PUT", alerts::add).description("Adds an alert target; its URL is stored encrypted").body(r#"{"url": "ntfy+https://HOST/TOPIC", "warnings": false, "replace": false}"#)
            .on("DELETE", alerts::remove).description("Removes an alert target and its undelivered messages"),
        operator("/v1/swarmer/alerts/test/{name}")
            .on("PUT", alerts::test).description("Sends a test message from this server to an alert target, and returns the result")
            .query(TEST),
        operator("/v1/swarmer/connections")
            .on("GET", alerts::check_connections).description("Returns the alert targets and the off-site repository to which this server cannot connect; sends no message").query(STALE),
        operator("/v1/swarmer/alerts/mute")
            .on("PUT", alerts::mute).description("Mutes alerts").query(&[("seconds", "Duration of the mute, at most one week")])
            .on("DELETE", alerts::unmute).description("Ends the mute"),
        operator("/v1/swarmer/alerts/heartbeat")
            .on("PUT", alerts::set_heartbeat).description("Sets the URL that the leader calls every minute; it is stored encrypted").body(r#"{"url": "https://HOST/ping/ID"}"#)
            .on("DELETE", alerts::remove_heartbeat).description("Turns the heartbeat off"),
    ]
}
