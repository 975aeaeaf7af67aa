//! How a server without a cluster answers other servers.

use futures_util::FutureExt as _;
use futures_util::future::BoxFuture;
use swarmer_api::credentials::FounderBundle;
use swarmer_api::join_messages::JoinReply;
use swarmer_core::model::{Member, Role, TokenId};
use swarmer_plan::membership::bootstrap::{BootstrapState, Proposal, ServerInfo, may_promise};
use swarmer_runtime::pki::{JoinKey, ProofKey};
use swarmer_runtime::task::clock;

use super::Bootstrap;
use crate::membership::join_server::{Host, Joiner};
use crate::membership::new_cluster::{self, bundle_for};

impl Host for Bootstrap {
    fn proof_key(&self, token: TokenId, role: Role) -> Result<ProofKey, String> {
        new_cluster::own_proof_key(&self.token, token, role)
    }

    fn join_key(&self) -> Result<JoinKey, String> {
        self.token
            .join_key()
            .ok_or_else(|| "this server has no server token".to_owned())
    }

    fn announce(
        &self,
        theirs: ServerInfo,
        bundle: Option<FounderBundle>,
        _joiner: &Joiner,
    ) -> Result<(ServerInfo, Option<FounderBundle>), String> {
        self.note_progress(&theirs);
        if let Some(bundle) = bundle {
            self.accept_bundle(bundle)?;
        }
        let new = {
            let mut inner = self.inner.lock();
            let latest = (theirs.clone(), clock::now());
            let before = inner.callers.insert(theirs.node, latest);
            before.is_none_or(|(known, _)| known != theirs)
        };
        if new {
            self.news.notify_one();
        }
        let bundle = self.inner.lock().bundle.clone();
        let bundle = bundle.and_then(|ours| bundle_for(&ours, &theirs, &self.node, clock::wall()));
        Ok((self.server_info(), bundle))
    }

    fn promise(&self, proposal: Proposal) -> Result<(), String> {
        let kept = matches!(&self.inner.lock().record.state, BootstrapState::Promised(present) if *present == proposal);
        if !kept {
            self.with_view(|view| may_promise(view, &proposal))?;
        }
        self.promise_to(&proposal)
    }

    fn admit(
        &self,
        _joiner: Joiner,
        _member: Option<Member>,
    ) -> BoxFuture<'static, Result<JoinReply, String>> {
        let name = self.node.name.clone();
        async move { Err(format!("{name} is not in a cluster yet; try again")) }.boxed()
    }
}
