//! The steps of a simulated server.

use super::*;

impl Simulation {
    pub(super) fn promise(&mut self, at: usize, proposal: &Proposal) -> bool {
        let me = &self.servers[at].me;
        if me.state == BootstrapState::Promised(proposal.clone()) {
            return !me.abandoned.contains(&proposal.cluster);
        }
        if me.state != BootstrapState::Blank || me.abandoned.contains(&proposal.cluster) {
            return false;
        }
        if me.node != proposal.proposer
            && self
                .with_view(at, |view| may_promise(view, proposal))
                .is_err()
        {
            return false;
        }
        self.servers[at].alive = self.now;
        self.servers[at].me.state = BootstrapState::Promised(proposal.clone());
        self.say(at, "promises");
        true
    }

    pub(super) fn request_promises(&mut self, at: usize, proposal: &Proposal) -> Option<()> {
        for other in (0..self.servers.len()).filter(|other| *other != at) {
            let member = proposal.members.contains(&self.servers[other].me.node);
            if member && self.arrives(at, other) {
                self.promise(other, proposal);
            }
            if self.fails(30) {
                return None;
            }
        }
        Some(())
    }

    pub(super) fn create_cluster(&mut self, at: usize) -> Option<()> {
        let BootstrapState::Promised(proposal) = self.servers[at].me.state.clone() else {
            return Some(());
        };
        let answers = self.servers[at].answers.values();
        let here: BTreeSet<NodeId> = answers
            .flatten()
            .map(|server| server.node)
            .chain([self.servers[at].me.node])
            .collect();
        if !proposal.members.is_subset(&here) || self.fails(20) {
            return (!self.fails(5)).then_some(());
        }
        self.servers[at].me.state = BootstrapState::Founder(proposal);
        self.say(at, "founds");
        if self.fails(4) {
            return None;
        }
        self.send_credentials(at)
    }

    pub(super) fn send_credentials(&mut self, at: usize) -> Option<()> {
        let credentials = self.servers[at].me.state.clone();
        for other in (0..self.servers.len()).filter(|other| *other != at) {
            if self.arrives(at, other) {
                self.accept(other, &credentials);
                let server = self.servers[at].me.clone();
                let now = self.now;
                self.servers[other]
                    .callers
                    .insert(server.node, (server, now));
            }
            if self.fails(6) {
                return None;
            }
        }
        Some(())
    }

    /// Joining needs a quorum of the founders.
    pub(super) fn join(&mut self, at: usize, cluster: ClusterId, through: SocketAddr) {
        let proposal = self.proposals[&cluster].clone();
        let to = (0..self.servers.len())
            .find(|to| self.servers[*to].own == through)
            .unwrap();
        let there = self.servers[to].me.state == BootstrapState::Member(cluster);
        let reaches = |other: usize| {
            other == to
                || (!self.cut_links.contains(&(to, other))
                    && !self.cut_links.contains(&(other, to)))
        };
        let quorum = (0..self.servers.len())
            .filter(|other| {
                let server = &self.servers[*other];
                server.up
                    && reaches(*other)
                    && proposal.members.contains(&server.me.node)
                    && server.me.state == BootstrapState::Member(cluster)
            })
            .count();
        if there && quorum * 2 > proposal.members.len() && self.arrives(at, to) {
            self.servers[at].me.state = BootstrapState::Member(cluster);
            self.say(at, "joins");
        }
    }
}
