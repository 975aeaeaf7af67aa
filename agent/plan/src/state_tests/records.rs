//! What typed records decide: which changes wake the Swarm loop, and which stacks are previews.

use bytes::Bytes;
use swarmer_core::model::{Op, UnixMillis};
use swarmer_core::state::test_harness::TestState;

use crate::access::previews::{PREVIEWS, Preview, REMOVED_PREVIEWS, RemovedPreviews};
use crate::deploys::variables::is_or_was_preview;
use crate::deploys::verdict::VERDICTS;
use crate::deploys::{DEPLOYS, History};
use crate::swarm::{COPY, RECOVERY, STOPPING, relevant_indexes};
use crate::volumes::{BACKUP_STATES, VOLUMES};

#[test]
fn the_swarm_loop_reacts_to_its_own_records_and_to_deploys_but_not_to_backups() {
    let mut test = TestState::formed();
    for (key, is_relevant) in [
        (STOPPING.key(), true),
        (RECOVERY.key(), true),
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

#[test]
fn i5_a_stack_whose_name_only_fits_a_pattern_is_no_preview() {
    let mut test = TestState::formed();
    let mut removed = RemovedPreviews::default();
    for purged in ["shop-pr-purged", "shop-pr-reused"] {
        removed.add(purged, UnixMillis(1));
    }
    let claim = Preview {
        pattern: "shop-pr-*".into(),
        is_claimed: true,
    };
    test.does(REMOVED_PREVIEWS.put(Some(&removed), None).unwrap());
    test.does(PREVIEWS.named("shop-pr-7").put(Some(&claim), None).unwrap());
    test.does(
        DEPLOYS
            .named("shop-pr-reused")
            .put(Some(&History::default()), None)
            .unwrap(),
    );
    for (stack, is_preview) in [
        ("shop-pr-7", true),
        ("shop-pr-purged", true),
        ("shop-pr-reused", false),
        ("shop-pr-tools", false),
    ] {
        assert_eq!(is_or_was_preview(&test.state, stack), is_preview, "{stack}");
    }
}
