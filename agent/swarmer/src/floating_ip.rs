//! `swarmer floating-ip`: runs keepalived while this server's proxy is healthy. It needs neither the agent nor a
//! quorum (safety.md, Z5).

use std::error::Error;
use std::fs;
use std::net::Ipv4Addr;
use std::path::Path;
use std::process::ExitCode;
use std::time::{Duration, SystemTime};

use rustix::process::{Pid, Signal, kill_process_group};
use swarmer_cli::client::connect::NODE_CONFIG;
use swarmer_cli::text_file;
use swarmer_core::config::{Config, FLOATING_LABEL, SiteSettings};
use swarmer_core::model::Role;
use swarmer_node::floating_ip::{is_held, own_networks};
use swarmer_node::public_zone::is_proxy_healthy;
use swarmer_plan::floating_ip::{
    HANDOVER_TABLE, RELEASE_FILE, RUN_DIRECTORY, handover_table, keepalived_configuration,
};
use swarmer_runtime::site::of_this_host;
use swarmer_runtime::subprocess;
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio::time::{sleep, timeout};

use crate::service;

type Result<T = ()> = std::result::Result<T, Box<dyn Error + Send + Sync>>;

const INTERVAL: Duration = Duration::from_millis(250);
/// After this many failed probes in a row, the server gives the address up. That takes a second if the proxy is stopped,
/// and five if it hangs, so that a busy host keeps the address.
const MAX_FAILURES: u32 = 4;
/// How long running requests get to end before a handover. Together with the move, it is less than the second after
/// which a client repeats its first packet.
const HANDOVER: Duration = Duration::from_millis(500);
const STOP_TIMEOUT: Duration = Duration::from_secs(5);

/// What keepalived runs with. It is restarted when this changes.
#[derive(Clone, PartialEq)]
struct Candidacy {
    address: Ipv4Addr,
    interface: String,
    own: Ipv4Addr,
    /// The agent's request for a handover.
    release: Option<Vec<u8>>,
}

struct Keepalived {
    process: Child,
    candidacy: Candidacy,
}

pub(crate) fn main() -> ExitCode {
    service::run(async {
        let config = Config::parse(NODE_CONFIG, &text_file::load(Path::new(NODE_CONFIG))?)?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut running = None;
        remove_address().await;
        let result = tokio::select! {
            result = supervise(&config, &mut running) => result,
            _ = terminate.recv() => Ok(()),
        };
        stop(&mut running).await;
        result
    })
}

/// Returns when the site settings have no address for this node.
async fn supervise(config: &Config, running: &mut Option<Keepalived>) -> Result {
    let mut settings = (modified(), of_this_host()?.floating_ip);
    if let (Some(address), Role::Server) = (settings.1, config.role)
        && let Err(error) = crate::host::site::prepare_floating_ip(address)
    {
        tracing::warn!(%error, "cannot prepare this host for the floating IP address");
    }
    let mut failures = MAX_FAILURES;
    let mut logged = "";
    while let (Some(address), Role::Server) = (settings.1, config.role) {
        let has_answered = is_proxy_healthy(Ipv4Addr::LOCALHOST.into()).await;
        failures = if has_answered {
            0
        } else {
            failures.saturating_add(1)
        };
        let is_healthy = failures < MAX_FAILURES;
        let wanted = candidacy(address, &config.data_dir);
        let state = match wanted {
            None => "cannot take the address, which is outside its networks",
            Some(_) if is_healthy => "may take the address",
            Some(_) => "does not take the address while its proxy's health URL fails",
        };
        if std::mem::replace(&mut logged, state) != state {
            tracing::info!(%address, "this server {state}");
        }
        let wanted = wanted.filter(|_| is_healthy);
        if running
            .as_mut()
            .is_some_and(|running| running.is_outdated(wanted.as_ref()))
        {
            stop(running).await;
        }
        if let (None, Some(wanted)) = (&running, wanted) {
            *running = Some(Keepalived::start(wanted)?);
        }
        sleep(INTERVAL).await;
        // A typo in the file must not take the address away.
        if modified() != settings.0 {
            settings = (
                modified(),
                of_this_host().map_or(settings.1, |site| site.floating_ip),
            );
        }
    }
    Ok(())
}

fn modified() -> Option<SystemTime> {
    fs::metadata(SiteSettings::PATH)
        .and_then(|file| file.modified())
        .ok()
}

fn candidacy(address: Ipv4Addr, data_dir: &Path) -> Option<Candidacy> {
    let mut networks = own_networks().into_iter();
    let (name, network) =
        networks.find(|(_, network)| network.contains(&address) && network.addr() != address)?;
    Some(Candidacy {
        address,
        // The name of an alias is `INTERFACE:ALIAS`.
        interface: name.split(':').next()?.to_owned(),
        own: network.addr(),
        release: fs::read(data_dir.join(RELEASE_FILE)).ok(),
    })
}

impl Keepalived {
    fn start(candidacy: Candidacy) -> Result<Self> {
        let Candidacy {
            address,
            interface,
            own,
            release,
        } = &candidacy;
        let _ = fs::remove_dir_all(RUN_DIRECTORY);
        fs::create_dir_all(RUN_DIRECTORY)?;
        let file = format!("{RUN_DIRECTORY}/keepalived.conf");
        fs::write(
            &file,
            keepalived_configuration(*address, interface, *own, release.is_some()),
        )?;
        let process = Command::new("keepalived")
            .args([
                "--vrrp",
                "--dont-fork",
                "--dont-respawn",
                "--log-console",
                "--no-syslog",
            ])
            .arg(format!("--use-file={file}"))
            .arg(format!("--pid={RUN_DIRECTORY}/keepalived.pid"))
            .arg(format!("--vrrp_pid={RUN_DIRECTORY}/vrrp.pid"))
            .process_group(0)
            .spawn()
            .map_err(|error| {
                format!("cannot run keepalived, which `apt install keepalived` installs: {error}")
            })?;
        Ok(Self { process, candidacy })
    }

    /// The end of the agent's request is no reason for a holder to give the address up.
    fn is_outdated(&mut self, wanted: Option<&Candidacy>) -> bool {
        let unrequested = Candidacy {
            release: None,
            ..self.candidacy.clone()
        };
        let is_current =
            wanted == Some(&self.candidacy) || wanted == Some(&unrequested) && is_held();
        !is_current || !matches!(self.process.try_wait(), Ok(None))
    }
}

/// keepalived tells the other servers that it stops, so one of them takes the address at once.
async fn stop(running: &mut Option<Keepalived>) {
    let Some(Keepalived { process, candidacy }) = running else {
        return;
    };
    let is_handover = is_held();
    if is_handover {
        run("nft", &[&handover_table(candidacy.address)]).await;
        sleep(HANDOVER).await;
    }
    let group = process.id().and_then(|id| Pid::from_raw(id.cast_signed()));
    let send = |signal| group.map(|group| kill_process_group(group, signal));
    send(Signal::TERM);
    if timeout(STOP_TIMEOUT, process.wait()).await.is_err() {
        send(Signal::KILL);
    }
    *running = None;
    let _ = fs::remove_dir_all(RUN_DIRECTORY);
    remove_address().await;
    if is_handover {
        run("nft", &["delete", "table", "inet", HANDOVER_TABLE]).await;
    }
}

/// A keepalived that was killed leaves the address behind.
async fn remove_address() {
    if is_held() {
        run("ip", &["-4", "address", "flush", "label", FLOATING_LABEL]).await;
    }
}

async fn run(program: &str, arguments: &[&str]) {
    let cause = match subprocess::output(Command::new(program).args(arguments), STOP_TIMEOUT).await
    {
        Ok(output) if output.status.success() => return,
        Ok(output) => String::from_utf8_lossy(output.stderr.trim_ascii()).into_owned(),
        Err(error) => error.to_string(),
    };
    tracing::warn!("`{program}` has failed while the address was moving: {cause}");
}
