//! The join token. It is in the config or on this host, where it is read at once, or in a cloud's
//! secret store, where it is fetched while the rest of the agent starts. A node that is already a
//! member does not wait for it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use swarmer_clouds::{ProviderError, aws, guestinfo};
use swarmer_cluster::local_node::LocalNode;
use swarmer_cluster::membership::wait_reasons::WaitStatus;
use swarmer_core::config::{Config, JoinSource, Secret, SecretSource, SecretStore};
use swarmer_core::model::Role;
use swarmer_runtime::disk::{DataDir, DiskError, read_secret};
use swarmer_runtime::pki::Token;
use swarmer_runtime::task::{Backoff, RepeatedLog, Shutdown, Tasks};
use tokio::sync::watch;

use super::error::AgentError;

/// A token from the VM's guestinfo is kept in this file, since it is wiped there.
const KEPT: &str = "token";
const PRIVATE: u32 = 0o600;
const FIRST_RETRY: Duration = Duration::from_secs(1);
const LAST_RETRY: Duration = Duration::from_secs(30);

/// The join token, or `None` until it was fetched.
#[derive(Clone)]
pub(super) struct JoinToken {
    known: watch::Receiver<Option<Token>>,
}

#[derive(Debug, thiserror::Error)]
enum FetchError {
    #[error("{0}")]
    Cloud(#[from] ProviderError),
    #[error("the value is empty, and no join token is saved on this node's disk")]
    Nothing,
    #[error("{0}")]
    Disk(#[from] DiskError),
    #[error("the value is not a valid token for this node: {0}")]
    Token(Box<AgentError>),
}

/// Reads the token if it is on this host; `None`: a cloud keeps it.
pub(super) fn from_config(config: &Config) -> Result<Option<Token>, AgentError> {
    match &config.token {
        SecretSource::Remote(..) => Ok(None),
        local => parse(&read_secret(local)?, config.role).map(Some),
    }
}

fn parse(secret: &Secret, role: Role) -> Result<Token, AgentError> {
    let token: Token = secret.expose().parse()?;
    if token.role() != role {
        let found = token.role();
        return Err(AgentError::TokenRole { found, role });
    }
    Ok(token)
}

impl JoinToken {
    /// Starts to fetch the token if it was not in the config.
    pub(super) fn find(
        from_config: Option<Token>,
        config: &Config,
        disk: &DataDir,
        node: &Arc<LocalNode>,
        waits: &WaitStatus,
        tasks: &Tasks,
    ) -> Result<Self, AgentError> {
        let (found, known) = watch::channel(from_config);
        if let SecretSource::Remote(store, name) = &config.token {
            let fetch = Fetch {
                store: *store,
                name: name.clone(),
                source: config.token.to_string(),
                api: aws::Api::new(&aws_arguments(&config.join))?,
                disk: disk.clone(),
                node: Arc::clone(node),
                waits: waits.clone(),
            };
            let shutdown = tasks.shutdown().clone();
            tasks.spawn("token", async move {
                tokio::select! {
                    () = fetch.run(found) => {}
                    () = shutdown.begun() => {}
                }
            });
        }
        Ok(Self { known })
    }

    pub(super) fn watch(&self) -> watch::Receiver<Option<Token>> {
        self.known.clone()
    }

    /// Waits for the token; `None`: the agent stops.
    pub(super) async fn get(&self, shutdown: &Shutdown) -> Option<Token> {
        let mut known = self.known.clone();
        tokio::select! {
            token = known.wait_for(Option::is_some) => token.ok()?.clone(),
            () = shutdown.begun() => None,
        }
    }
}

/// Region and keys are those of `provider=aws` in `join`, where there is one.
fn aws_arguments(join: &[JoinSource]) -> BTreeMap<String, String> {
    let found = join.iter().find_map(|source| match source {
        JoinSource::Provider {
            kind: "aws", args, ..
        } => Some(args.clone()),
        _ => None,
    });
    found.unwrap_or_default()
}

struct Fetch {
    store: SecretStore,
    name: String,
    /// The config's text, for messages.
    source: String,
    api: aws::Api,
    disk: DataDir,
    node: Arc<LocalNode>,
    waits: WaitStatus,
}

impl Fetch {
    async fn run(self, found: watch::Sender<Option<Token>>) {
        let mut backoff = Backoff::new(FIRST_RETRY, LAST_RETRY);
        let mut errors = RepeatedLog::default();
        loop {
            let error = match self.fetch().await {
                Ok(token) => {
                    tracing::info!(source = self.source, "got the join token");
                    self.waits.send_replace(String::new());
                    found.send_replace(Some(token));
                    return;
                }
                Err(error) => format!("token: {}: {error}", self.source),
            };
            if errors.is_due(&error) {
                tracing::warn!("waiting: {error}");
            }
            self.waits.send_replace(error);
            tokio::time::sleep(backoff.next_delay()).await;
        }
    }

    async fn fetch(&self) -> Result<Token, FetchError> {
        let parse = |secret: &Secret| {
            parse(secret, self.node.role).map_err(|error| FetchError::Token(Box::new(error)))
        };
        if self.store != SecretStore::Guestinfo {
            return parse(&self.api.secret(&self.source).await?);
        }
        let fetched = match guestinfo::get(&self.name).await {
            Ok(None) => None,
            Ok(Some(secret)) => Some(parse(&secret).map(|token| (secret, token))),
            Err(error) => Some(Err(error.into())),
        };
        // The token on disk stays valid, whatever guestinfo says now.
        if let (Some(Err(error)), Some(kept)) = (&fetched, self.kept()?) {
            let source = &self.source;
            tracing::warn!("token: {source}: {error}; using the token saved on disk");
            return parse(&kept);
        }
        if let Some((secret, token)) = fetched.transpose()? {
            // First to disk, then wiped: the power may fail in between.
            self.disk
                .write_atomic(KEPT, secret.expose().as_bytes(), PRIVATE)?;
            match guestinfo::wipe(&self.name).await {
                Ok(()) => tracing::info!(
                    source = self.source,
                    "read the join token and erased it from guestinfo"
                ),
                Err(error) => {
                    tracing::warn!("cannot erase the join token from {}: {error}", self.source)
                }
            }
            return Ok(token);
        }
        parse(&self.kept()?.ok_or(FetchError::Nothing)?)
    }

    fn kept(&self) -> Result<Option<Secret>, FetchError> {
        let kept = self.disk.read(KEPT)?;
        Ok(kept.map(|kept| Secret::new(String::from_utf8_lossy(&kept).trim())))
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_token_that_0_1_0_kept_is_found() {
        let (_directory, disk) = crate::test_format_1::data_directory();
        let kept = disk.read(super::KEPT).unwrap().unwrap();
        assert!(kept.starts_with(b"swarmer-server-"));
    }
}
