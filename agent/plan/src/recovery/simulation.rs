//! A seeded simulation of recoveries, interrupted recoveries, partitions and returning servers.
//!
//! Raft is reduced to its outcome: a server whose log is the most complete among a reachable quorum of its voters
//! overwrites the logs of the servers that admit it. The decisions are the real ones.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use swarmer_core::model::{NodeId, Role, UnixMillis};
use swarmer_core::state::epoch::{Epoch, FormerServer, Recovery};

use super::*;

const ADDRESS: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 1);

#[derive(Clone, Default)]
struct History {
    epoch: Epoch,
    term: u64,
    writes: Vec<u64>,
    voters: BTreeSet<NodeId>,
    former: BTreeMap<NodeId, FormerServer>,
}

#[derive(Clone, Default)]
struct Server {
    id: NodeId,
    /// Servers reach each other if they are on the same side.
    side: u64,
    known: Option<Recovery>,
    /// `None`: the server has set its state aside, and has not joined again.
    history: Option<History>,
}

impl Server {
    fn epoch(&self) -> Epoch {
        self.known
            .as_ref()
            .map_or_default(|recovery| recovery.epoch)
    }

    fn has_removed(&self, node: NodeId) -> bool {
        self.known
            .iter()
            .any(|known| known.former.contains_key(&node))
    }

    fn log(&self) -> Option<Log> {
        self.history.as_ref().map(|history| Log {
            epoch: history.epoch,
            last: (history.term, history.writes.len() as u64 + 1),
            voters: vec![history.voters.clone()],
            ..Log::default()
        })
    }
}

#[derive(Default)]
struct World {
    random: u64,
    servers: Vec<Server>,
    /// Numbers writes, terms, times and node IDs.
    counter: u64,
    acknowledged: BTreeMap<Epoch, BTreeSet<u64>>,
    recoveries: usize,
    set_aside: usize,
}

impl World {
    fn below(&mut self, end: u64) -> u64 {
        self.random = (self.random)
            .wrapping_mul(6_364_136_223_846_793_005)
            .wrapping_add(1);
        (self.random >> 33) % end
    }

    fn next(&mut self) -> u64 {
        self.counter += 1;
        self.counter
    }

    fn reachable(&self, from: usize) -> Vec<usize> {
        let all = 0..self.servers.len();
        all.filter(|to| self.servers[*to].side == self.servers[from].side)
            .collect()
    }

    /// The servers that accept `at` as their leader, if they are a quorum.
    fn followers(&self, at: usize) -> Option<Vec<usize>> {
        let me = &self.servers[at];
        let log = me.log().filter(|log| log.epoch == me.epoch())?;
        let caller = Caller {
            node: me.id,
            role: Role::Server,
            epoch: Some(me.epoch()),
            is_member: true,
        };
        let mut found = self.reachable(at);
        found.retain(|to| {
            let other = &self.servers[*to];
            log.voters[0].contains(&other.id) && admit(other.known.as_ref(), caller).is_ok()
        });
        let is_behind = |to: &&usize| {
            let other = self.servers[**to].log();
            other.is_none_or(|other| other.last <= log.last)
        };
        (found.iter().filter(is_behind).count() * 2 > log.voters[0].len()).then_some(found)
    }

    fn sees_leader(&self, at: usize) -> bool {
        let mut leaders = self.reachable(at).into_iter();
        leaders.any(|leader| self.followers(leader).is_some_and(|all| all.contains(&at)))
    }

    /// A leader adds the blank servers and the followers of its recovery as voters, and commits one write.
    fn write(&mut self, at: usize) {
        let Some(mut followers) = self.followers(at) else {
            return;
        };
        let write = self.next();
        let leader = self.servers[at].clone();
        let mut history = leader.history.clone().unwrap();
        for other in self.reachable(at) {
            let server = &mut self.servers[other];
            let is_kept =
                server.epoch() == leader.epoch() && !history.former.contains_key(&server.id);
            if server.history.is_none() || is_kept && !history.voters.contains(&server.id) {
                server.known.clone_from(&leader.known);
                history.voters.insert(server.id);
                followers.push(other);
            }
        }
        history.term = write;
        history.writes.push(write);
        let acknowledged = self.acknowledged.entry(history.epoch).or_default();
        assert!(
            acknowledged.iter().all(|one| history.writes.contains(one)),
            "a write was lost"
        );
        acknowledged.insert(write);
        for follower in followers {
            let server = &mut self.servers[follower];
            assert_eq!(
                server.epoch(),
                history.epoch,
                "a server followed another epoch"
            );
            server.history = Some(history.clone());
        }
    }

    fn survey(&self, at: usize, history: &History) -> Vec<Surveyed> {
        let kept = self.servers[at]
            .known
            .iter()
            .flat_map(|recovery| recovery.kept.keys());
        let members: BTreeSet<&NodeId> = history.voters.iter().chain(kept).collect();
        let ask = |node: &NodeId| {
            let found = self
                .reachable(at)
                .into_iter()
                .find(|to| self.servers[*to].id == *node);
            let standing = found.map(|to| Standing {
                epoch: self.servers[to].epoch(),
                sees_leader: self.sees_leader(to),
                log: self.servers[to].log(),
                ..Standing::default()
            });
            Surveyed {
                node: *node,
                name: node.to_string(),
                role: Role::Server,
                address: ADDRESS,
                contact: standing.map_or(Contact::Unreachable, Contact::Answered),
            }
        };
        members.into_iter().map(ask).collect()
    }

    /// The operator confirms anything, also when the lost servers are only cut off.
    fn recover(&mut self, at: usize, is_interrupted: bool) {
        let me = self.servers[at].id;
        let time = self.next();
        let Some(mut history) = self.servers[at].history.clone() else {
            return;
        };
        let plan = plan_recovery(me, &self.survey(at, &history));
        let Some(plan) = plan.ok().filter(|plan| plan.source.node == me) else {
            return;
        };
        assert!(!self.sees_leader(at), "a working cluster was recovered");
        for lost in plan.lost {
            let name = lost.name;
            let address = None;
            history
                .former
                .insert(lost.node, FormerServer { name, address });
        }
        let kept = plan
            .followers
            .iter()
            .map(|follower| follower.node)
            .chain([me]);
        let number = plan.newest.number + 1;
        let id = 0;
        history.epoch = Epoch {
            number,
            time: UnixMillis(time),
            id,
        };
        history.term = time;
        history.voters = [me].into();
        self.servers[at].known = Some(Recovery {
            isolated_from: [].into(),
            epoch: history.epoch,
            by: String::new(),
            node: me,
            kept: kept.map(|node| (node, ADDRESS)).collect(),
            former: history.former.clone(),
        });
        if !is_interrupted {
            self.servers[at].history = Some(history);
            self.recoveries += 1;
        }
    }

    /// A server asks the others for their epoch.
    fn ask(&mut self, at: usize, is_starting: bool) {
        let known = self
            .reachable(at)
            .into_iter()
            .filter_map(|to| self.servers[to].known.clone());
        let Some(newest) = known.max_by_key(|recovery| recovery.epoch) else {
            return;
        };
        let me = &self.servers[at];
        let position = Position {
            node: me.id,
            role: Role::Server,
            epoch: me.epoch(),
            has_log: me.history.is_some(),
            is_working: !is_starting && self.sees_leader(at),
            has_removed_author: me.has_removed(newest.node),
        };
        match react(position, &newest) {
            Reaction::Follow => self.servers[at].known = Some(newest),
            Reaction::SetAside => {
                self.servers[at].id = NodeId::from_u128(self.next().into());
                self.servers[at].known = None;
                self.servers[at].history = None;
                self.set_aside += 1;
            }
            Reaction::Ignore | Reaction::Report => {}
        }
    }
}

fn simulate(seed: u64) -> World {
    let size = [3, 5][usize::from(seed.is_multiple_of(2))];
    let history = History {
        voters: (1..=size).map(NodeId::from_u128).collect(),
        ..History::default()
    };
    let server = |id: &NodeId| Server {
        id: *id,
        history: Some(history.clone()),
        ..Server::default()
    };
    let mut world = World {
        random: seed,
        servers: history.voters.iter().map(server).collect(),
        counter: 100,
        ..World::default()
    };
    let count = world.servers.len();
    for _ in 0..80 {
        let at = usize::try_from(world.below(count as u64)).unwrap();
        match world.below(12) {
            0..=2 => world.servers[at].side = world.below(3),
            3..=6 => world.write(at),
            7 => world.recover(at, false),
            8 if seed.is_multiple_of(3) => world.recover(at, true),
            kind => world.ask(at, kind == 9),
        }
    }
    world
}

#[test]
fn e3_returning_servers_never_change_the_recovered_history() {
    let mut recoveries = 0;
    let mut set_aside = 0;
    for seed in 0..600 {
        let mut world = simulate(seed);
        let everybody = 0..world.servers.len();
        // The network heals, and every server restarts.
        world.servers.iter_mut().for_each(|server| server.side = 0);
        everybody.clone().for_each(|at| world.ask(at, true));
        let known = world
            .servers
            .iter()
            .filter_map(|server| server.known.as_ref());
        if let Some(newest) = known.max_by_key(|recovery| recovery.epoch) {
            for server in world
                .servers
                .iter()
                .filter(|server| server.history.is_some())
            {
                let is_settled = server.epoch() == newest.epoch || server.has_removed(newest.node);
                assert!(is_settled, "seed {seed}");
            }
        }
        everybody.for_each(|at| world.write(at));
        recoveries += world.recoveries;
        set_aside += world.set_aside;
    }
    assert!(
        recoveries > 500 && set_aside > 500,
        "{recoveries}, {set_aside}"
    );
}
