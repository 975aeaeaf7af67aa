//! Asks the nodes about their storage, and pins volumes, for the plans of deploys and other changes.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use swarmer_cluster::store::Store;
use swarmer_core::model::NodeId;
use swarmer_plan::storage::{Answer, Question};
use swarmer_plan::volumes::PinProgress;
use swarmer_runtime::pki::DataKey;
use swarmer_runtime::task::{Chain, clock};

use super::commands::VolumeCommand;
use super::error::{Result, refused};
use super::link::Link;
use super::{pinning, survey};
use crate::deploys::StorageHosts;
use crate::docker::LocalEngine;

const INSPECTS_WITHIN: Duration = Duration::from_secs(10);
const PINNED_WITHIN: Duration = Duration::from_secs(20);
const POLL: Duration = Duration::from_millis(100);

pub(crate) struct Hosts {
    pub(crate) store: Arc<Store>,
    pub(crate) engine: Arc<LocalEngine>,
    pub(crate) key: DataKey,
}

impl Hosts {
    async fn ask(&self, node: NodeId, questions: Vec<Question>) -> Result<Vec<Answer>> {
        if !survey::is_reachable(&self.store.state(), node) {
            return Err(refused("the node is unreachable"));
        }
        let mut link = Link::open(&self.store, survey::member_tls(&self.store)?, node).await?;
        link.ask(VolumeCommand::Inspect(questions)).await
    }

    async fn pin(&self, volumes: &BTreeSet<String>) -> Result {
        let mut pending = Vec::new();
        for volume in volumes {
            if pinning::pin(&self.store, &self.engine, &self.key, volume, true).await? {
                pending.push(volume);
            }
        }
        let deadline = clock::now() + PINNED_WITHIN;
        for volume in pending {
            while pinning::progress(&self.store, &self.engine, volume).await?
                == PinProgress::Pinning
            {
                if clock::now() > deadline {
                    return Err(refused(format!(
                        "volume {volume} is still being pinned: try again in a minute"
                    )));
                }
                tokio::time::sleep(POLL).await;
            }
        }
        Ok(())
    }
}

impl StorageHosts for Hosts {
    fn inspect(
        &self,
        node: NodeId,
        questions: Vec<Question>,
    ) -> BoxFuture<'_, Option<Vec<Answer>>> {
        Box::pin(async move {
            let answers = tokio::time::timeout(INSPECTS_WITHIN, self.ask(node, questions))
                .await
                .ok()?;
            answers
                .inspect_err(|error| tracing::debug!("cannot inspect storage: {}", Chain(error)))
                .ok()
        })
    }

    fn pin_used<'a>(
        &'a self,
        volumes: &'a BTreeSet<String>,
    ) -> BoxFuture<'a, std::result::Result<(), String>> {
        Box::pin(async move {
            self.pin(volumes)
                .await
                .map_err(|error| Chain(&error).to_string())
        })
    }
}
