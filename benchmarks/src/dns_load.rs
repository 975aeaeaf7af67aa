//! What a DNS answer costs: one server, 1,000 names with one address each, asked by dnsperf.

use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use harness::process::run;
use harness::wait::until;

use crate::cluster::{Cluster, DNS, Product};
use crate::dns::Resolver;
use crate::figures::Better;
use crate::launch::{self, Shape};
use crate::{Bench, sizes};

const SECTION: &str = "DNS (1,000 names, A over UDP, dnsperf with 8 clients)";
const NAMES: usize = 1000;

fn lines(line: impl Fn(usize) -> String) -> String {
    (0..NAMES).map(|number| line(number) + "\n").collect()
}

/// Writes the names into `dir`, and returns the server's arguments.
pub(crate) fn configure(product: Product, dir: &Path, address: Ipv4Addr) -> Result<String> {
    let at = dir.display();
    if product == Product::Dnsmasq {
        fs::write(
            dir.join("hosts"),
            lines(|n| format!("{} s{n}.service.dev.bench", sizes::address(n))),
        )?;
        return Ok(format!(
            "-k -C /dev/null -u root --pid-file --no-resolv --no-hosts -H {at}/hosts -z -a {address} -p {DNS}"
        ));
    }
    let records = lines(|n| format!("s{n}.service 0 A {}", sizes::address(n)));
    fs::write(
        dir.join("dev.bench.zone"),
        format!("@ 0 SOA ns mail 1 1 1 1 0\n{records}"),
    )?;
    let config = format!(
        "server:\n  rundir: {at}\n  listen: {address}@{DNS}\ndatabase:\n  storage: {at}\nzone:\n  - domain: dev.bench\n    storage: {at}\n"
    );
    fs::write(dir.join("knot.conf"), config)?;
    Ok(format!("-c {at}/knot.conf"))
}

pub(crate) fn measure(bench: &mut Bench) -> Result<()> {
    use Product::{Before, Consul, Dnsmasq, Knot, Limit, Swarmer};
    let mut servers = Vec::new();
    for product in bench.installed(&[Swarmer, Before, Consul, Dnsmasq, Knot, Limit]) {
        let server = launch::start(
            product,
            &bench.programs,
            Shape {
                servers: 1,
                workers: 0,
            },
        )?;
        if matches!(product, Swarmer | Before | Consul) {
            crate::formation::first_write(&server)?;
            sizes::register(&server, NAMES)?;
        }
        let mut dns = Resolver::new(server.nodes[0].at(DNS), Duration::from_millis(200))?;
        until("it knows its names", Duration::from_secs(30), || {
            ensure!(dns.addresses(&server.service("s999"))?.len() == 1);
            Ok(())
        })?;
        servers.push(server);
    }
    let length = bench.load_length();
    for _ in 0..bench.rounds {
        let samples = bench.sample(&servers, |server, length, answers: &mut f64| {
            *answers += ask(server, length)?;
            Ok(())
        })?;
        for (server, (answers, processor)) in servers.iter().zip(samples) {
            let line = bench
                .figures
                .line(SECTION, "answers", "/s", Better::More, None);
            line.add(server.product, answers / length.as_secs_f64());
            let line = bench.figures.line(
                SECTION,
                "answers a second of processor",
                "/s",
                Better::More,
                None,
            );
            line.add(server.product, answers / processor.as_secs_f64());
            line.wanted_of = Some((Dnsmasq, 1.1));
        }
    }
    Ok(())
}

/// Returns how many good answers came.
fn ask(server: &Cluster, length: Duration) -> Result<f64> {
    let file = tempfile::NamedTempFile::new()?;
    fs::write(
        &file,
        lines(|n| format!("{} A", server.service(&format!("s{n}")))),
    )?;
    let address = server.nodes[0].address;
    let seconds = length.as_secs_f64();
    let arguments = format!("-s {address} -p {DNS} -c 8 -q 100 -l {seconds} -d");
    let output = run(Command::new("dnsperf")
        .args(arguments.split(' '))
        .arg(file.path()))?;
    let mut words = output
        .split_whitespace()
        .skip_while(|word| *word != "NOERROR");
    Ok(words.nth(1).with_context(|| output.clone())?.parse()?)
}
