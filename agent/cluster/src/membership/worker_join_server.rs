//! Answers join requests on a worker, which cannot admit nodes. The worker proves that it is a worker of the same
//! cluster, so that bootstrapping servers do not count it as a server (B1).

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures_util::FutureExt as _;
use swarmer_api::join_messages::{JoinCall, JoinReply, binding};
use swarmer_runtime::pki::proof;
use swarmer_runtime::pki::{Csr, Token};
use swarmer_runtime::rpc::{Incoming, Peer};

const DEADLINE: Duration = Duration::from_secs(5);
/// The most messages that are answered on one connection. A client needs only one.
const MAX_ANSWERS: usize = 4;

pub async fn serve(token: Token, peer: Peer, incoming: Incoming) {
    let exporter = peer.exporter;
    let messages = AtomicUsize::new(0);
    let answers = incoming.answer(move |request| {
        if messages.fetch_add(1, Ordering::Relaxed) >= MAX_ANSWERS {
            return std::future::pending().boxed();
        }
        let reply = postcard::from_bytes(&request)
            .ok()
            .and_then(|call| answer(&token, exporter, call))
            .unwrap_or_else(|| {
                JoinReply::Refused("this node is a worker: send the request to a server".to_owned())
            });
        async move { postcard::to_vec(&reply).unwrap_or_default() }.boxed()
    });
    let _ = tokio::time::timeout(DEADLINE, answers).await;
}

fn answer(token: &Token, exporter: [u8; 32], call: JoinCall) -> Option<JoinReply> {
    let JoinCall::Hello { csr, name, .. } = call else {
        return None;
    };
    let csr = Csr::from_der(&csr).ok()?;
    let binding = binding(token, exporter, &csr, &name);
    let mac = proof::worker_mac(&token.proof_key(), &binding).to_vec();
    Some(JoinReply::Worker {
        token: token.id(),
        mac,
    })
}

#[cfg(test)]
mod tests {
    use swarmer_runtime::pki::NodeKey;

    use swarmer_api::join_messages::{VERSION, is_proven};
    use swarmer_core::model::{Role, TokenId};

    use super::*;

    const CHANNEL: [u8; 32] = [7; 32];

    fn answered(worker: &Token, csr: &Csr) -> (TokenId, Vec<u8>) {
        let hello = JoinCall::Hello {
            version: VERSION,
            role: Role::Server,
            token: worker.id(),
            csr: csr.der().to_vec(),
            name: "s1".into(),
        };
        match answer(worker, CHANNEL, hello) {
            Some(JoinReply::Worker { token, mac }) => (token, mac),
            _ => panic!("a worker answers as one"),
        }
    }

    #[test]
    fn b1_a_worker_s_proof_holds_for_its_own_cluster_and_connection_only() {
        let server = Token::generate_server();
        let worker = server.derive(Role::Worker).unwrap();
        let other = Token::generate_server();
        let csr = Csr::new(&NodeKey::generate().unwrap(), "s1").unwrap();
        let (id, mac) = answered(&worker, &csr);
        let proven = |asker: &Token, channel| is_proven(asker, channel, &csr, "s1", (id, &mac));
        assert!(proven(&server, CHANNEL));
        assert!(proven(&worker, CHANNEL), "of the same cluster");
        assert!(!proven(&server, [8; 32]), "made for another connection");
        assert!(!proven(&other, CHANNEL), "of another cluster");
        let operator = server.derive(Role::Operator).unwrap();
        assert!(
            !proven(&operator, CHANNEL),
            "which cannot derive the worker token"
        );
    }

    #[test]
    fn fuzz_join() {
        let worker = Token::generate_server().derive(Role::Worker).unwrap();
        let csr = Csr::new(&NodeKey::generate().unwrap(), "s1").unwrap();
        let hello = JoinCall::Hello {
            version: VERSION,
            role: Role::Server,
            token: worker.id(),
            csr: csr.der().to_vec(),
            name: "s1".into(),
        };
        let seeds = [hello, JoinCall::Prove(vec![7; 32]), JoinCall::Login];
        let seeds = seeds.map(|call| postcard::to_vec(&call).unwrap());
        swarmer_runtime::test_fuzz::run("join", seeds.into(), |input| {
            if let Ok(call) = postcard::from_bytes(input) {
                let _ = answer(&worker, CHANNEL, call);
            }
        });
    }

    #[test]
    fn a_worker_answers_only_hello() {
        let worker = Token::generate_server().derive(Role::Worker).unwrap();
        assert!(answer(&worker, CHANNEL, JoinCall::Login).is_none());
    }
}
