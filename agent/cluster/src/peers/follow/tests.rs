use super::*;
use swarmer_core::model::ClusterTime;
use swarmer_core::state::Row;

fn at(index: u64) -> Row {
    let time = ClusterTime(0);
    Row::At { index, time }
}

fn state(index: u64) -> State {
    let mut state = State::default();
    state.follow(vec![at(index)], &mut Vec::new());
    state
}

fn snapshot(state: &State, index: u64) -> [Followed; 2] {
    let whole = postcard::to_vec(state).unwrap();
    let (one, two) = whole.split_at(whole.len() / 2);
    [(one, false), (two, true)].map(|(part, last)| Followed::Snapshot {
        index,
        part: part.to_vec(),
        last,
    })
}

fn news(index: u64, rows: Vec<Row>) -> Followed {
    Followed::Changes {
        index,
        rows,
        leader: None,
        age: 0,
    }
}

/// Returns the index of the store's state, and the Raft index that the store has reached.
fn seen(store: &Store) -> (u64, u64) {
    let (state, index) = store.state_at();
    (state.index(), index)
}

fn feed(store: &Store, items: impl IntoIterator<Item = Followed>) -> Result<(), String> {
    let mut feed = Feed::new(store);
    items
        .into_iter()
        .try_for_each(|item| feed.take(item).map(drop))
}

#[test]
fn a_snapshot_in_parts_and_the_news_after_it_are_the_copy() {
    let store = Store::new(false);
    let [one, two] = snapshot(&state(1), 5);
    feed(&store, [one]).unwrap();
    assert_eq!(seen(&store), (0, 0), "half a snapshot is nothing");

    let [one, _] = snapshot(&state(1), 5);
    feed(&store, [one, two, news(7, Vec::new())]).unwrap();
    assert_eq!(seen(&store), (1, 7), "nothing that it follows changed");

    let [one, two] = snapshot(&state(1), 7);
    feed(&store, [one, two, news(9, vec![at(2)])]).unwrap();
    assert_eq!(seen(&store), (2, 9));
}

#[test]
fn a_server_that_is_behind_does_not_bring_back_what_is_gone() {
    let store = Store::new(false);
    feed(&store, snapshot(&state(2), 9)).unwrap();
    let refused = feed(&store, snapshot(&state(1), 8)).unwrap_err();
    assert!(
        refused.contains("it is at index 8, and this node is at index 9"),
        "{refused}"
    );
    assert_eq!(seen(&store), (2, 9));
    feed(&store, snapshot(&state(3), 10)).unwrap();
    assert_eq!(seen(&store), (3, 10));
}
