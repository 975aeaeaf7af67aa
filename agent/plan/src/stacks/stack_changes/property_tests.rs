//! Two specifications differ exactly if one of their fields means something else to Swarm.

use proptest::prelude::*;
use proptest::test_runner::RngSeed;
use serde_json::{Value, json};

use super::{Act, service_changes};
use crate::spec::Spec;

/// Each line has a field and its possible meanings, separated by ` | `. A meaning has its spellings, separated by
/// ` = `: those of a Compose file, of the engine and of `docker service update`. `~` stands for the container's
/// settings.
const FIELDS: &str = include_str!("fields.txt");

struct Field {
    path: String,
    meanings: Vec<Vec<Value>>,
}

fn fields() -> Vec<Field> {
    let spelling = |text: &str| text.parse().unwrap_or_else(|_| panic!("invalid: {text}"));
    let meaning = |text: &str| text.split(" = ").map(spelling).collect();
    let fields = FIELDS.lines().map(|line| {
        let (path, meanings) = line.split_once(' ').unwrap();
        Field {
            path: path.replace('~', "TaskTemplate.ContainerSpec"),
            meanings: meanings.split(" | ").map(meaning).collect(),
        }
    });
    fields.collect()
}

/// Builds the specification in which each field has the meaning and the spelling with these numbers.
fn spec(fields: &[Field], meanings: &[usize], spellings: &[usize]) -> Spec {
    let mut spec = Spec(json!({ "Name": "web" }));
    for ((field, meaning), spelling) in fields.iter().zip(meanings).zip(spellings) {
        let meaning = &field.meanings[meaning % field.meanings.len()];
        let names = field.path.split('.');
        *names.fold(&mut spec.0, |at, name| &mut at[name]) =
            meaning[spelling % meaning.len()].clone();
    }
    spec
}

fn numbers() -> impl Strategy<Value = Vec<usize>> {
    proptest::collection::vec(0..1000_usize, FIELDS.lines().count())
}

proptest! {
    #![proptest_config(ProptestConfig {
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn the_same_meanings_are_no_change(meanings in numbers(), old in numbers(), new in numbers()) {
        let fields = fields();
        let present = spec(&fields, &meanings, &old);
        let wanted = spec(&fields, &meanings, &new);
        let found = service_changes("web", Some(&present), &wanted);
        prop_assert_eq!((found.act, found.changes), (Act::Keep, Vec::new()));
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 4,
        max_shrink_iters: 0,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    /// Each case tries every pair of meanings of every field, with random values in the other fields.
    #[test]
    fn another_meaning_of_any_field_is_a_change(meanings in numbers(), old in numbers(), new in numbers()) {
        let fields = fields();
        for (at, field) in fields.iter().enumerate() {
            let with = |meaning: usize, spellings: &[usize]| {
                let mut meanings = meanings.clone();
                meanings[at] = meaning;
                spec(&fields, &meanings, spellings)
            };
            let count = field.meanings.len();
            for (from, to) in (0..count).flat_map(|from| (0..from).map(move |to| (from, to))) {
                let (from, to) = if old[at] % 2 == 0 { (from, to) } else { (to, from) };
                let found = service_changes("web", Some(&with(from, &old)), &with(to, &new));
                let case = format!("{} from {} to {}", field.path, field.meanings[from][0], field.meanings[to][0]);
                prop_assert_eq!(found.act, Act::Update, "{}", case);
                prop_assert!(found.changes.iter().all(|change| change.from != change.to), "{}", case);
                prop_assert!(found.replaces_tasks() || !field.path.starts_with("TaskTemplate"), "{}", case);
            }
        }
    }
}
