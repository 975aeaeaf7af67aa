//! The long tests that belong to [`crate::cluster::alert_targets`].

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::needs;
use harness::smtp::{self, Tls};
use serde_json::json;

use crate::cluster::alert_targets::Site;

#[test]
#[ignore = "takes minutes: make soak"]
fn the_output_of_a_check_stays_text_in_every_format() -> Result<()> {
    if !needs::met(smtp::NEEDS) {
        return Ok(());
    }
    let site = Site::start()?;
    let url = format!("{},closed@example.com", site.mail.url(Tls::Start));
    site.expect(&["add", "starttls", &url, "--replace"], 0, "Saved")?;
    let server = site.cluster.node("s1");
    let service = json!({ "Name": "checkout", "Check": { "CheckID": "up", "TTL": "1h", "Status": "passing" } });
    server
        .http_put("/v1/agent/service/register", service.to_string())?
        .ok()?;
    let quoted = format!(
        "<!channel> @everyone ```\r\nBcc: x@example.com\r\n.\r\n{}",
        "é&".repeat(1000)
    );
    let failure = json!({ "Status": "critical", "Output": quoted });
    server
        .http_put("/v1/agent/check/update/up", failure.to_string())?
        .ok()?;
    let within = Duration::from_secs(120);
    site.cluster.wait("each target has the alert", within, || {
        site.each_has_received(1)
    })?;
    for receiver in &site.receivers {
        let json = receiver.received()[0].json.to_string();
        ensure!(json.contains("!channel"), "{json}");
    }
    server.http_put("/v1/agent/check/pass/up", "")?.ok()?;
    site.cluster
        .wait("each target has the resolution", within, || {
            site.each_has_received(2)
        })?;
    let mails = site.mail.received()?;
    ensure!(
        mails[0]["body"].to_string().contains("<!channel>"),
        "{mails:?}"
    );
    for mail in &mails {
        ensure!(mail["recipients"] == json!(["ops@example.com"]), "{mail}");
        ensure!(mail["headers"]["bcc"].is_null(), "{mail}");
        ensure!(
            mail["headers"]["references"] == mails[0]["headers"]["references"],
            "{mail}"
        );
    }
    Ok(())
}
