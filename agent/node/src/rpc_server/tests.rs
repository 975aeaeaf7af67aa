use swarmer_api::credentials::FounderBundle;
use swarmer_api::join_client::JoinChannel;
use swarmer_api::join_messages::JoinReply;
use swarmer_cluster::membership::join_server::Joiner;
use swarmer_cluster::store::test_leader::member;
use swarmer_core::model::{Member, TokenId};
use swarmer_plan::membership::bootstrap::{Proposal, ServerInfo};
use swarmer_runtime::pki::{Csr, JoinKey, NodeKey, ProofKey, tls};
use swarmer_runtime::rpc::{self, PickConfig};
use swarmer_runtime::task::{self, Shutdown};
use tokio::net::TcpListener;

use super::*;

/// Accepts the token, and refuses every request with its own name.
struct NamedHost {
    name: &'static str,
    token: Token,
}

impl Host for NamedHost {
    fn proof_key(&self, _: TokenId, _: Role) -> Result<ProofKey, String> {
        Ok(self.token.proof_key())
    }

    fn join_key(&self) -> Result<JoinKey, String> {
        Ok(self.token.join_key().unwrap())
    }

    fn announce(
        &self,
        _: ServerInfo,
        _: Option<FounderBundle>,
        _: &Joiner,
    ) -> Result<(ServerInfo, Option<FounderBundle>), String> {
        Err(self.name.to_owned())
    }

    fn promise(&self, _: Proposal) -> Result<(), String> {
        Err(self.name.to_owned())
    }

    fn admit(&self, _: Joiner, _: Option<Member>) -> BoxFuture<'static, Result<JoinReply, String>> {
        std::future::ready(Err(self.name.to_owned())).boxed()
    }
}

#[tokio::test]
async fn a_join_on_a_channel_from_before_the_server_was_a_member_reaches_the_cluster() {
    let token = Token::generate_server();
    let host = |name| {
        let token = token.clone();
        Arc::new(NamedHost { name, token })
    };
    let server = Arc::new(RpcServer::default());
    server.set_host(host("bootstrap"));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let config = tls::join_server_config(&NodeKey::generate().unwrap()).unwrap();
    let pick: PickConfig = Arc::new(move |_| Some(Arc::clone(&config)));
    let handler = Arc::clone(&server) as Arc<dyn Handler>;
    let _ = task::spawn(
        "rpc",
        rpc::serve(listener.into(), pick, handler, Shutdown::new()),
    );

    let mut member = member(1, Role::Server);
    let name = member.name.to_string();
    let csr = Csr::new(&NodeKey::generate().unwrap(), &name).unwrap();
    member.key = csr.fingerprint();
    let channel = JoinChannel::open(address, &token, &csr, &name)
        .await
        .unwrap();
    let refusal = async || {
        channel
            .join(member.clone())
            .await
            .err()
            .unwrap()
            .to_string()
    };
    assert_eq!(refusal().await, format!("{address} refused: bootstrap"));
    server.set_host(host("member"));
    assert_eq!(refusal().await, format!("{address} refused: member"));
}
