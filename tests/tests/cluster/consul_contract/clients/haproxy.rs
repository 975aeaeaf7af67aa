//! HAProxy fills a backend from SRV records.

use std::collections::BTreeSet;
use std::net::IpAddr;

use anyhow::{Result, ensure};
use harness::http::Connection;
use harness::needs::{self, Need};
use harness::place::Place;
use harness::process::{Process, child_command};

use crate::cluster::consul_contract::api::{SOON, cluster, put, worker};

const PORT: u16 = 8080;

/// HAProxy is the instances, too: each answers with its name.
fn config(balancer: IpAddr, instances: &[(&str, IpAddr)]) -> String {
    let mut config = format!(
        "defaults
    mode http
    timeout connect 1s
    timeout client 5s
    timeout server 5s
resolvers swarmer
    nameserver w1 {}
    accepted_payload_size 8192
    timeout resolve 100ms
    timeout retry 100ms
    hold valid 100ms
listen balancer
    bind {balancer}:{PORT}
    server-template web 5 _row24-haproxy._tcp.service.consul resolvers swarmer init-addr none
",
        worker().dns_address()
    );
    for (name, address) in instances {
        config.push_str(&format!(
            "frontend {name}
    bind {address}:{PORT}
    http-request return status 200 content-type text/plain string {name}
"
        ));
    }
    config
}

#[test]
fn haproxy_sends_requests_to_healthy_instances() -> Result<()> {
    if !needs::met(&[Need::Program("haproxy")]) {
        return Ok(());
    }
    let [balancer, one, two] = [1, 2, 3].map(|number| cluster().free_address(number));
    let instances = [("one", one), ("two", two)];
    let file = cluster().folder().join("haproxy.cfg");
    std::fs::write(&file, config(balancer, &instances))?;
    let mut command = child_command("haproxy");
    command.arg("-db").arg("-f").arg(&file);
    let haproxy = Process::spawn("haproxy", command, &file.with_extension("log"))?;

    let ask = || {
        let to = (balancer, PORT).into();
        let answer = Connection::open(&Place::Loopback, to, SOON)?.call("GET", "/", b"")?;
        Ok::<_, anyhow::Error>(answer.ok()?.text())
    };
    // It takes turns, so twice as many requests as instances reach them all.
    let reach = |expected: &[&str]| {
        let fact = format!("requests reach {expected:?}");
        let reached = cluster().wait(&fact, SOON, || {
            let answers: BTreeSet<String> = (0..4).map(|_| ask()).collect::<Result<_>>()?;
            ensure!(answers.iter().eq(expected), "{answers:?}");
            Ok(())
        });
        reached.map_err(|error| error.context(haproxy.log_end(30)))
    };
    for (name, address) in instances {
        let body = format!(
            r#"{{"Name": "row24-haproxy", "ID": "row24-haproxy-{name}", "Address": "{address}", "Port": {PORT},
                "Check": {{"TTL": "10m", "Status": "passing"}}}}"#
        );
        put("/v1/agent/service/register", &body, 200, "")?;
    }
    reach(&["one", "two"])?;
    let check = "service:row24-haproxy-one";
    put(&format!("/v1/agent/check/fail/{check}"), "", 200, "")?;
    reach(&["two"])?;
    put(&format!("/v1/agent/check/pass/{check}"), "", 200, "")?;
    reach(&["one", "two"])
}
