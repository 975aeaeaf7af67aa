use super::super::test_harness::TestState;
use crate::model::{Op, Reply, Topic, UserEvent};

fn fire(name: &str) -> Op {
    Op::UserEvent(Box::new(UserEvent {
        random: 0x1234_5678_9abc_4def,
        name: name.to_owned(),
        ..UserEvent::default()
    }))
}

#[test]
fn the_last_256_are_kept_and_their_ids_contain_their_index() {
    let mut test = TestState::formed();
    for number in 0..300 {
        let reply = test.does(fire(&number.to_string()));
        assert_eq!(reply, Reply::Index(test.index));
        assert!(test.woke(&Topic::UserEvents));
    }
    let names: Vec<_> = test.state.user_events().map(|event| &event.name).collect();
    assert_eq!(
        (names.len(), names[0].as_str(), names[255].as_str()),
        (256, "44", "299")
    );
    let last = test.state.user_events().next_back().unwrap();
    let (high, low) = last.id().as_u64_pair();
    assert_eq!(high ^ low, test.index);
}
