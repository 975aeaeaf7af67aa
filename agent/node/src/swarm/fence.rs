//! The firewall tables of this node's engine, loaded with the program `nft`. They outlive the agent.

use std::fmt::Write as _;
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use parking_lot::Mutex;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use swarmer_core::plan::swarm::Forwarded;

const NFT: &str = "nft";
const TIMEOUT: Duration = Duration::from_secs(10);
/// Shuts the ports on which managers talk to each other and to workers, for established connections
/// too: a single message of a paused manager can destroy a newer Swarm.
const SHUT: &str = "
table inet swarmer-fence {
  chain in {
    type filter hook input priority -310
    iif lo accept
    tcp dport { 2377, 7946 } reject with tcp reset
    tcp sport { 2377, 7946 } drop
    udp dport 7946 drop
  }
  chain out {
    type filter hook output priority -310
    oif lo accept
    tcp dport { 2377, 7946 } reject with tcp reset
    tcp sport { 2377, 7946 } tcp flags & rst == 0 drop
    udp dport 7946 drop
  }
}
";
const FENCE: &str = "swarmer-fence";
const FORWARD: &str = "swarmer-forward";

#[derive(Debug, thiserror::Error)]
pub enum FenceError {
    #[error(
        "cannot run {program}, which is needed to block or forward the Swarm's ports: install nftables"
    )]
    Run {
        program: PathBuf,
        #[source]
        cause: std::io::Error,
    },
    #[error("nft failed to change this node's firewall: {0}")]
    Refused(String),
}

/// This node's tables. What it loaded is remembered, so that `nft` does not run in every round.
pub(super) struct Firewall {
    program: PathBuf,
    known: Mutex<Known>,
}

#[derive(Default)]
struct Known {
    open: bool,
    forwarded: Option<Forwarded>,
}

/// Shuts this node's Swarm ports. A running agent opens them when the engine may use them.
pub async fn shut_ports() -> Result<(), FenceError> {
    Firewall::new().shut().await
}

impl Firewall {
    pub(super) fn new() -> Self {
        Self::with(NFT.into())
    }

    pub(super) fn with(program: PathBuf) -> Self {
        let known = Mutex::default();
        Self { program, known }
    }

    /// Whether the Swarm ports are shut now; without `nft` they can't be.
    pub(super) async fn is_shut(&self) -> bool {
        if self.known.lock().open {
            return false;
        }
        // Somebody may have flushed the tables.
        let shut = self
            .run(&["list", "table", "inet", FENCE], "")
            .await
            .is_ok();
        self.known.lock().open = !shut;
        shut
    }

    /// Has the next [`Self::is_shut`] look again.
    pub(super) fn forget(&self) {
        self.known.lock().open = false;
    }

    pub(super) async fn shut(&self) -> Result<(), FenceError> {
        self.known.lock().open = false;
        self.load(FENCE, SHUT).await
    }

    pub(super) async fn open(&self) -> Result<(), FenceError> {
        self.load(FENCE, "").await
    }

    /// What is forwarded; `None`: not known since the agent's start.
    pub(super) fn forwarded(&self) -> Option<Forwarded> {
        self.known.lock().forwarded.clone()
    }

    pub(super) async fn forward(&self, forwarded: &Forwarded) -> Result<(), FenceError> {
        let loaded = self.load(FORWARD, &forwarding(forwarded)).await;
        if forwarded.is_empty() || loaded.is_ok() {
            // Without nft there was nothing to remove.
            self.known.lock().forwarded = Some(forwarded.clone());
            return Ok(());
        }
        loaded
    }

    /// Replaces a table; an empty text removes it.
    async fn load(&self, table: &str, text: &str) -> Result<(), FenceError> {
        let script = format!("add table inet {table}\ndelete table inet {table}\n{text}");
        self.run(&["-f", "-"], &script).await
    }

    async fn run(&self, arguments: &[&str], script: &str) -> Result<(), FenceError> {
        let failed = |cause| FenceError::Run {
            program: self.program.clone(),
            cause,
        };
        let mut command = Command::new(&self.program);
        command.args(arguments).stdin(Stdio::piped());
        command.stdout(Stdio::null()).stderr(Stdio::piped());
        let mut child = command.kill_on_drop(true).spawn().map_err(failed)?;
        let done = async {
            if let Some(mut input) = child.stdin.take() {
                input.write_all(script.as_bytes()).await?;
            }
            child.wait_with_output().await
        };
        let output = match tokio::time::timeout(TIMEOUT, done).await {
            Ok(output) => output.map_err(failed)?,
            Err(_) => return Err(FenceError::Refused(format!("timed out after {TIMEOUT:?}"))),
        };
        if output.status.success() {
            return Ok(());
        }
        let said = String::from_utf8_lossy(&output.stderr);
        Err(FenceError::Refused(said.trim().to_owned()))
    }
}

/// New connections to managers that are gone go to one that lives.
fn forwarding(forwarded: &Forwarded) -> String {
    if forwarded.is_empty() {
        return String::new();
    }
    let mut elements = String::new();
    for (gone, living) in forwarded {
        let _ = write!(elements, "{gone} : {living}, ");
    }
    format!(
        "table inet {FORWARD} {{
  map gone {{ type ipv4_addr : ipv4_addr; elements = {{ {elements} }} }}
  chain out {{
    type nat hook output priority -110
    meta l4proto {{ tcp, udp }} th dport {{ 2377, 7946 }} dnat ip to ip daddr map @gone
  }}
}}
"
    )
}
