//! The plans of whole deploys. The rules for storage have [their own tests](crate::storage).

use serde_json::Value;

use super::*;
use crate::storage::tests::{answer, cluster, directory, spec, volume};

/// Plans a deploy of `wanted` over the `present` services, which run on w1 and have data there.
fn draft(present: &[&Spec], wanted: &[&Spec], options: &StackOptions) -> Draft {
    let running: Vec<(&Spec, &[&str])> = present.iter().map(|spec| (*spec, &["w1"][..])).collect();
    let mut storage = cluster(&running);
    let stack = Stack {
        name: "shop".to_owned(),
        services: wanted
            .iter()
            .map(|spec| (spec.name().to_owned(), (*spec).clone()))
            .collect(),
        ..Stack::default()
    };
    let facts = DeployFacts {
        state: Arc::default(),
        history: History::default(),
        found: Found {
            services: storage.swarm.services.clone(),
            nodes: storage.swarm.nodes.clone(),
            ..Found::default()
        },
        present: storage.swarm.clone(),
        unedited: BTreeSet::new(),
        protected: BTreeSet::new(),
        floating_address: None,
        lacks_site_ca: true,
        now: UnixMillis::default(),
    };
    let plan = |storage: &StorageFacts| plan(&stack, options, &facts, storage).unwrap();
    answer(&mut storage, &["w1"], |storage| plan(storage).storage);
    plan(&storage)
}

fn service(name: &str, mount: Value) -> Spec {
    spec(name, mount, 1, &[])
}

fn risks(draft: &Draft) -> Vec<&str> {
    let risks = draft.plan.problems.iter().filter(|problem| problem.is_risk);
    risks.map(|risk| risk.code.as_str()).collect()
}

#[test]
fn v10_the_executor_gets_the_constraints_that_the_plan_has_added() {
    let db = service("shop_db", volume("shop_rows"));
    let files = service("shop_files", directory("/srv/files"));
    let first = draft(&[], &[&db, &files], &StackOptions::default());
    let constraints = |name: &str| Vec::from_iter(first.stack.services[name].constraints());
    assert_eq!(
        constraints("shop_db"),
        ["node.labels.volume.shop_rows == here"]
    );
    assert_eq!(
        constraints("shop_files"),
        ["node.labels.swarmer.machine.w1 == id-w1"]
    );
    assert_eq!(first.plan.new_pins, ["shop_rows".to_owned()].into());

    let deployed = Vec::from_iter(first.stack.services.values());
    let second = draft(&deployed, &[&db, &files], &StackOptions::default());
    assert!(!second.plan.changes(), "{:?}", second.plan.services);
}

#[test]
fn v10_a_renamed_service_is_a_second_writer_until_its_predecessor_is_removed() {
    let old = service("shop_db", volume("shop_rows"));
    let renamed = service("shop_database", volume("shop_rows"));
    let emptied = service("shop_database", volume("shop_new"));
    let pruning = StackOptions {
        prune: true,
        ..StackOptions::default()
    };
    assert_eq!(
        risks(&draft(&[&old], &[&renamed], &StackOptions::default())),
        ["writer_added"]
    );
    assert_eq!(risks(&draft(&[&old], &[&renamed], &pruning)), [""; 0]);
    assert_eq!(
        risks(&draft(&[&old], &[&emptied], &pruning)),
        ["volume_replaced"]
    );
}
