//! DNS, as resolvers and load balancers use it.

use anyhow::{Result, ensure};
use harness::dns::Dig;
use harness::needs::{self, Need};

use super::api::{SOON, cluster, put, worker};

const NEEDS: &[Need] = &[Need::Program("dig")];
const MANY: usize = 8;

/// An instance of `service` on a node without an agent, with a check of that node.
fn external(service: &str, node: &str, address: &str, status: &str) -> Result<()> {
    let body = format!(
        r#"{{"Node": "{node}", "Address": "{address}", "Service": {{"Service": "{service}", "Port": 80}},
            "Check": {{"Name": "disk", "Status": "{status}"}}}}"#
    );
    put("/v1/catalog/register", &body, 200, "true").map(drop)
}

/// A service with many instances, in the worker's copy of the catalog.
fn many(service: &str, network: &str) -> Result<()> {
    for number in 1..=MANY {
        let node = format!("{service}-{number}");
        external(service, &node, &format!("{network}.{number}"), "passing")?;
    }
    cluster().wait("the DNS knows all instances", SOON, || {
        let found = worker().resolve(&format!("{service}.service.consul"))?;
        ensure!(found.len() == MANY, "{found:?}");
        Ok(())
    })
}

fn ask(name: &str, kind: &str, options: &[&str]) -> Result<Dig> {
    // Without a second query over TCP.
    worker().dig_with(name, kind, &[&["+ignore"], options].concat())
}

/// The name does not exist, or has no such record.
fn negative(dig: &Dig, status: &str) -> Result<()> {
    let soa = dig.authority.iter().any(|record| record.kind == "SOA");
    ensure!(
        dig.status == status && dig.answers.is_empty() && soa,
        "{}",
        dig.text
    );
    Ok(())
}

#[test]
fn dns_answers_have_the_form_that_resolvers_expect() -> Result<()> {
    if !needs::met(NEEDS) {
        return Ok(());
    }
    many("row19", "198.51.100")?;
    let name = "row19.service.consul";
    for options in ["+bufsize=4096", "+tcp"] {
        let all = ask(name, "A", &[options])?;
        ensure!(all.data("A").len() == MANY, "{options}: {}", all.text);
    }
    let srv = ask(name, "SRV", &["+bufsize=4096"])?;
    let targets = srv.data("SRV");
    ensure!(targets.len() == MANY, "{}", srv.text);
    for target in &targets {
        let host = target.rsplit(' ').next().unwrap_or_default();
        let mut glue = srv.additional.iter();
        let found = glue.any(|record| record.name == host && record.kind == "A");
        ensure!(found, "no address for {host}: {}", srv.text);
    }
    negative(&ask(name, "AAAA", &[])?, "NOERROR")?;
    negative(&ask("none.service.consul", "A", &[])?, "NXDOMAIN")?;
    let foreign = ask("example.com", "A", &[])?;
    ensure!(foreign.status == "REFUSED", "{}", foreign.text);
    let mixed = "RoW19.SerVice.ConSul";
    let echoed = ask(mixed, "A", &["+bufsize=4096"])?;
    let owner = format!("{mixed}.");
    let same = echoed.answers.iter().all(|record| record.name == owner);
    ensure!(same && echoed.answers.len() == MANY, "{}", echoed.text);
    let pointer = ask("198.51.100.1", "PTR", &[])?;
    let name = "row19-1.node.dev.test.";
    ensure!(pointer.data("PTR") == [name], "{}", pointer.text);
    Ok(())
}

#[test]
fn critical_checks_and_maintenance_hide_instances() -> Result<()> {
    let is = |service: &str, expected: &[&str]| {
        cluster().wait("the DNS has the healthy instances", SOON, || {
            let found = worker().resolve(&format!("{service}.service.consul"))?;
            let found: Vec<String> = found.iter().map(ToString::to_string).collect();
            ensure!(found == expected, "{service}: {found:?}, not {expected:?}");
            Ok(())
        })
    };
    let one = "192.0.2.201";
    let two = "192.0.2.202";
    for service in ["row20-a", "row20-b"] {
        external(service, "row20-1", one, "passing")?;
        external(service, "row20-2", two, "passing")?;
        is(service, &[one, two])?;
    }
    external("row20-a", "row20-1", one, "critical")?;
    external("row20-a", "row20-2", two, "warning")?;
    is("row20-a", &[two])?;
    is("row20-b", &[two])?;

    put(
        "/v1/agent/service/register",
        r#"{"Name": "row20"}"#,
        200,
        "",
    )?;
    let own = worker().address().to_string();
    is("row20", &[&own])?;
    let maintenance = |enable: &str| {
        let path = format!("/v1/agent/service/maintenance/row20?enable={enable}");
        put(&path, "", 200, "")
    };
    maintenance("true")?;
    is("row20", &[])?;
    maintenance("false")?;
    is("row20", &[&own])
}
