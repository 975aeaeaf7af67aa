//! What is wrong is told, also what does not stop the cluster.

use std::fs;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use harness::Cluster;
use harness::lab::{self, Lab};
use harness::needs::{self, Need};
use harness::node::Node;
use harness::phases::Phases;
use harness::process::{output, printed, with_input};
use serde_json::Value;

/// Nodes report their clocks every 20 s.
const SOON: Duration = Duration::from_secs(60);
/// Until then the node has seen by its clock that its certificate is old.
const NOTICED: Duration = Duration::from_secs(35);
/// The exit code of `--wait-healthy` after its time-out.
const TIMED_OUT: i32 = 3;
/// Programs that load it believe that it is a month later while the file exists that `AHEAD` names.
const CLOCK: &str = r#"
#define _GNU_SOURCE
#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>
#include <unistd.h>

int clock_gettime(clockid_t clock, struct timespec *now) {
    static int (*real)(clockid_t, struct timespec *);
    if (!real) real = dlsym(RTLD_NEXT, "clock_gettime");
    int failed = real(clock, now);
    if (clock == CLOCK_REALTIME && !access(getenv("AHEAD"), F_OK)) now->tv_sec += 30 * 86400 + 3600;
    return failed;
}
"#;

fn compile_clock(to: &Path) -> Result<()> {
    let mut compiler = Command::new("cc");
    compiler.args(["-shared", "-fPIC", "-x", "c", "-", "-ldl", "-o"]);
    let compiled = with_input(compiler.arg(to), CLOCK.as_bytes())?;
    ensure!(compiled.status.success(), "{}", printed(&compiled));
    Ok(())
}

/// Waits until `node` renews its lease the next time.
fn wait_renewed(cluster: &Cluster, node: &Node) -> Result<()> {
    let since = Instant::now();
    cluster.wait(&format!("{} renews its lease", node.name()), SOON, || {
        let passed = since.elapsed();
        let status: Value = node.http_get("/v1/swarmer/status")?.json()?;
        let members = status["members"].as_array().context("no members")?;
        let row = members.iter().find(|row| row["name"] == node.name());
        let age = row.and_then(|row| row["lease_age"].as_u64());
        let age = Duration::from_millis(age.context("it has no lease")?);
        ensure!(age < passed, "its lease is {age:?} old");
        Ok(())
    })
}

/// Sets the node's clock ahead by creating the file `ahead`, and runs `check`.
///
/// With that clock, the node cannot open new connections. If the test machine stalls for so long that even w1 loses
/// its leader, the node's failure therefore says nothing, and the check starts once more.
fn with_wrong_clock<T>(
    cluster: &Cluster,
    node: &Node,
    ahead: &Path,
    check: impl Fn() -> Result<T>,
) -> Result<T> {
    let stalls = || cluster.node("w1").log().matches("no leader for").count();
    let before = stalls();
    fs::write(ahead, "")?;
    let result = check();
    if result.is_ok() || stalls() == before {
        return result;
    }
    fs::remove_file(ahead)?;
    cluster.wait_serving()?;
    wait_renewed(cluster, node)?;
    fs::write(ahead, "")?;
    check()
}

#[test]
fn status_names_what_is_wrong() -> Result<()> {
    let needs = [lab::NEEDS, &[Need::Program("cc")]].concat();
    if !needs::met(&needs) {
        return Ok(());
    }
    let phases = Phases::of("a node without Docker, a dead server, a clock that is a month ahead");
    let lab = Arc::new(Lab::new()?);
    let cluster = Cluster::of(3).workers(2).in_lab(&lab).prepare()?;
    let clock = cluster.folder().join("clock.so");
    compile_clock(&clock)?;
    let ahead = |node: &Node| cluster.folder().join(format!("{}-is-ahead", node.name()));
    let no_docker = cluster.node("w1");
    let wrong_clock = cluster.node("w2");
    no_docker.reconfigure(|settings| settings.docker = "{ enabled: true }".to_owned());
    for node in [wrong_clock, cluster.node("s2")] {
        node.reconfigure(|settings| {
            let environment = [("LD_PRELOAD", clock.clone()), ("AHEAD", ahead(node))];
            let environment =
                environment.map(|(key, value)| (key.to_owned(), value.display().to_string()));
            settings.environment.extend(environment);
        });
    }
    cluster.start_all()?;
    cluster.wait_serving()?;
    let status_says = |wanted: &[&str]| {
        cluster.wait(&format!("status says {wanted:?}"), SOON, || {
            let text = printed(&output(&mut cluster.swarmer("s1", &["status"])?)?);
            ensure!(wanted.iter().all(|part| text.contains(part)), "{text}");
            Ok(())
        })
    };
    let engine = "w1 has a Docker Engine that does not answer";
    status_says(&["health    w1 has", "(failures tolerated: 1)", engine])?;

    phases.phase("a server starts with a clock that is a month ahead, and then it is set");
    let server = cluster.node("s2");
    server.terminate()?;
    fs::write(ahead(server), "")?;
    server.start()?;
    cluster.wait(
        "s2 has signed itself a certificate of next month",
        SOON,
        || {
            let renewed = server.log().contains("certificate");
            ensure!(renewed, "{}", server.log());
            Ok(())
        },
    )?;
    status_says(&["s2 is unreachable"])?;
    fs::remove_file(ahead(server))?;
    cluster.wait_serving()?;

    phases.phase("one of three servers dies");
    cluster.node("s3").kill()?;
    let dead = "s3 is unreachable";
    let spare = "If one more server fails, nothing can be written.";
    status_says(&[dead, spare, engine])?;
    cluster.wait_serving()?;
    // It may have used s3, and with a wrong clock it can't connect to another server.
    wait_renewed(&cluster, wrong_clock)?;

    phases.phase("the clock of w2 jumps ahead");
    let clock = "w2 has a clock that is 30 d ahead";
    let renewals = || wrong_clock.log().matches("renewed this node's").count();
    let renewed = with_wrong_clock(&cluster, wrong_clock, &ahead(wrong_clock), || {
        let before = renewals();
        status_says(&[dead, engine, clock])?;
        thread::sleep(NOTICED);
        status_says(&[dead, engine, clock])?;
        Ok(renewals() - before)
    })?;
    ensure!(renewed < 5, "the certificate was renewed {renewed} times");
    waiting_times_out(&cluster)
}

fn waiting_times_out(cluster: &Cluster) -> Result<()> {
    let wait = ["status", "--wait-healthy", "--timeout", "1s"];
    let waited = output(&mut cluster.swarmer("s1", &wait)?)?;
    let code = waited.status.code();
    ensure!(code == Some(TIMED_OUT), "{}", printed(&waited));
    Ok(())
}
