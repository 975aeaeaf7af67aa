//! The long test that belongs to [`crate::docker::proxy::zone`].

use std::time::Duration;

use anyhow::{Result, ensure};
use harness::needs::Need;
use harness::wait;

use crate::docker::proxy::entry;
use crate::docker::proxy::zone::{Internet, UNBOUND, is_possible};
use crate::docker::up::{sh, until};

const BIND: &str = "198.51.100.3";

/// Both resolvers have the full answer in their caches when the fault begins.
fn leaves(internet: &Internet, count: usize, fault: impl FnOnce() -> Result<()>) -> Result<()> {
    [UNBOUND, BIND]
        .iter()
        .try_for_each(|resolver| internet.lists(resolver, 3))?;
    fault()?;
    wait::sleep(
        "the probes fail, and the answers expire",
        Duration::from_secs(15),
    );
    for resolver in [UNBOUND, BIND] {
        let found = internet.addresses(resolver)?;
        ensure!(found.len() == count, "{resolver}: {found:?}");
    }
    internet.visit(20)
}

#[test]
#[ignore = "takes minutes: make soak"]
fn the_zone_survives_reboots_a_frozen_proxy_and_two_dead_servers() -> Result<()> {
    if !is_possible(&[Need::Program("named")]) {
        return Ok(());
    }
    let mut internet = Internet::start()?;
    internet.outside(&format!("ip address add {BIND} dev lo"))?;
    internet.daemon("named", "-g", &format!(r#"options {{ directory "DIR"; pid-file none; session-keyfile none; listen-on {{ {BIND}; }}; listen-on-v6 {{ none; }}; allow-recursion {{ any; }}; dnssec-validation no; }}; controls {{ }}; zone "." {{ type hint; file "hints"; }};"#))?;
    let mut proxies = std::mem::take(&mut internet.proxies);
    let cluster = &internet.cluster;
    internet
        .shop()?
        .run("up --host web=shop.apps.example.com --host web=*.example.com")?;
    until(cluster, "a wildcard outside the zone is issued", || {
        internet.outside(&format!("curl -fsS --noproxy '*' --cacert {} --resolve x.example.com:443:{} https://x.example.com", internet.pebble.root().display(), cluster.node("s1").address()))
    })?;

    std::thread::scope(|scope| {
        let reboots = scope.spawn(|| -> Result<()> {
            for name in ["s1", "s2", "s3"] {
                internet.set_stopping(name, true)?;
                cluster.shut_down(name)?;
                proxies.remove(name);
                internet.set_stopping(name, false)?;
                cluster.power_on(name)?;
                proxies.insert(name.to_owned(), entry(cluster.node(name))?);
                until(cluster, "the shop runs again", || {
                    sh(cluster.node(name), "docker ps | grep shop_web")
                })?;
                internet.lists(UNBOUND, 3)?;
            }
            Ok(())
        });
        while !reboots.is_finished() {
            internet.visit(5)?;
            wait::briefly(Duration::from_millis(200));
        }
        reboots.join().unwrap()
    })?;

    let signal = |name| {
        internet
            .outside(&format!("kill -{name} {}", proxies["s3"].pid()))
            .map(drop)
    };
    leaves(&internet, 2, || signal("STOP"))?;
    signal("CONT")?;
    leaves(&internet, 1, || {
        ["s2", "s3"]
            .iter()
            .try_for_each(|name| cluster.power_off(name))
    })
}
