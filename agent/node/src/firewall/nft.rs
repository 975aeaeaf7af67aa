//! Loads the agent's nftables tables with the program `nft`. The tables outlive the agent.

use std::io::{ErrorKind, Read as _};
use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use socket2::{Domain, Protocol, Socket, Type};
use swarmer_runtime::subprocess;
use tokio::process::Command;

const TIMEOUT: Duration = Duration::from_secs(10);

#[derive(Debug, thiserror::Error)]
pub enum NftError {
    #[error("cannot run {program}, which the agent needs for its firewall rules: install nftables")]
    Run {
        program: PathBuf,
        #[source]
        cause: std::io::Error,
    },
    #[error("nft failed to change this node's firewall: {0}")]
    Refused(String),
}

#[derive(Clone)]
pub(crate) struct Nft {
    pub(crate) program: PathBuf,
}

impl Default for Nft {
    fn default() -> Self {
        let program = "nft".into();
        Self { program }
    }
}

impl Nft {
    /// Replaces a table of the family `inet` in one transaction. An empty text removes the table.
    pub(crate) async fn load(&self, table: &str, text: &str) -> Result<(), NftError> {
        let script = format!("add table inet {table}\ndelete table inet {table}\n{text}");
        self.run(&["-f", "-"], &script).await.map(drop)
    }

    /// Returns a table's rules without the values of their counters. Fails if the table does not exist.
    pub(crate) async fn list(&self, table: &str) -> Result<String, NftError> {
        self.run(&["-s", "list", "table", "inet", table], "").await
    }

    async fn run(&self, arguments: &[&str], script: &str) -> Result<String, NftError> {
        let mut command = Command::new(&self.program);
        // After `su`, root's PATH may lack the directory of nft.
        let mut path = std::env::var_os("PATH").unwrap_or_else(|| "/usr/bin".into());
        path.push(":/usr/sbin:/sbin");
        command.env("PATH", path);
        command.args(arguments);
        command.stdin(Stdio::piped()).kill_on_drop(true);
        let output = subprocess::communicate(&mut command, script.as_bytes(), TIMEOUT).await;
        let output = output.map_err(|cause| match cause.kind() {
            ErrorKind::TimedOut => NftError::Refused(cause.to_string()),
            _ => NftError::Run {
                program: self.program.clone(),
                cause,
            },
        })?;
        if output.status.success() {
            return Ok(String::from_utf8_lossy_owned(output.stdout));
        }
        let message = String::from_utf8_lossy(&output.stderr);
        Err(NftError::Refused(message.trim().to_owned()))
    }
}

/// Returns the kernel's count of changes to all nftables tables, which is far cheaper than starting `nft`.
pub(super) fn generation() -> Option<u32> {
    const AF_NETLINK: i32 = 16;
    const NETLINK_NETFILTER: i32 = 12;
    const NLM_F_REQUEST: u16 = 1;
    const NFT_MSG_NEWGEN: u16 = 0x0a0f;
    const NFT_MSG_GETGEN: u16 = 0x0a10;
    let protocol = Protocol::from(NETLINK_NETFILTER);
    let mut socket = Socket::new(Domain::from(AF_NETLINK), Type::DGRAM, Some(protocol)).ok()?;
    // The kernel has queued its reply when `send` returns.
    socket.set_nonblocking(true).ok()?;
    let mut request = 20u32.to_ne_bytes().to_vec();
    request.extend(NFT_MSG_GETGEN.to_ne_bytes());
    request.extend(NLM_F_REQUEST.to_ne_bytes());
    request.resize(20, 0);
    socket.send(&request).ok()?;
    let mut reply = [0; 128];
    let length = socket.read(&mut reply).ok()?;
    // The generation is the reply's first attribute.
    let generation = reply.get(..length)?.get(24..28)?.try_into().ok()?;
    (reply[4..6] == NFT_MSG_NEWGEN.to_ne_bytes()).then(|| u32::from_be_bytes(generation))
}
