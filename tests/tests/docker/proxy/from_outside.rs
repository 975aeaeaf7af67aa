//! The path from one label to HTTPS.

use anyhow::{Context as _, Result, ensure};
use harness::{needs, phases::Phases, process};

use super::{Web, briefly, needed};

const HOST: &str = "shop.example.com";
/// Requests per second. While no task runs, each needs a new TLS connection, which is costly in a debug build.
const RATE: u32 = 8;

#[test]
fn one_label_leads_from_a_name_to_a_service() -> Result<()> {
    if !needs::met(&needed()) {
        return Ok(());
    }
    let phases =
        Phases::of("a web shop gets one label, and HTTPS on every node that serves the web");
    let web = Web::start(2, 1)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    web.create(
        "shop",
        &format!("--replicas 1 --label swarmer.host={HOST} --env VERSION=1"),
    )?;
    create_services_that_listen_on_one_address(&web)?;
    let url = format!("https://{HOST}/a?b=c");

    phases.phase("both servers answer over HTTPS, wherever the only task runs");
    for node in ["s1", "s2"] {
        let answer = web.wait(&format!("{node} serves the shop"), || {
            briefly();
            web.curl(node, &url, &[])
        })?;
        ensure!(answer.starts_with("GET /a?b=c 1 0 for="), "{answer}");
        ensure!(
            answer.ends_with(&format!("proto=https host={HOST}\n")),
            "{answer}"
        );
    }
    let old = web.curl("s2", &url, &["--http1.1"])?;
    ensure!(old.starts_with("GET /a?b=c"), "{old}");

    let shown = web.swarmer(&["proxy"])?;
    ensure!(
        shown.contains("certificates from cluster") && shown.contains(HOST),
        "{shown}"
    );

    phases.phase("HTTP leads to HTTPS; a worker that nobody named serves nothing");
    let plain = format!("http://{HOST}/a?b=c");
    let moved = web.curl(
        "s1",
        &plain,
        &["-o", "/dev/null", "-w", "%{http_code} %{redirect_url}"],
    )?;
    ensure!(moved == format!("308 {url}"), "{moved}");
    ensure!(web.curl("w1", &url, &[]).is_err());

    phases.phase("the only task is replaced, twice: no GET fails, and no POST arrives twice");
    let found = web.load(RATE, HOST, &["s1", "s2"], || {
        for version in ["2", "3"] {
            wait_for_posts(&web)?;
            web.docker(&format!(
                "service update -d --env-add VERSION={version} shop"
            ))?;
            web.wait(&format!("version {version} answers"), || {
                let answer = web.curl("s1", &url, &[])?;
                ensure!(answer.contains(&format!(" {version} 0 ")), "{answer}");
                Ok(())
            })?;
        }
        wait_for_posts(&web)
    })?;
    eprintln!("    {found}");
    let count = |key: &str| found[key].as_u64().unwrap_or(u64::MAX);
    // Without an overlay network, a task may stop before it is drained, and the POSTs on their way to it then fail.
    // `rolling_updates_under_load` limits their number.
    ensure!(count("Failed") == count("FailedPosts"), "{found:#}");
    ensure!((count("Twice"), count("Lost")) == (0, 0), "{found:#}");
    phases.phase("an application on its overlay address is reached; one on 127.0.0.1 is diagnosed");
    check_services_that_listen_on_one_address(&web)
}

/// Waits until the load reaches the task that runs now.
fn wait_for_posts(web: &Web) -> Result<()> {
    let wanted = web.received_posts()?.len() + 4;
    web.wait("new POSTs arrive", || {
        briefly();
        let received = web.received_posts()?.len();
        ensure!(received >= wanted, "{received} of {wanted} have arrived");
        Ok(())
    })
}

fn create_services_that_listen_on_one_address(web: &Web) -> Result<()> {
    web.docker("network create --driver overlay shop")?;
    let common = "--constraint node.hostname==w1 --network shop --endpoint-mode dnsrr";
    for (name, listen) in [("next", "hostname"), ("loopback", "127.0.0.1")] {
        let label = format!("--label swarmer.host={name}.example.com");
        web.create(name, &format!("{common} --env LISTEN={listen} {label}"))?;
    }
    Ok(())
}

fn check_services_that_listen_on_one_address(web: &Web) -> Result<()> {
    web.wait("the application on its overlay address answers", || {
        briefly();
        web.curl("s1", "https://next.example.com/", &[])
    })?;
    web.wait(
        "the status explains the other one, before any request",
        || {
            briefly();
            let mut status = web.cluster.node("s1").swarmer_as_root(&["status"])?;
            let status = process::printed(&process::output(&mut status)?);
            ensure!(status.contains("only on 127.0.0.1:8080"), "{status}");
            Ok(())
        },
    )?;
    let ip = |line: &str| process::run(web.cluster.node("w1").command("ip").args(line.split(' ')));
    let route = ip("route show table 8303")?;
    let (overlay, _) = route.split_once(" via ").context("there is no route")?;
    let of_other_programs = ip(&format!("route get {overlay}")).unwrap_or_default();
    ensure!(
        !of_other_programs.contains("docker_gwbridge"),
        "{of_other_programs}"
    );
    web.docker("service rm next")?;
    web.wait("the route ends with its task", || {
        briefly();
        let left = ip("route show table 8303").unwrap_or_default() + &ip("rule show table 8303")?;
        ensure!(left.trim().is_empty(), "{left}");
        Ok(())
    })
}
