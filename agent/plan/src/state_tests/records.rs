//! Which changes of typed records wake the Swarm loop.

use bytes::Bytes;
use swarmer_core::model::Op;
use swarmer_core::state::test_harness::TestState;

use crate::deploys::DEPLOYS;
use crate::deploys::verdict::VERDICTS;
use crate::swarm::{COPY, REVIVAL, STOPPING, relevant_indexes};
use crate::volumes::{BACKUP_STATES, VOLUMES};

#[test]
fn the_swarm_loop_reacts_to_its_own_records_and_to_deploys_but_not_to_backups() {
    let mut test = TestState::formed();
    for (key, is_relevant) in [
        (STOPPING.key(), true),
        (REVIVAL.key(), true),
        (COPY.key(), true),
        (DEPLOYS.named("shop").key(), true),
        (VERDICTS.named("digest").key(), true),
        (VOLUMES.key(), false),
        (BACKUP_STATES.key(), false),
    ] {
        for value in [Some("created"), Some("changed"), None] {
            let before = relevant_indexes(&test.state);
            test.does(Op::InternalPut {
                key: key.clone(),
                value: value.map(Bytes::from),
                expect: None,
            });
            let has_changed = relevant_indexes(&test.state) != before;
            assert_eq!(has_changed, is_relevant, "{key}: {value:?}");
        }
    }
}
