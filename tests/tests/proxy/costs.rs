//! What a request through the entry costs, beside HAProxy on the same machine: both lead to the same task.

use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use harness::needs::Need;
use harness::process::{self, Process};
use harness::{needs, story::Story, wait};

use super::{Web, briefly, needed};

const HOST: &str = "shop.example.com";
const ROUNDS: usize = 5;
/// With HTTPS, and connections that are kept, as browsers do.
const LOAD: &str = "wrk -t 1 -c 32 -d 5s";
const NAMES: usize = 200;
const HAPROXY: &str = "
global
    nbthread 2
defaults
    mode http
    timeout connect 5s
    timeout client 60s
    timeout server 60s
    option forwardfor
frontend web
    bind :444 ssl crt FOLDER/both.pem alpn h2,http/1.1
    default_backend shop
backend shop
    server task TASK
";
const OWN_TLS: &str = "
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:prime256v1 -nodes -days 30 -subj /CN=shop.example.com \
    -keyout \"$1/key.pem\" -out \"$1/cert.pem\" && cat \"$1/cert.pem\" \"$1/key.pem\" >\"$1/both.pem\"
";

/// Processor time in ms, and own memory in MiB, of all processes with these words in their command line. The
/// program itself is the agent's, too.
fn used(words: &str) -> Result<(f64, f64)> {
    let (mut time, mut memory) = (0.0, 0.0);
    for entry in fs::read_dir("/proc")? {
        let folder = entry?.path();
        let read = |file: &str| fs::read_to_string(folder.join(file)).unwrap_or_default();
        if !read("cmdline").replace('\0', " ").contains(words) {
            continue;
        }
        let stat = read("stat");
        let fields: Vec<&str> = stat
            .rsplit(')')
            .next()
            .unwrap_or_default()
            .split(' ')
            .collect();
        let field = |number: usize| fields.get(number).and_then(|text| text.parse::<f64>().ok());
        // utime and stime, of 10 ms each.
        time += (field(12).unwrap_or(0.0) + field(13).unwrap_or(0.0)) * 10.0;
        let status = read("status");
        let own = status
            .lines()
            .find_map(|line| line.strip_prefix("RssAnon:"));
        let own = own.and_then(|own| own.trim().split(' ').next()?.parse::<f64>().ok());
        memory += own.unwrap_or(0.0) / 1024.0;
    }
    Ok((time, memory))
}

fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values[values.len() / 2]
}

#[test]
#[ignore = "a measurement: make soak"]
fn a_request_costs_little() -> Result<()> {
    let own = ["wrk", "haproxy", "openssl"].map(Need::Program);
    let name = "a_request_costs_little";
    if !needs::met(name, &[&needed()[..], &own].concat()) {
        return Ok(());
    }
    let story = Story::of("the same task behind the entry and behind HAProxy");
    let web = Web::start(1, 0)?;
    web.swarmer(&["proxy", "on", "--ca", "cluster"])?;
    let more = (1..NAMES).map(|number| format!(" name-{number}.example.com"));
    let names = format!("{HOST}{}", more.collect::<String>());
    // As one word, which `create` would split.
    let mut create = web.cluster.node("s1").command("docker");
    create.args([
        "service",
        "create",
        "-d",
        "--no-resolve-image",
        "--name",
        "shop",
    ]);
    create.args(["--mount", "type=bind,source=/var/lib/counts,target=/counts"]);
    process::run(create.args(["--label", &format!("swarmer.host={names}"), super::IMAGE]))?;
    let last = format!("https://name-{}.example.com/", NAMES - 1);
    web.wait("all names have certificates", || {
        briefly();
        web.curl("s1", &last, &[])?;
        web.curl("s1", &format!("https://{HOST}/"), &[])
    })?;
    let idle = used("entry serve")?.1;
    eprintln!("    {NAMES} names: {idle:.1} MiB");

    let folder = web.cluster.folder().join("haproxy");
    fs::create_dir_all(&folder)?;
    let path = folder.to_str().context("no text")?;
    process::run(process::mortal("sh").args(["-c", OWN_TLS, "sh", path]))?;
    let task = web.docker("ps -q --filter name=shop")?;
    let format = "{{(index .NetworkSettings.Networks \"bridge\").IPAddress}}";
    let address = web
        .cluster
        .engine("s1")
        .docker(&["inspect", "--format", format, task.trim()])?;
    let config = HAPROXY
        .replace("FOLDER", path)
        .replace("TASK", &format!("{}:8080", address.trim()));
    fs::write(folder.join("haproxy.cfg"), config)?;
    let mut haproxy = web.cluster.node("s1").command("haproxy");
    haproxy.args(["-db", "-f"]).arg(folder.join("haproxy.cfg"));
    let _haproxy = Process::spawn("haproxy", haproxy, &folder.join("log"))?;

    story.phase("requests, in turn through each");
    // wrk asks for the certificate of the name in the address.
    let own = web.cluster.node("s1").address();
    let line = format!("echo {own} {HOST} >>/etc/hosts");
    process::run(web.cluster.node("s1").command("sh").args(["-c", &line]))?;
    let (mut ratios, mut writes) = (Vec::new(), Vec::new());
    for _ in 0..ROUNDS {
        let (ours, own_writes) = cost(&web, "entry serve", 443)?;
        let (theirs, their_writes) = cost(&web, "haproxy -db", 444)?;
        eprintln!(
            "    {ours:.3} ms a request, HAProxy {theirs:.3} ms; 99 of 100 writes of keys take up to \
             {own_writes:.1} and {their_writes:.1} ms"
        );
        ratios.push(ours / theirs);
        writes.push(own_writes / their_writes);
    }
    let (ratio, writes) = (median(ratios), median(writes));
    let after = used("entry serve")?.1;
    eprintln!(
        "    {ratio:.2} times HAProxy's processor time; writes {writes:.2}; {after:.1} MiB afterwards"
    );
    ensure!(idle < 15.0, "{idle} MiB");
    ensure!(ratio < 3.0, "{ratio}");
    Ok(())
}

/// Processor time a request, and how long 99 of 100 writes of keys took meanwhile at most; both in ms.
fn cost(web: &Web, words: &str, port: u16) -> Result<(f64, f64)> {
    let before = used(words)?.0;
    let mut wrk = web.cluster.node("s1").command("sh");
    let line = format!("{LOAD} https://{HOST}:{port}/");
    let over = AtomicBool::new(false);
    let (said, mut times) = thread::scope(|scope| {
        let writing = scope.spawn(|| {
            let mut times = Vec::new();
            while !over.load(Ordering::Relaxed) {
                let (took, put) = wait::timed(|| web.cluster.node("s1").kv_put("cost", "x"));
                put?;
                times.push(took.as_secs_f64() * 1000.0);
            }
            anyhow::Ok(times)
        });
        let said = process::run(wrk.args(["-c", &line]));
        over.store(true, Ordering::Relaxed);
        anyhow::Ok((said?, writing.join().expect("no panic")?))
    })?;
    times.sort_by(f64::total_cmp);
    let slow = times
        .get(times.len() * 99 / 100)
        .context("no key was written")?;
    let count = said
        .lines()
        .find_map(|line| line.trim().split_once(" requests in"));
    let count: f64 = count.context(said.clone())?.0.parse()?;
    ensure!(!said.contains("Non-2xx"), "{said}");
    wait::briefly(Duration::from_millis(200));
    Ok(((used(words)?.0 - before) / count, *slow))
}
