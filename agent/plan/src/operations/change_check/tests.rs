//! Tests of the plan for a change of one service.

use serde_json::{Value, json};

use super::ServiceChange::{Image, Replicas, Restart, RollBack, Start, Stop};
use super::*;
use crate::problem_code::Acceptance;
use crate::risks::Accepted;
use crate::storage::tests::{answer, cluster, directory, spec, volume};
use crate::volumes::Volume;

const PIN: &str = "node.labels.volume.db == here";

fn starting_first(mut spec: Spec) -> Spec {
    spec.set_update_order("start-first");
    spec
}

/// Plans for the first service. Its storage has data on w1.
fn plan(facts: &StorageFacts, change: &ServiceChange) -> ServicePlan {
    let mut facts = facts.clone();
    let service = facts.swarm.services[0].clone();
    answer(&mut facts, &["w1"], |facts| {
        ServicePlan::new(&service, change, facts).storage
    });
    ServicePlan::new(&service, change, &facts)
}

/// The codes of the risks, or the refusal.
fn verdict(facts: &StorageFacts, change: &ServiceChange) -> String {
    let check = plan(facts, change).check();
    let codes = Accepted::of(&check.all_risks());
    for code in &codes.0 {
        let acceptance = ProblemCode::from(code.clone()).acceptance();
        assert_eq!(
            acceptance,
            Some(Acceptance::Once),
            "--yes must not accept {code}"
        );
    }
    check.refusal.map_or(codes.to_string(), |refusal| {
        format!("{}. {}", refusal.problem, refusal.next)
    })
}

#[test]
fn k1_replacing_a_task_asks_before_it_adds_a_writer_or_strands_the_service() {
    let db = starting_first(spec("shop_db", volume("db"), 1, &[PIN]));
    let mut facts = cluster(&[(&db, &["w1"])]);
    let check = plan(&facts, &Restart).check();
    assert!(check.start_first_risk.is_some() && check.risks.is_empty());
    assert_eq!(verdict(&facts, &Stop), "");
    facts.swarm.suspect_nodes.insert("w1".into());
    assert_eq!(
        verdict(&facts, &Image("db:2".into())),
        "data_stranded,writer_added"
    );
    assert!(
        verdict(&facts, &Restart).contains("was not changed. shop_db has its data in db on w1")
    );
    assert!(
        Accepted::parse("data_stranded,writer_added")
            .admit(plan(&facts, &Restart))
            .is_err()
    );
}

#[test]
fn v10_a_service_of_plain_docker_is_adopted_before_it_is_changed() {
    for (mount, constraint) in [
        (volume("db"), PIN),
        (
            directory("/srv/db"),
            "node.labels.swarmer.machine.w1 == id-w1",
        ),
    ] {
        let facts = cluster(&[(&spec("shop_db", mount, 1, &[]), &["w1"])]);
        for change in [Restart, Stop, Replicas(0)] {
            let written = plan(&facts, &change).applied_to(&facts.swarm.services[0]);
            assert_eq!(Vec::from_iter(written.constraints()), [constraint]);
            assert_eq!(verdict(&facts, &change), "");
        }
    }
    let mut facts = cluster(&[(&spec("shop_db", volume("db"), 1, &[]), &["w1"])]);
    facts.pins.unpinned.insert("db".into(), Volume::default());
    assert_eq!(verdict(&facts, &Restart), "data_not_pinned");
}

#[test]
fn a_rollback_is_checked_with_the_previous_count_and_rollback_policy() {
    for (replicas, image, order, expected) in [
        (2, "db@sha256:1", "stop-first", "writer_added"),
        (1, "db:0", "stop-first", ""),
        (1, "db:0", "start-first", "writer_added"),
    ] {
        let mut facts = cluster(&[(&spec("shop_db", volume("db"), 1, &[PIN]), &["w1"])]);
        assert_eq!(verdict(&facts, &RollBack), "");
        let mut previous = spec("shop_db", volume("db"), replicas, &[]);
        previous.set_rollback_order(order);
        previous.set_image(image);
        facts.swarm.services[0]["PreviousSpec"] = previous.0;
        assert_eq!(verdict(&facts, &RollBack), expected);
        let written = plan(&facts, &RollBack).applied_to(&facts.swarm.services[0]);
        assert!(written.has_constraint(PIN) && written.image() == image);
    }
}

#[test]
fn a_scheduled_job_is_neither_scaled_nor_restarted() {
    let mut job = spec("shop_db", volume("db"), 0, &[PIN]);
    let of = |job: &Spec, change| verdict(&cluster(&[(job, &[])]), &change);
    assert!(of(&job, Restart).starts_with("shop_db has no replicas"));
    job.set_label("swarmer.cron", "@daily");
    assert!(of(&job, Replicas(0)).starts_with("shop_db cannot be scaled: it is a scheduled job"));
    assert!(of(&job, Restart).contains("`swarmer job run shop_db`"));
    assert_eq!(of(&job, Image("db:2".into())), "");
    job.set_replicas(1);
    assert_eq!(of(&job, Replicas(0)), "");
    for (mode, expected) in [
        ("Global", "a global service"),
        ("ReplicatedJob", "it is a job"),
    ] {
        job = Spec(json!({ "Mode": { mode: {} } }));
        assert!(of(&job, Replicas(2)).contains(expected));
    }
}

#[test]
fn scaling_asks_before_it_adds_a_second_writer() {
    let with = |mut mount: Value, key: &str, value: Value| {
        mount[key] = value;
        mount
    };
    for (mount, from, to, is_risk) in [
        // moby/moby#26445
        (volume("db"), 1, 2, true),
        (volume("db"), 0, 3, true),
        (volume("db"), 0, 1, false),
        (volume("db"), 3, 2, false),
        (with(volume("db"), "ReadOnly", json!(true)), 1, 2, false),
        (
            with(volume("files"), "Target", json!("/app/uploads")),
            1,
            2,
            false,
        ),
        (volume(""), 1, 2, false),
        // colinmollenhour/mariadb-galera-swarm#69
        (volume("db-{{.Task.Slot}}"), 1, 2, false),
        (volume("{{.Service.Name}}"), 1, 2, true),
        (directory("/srv/db"), 1, 2, true),
        (directory("/run/docker.sock"), 1, 2, false),
    ] {
        let facts = cluster(&[(&spec("shop_db", mount.clone(), from, &[]), &[])]);
        let expected = if is_risk { "writer_added" } else { "" };
        assert_eq!(
            verdict(&facts, &Replicas(to)),
            expected,
            "{mount} from {from} to {to}"
        );
    }
}

#[test]
fn a_service_does_not_start_beside_a_run_of_itself() {
    let mut db = spec("shop_db", volume("db"), 1, &[PIN]);
    let run = spec("shop_db-run-0123456789ab", volume("db"), 1, &[PIN]);
    assert_eq!(
        verdict(&cluster(&[(&db, &["w1"]), (&run, &["w1"])]), &Restart),
        ""
    );
    db.stop(1);
    assert_eq!(
        verdict(&cluster(&[(&db, &[]), (&run, &["w1"])]), &Start),
        "writer_added"
    );
    assert_eq!(verdict(&cluster(&[(&db, &[]), (&run, &[])]), &Start), "");
}
