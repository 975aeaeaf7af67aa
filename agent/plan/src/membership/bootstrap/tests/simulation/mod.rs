//! Simulated servers with simulated time, network and disks.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::time::Duration;

use super::{address, member};
use crate::membership::bootstrap::*;

mod steps;

/// For how long there are faults.
const FAULTS: Duration = Duration::from_secs(40);
/// After that, all servers must be members within this time.
const RECOVERY: Duration = Duration::from_secs(120);
const FRESH: Duration = Duration::from_secs(3);

struct Server {
    me: ServerInfo,
    expect: u32,
    own: SocketAddr,
    up: bool,
    starts_at: Duration,
    next: Duration,
    answers: Answers,
    callers: BTreeMap<NodeId, (ServerInfo, Duration)>,
    asked: Duration,
    alive: Duration,
}

pub(super) struct Simulation {
    seed: u64,
    random: u64,
    now: Duration,
    calm: bool,
    servers: Vec<Server>,
    cut_links: BTreeSet<(usize, usize)>,
    proposals: BTreeMap<ClusterId, Proposal>,
    live: BTreeSet<ClusterId>,
    /// Disks that may still be lost.
    losses: u32,
    log: Vec<String>,
}

impl Simulation {
    pub(super) fn new(seed: u64, losses: bool) -> Self {
        let mut simulation = Self {
            seed,
            random: seed.wrapping_mul(0x9e37_79b9_7f4a_7c15) | 1,
            now: Duration::ZERO,
            calm: false,
            servers: Vec::new(),
            cut_links: BTreeSet::new(),
            proposals: BTreeMap::new(),
            live: BTreeSet::new(),
            losses: 0,
            log: Vec::new(),
        };
        let expect = [1, 2, 3, 3, 3, 4, 5][simulation.roll(7)];
        if losses {
            simulation.losses = u32::try_from((expect - 1) / 2).unwrap();
        }
        // Fewer than twice as many as form a cluster are ever blank; a lost disk makes one more.
        let spare = expect - simulation.losses as usize;
        let count = if expect == 1 {
            1
        } else {
            expect + simulation.roll(spare)
        };
        for number in 0..count {
            let own = address(u8::try_from(number + 1).unwrap());
            let expect = u32::try_from(expect).unwrap();
            let starts_at = Duration::from_millis(simulation.roll(20_000) as u64);
            let server = Server {
                me: simulation.blank(own, expect),
                expect,
                own,
                up: false,
                starts_at,
                next: starts_at,
                answers: BTreeMap::new(),
                callers: BTreeMap::new(),
                asked: Duration::ZERO,
                alive: Duration::ZERO,
            };
            simulation.servers.push(server);
        }
        let all: BTreeSet<SocketAddr> =
            simulation.servers.iter().map(|server| server.own).collect();
        for server in &mut simulation.servers {
            server.me.known = all.iter().copied().filter(|at| *at != server.own).collect();
        }
        simulation
    }

    fn blank(&mut self, own: SocketAddr, expect: u32) -> ServerInfo {
        let node = NodeId::from_u128((u128::from(self.draw()) << 64) | u128::from(self.draw()));
        ServerInfo {
            node,
            name: own.to_string(),
            role: Role::Server,
            expect,
            state: BootstrapState::Blank,
            abandoned: BTreeSet::new(),
            former_ids: BTreeSet::new(),
            known: BTreeSet::new(),
            member: member(node, own),
            csr: Vec::new(),
        }
    }

    fn draw(&mut self) -> u64 {
        self.random ^= self.random << 13;
        self.random ^= self.random >> 7;
        self.random ^= self.random << 17;
        self.random.wrapping_mul(0x2545_f491_4f6c_dd1d)
    }

    fn roll(&mut self, sides: usize) -> usize {
        usize::try_from(self.draw() >> 33).unwrap() % sides
    }

    /// True one time in `of`, while there are faults.
    fn fails(&mut self, of: usize) -> bool {
        !self.calm && self.roll(of) == 0
    }

    pub(super) fn run_with_faults(&mut self) {
        while self.now < FAULTS {
            self.turn();
        }
    }

    pub(super) fn recover(&mut self) {
        if !self.recovers() {
            self.fail("not all servers are members long after the last fault");
        }
    }

    /// Whether all servers become members.
    pub(super) fn recovers(&mut self) -> bool {
        self.calm = true;
        self.cut_links.clear();
        let begun = self.now;
        while !self.all_members() {
            if self.now > begun + RECOVERY {
                return false;
            }
            self.turn();
        }
        true
    }

    fn all_members(&self) -> bool {
        let states: BTreeSet<_> = self
            .servers
            .iter()
            .map(|server| match server.me.state {
                BootstrapState::Member(cluster) => Some(cluster),
                _ => None,
            })
            .collect();
        states.len() == 1 && !states.contains(&None)
    }

    fn fail(&self, what: &str) -> ! {
        let states: Vec<_> = self
            .servers
            .iter()
            .map(|server| format!("{} {}: {:?}", server.own, server.me.node, server.me.state))
            .collect();
        let log = self.log.join("\n");
        let states = states.join("\n");
        panic!(
            "{what}\n{log}\n{states}\nagain with SWARMER_SEED={}",
            self.seed
        );
    }

    fn say(&mut self, at: usize, what: &str) {
        let line = format!("{:>8.3?} {} {what}", self.now, self.servers[at].own);
        self.log.push(line);
    }

    /// The next server's round, and sometimes a fault.
    fn turn(&mut self) {
        let at = (0..self.servers.len())
            .min_by_key(|at| self.servers[*at].next)
            .unwrap();
        self.now = self.now.max(self.servers[at].next);
        if !self.servers[at].up {
            self.start(at);
        }
        if self.fails(12) {
            let one = self.roll(self.servers.len());
            let other = self.roll(self.servers.len());
            if !self.cut_links.remove(&(one, other)) {
                self.cut_links.insert((one, other));
            }
        }
        if self.fails(40) {
            self.cut_links.clear();
        }
        if self.round(at).is_none() {
            self.crash(at);
        }
        let pause = Duration::from_millis(40 + self.roll(1_000) as u64);
        let server = &mut self.servers[at];
        server.next = self.now + pause;
        if !server.up {
            server.next = server.starts_at;
        }
        self.check();
    }

    fn start(&mut self, at: usize) {
        let now = self.now;
        let server = &mut self.servers[at];
        server.up = true;
        server.alive = now;
        server.asked = now;
    }

    fn crash(&mut self, at: usize) {
        let away = Duration::from_millis(self.roll(25_000) as u64);
        let lost = self.losses > 0 && self.roll(3) == 0;
        self.say(
            at,
            if lost {
                "dies with its disk"
            } else {
                "crashes"
            },
        );
        if lost {
            self.losses -= 1;
            self.lose_disk(at);
        }
        let server = &mut self.servers[at];
        server.up = false;
        server.answers.clear();
        server.callers.clear();
        server.starts_at = self.now + away;
    }

    fn rejoin(&mut self, at: usize) {
        let mut former_ids = self.servers[at].me.former_ids.clone();
        former_ids.insert(self.servers[at].me.node);
        self.lose_disk(at);
        self.servers[at].me.former_ids = former_ids;
    }

    fn lose_disk(&mut self, at: usize) {
        let own = self.servers[at].own;
        let expect = self.servers[at].expect;
        let known = self.servers[at].me.known.clone();
        self.servers[at].me = self.blank(own, expect);
        self.servers[at].me.known = known;
        self.servers[at].answers.clear();
        self.servers[at].callers.clear();
    }

    /// Whether a message arrives.
    fn arrives(&mut self, from: usize, to: usize) -> bool {
        self.servers[to].up && !self.cut_links.contains(&(from, to)) && !self.fails(10)
    }

    /// `None`: it crashed in the middle.
    fn round(&mut self, at: usize) -> Option<()> {
        let mut answers = BTreeMap::new();
        for other in (0..self.servers.len()).filter(|other| *other != at) {
            let answer = self.announce(at, other);
            answers.insert(self.servers[other].own, answer);
            if self.fails(400) {
                return None;
            }
        }
        self.servers[at].answers = answers;
        self.servers[at].asked = self.now;
        let step = self.with_view(at, plan);
        self.act(at, step)
    }

    fn announce(&mut self, from: usize, to: usize) -> Option<ServerInfo> {
        if !self.arrives(from, to) {
            return None;
        }
        let server = self.servers[from].me.clone();
        self.note(to, &server);
        let now = self.now;
        let credentials = self.servers[to].me.state.clone();
        self.servers[to].callers.insert(server.node, (server, now));
        if !self.arrives(to, from) {
            return None;
        }
        self.accept(from, &credentials);
        let answer = self.servers[to].me.clone();
        self.note(from, &answer);
        Some(answer)
    }

    fn note(&mut self, at: usize, info: &ServerInfo) {
        let now = self.now;
        let server = &mut self.servers[at];
        let BootstrapState::Promised(proposal) = &server.me.state else {
            return;
        };
        let alive = match &info.state {
            BootstrapState::Promised(theirs) => {
                info.node == proposal.proposer
                    && theirs == proposal
                    && proposal.proposer != server.me.node
            }
            BootstrapState::Founder(theirs) => theirs == proposal,
            BootstrapState::Member(cluster) => *cluster == proposal.cluster,
            BootstrapState::Blank => false,
        };
        if alive {
            server.alive = now;
        }
    }

    /// A founder sends credentials to a server that waits for them.
    fn accept(&mut self, at: usize, giver: &BootstrapState) {
        let cluster = match giver {
            BootstrapState::Founder(proposal) => proposal.cluster,
            BootstrapState::Member(cluster) => *cluster,
            _ => return,
        };
        let me = &self.servers[at].me;
        let proposal = self.proposals[&cluster].clone();
        if me.state == BootstrapState::Promised(proposal.clone())
            && !me.abandoned.contains(&cluster)
        {
            self.servers[at].me.state = BootstrapState::Founder(proposal);
            self.say(at, "receives its credentials");
        }
    }

    fn with_view<T>(&self, at: usize, decide: impl FnOnce(&BootstrapInput<'_>) -> T) -> T {
        let server = &self.servers[at];
        let mut answers = server.answers.clone();
        for (info, when) in server.callers.values() {
            if self.now.saturating_sub(*when) > FRESH {
                continue;
            }
            match answers.get(&info.member.rpc()) {
                Some(Some(old)) if old.node == info.node && *when > server.asked => {}
                None => {}
                Some(_) => continue,
            }
            answers.insert(info.member.rpc(), Some(info.clone()));
        }
        decide(&BootstrapInput {
            me: &server.me,
            own: server.own,
            answers: &answers,
            unresolved: 0,
            silence: self.now.saturating_sub(server.alive),
            last_join: None,
        })
    }

    fn act(&mut self, at: usize, step: Step) -> Option<()> {
        match step {
            Step::Wait(_) => {}
            Step::Propose(members) => {
                let cluster = ClusterId::from_u128(u128::from(self.draw()));
                let proposer = self.servers[at].me.node;
                let proposal = Proposal {
                    cluster,
                    proposer,
                    members,
                };
                self.say(at, &format!("proposes {cluster}"));
                self.proposals.insert(cluster, proposal.clone());
                if self.promise(at, &proposal) {
                    self.request_promises(at, &proposal)?;
                }
            }
            Step::RequestPromises(_) => {
                if let BootstrapState::Promised(proposal) = self.servers[at].me.state.clone() {
                    self.request_promises(at, &proposal)?;
                }
            }
            Step::CreateCluster => self.create_cluster(at)?,
            Step::SendCredentials(_) => self.send_credentials(at)?,
            Step::Start => {
                if let BootstrapState::Founder(proposal) = self.servers[at].me.state.clone() {
                    self.servers[at].me.state = BootstrapState::Member(proposal.cluster);
                    self.say(at, "is a member");
                }
            }
            Step::Abandon(cluster) => {
                self.servers[at].me.abandoned.insert(cluster);
                self.say(at, &format!("gives {cluster} up"));
            }
            Step::Reset(cluster) => {
                self.servers[at].me.abandoned.insert(cluster);
                self.servers[at].me.state = BootstrapState::Blank;
                self.say(at, "is blank again");
            }
            Step::Rejoin(_) => {
                self.say(at, "starts anew");
                self.rejoin(at);
            }
            Step::Join(cluster, through) => self.join(at, cluster, through),
        }
        (!self.fails(100)).then_some(())
    }

    /// A cluster exists when a majority of its founders has credentials. There must never be two.
    fn check(&mut self) {
        for (cluster, proposal) in &self.proposals {
            let holders = self.servers.iter().filter(|server| {
                let holds = match &server.me.state {
                    BootstrapState::Founder(theirs) => theirs.cluster == *cluster,
                    BootstrapState::Member(theirs) => theirs == cluster,
                    _ => false,
                };
                holds && proposal.members.contains(&server.me.node)
            });
            if holders.count() * 2 > proposal.members.len() {
                self.live.insert(*cluster);
            }
        }
        if self.live.len() > 1 {
            self.fail("two clusters exist");
        }
        for server in &self.servers {
            if let BootstrapState::Member(cluster) = &server.me.state
                && !self.live.contains(cluster)
            {
                self.fail("a member of a cluster that does not exist");
            }
        }
    }
}
