use super::*;
use crate::spec::labels::MAY_FINISH;

fn supervised(name: &str) -> Service {
    let mut service = one_shot(name);
    service.spec_mut().set_label(MAY_FINISH, "true");
    service
}

#[test]
fn a_deploy_waits_until_the_servers_have_finished_a_command() {
    for (state, code, expected) in [("complete", None, "succeed"), ("failed", Some(1), "fail")] {
        let mut swarm = Swarm::of(&[supervised("seed")]);
        swarm.add("seed", 1, state, 1);
        for second in [2, 10] {
            assert!(swarm.step(second).starts_with("wait"), "{state}");
        }
        finished::set_finished(swarm.seen.services[0].spec_mut(), code);
        swarm.seen.tasks.clear();
        assert!(swarm.run(11).1.starts_with(expected), "{state}");
        assert_eq!(swarm.rollout.warnings.len(), usize::from(code.is_none()));
    }
}

#[test]
fn a_deploy_does_not_wait_forever_for_the_cause_of_an_exit() {
    for (state, expected) in [("complete", "succeed"), ("failed", "fail")] {
        let mut swarm = Swarm::of(&[supervised("seed")]);
        swarm.add("seed", 1, state, 1);
        let (second, result) = swarm.run(2);
        assert!(
            second < DEADLINE && result.starts_with(expected),
            "{result}"
        );
    }
}

#[test]
fn d7_a_second_attempt_does_not_save_a_job_that_must_not_be_retried() {
    for (condition, first, expected) in [
        ("none", "failed", "fail"),
        ("none", "running", "fail"),
        ("none", "rejected", "succeed"),
        ("on-failure", "failed", "succeed"),
    ] {
        let mut migrate = job("migrate", 1);
        migrate.spec_mut().set_restart_condition(condition);
        let mut swarm = Swarm::of(&[migrate]);
        let attempt = swarm.add("migrate", 0, first, 1);
        attempt["DesiredState"] = json!("shutdown");
        attempt["Status"]["ContainerStatus"]["ContainerID"] = json!("c");
        swarm.add("migrate", 0, "complete", 2);
        let (_, result) = swarm.run(3);
        assert!(
            result.starts_with(expected),
            "{condition} {first}: {result}"
        );
    }
}
