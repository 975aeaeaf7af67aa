//! Whether a member that says it has another address now is believed (safety.md R12).

use swarmer_core::model::{KeyFingerprint, Member};

/// What is known when a member says that it has moved.
#[derive(Clone, Debug)]
pub struct AddressInput<'a> {
    /// Its row.
    pub member: &'a Member,
    /// The same member as its agent describes itself.
    pub now: &'a Member,
    /// The key that answers at the row's address; `None`: nobody answers there.
    pub at_old: Option<KeyFingerprint>,
    /// The key that answers at the new one.
    pub at_new: Option<KeyFingerprint>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// Write the new address into its row.
    Accept,
    /// The key answers at the old address: one disk runs twice, and the row stays.
    RunsTwice,
    /// Another process holds the member's lease. It may be about to lapse.
    NoLease,
    /// The key does not answer at the new address, which may be another node's.
    NotThere,
}

pub fn judge(view: &AddressInput<'_>) -> Verdict {
    let key = Some(view.member.key);
    let moved = view.member.rpc() != view.now.rpc();
    if moved && view.at_old == key {
        Verdict::RunsTwice
    } else if view.member.boot != view.now.boot {
        Verdict::NoLease
    } else if moved && view.at_new != key {
        Verdict::NotThere
    } else {
        Verdict::Accept
    }
}

/// The member's row with what may change while it stays the same member.
pub fn updated(member: &Member, now: &Member) -> Member {
    Member {
        address: now.address,
        ports: now.ports,
        version: now.version.clone(),
        ..member.clone()
    }
}

#[cfg(test)]
mod tests {
    use swarmer_core::model::{BootId, ClusterTime, MemberStatus, Name, NodeId, Ports, Role};

    use super::*;

    fn member(last: u8, boot: u64) -> Member {
        Member {
            id: NodeId::from_u128(3),
            name: Name::new("s3").unwrap(),
            role: Role::Server,
            address: [10, 0, 0, last].into(),
            ports: Ports::default(),
            key: KeyFingerprint([3; 32]),
            boot: Some(BootId(boot)),
            status: MemberStatus::Alive,
            since: ClusterTime(0),
            version: "0.1.0".into(),
        }
    }

    #[test]
    fn r12_a_new_address_counts_if_the_key_answers_there_and_nowhere_else() {
        let own = Some(KeyFingerprint([3; 32]));
        let other = Some(KeyFingerprint([4; 32]));
        for (now, at_old, at_new, verdict) in [
            (member(9, 1), None, own, Verdict::Accept),
            (member(9, 1), other, own, Verdict::Accept),
            (member(9, 1), own, own, Verdict::RunsTwice),
            (member(9, 2), own, own, Verdict::RunsTwice),
            (member(9, 2), None, own, Verdict::NoLease),
            (member(9, 1), None, None, Verdict::NotThere),
            (member(9, 1), None, other, Verdict::NotThere),
            // Only its version or another port is new.
            (member(3, 1), own, own, Verdict::Accept),
        ] {
            let row = member(3, 1);
            let view = AddressInput {
                member: &row,
                now: &now,
                at_old,
                at_new,
            };
            assert_eq!(judge(&view), verdict, "{view:?}");
        }
    }
}
