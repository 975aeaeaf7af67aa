//! When a job stops waiting for a volume's replicas to connect, sync or change roles.

use swarmer_core::model::{MemberStatus, NodeId};

use super::pair::{Pair, Replica};
use super::{TUNNEL_INTERFACE, TUNNEL_PORT};

impl Pair {
    /// `None`: the job keeps waiting. `status` returns `None` for a node that is no member, and `is_late` means that
    /// the job has seen no progress for too long.
    ///
    /// Attaching a replica or a resync can keep a small node so busy that its lease lapses for a moment. So a node is
    /// given up only when it counts as failed.
    pub fn reason_to_give_up(
        &self,
        status: impl Fn(NodeId) -> Option<MemberStatus>,
        is_late: bool,
    ) -> Option<String> {
        let is_lost = |replica: &&Replica| match status(replica.node) {
            Some(MemberStatus::Alive | MemberStatus::Leaving) => false,
            Some(MemberStatus::Lapsed) => is_late,
            Some(MemberStatus::Failed) | None => true,
        };
        let standby = self.replacement.is_none().then_some(&self.standby);
        if let Some(lost) = [&self.owner].into_iter().chain(standby).find(is_lost) {
            return Some(format!("{} is unreachable", lost.name));
        }
        // The volume's services cannot start again while the job has the volume.
        if self.is_active && !self.owner.report.is_mounted {
            return Some(format!("{} has restarted", self.owner.name));
        }
        is_late.then(|| match self.problems() {
            problems if problems.is_empty() => format!(
                "allow port {TUNNEL_PORT}/udp between the two nodes, and all traffic on their interface {TUNNEL_INTERFACE}. `journalctl -u swarmer-replication` there has details"
            ),
            problems => problems.join("; "),
        })
    }
}

#[cfg(test)]
mod tests {
    use MemberStatus::{Alive, Failed, Lapsed};

    use super::*;

    fn new_pair() -> Pair {
        Pair {
            owner: Replica::blank(NodeId::from_u128(1), "s1", 1),
            standby: Replica::blank(NodeId::from_u128(2), "s2", 2),
            ..Pair::default()
        }
    }

    fn reason(pair: &Pair, nodes: [Option<MemberStatus>; 2], is_late: bool) -> Option<String> {
        pair.reason_to_give_up(|node| nodes[usize::from(node != pair.owner.node)], is_late)
    }

    #[test]
    fn a_lapsed_lease_does_not_end_the_wait_and_a_failed_node_does() {
        for (nodes, is_late, lost) in [
            ([Some(Alive), Some(Alive)], false, None),
            ([Some(Lapsed), Some(Alive)], false, None),
            ([Some(Alive), Some(Lapsed)], false, None),
            ([Some(Lapsed), Some(Alive)], true, Some("s1")),
            ([Some(Failed), Some(Alive)], false, Some("s1")),
            ([Some(Alive), Some(Failed)], false, Some("s2")),
            ([Some(Alive), None], false, Some("s2")),
        ] {
            let wanted = lost.map(|name| format!("{name} is unreachable"));
            assert_eq!(reason(&new_pair(), nodes, is_late), wanted, "{nodes:?}");
        }
    }

    #[test]
    fn a_standby_that_is_being_replaced_may_be_dead() {
        let mut pair = new_pair();
        pair.replacement = Some(Replica::blank(NodeId::from_u128(3), "s3", 3));
        assert_eq!(reason(&pair, [Some(Alive), Some(Failed)], false), None);
    }

    #[test]
    fn the_reason_names_a_restart_a_reported_problem_or_the_firewall() {
        let mut pair = new_pair();
        let alive = [Some(Alive); 2];
        assert!(reason(&pair, alive, true).unwrap().contains("8304/udp"));
        pair.standby.report.problem = Some("the disk is full".to_owned());
        assert_eq!(reason(&pair, alive, true).unwrap(), "s2: the disk is full");
        pair.is_active = true;
        assert_eq!(reason(&pair, alive, false).unwrap(), "s1 has restarted");
    }
}
