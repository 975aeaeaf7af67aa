//! Generates the stored data in `tests/fixtures/v0.7.0` with the program of that release.

use anyhow::Result;
use harness::binary;
use harness::floating_ip::{self, ADDRESS};
use harness::phases::Phases;
use serde_json::json;

use super::super::server::Server;
use super::{BEGAN, ENDED, FIXTURE, SITE, pass_check, serves_at_floating_address, timeline_has};

/// The responses that today's program must repeat.
const REQUESTS: [&str; 5] = [
    "GET /v1/swarmer/site",
    "GET /v1/swarmer/events?subject=printer",
    "GET /v1/swarmer/events?subject=scanner",
    "GET /v1/swarmer/stacks/board",
    "GET /v1/swarmer/projects/board",
];
/// An address in the lab that no machine has.
const ABSENT: &str = "10.77.0.250";

/// The lab's machines have no systemd to apply the settings. The file gets the form in which the release stores it.
fn store_site_settings(server: &Server) -> Result<()> {
    server.sh(&format!(
        r#"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 7300 -subj /CN=company \
             -keyout company.key -out company.pem
         jq -n --rawfile ca company.pem '{{
             proxy: {{url: "http://{ABSENT}:3128", user: "svc", password: "p@ss: word", except: [".example.com"]}},
             ca_certificates: [$ca],
             time_servers: ["{ABSENT}"],
             registry_mirrors: ["https://{ABSENT}"],
             floating_ip: "{ADDRESS}"
         }}' >{SITE}
         curl -sSf --unix-socket /var/lib/swarmer/swarmer.sock http://localhost/v1/swarmer/site >site.json
         jq -ej .Document site.json >site.yaml
         cp site.yaml {SITE}"#
    ))?;
    server.node().restart()?;
    server.cluster.wait_serving().map(drop)
}

#[test]
#[ignore = "rewrites tests/fixtures/v0.7.0: see the README there"]
fn fixture_of_release_0_7_0() -> Result<()> {
    let phases = Phases::of("release 0.7.0 stores data");
    let server = FIXTURE.start_release(0)?;

    phases.phase("site settings, and a project at the floating address");
    server.sh(&format!(
        "cp -r '{}' .; cd board
         swarmer env set GREETING=hello
         swarmer proxy on --ca cluster
         swarmer up --publish --yes --timeout 2m",
        FIXTURE.path("board").display()
    ))?;
    store_site_settings(&server)?;
    let _floating = floating_ip::start(server.node(), &binary::swarmer()?)?;
    serves_at_floating_address(&server)?;

    phases.phase("a failure that has ended, and one that has not");
    for name in ["printer", "scanner"] {
        let service = json!({ "Name": name, "Check": { "TTL": "1h", "Status": "critical" } });
        server.request("PUT /v1/agent/service/register", &service.to_string())?;
    }
    timeline_has(&server, "printer", &[BEGAN])?;
    timeline_has(&server, "scanner", &[BEGAN])?;
    pass_check(&server, "scanner")?;
    timeline_has(&server, "scanner", &[BEGAN, ENDED])?;
    // A check that passes would expire in the stored data.
    server.request("PUT /v1/agent/service/deregister/scanner", "")?;
    FIXTURE.save(&server, &REQUESTS)
}
