//! The nftables tables that block or forward the Swarm ports of this node's engine. They outlive the agent.

use std::fmt::Write as _;
use std::path::PathBuf;

use parking_lot::Mutex;
use swarmer_plan::network::firewall::{FENCE_TABLE, FORWARD_TABLE};
use swarmer_plan::swarm::{Forwarded, ForwardedPorts};

use crate::firewall::nft::{Nft, NftError};
use crate::firewall::table::Table;

/// Blocks the ports on which managers talk to each other and to workers, for established connections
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

/// Remembers what it has loaded, so that `nft` does not run in every round.
pub(super) struct Firewall {
    nft: Nft,
    known: Mutex<Known>,
    forwarding: tokio::sync::Mutex<Table>,
}

#[derive(Default)]
struct Known {
    open: bool,
    forwarded: Option<Forwarded>,
}

/// Blocks this node's Swarm ports. A running agent opens them when the engine may use them.
pub async fn shut_ports() -> Result<(), NftError> {
    Firewall::new().shut().await
}

impl Firewall {
    pub(super) fn new() -> Self {
        Self::with(Nft::default().program)
    }

    pub(super) fn with(program: PathBuf) -> Self {
        let nft = Nft { program };
        Self {
            forwarding: Table::new(nft.clone(), FORWARD_TABLE).into(),
            nft,
            known: Mutex::default(),
        }
    }

    /// Whether the Swarm ports are blocked now. Without `nft` they cannot be.
    pub(super) async fn is_shut(&self) -> bool {
        if self.known.lock().open {
            return false;
        }
        // Somebody may have flushed the tables.
        let shut = self.nft.list(FENCE_TABLE).await.is_ok();
        self.known.lock().open = !shut;
        shut
    }

    /// Makes the next [`Self::is_shut`] read the table again.
    pub(super) fn forget(&self) {
        self.known.lock().open = false;
    }

    pub(super) async fn shut(&self) -> Result<(), NftError> {
        self.known.lock().open = false;
        self.nft.load(FENCE_TABLE, SHUT).await
    }

    pub(super) async fn open(&self) -> Result<(), NftError> {
        self.nft.load(FENCE_TABLE, "").await
    }

    /// The forwarded addresses, or `None` if this agent has not loaded them since its start. Restores their table
    /// if another program has removed it.
    pub(super) async fn forwarded(&self) -> Option<Forwarded> {
        let forwarded = self.known.lock().forwarded.clone()?;
        if !forwarded.is_empty() {
            self.forward(&forwarded).await.ok()?;
        }
        Some(forwarded)
    }

    pub(super) async fn forward(&self, forwarded: &Forwarded) -> Result<(), NftError> {
        let mut table = self.forwarding.lock().await;
        let loaded = table.ensure(&forwarding(forwarded)).await;
        if forwarded.is_empty() || loaded.is_ok() {
            // Without nft there was nothing to remove.
            self.known.lock().forwarded = Some(forwarded.clone());
            return Ok(());
        }
        loaded
    }
}

/// Returns the table that redirects new connections from lost managers to a running one.
fn forwarding(forwarded: &Forwarded) -> String {
    if forwarded.is_empty() {
        return String::new();
    }
    let mut rules = String::new();
    for (gone, (living, ports)) in forwarded {
        let ports = match ports {
            ForwardedPorts::Both => "meta l4proto { tcp, udp } th dport { 2377, 7946 }",
            ForwardedPorts::Management => "tcp dport 2377",
        };
        let _ = writeln!(rules, "    ip daddr {gone} {ports} dnat ip to {living}");
    }
    format!(
        "table inet {FORWARD_TABLE} {{
  chain out {{
    type nat hook output priority -110
{rules}  }}
}}
"
    )
}
