//! `swarmer init` and the commands around it, on blank machines with a real systemd and a real SSH server.

mod by_hand;
pub(crate) mod failures;
pub(crate) mod firewall;
mod first_cluster;
pub(crate) mod names;
mod overlay;
pub(crate) mod ports;
pub(crate) mod secrets;

use std::fmt::Write as _;
use std::time::Duration;

use anyhow::{Result, ensure};
use harness::needs::{self, Need};
use harness::systemd::{self, BootedMachine, SHOP_NAME, Site};
use harness::wait;

/// For a certificate and a route to reach all proxies, on two busy cores.
const WITHIN: Duration = Duration::from_secs(90);
/// The test machines' kernel lacks ESP.
pub(crate) const INIT: &str = "swarmer init --yes --no-encryption";
const PAGE: &str = "Welcome to the shop";
/// Writes a Compose project whose image is built from BusyBox alone, since the machines have no Internet access.
const PROJECT: &str = r#"
mkdir shop && cd shop
cp "$(command -v busybox)" .
cat >Dockerfile <<END
FROM scratch
COPY busybox /bin/
COPY index.html /www/
STOPSIGNAL SIGKILL
CMD ["/bin/busybox", "httpd", "-f", "-p", "8080", "-h", "/www"]
END
cat >compose.yaml <<END
services:
  web:
    build: .
    ports: ["8080:8080"]
END
"#;

pub(crate) fn is_possible() -> bool {
    let own = ["busybox", "curl", "docker", "restic", "socat"].map(Need::Program);
    needs::met(&[systemd::NEEDS, systemd::SITE_NEEDS, &own].concat())
}

/// Runs a command as the operator, and prints its output and its duration.
pub(crate) fn show(site: &Site, line: &str) -> Result<String> {
    let (took, printed) = wait::timed(|| site.run(line));
    let printed = printed?;
    eprintln!("$ {line}\n{printed}({:.1} s)", took.as_secs_f64());
    Ok(printed)
}

pub(crate) fn ensure_contains(text: &str, parts: &[&str]) -> Result<()> {
    for part in parts {
        ensure!(text.contains(part), "{part:?} is missing in:\n{text}");
    }
    Ok(())
}

pub(crate) fn eventually<T>(fact: &str, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    wait::until(fact, WITHIN, || {
        look().inspect_err(|_| wait::briefly(Duration::from_millis(200)))
    })
}

/// Builds and deploys the shop with `swarmer up`.
pub(crate) fn deploy_shop(site: &Site) -> Result<()> {
    site.run(&format!("{PROJECT}echo {PAGE} >index.html"))?;
    let up = format!("cd shop && swarmer up --host web={SHOP_NAME} --ca cluster");
    show(site, &up).map(drop)
}

/// Waits until each of these servers serves the shop with a certificate that the operator can verify.
pub(crate) fn wait_for_shop(site: &Site, servers: &[BootedMachine]) -> Result<()> {
    for server in servers {
        let request = format!(
            "curl -sS --fail --max-time 10 --cacert .swarmer/swarmer/dc1/ca.pem \
             --resolve {SHOP_NAME}:443:{} https://{SHOP_NAME}/",
            server.address()
        );
        eventually(&format!("{} serves the shop", server.name()), || {
            ensure_contains(&site.run(&request)?, &[PAGE])
        })?;
    }
    Ok(())
}

/// Adds the end of each machine's journal to a test's error.
pub(crate) fn with_journals(result: Result<()>, hosts: &[BootedMachine]) -> Result<()> {
    result.map_err(|error| {
        let mut text = format!("{error:#}\n");
        for host in hosts {
            let journal =
                host.run("for unit in docker swarmer; do journalctl -n 12 -u $unit -o cat; done");
            let journal = journal.unwrap_or_else(|_| host.boot_log());
            let _ = write!(text, "\nThe journal of {} ends:\n{journal}", host.name());
        }
        anyhow::anyhow!(text)
    })
}
