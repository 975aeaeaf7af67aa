//! Sends the configuration to this node's proxy process, and again whenever it changes.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use tokio::io::{AsyncBufReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::UnixStream;
use tokio::sync::watch;

use super::config_server::ProxyConfigServer;
use super::metrics::ProxyMetrics;
use super::records::ProxyError;
use super::traefik;
use crate::docker::LocalEngine;
use crate::local_node::LocalNode;
use crate::store::report::Report;
use crate::store::{Answer, Question, Store, StoreError};
use swarmer_core::model::facts;
use swarmer_core::plan::proxy::{
    AgentMessage, Ask, Credentials, Keys, News, ProxyMessage, Task, Trouble, instances,
};
use swarmer_runtime::pki::{Csr, NodeKey, Validity};
use swarmer_runtime::task::{Chain, RepeatedLog, Shutdown, clock};

/// Where the entry listens, if this machine has one.
const SOCKET: &str = "/run/swarmer-entry/agent.sock";
/// Until a missing entry, or a server that does not answer, is tried again.
const RETRY: Duration = Duration::from_secs(1);
/// After so many tries the entry is not just about to start.
const MISSED: u32 = 10;
/// How long a server that starts waits for what has changed while it was off.
const CATCH_UP: Duration = Duration::from_secs(10);

/// Who knows.
pub enum Source {
    /// This server itself.
    Here(ProxyConfigServer),
    /// Any server, for a worker.
    Servers(Arc<Store>),
}

pub struct Link {
    pub node: Arc<LocalNode>,
    pub source: Source,
    /// `None`: this node has no engine, and so no tasks.
    pub engine: Option<Arc<LocalEngine>>,
    pub tasks: watch::Receiver<Option<Vec<Task>>>,
    pub report: Arc<Report>,
    pub metrics: Arc<ProxyMetrics>,
}

/// What this agent has learned since it started.
struct Known {
    key: NodeKey,
    credentials: Option<Credentials>,
    /// When to ask for the next certificate of the entry.
    renew: SystemTime,
    news: Option<News>,
    keys: BTreeMap<String, (u64, Keys)>,
    bridge: BTreeMap<String, IpAddr>,
    log: RepeatedLog,
}

impl Link {
    pub async fn run(mut self, shutdown: Shutdown) {
        let mut errors = RepeatedLog::default();
        tokio::select! {
            () = self.source.catch_up() => {}
            () = shutdown.begun() => return,
        }
        let mut missed = 0;
        while !shutdown.is_begun() {
            missed += 1;
            let tell = async {
                let stream = UnixStream::connect(Path::new(SOCKET)).await?;
                missed = 0;
                self.tell(stream).await
            };
            let ended = tokio::select! {
                ended = tell => ended,
                () = shutdown.begun() => return,
            };
            match ended {
                Ok(()) => {}
                // It is about to start, or this machine has an older image without it.
                Err(ProxyError::Socket(error)) if !is_strange(&error) => {}
                Err(error) if errors.is_due(&error.to_string()) => {
                    tracing::warn!(%error, "cannot send the configuration to this node's proxy");
                }
                Err(_) => {}
            }
            let pause = async {
                if missed > 0 && missed % MISSED == 0 {
                    self.miss().await;
                }
                tokio::time::sleep(clock::on_beat(RETRY)).await;
            };
            tokio::select! {
                () = pause => {}
                () = shutdown.begun() => return,
            }
        }
    }

    /// Returns when the entry has ended.
    async fn tell(&mut self, stream: UnixStream) -> Result<(), ProxyError> {
        let (reader, mut writer) = stream.into_split();
        let mut lines = BufReader::new(reader).lines();
        let mut known = Known::new()?;
        let mut sent: BTreeMap<String, AgentMessage> = BTreeMap::new();
        // What the entry can't do.
        let mut troubles: Vec<Trouble> = Vec::new();
        self.tasks.mark_changed();
        loop {
            let ask = known.ask(&self.node)?;
            let news = self.source.news(&self.node, &ask);
            tokio::pin!(news);
            // The same question goes on while tasks come and go.
            let learned = loop {
                tokio::select! {
                    learned = &mut news => break learned,
                    Ok(()) = self.tasks.changed() => {
                        known.look(&self.tasks, self.engine.as_deref()).await;
                        send(&mut writer, &mut sent, known.told(&self.node, &self.tasks)).await?;
                    }
                    line = lines.next_line() => {
                        let Some(line) = line? else { return Ok(()) };
                        if let Ok(said) = serde_json::from_str::<ProxyMessage>(&line) {
                            troubles = said.troubles;
                            self.metrics.set(said.answers);
                        }
                        self.tell_all_troubles(&troubles, &known);
                    }
                }
            };
            match learned {
                Ok(news) => {
                    known.learn(news)?;
                    known.keep_file(&self.node);
                }
                Err(error) => {
                    tracing::debug!(%error, "cannot fetch the proxy configuration");
                    tokio::time::sleep(RETRY).await;
                }
            }
            known.look(&self.tasks, self.engine.as_deref()).await;
            send(&mut writer, &mut sent, known.told(&self.node, &self.tasks)).await?;
            self.tell_all_troubles(&troubles, &known);
        }
    }
}

impl Link {
    /// The entry does not run, which is a trouble if this node should serve the web.
    async fn miss(&self) {
        let ask = Ask {
            brief: true,
            ..Ask::default()
        };
        match self.source.news(&self.node, &ask).await {
            Ok(news) if news.web => self.tell_troubles(&[Trouble::Stopped]),
            Ok(_) => self.tell_troubles(&[]),
            Err(error) => {
                tracing::debug!(%error, "cannot check whether this node should run the proxy")
            }
        }
    }

    /// The entry's, and those that only this agent sees.
    fn tell_all_troubles(&self, of_entry: &[Trouble], known: &Known) {
        self.tell_troubles(&[of_entry, &known.unclear(&self.tasks)].concat());
    }

    /// For the cluster's findings.
    fn tell_troubles(&self, troubles: &[Trouble]) {
        let troubles = match troubles.is_empty() {
            true => String::new(),
            false => serde_json::to_string(troubles).unwrap_or_default(),
        };
        self.report.set(facts::ENTRY_TROUBLES, troubles);
    }
}

fn is_strange(error: &std::io::Error) -> bool {
    use std::io::ErrorKind::{BrokenPipe, ConnectionRefused, ConnectionReset, NotFound};
    ![BrokenPipe, ConnectionRefused, ConnectionReset, NotFound].contains(&error.kind())
}

/// Sends what differs from what was sent before.
async fn send(
    writer: &mut (impl tokio::io::AsyncWrite + Unpin),
    sent: &mut BTreeMap<String, AgentMessage>,
    told: Vec<(String, AgentMessage)>,
) -> Result<(), ProxyError> {
    for (about, told) in told {
        if sent.get(&about) == Some(&told) {
            continue;
        }
        let mut line = serde_json::to_vec(&told).unwrap_or_default();
        line.push(b'\n');
        writer.write_all(&line).await?;
        sent.insert(about, told);
    }
    Ok(())
}

impl Source {
    /// A server that was off has old names. Without a leader they are better than none.
    async fn catch_up(&self) {
        let Self::Here(keeper) = self else { return };
        let current = async {
            while keeper.store.linearize().await.is_err() {
                tokio::time::sleep(RETRY).await;
            }
        };
        let _ = tokio::time::timeout(CATCH_UP, current).await;
    }

    async fn news(&self, node: &LocalNode, ask: &Ask) -> Result<News, ProxyError> {
        let store = match self {
            Self::Here(keeper) => return keeper.news(node.id, ask).await,
            Self::Servers(store) => store,
        };
        let ask = serde_json::to_string(ask).unwrap_or_default();
        let Answer::Proxy(news) = store.leader()?.ask(Question::Proxy(ask)).await? else {
            return Err(StoreError::Unknown("unexpected response type".into()).into());
        };
        let unclear = |_| ProxyError::Wrong("the server sent no valid proxy configuration".into());
        serde_json::from_str(&news).map_err(unclear)
    }
}

impl Known {
    fn new() -> Result<Self, ProxyError> {
        Ok(Self {
            key: NodeKey::generate()?,
            credentials: None,
            renew: SystemTime::UNIX_EPOCH,
            news: None,
            keys: BTreeMap::new(),
            bridge: BTreeMap::new(),
            log: RepeatedLog::default(),
        })
    }

    fn ask(&self, node: &LocalNode) -> Result<Ask, ProxyError> {
        let request = match clock::wall() >= self.renew {
            true => Csr::new(&self.key, node.name.as_str())?.der().to_vec(),
            false => Vec::new(),
        };
        let have = self
            .keys
            .iter()
            .map(|(name, (index, _))| (name.clone(), *index));
        Ok(Ask {
            mark: self.news.as_ref().map_or(0, |news| news.mark),
            request,
            have: have.collect(),
            brief: false,
        })
    }

    fn learn(&mut self, mut news: News) -> Result<(), ProxyError> {
        if news.same {
            return Ok(());
        }
        if let Some((ca, certificate)) = news.certificate.take() {
            self.renew = Validity::of_pem(&certificate)?.half_life();
            let key = self.key.pem();
            self.credentials = Some(Credentials {
                ca,
                certificate,
                key,
            });
        }
        self.keys.append(&mut news.keys);
        for name in &news.gone {
            self.keys.remove(name);
        }
        self.news = Some(news);
        Ok(())
    }

    /// For a Traefik on this node.
    fn keep_file(&mut self, node: &LocalNode) {
        // More certificates follow at once: what it has already must not lack them.
        let Some(news) = self.news.as_ref().filter(|news| news.mark != 0) else {
            return;
        };
        let keys = self.keys.values().map(|(_, keys)| keys);
        let keys = (news.web && news.certificates_only).then_some(keys);
        if let Err(error) = traefik::keep(keys, node.ports.http) {
            let why = Chain(&error).to_string();
            if self.log.is_due(&why) {
                tracing::warn!("cannot update the certificate file for Traefik: {why}");
            }
        }
    }

    /// Finds the addresses of new tasks.
    async fn look(
        &mut self,
        tasks: &watch::Receiver<Option<Vec<Task>>>,
        engine: Option<&LocalEngine>,
    ) {
        let is_new = |task: &Task| task.address.is_none() && !self.bridge.contains_key(&task.id);
        let has_new = tasks.borrow().iter().flatten().any(is_new);
        if let Some(engine) = engine.filter(|_| has_new) {
            match engine.on_bridge().await {
                Ok(bridge) => self.bridge = bridge,
                Err(error) => tracing::debug!(%error, "cannot read the IP addresses of tasks"),
            }
        }
    }

    /// The services of which nobody knows on which port their tasks here listen.
    fn unclear(&self, tasks: &watch::Receiver<Option<Vec<Task>>>) -> Vec<Trouble> {
        let news = self.news.as_ref().filter(|news| !news.certificates_only);
        let (Some(news), Some(tasks)) = (news, &*tasks.borrow()) else {
            return Vec::new();
        };
        let (_, unclear) = instances(&news.sites, tasks, &self.bridge);
        let why = "the service's image exposes no port or several ports: choose one with the label swarmer.port";
        let unclear = unclear.into_iter();
        unclear
            .map(|service| Trouble::Service(service, why.to_owned()))
            .collect()
    }

    /// All that the entry should know, each with what it is about. Nothing that is not known for sure: an
    /// agent that has just started must not take away what the entry has.
    fn told(
        &self,
        node: &LocalNode,
        tasks: &watch::Receiver<Option<Vec<Task>>>,
    ) -> Vec<(String, AgentMessage)> {
        let Some(news) = &self.news else {
            return Vec::new();
        };
        let mut told = Vec::new();
        if let Some(credentials) = self.credentials.clone() {
            let (id, address) = (node.id, node.address);
            told.push(AgentMessage::Node {
                id,
                address,
                credentials,
            });
        }
        let mut told: Vec<(String, AgentMessage)> = told
            .into_iter()
            .map(|told| ("node".to_owned(), told))
            .collect();
        let mut add = |about: &str, what: AgentMessage| told.push((about.to_owned(), what));
        // Certificates before names, and names before the ports open.
        for (name, (_, keys)) in &self.keys {
            let keys = Some(keys.clone());
            add(
                &format!("of {name}"),
                AgentMessage::Certificate(name.clone(), keys),
            );
        }
        for name in &news.gone {
            add(
                &format!("of {name}"),
                AgentMessage::Certificate(name.clone(), None),
            );
        }
        add("peers", AgentMessage::Peers(news.peers.clone()));
        add(
            "challenges",
            AgentMessage::Challenges(news.challenges.clone()),
        );
        if let Some(tasks) = &*tasks.borrow() {
            let (found, _) = instances(&news.sites, tasks, &self.bridge);
            add("instances", AgentMessage::Instances(found));
        }
        add("sites", AgentMessage::Sites(news.sites.clone()));
        let trusted = news.trusted.clone();
        add(
            "web",
            AgentMessage::Serve {
                web: news.web && !news.certificates_only,
                trusted,
            },
        );
        told
    }
}
