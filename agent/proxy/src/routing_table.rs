//! The routing table: host names, tasks and other nodes. Each request reads an immutable snapshot of the
//! table. An update wakes the requests that are waiting for a task.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use ipnet::IpNet;
use parking_lot::Mutex;
use tokio::sync::watch;

use crate::certificates::Certificates;
use crate::metrics::Counters;
use swarmer_core::model::NodeId;
use swarmer_core::plan::proxy::{AgentMessage, PORT, Peer, ProxyMessage, Site, Trouble};
use swarmer_runtime::pki::proxy::PeerTls;

/// How many tasks another node has, by the id of their service.
pub(crate) type Counts = BTreeMap<String, usize>;

#[derive(Clone, Default)]
pub(crate) struct RoutingTable {
    /// `None`: the agent has not said yet, so no port is opened.
    pub(crate) sites: Option<Arc<Vec<Site>>>,
    pub(crate) web: bool,
    /// This process is about to end.
    pub(crate) stops: bool,
    pub(crate) trusted: Arc<Vec<IpNet>>,
    pub(crate) own: Option<Own>,
    pub(crate) peers: Arc<BTreeMap<NodeId, Peer>>,
    pub(crate) instances: Arc<BTreeMap<String, Vec<SocketAddr>>>,
    pub(crate) elsewhere: Arc<BTreeMap<NodeId, Counts>>,
    pub(crate) challenges: Arc<BTreeMap<String, String>>,
}

/// This node, as other entries know it.
#[derive(Clone)]
pub(crate) struct Own {
    pub(crate) id: NodeId,
    pub(crate) address: IpAddr,
    pub(crate) tls: PeerTls,
}

pub(crate) struct Shared {
    pub(crate) view: watch::Sender<Arc<RoutingTable>>,
    pub(crate) certificates: Arc<Certificates>,
    /// What the agent should know.
    pub(crate) said: watch::Sender<ProxyMessage>,
    /// Held by each request that another node has sent here, until it ends.
    pub(crate) tunnels: Arc<()>,
    pub(crate) counters: Counters,
    /// The round-robin counter, which all services share.
    turns: AtomicUsize,
    troubles: Mutex<BTreeMap<String, Trouble>>,
}

impl Shared {
    /// Returns the next number, which selects the task that is tried first.
    pub(crate) fn next_turn(&self) -> usize {
        self.turns.fetch_add(1, Ordering::Relaxed)
    }

    pub(crate) fn new() -> Arc<Self> {
        Arc::new(Self {
            view: watch::Sender::new(Arc::default()),
            certificates: Arc::default(),
            said: watch::Sender::new(ProxyMessage::default()),
            tunnels: Arc::default(),
            counters: Counters::default(),
            turns: AtomicUsize::default(),
            troubles: Mutex::default(),
        })
    }

    pub(crate) fn now(&self) -> Arc<RoutingTable> {
        Arc::clone(&self.view.borrow())
    }

    /// Replaces a part of what is known.
    pub(crate) fn change(&self, change: impl FnOnce(&mut RoutingTable)) {
        self.view.send_modify(|view| change(Arc::make_mut(view)));
    }

    pub(crate) fn take(&self, message: AgentMessage) {
        match message {
            AgentMessage::Node {
                id,
                address,
                credentials,
            } => {
                let (ca, certificate) = (&credentials.ca, &credentials.certificate);
                match PeerTls::new(ca, certificate, &credentials.key) {
                    Ok(tls) => self.change(|view| view.own = Some(Own { id, address, tls })),
                    Err(error) => {
                        tracing::warn!(%error, "cannot load the proxy's certificate for connections to other nodes")
                    }
                }
            }
            AgentMessage::Serve { web, trusted } => self.change(|view| {
                (view.web, view.trusted) = (web, Arc::new(trusted));
            }),
            AgentMessage::Peers(peers) => self.change(|view| view.peers = Arc::new(peers)),
            AgentMessage::Sites(sites) => self.change(|view| view.sites = Some(Arc::new(sites))),
            AgentMessage::Instances(instances) => {
                self.change(|view| view.instances = Arc::new(instances));
            }
            AgentMessage::Certificate(name, keys) => self.certificates.put(&name, keys.as_ref()),
            AgentMessage::Challenges(all) => self.change(|view| view.challenges = Arc::new(all)),
        }
        let view = self.now();
        let mut all = self.troubles.lock();
        let before = all.len();
        all.retain(|about, trouble| view.has(about, trouble));
        if all.len() < before {
            self.say(&all);
        }
    }

    /// Remembers what is wrong with `about`, or that it is well again.
    pub(crate) fn trouble(&self, about: &str, trouble: Option<Trouble>) {
        let trouble = trouble.filter(|trouble| self.now().has(about, trouble));
        let mut all = self.troubles.lock();
        if all.get(about) == trouble.as_ref() {
            return;
        }
        match trouble {
            Some(trouble) => all.insert(about.to_owned(), trouble),
            None => all.remove(about),
        };
        self.say(&all);
    }

    fn say(&self, troubles: &BTreeMap<String, Trouble>) {
        let troubles = troubles.values().cloned().collect();
        self.said.send_modify(|said| said.troubles = troubles);
    }
}

impl RoutingTable {
    pub(crate) fn sites(&self) -> &[Site] {
        self.sites.as_ref().map_or(&[], |sites| sites)
    }

    pub(crate) fn site(&self, id: &str) -> Option<&Site> {
        self.sites().iter().find(|site| site.id == id)
    }

    /// Whether there still is what the trouble is about, and should work.
    fn has(&self, about: &str, trouble: &Trouble) -> bool {
        match trouble {
            Trouble::Port(PORT, _) | Trouble::Stopped => true,
            Trouble::Port(..) => self.web,
            Trouble::Peer(..) => {
                self.web && self.peers.keys().any(|peer| peer.to_string() == about)
            }
            Trouble::Service(..) => self.site(about).is_some_and(|site| !site.stopped),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn troubles_end_with_what_they_are_about() {
        let shared = Shared::new();
        let site = |stopped| Site {
            id: "1".into(),
            name: "shop".into(),
            stopped,
            ..Site::default()
        };
        let peer = NodeId::from_u128(2);
        let peers = |web| {
            let (name, address) = ("s2".to_owned(), [10, 0, 0, 2].into());
            let peer = (peer, Peer { name, address, web });
            AgentMessage::Peers([peer].into())
        };
        let serve = |web| {
            let trusted = Vec::new();
            AgentMessage::Serve { web, trusted }
        };
        let fail = || {
            let why = || "no".to_owned();
            shared.trouble("port 80", Some(Trouble::Port(80, why())));
            shared.trouble("1", Some(Trouble::Service("shop".into(), why())));
            let trouble = Trouble::Peer("s2".into(), why());
            shared.trouble(&peer.to_string(), Some(trouble));
            shared.said.borrow().troubles.len()
        };
        let left = |message| {
            shared.take(message);
            shared.said.borrow().troubles.len()
        };
        assert_eq!(fail(), 0);
        for message in [
            serve(true),
            peers(true),
            AgentMessage::Sites(vec![site(false)]),
        ] {
            shared.take(message);
        }
        assert_eq!(fail(), 3);
        assert_eq!(left(AgentMessage::Sites(vec![site(true)])), 2);
        // Requests for it fail as they should.
        assert_eq!(fail(), 2);
        assert_eq!(left(AgentMessage::Peers(BTreeMap::new())), 1);
        assert_eq!(left(serve(false)), 0);
    }
}
