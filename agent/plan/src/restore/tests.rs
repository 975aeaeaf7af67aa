use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};
use swarmer_core::config::Config;
use swarmer_core::model::{
    ClusterTime, Command, KeyFingerprint, Member, MemberStatus, Name, NodeId, Op, Operator, Ports,
    Role, UnixMillis,
};
use swarmer_core::state::epoch::{Epoch, Recovery};
use swarmer_core::state::{State, test_harness};

use super::*;
use crate::deploys::verdict::{VERDICTS, Verdict};
use crate::deploys::{DEPLOYS, Deploy, History, Progress};
use crate::offsite::OffsiteBackup;
use crate::spec::{Spec, Task};
use crate::volumes::{Backup, VOLUMES, Volume, VolumeJobKind, VolumeRequest, Volumes};

const PIN: &str = "node.labels.volume.db == here";

fn service(mounts: &Value, constraints: &[&str]) -> Spec {
    Spec(json!({
        "Name": "app",
        "Mode": { "Replicated": { "Replicas": 2 } },
        "TaskTemplate": { "ContainerSpec": { "Mounts": mounts }, "Placement": { "Constraints": constraints } },
    }))
}

#[test]
fn a_service_stays_stopped_unless_the_backup_has_all_its_data() {
    let volume = |name: &str| json!([{ "Type": "volume", "Source": name }]);
    let bind = |path: &str, read_only: bool| json!([{ "Type": "bind", "Source": path, "ReadOnly": read_only }]);
    let device = |device: &str| {
        let driver = json!({ "Name": "local", "Options": { "device": device } });
        json!([{ "Type": "volume", "Source": "v", "VolumeOptions": { "DriverConfig": driver } }])
    };
    let none = || json!([]);
    for (mounts, constraints, reason) in [
        (none(), &[][..], ""),
        (volume("db"), &[PIN], ""),
        (volume("db"), &[], "without that volume's constraint"),
        (volume("cache"), &[], "cache is not pinned"),
        (
            volume("new"),
            &["node.labels.volume.new==here"],
            "new has no backup",
        ),
        (volume("db"), &[PIN, "node.hostname == w1"], "former node"),
        (bind("/srv", false), &[], "host path /srv"),
        (bind("/srv", true), &[], ""),
        (bind("/run/docker.sock", false), &[], ""),
        (device("/srv"), &[], "host path /srv"),
        (device(":/export"), &[], ""),
        (device("//host/share"), &[], ""),
        (none(), &["node.id==abc"], "former node"),
        (none(), &["node.labels.disk == ssd"], "former node"),
        (none(), &["node.hostname != w1", "node.role == worker"], ""),
    ] {
        let before = service(&mounts, constraints);
        let mut spec = before.clone();
        match prepare_service(&mut spec, &["db".to_owned()].into()) {
            None => assert!(reason.is_empty() && spec == before, "{before}"),
            Some(stopped) => {
                assert!(
                    !reason.is_empty() && stopped.reasons[0].contains(reason),
                    "{stopped:?}"
                );
                assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 0);
                assert_eq!(stopped.start, "docker service scale app=2");
                let risks =
                    |spec: &Spec| crate::deploys::start_check::missing_data(spec).iter().len();
                assert_eq!(risks(&spec), 1);
                // The advised command leaves the label, which must not cause a question after a later stop.
                spec["Mode"] = before["Mode"].clone();
                spec.stop(2);
                assert_eq!(risks(&spec), 0);
            }
        }
    }
}

#[test]
fn every_kind_of_service_without_its_data_is_stopped_and_its_start_asks() {
    use crate::deploys::start_check::{missing_data, starts};

    let by_constraint =
        "docker service update --constraint-rm node.labels.swarmer.data==restored app";
    for (mode, start) in [
        ("Global", "swarmer start app"),
        ("GlobalJob", by_constraint),
        ("ReplicatedJob", by_constraint),
    ] {
        let mut running = service(&json!([]), &["node.hostname == w1"]);
        running["Mode"] = json!({ mode: {} });
        let mut spec = running.clone();
        let stopped = prepare_service(&mut spec, &BTreeSet::new()).unwrap();
        assert_eq!(stopped.start, start);
        assert!(starts(&spec, &running), "{mode}");
        assert!(missing_data(&spec).unwrap().contains("former node"));
        // Plain Docker removes the constraint, and leaves the label.
        spec["TaskTemplate"] = running["TaskTemplate"].clone();
        assert_eq!(missing_data(&spec), None);
    }
}

#[test]
fn a_backup_names_the_service_that_a_restore_would_leave_stopped() {
    let spec = service(&json!([{ "Type": "volume", "Source": "db" }]), &[PIN]);
    assert_eq!(
        restore_warning(&spec, &BTreeSet::new()).unwrap(),
        "A restore would leave app stopped, because its pinned volume db has no backup."
    );
    assert_eq!(restore_warning(&spec, &["db".to_owned()].into()), None);
}

#[test]
fn a_stopped_service_gets_the_checks_of_a_running_one_and_its_start_asks() {
    use crate::operations::change_check::{ServiceChange, ServicePlan};

    let unpinned = json!([{ "Type": "volume", "Source": "pages" }]);
    for mode in [
        json!({ "Replicated": { "Replicas": 2 } }),
        json!({ "Global": {} }),
    ] {
        for (mounts, lacks_data) in [(&unpinned, true), (&json!([]), false)] {
            let mut running = service(mounts, &[]);
            running["Mode"] = mode.clone();
            running["Labels"] = json!({});
            let mut spec = running.clone();
            spec.stop(2);
            let listed = prepare_service(&mut spec, &BTreeSet::new());
            assert_eq!(
                listed.map(|listed| listed.start),
                lacks_data.then(|| "swarmer start app".into())
            );
            // A change of variables rebuilds the specification from an earlier deploy.
            let mut stack = crate::spec::stack::Stack::default();
            stack.services.insert("app".into(), running.clone());
            let today = [("app".to_owned(), spec)].into();
            crate::stacks::rollback::as_today(
                &mut stack,
                &today,
                &BTreeSet::new(),
                &BTreeSet::new(),
            );
            let mut spec = stack.services.remove("app").unwrap();
            let facts = crate::storage::tests::cluster(&[(&spec, &[])]);
            let plan = ServicePlan::new(&facts.swarm.services[0], &ServiceChange::Start, &facts);
            assert_eq!(plan.check().risks.len(), usize::from(lacks_data));
            spec.start();
            assert_eq!(spec, running);
        }
    }
}

#[test]
fn a_service_that_would_not_restart_gets_new_tasks_but_a_job_does_not() {
    for (policy, is_forced) in [
        (json!({ "Condition": "any", "MaxAttempts": 0 }), false),
        (json!({ "Condition": "any", "MaxAttempts": 3 }), true),
        (json!({ "Condition": "none" }), false),
    ] {
        let mut spec = service(&json!([]), &[]);
        spec["TaskTemplate"]["RestartPolicy"] = policy;
        assert_eq!(prepare_service(&mut spec, &BTreeSet::new()), None);
        assert_eq!(
            spec["TaskTemplate"]["ForceUpdate"] == 1,
            is_forced,
            "{spec}"
        );
    }
}

#[test]
fn containers_stay_blocked_while_an_earlier_task_could_start() {
    for (service, node, desired, state, expected) in [
        ("web", "own", "shutdown", "preparing", false),
        ("web", "own", "shutdown", "rejected", true),
        ("web", "", "running", "pending", true),
        ("stopped", "", "running", "pending", false),
        ("stopped", "own", "running", "failed", false),
        ("stopped", "own", "ready", "rejected", false),
        ("stopped", "lost", "running", "orphaned", false),
        ("stopped", "", "complete", "pending", false),
        ("stopped", "own", "complete", "complete", true),
        ("stopped", "", "remove", "pending", true),
        ("stopped", "lost", "shutdown", "running", true),
    ] {
        let mut task = Task(
            json!({ "ServiceID": service, "NodeID": node, "DesiredState": desired, "Status": { "State": state } }),
        );
        if desired == "complete" {
            task["JobIteration"] = json!({});
        }
        let found = is_at_rest(
            std::slice::from_ref(&task),
            "own",
            &["stopped".to_owned()].into(),
        );
        assert_eq!(found, expected, "{task}");
    }
}

#[test]
fn an_incomplete_backup_is_refused_and_older_ones_are_offered() {
    let backup = |snapshot: &str, complete| OffsiteBackup {
        time: UnixMillis::ZERO,
        snapshot: snapshot.to_owned(),
        format: 1,
        bytes: 0,
        requested: false,
        uses: Vec::new(),
        has_gaps: false,
        complete,
    };
    let all = [
        backup("aa11", true),
        backup("bb22", true),
        backup("cc33", false),
    ];
    assert_eq!(choose_backup(&all[..2], None).unwrap().snapshot, "bb22");
    assert_eq!(choose_backup(&all, Some("aa")).unwrap().snapshot, "aa11");
    let refusal = choose_backup(&all, None).unwrap_err();
    assert!(refusal.contains("cc33 is incomplete") && refusal.ends_with("bb22, aa11"));
    assert!(
        choose_backup(&all, Some("d"))
            .unwrap_err()
            .contains("no backup d")
    );
    assert!(choose_backup(&[], None).is_err());
    let alike = [backup("aa11", true), backup("aa22", true)];
    assert!(
        choose_backup(&alike, Some("aa"))
            .unwrap_err()
            .contains("several")
    );
    assert_eq!(choose_backup(&alike, Some("aa1")).unwrap().snapshot, "aa11");
}

#[test]
fn all_snapshots_in_the_repository_of_a_volume_are_recorded() {
    let mut volume = Volume::default();
    for (time, snapshot) in [(1500, "a"), (2500, "b")] {
        volume.backups.push(Backup {
            time: UnixMillis(time),
            snapshot: snapshot.into(),
            paused: 0,
            asked: false,
            before_deploy: false,
            skipped_command: false,
        });
    }
    let listing = [(2, "b2"), (3, "c3"), (4, "d4")].map(|(time, id)| (time, id.to_owned()));
    state::record_backups(&mut volume, &listing.into());
    let times = volume.backups.iter().map(|backup| backup.time);
    assert!(times.eq([2500, 3000, 4000].map(UnixMillis)));
}

fn member(number: u8, name: &str, role: Role) -> Member {
    Member {
        id: NodeId::from_u128(number.into()),
        name: Name::new(name).unwrap(),
        role,
        address: [10, 0, 0, number].into(),
        ports: Ports::default(),
        key: KeyFingerprint([number; 32]),
        boot: None,
        status: MemberStatus::Alive,
        since: ClusterTime(0),
        version: "0.3.0".to_owned(),
    }
}

/// A server and a worker, in the middle of a deploy and of a volume's move.
fn busy_cluster() -> State {
    let server = member(1, "s1", Role::Server);
    let worker = member(2, "w1", Role::Worker);
    let volume = Volume {
        stopped: true,
        job: Some((VolumeJobKind::Move, 1)),
        request: Some(VolumeRequest::Move(server.id)),
        backups: vec![Backup {
            time: UnixMillis(1),
            snapshot: "a".into(),
            paused: 0,
            asked: false,
            before_deploy: false,
            skipped_command: false,
        }],
        ..Volume::default()
    };
    let deploy = Deploy {
        number: 1,
        begun: UnixMillis::ZERO,
        by: "root".into(),
        operator: Operator::Root,
        back_to: None,
        content: "digest".into(),
        size: 1,
        kept: [server.id].into(),
        carrier: server.id,
        images: BTreeMap::new(),
        changes: Vec::new(),
        jobs: Vec::new(),
        progress: Progress::Wanted,
        ran: false,
    };
    let history = History {
        deploys: vec![deploy],
        removed: None,
    };
    let verdict = Verdict {
        rollback_on_failure: true,
        ..Verdict::default()
    };
    let volumes = Volumes {
        volumes: [("db".to_owned(), volume)].into(),
    };
    let genesis = test_harness::genesis("shop", "prod", 3, vec![server]);
    let mut state = State::default();
    for op in [
        Op::InitCluster(Box::new(genesis)),
        Op::MemberJoin(Box::new(worker)),
        Op::put_raw("restic/db/config".into(), Some("{}".into())),
        VOLUMES.put(Some(&volumes), None).unwrap(),
        DEPLOYS.named("shop").put(Some(&history), None).unwrap(),
        VERDICTS.named("digest").put(Some(&verdict), None).unwrap(),
    ] {
        state.apply(
            state.index() + 1,
            &Command::new(state.time(), op),
            &mut Vec::new(),
        );
    }
    state
}

#[test]
fn the_restored_state_has_one_member_and_no_unfinished_work() {
    let mut state = busy_cluster();
    let server = member(3, "w1", Role::Server);
    let cluster = NewCluster {
        recovery: &Recovery::of_restore(&state, Epoch::default(), &server, UnixMillis(5), 6),
        server: &server,
        tokens: Vec::new(),
        swarm: None,
        stopped: &[],
        volumes: BTreeMap::new(),
        listings: BTreeMap::new(),
        deploy_contents: ["digest".to_owned()].into(),
        records: Vec::new(),
        now: UnixMillis(5),
    };
    cluster.apply_to(&mut state).unwrap();
    assert_eq!(
        Vec::from_iter(state.members().map(|one| one.id)),
        [server.id]
    );
    assert!(state.is_fenced(NodeId::from_u128(1)) && state.is_fenced(NodeId::from_u128(2)));
    assert_eq!(state.internal("restic/db/config"), None);
    let volumes = state.get(VOLUMES).unwrap();
    assert_eq!(volumes.volumes["db"], Volume::default());
    let history = state.get(DEPLOYS.named("shop")).unwrap();
    assert!(matches!(history.deploys[0].progress, Progress::Failed(_)));
    assert_eq!(history.deploys[0].kept, [server.id].into());
    let verdict = state.get(VERDICTS.named("digest")).unwrap();
    assert!(verdict.outcome.is_some() && !verdict.wants_rollback());
}

#[test]
fn the_configuration_is_valid_and_keeps_the_former_ports() {
    let state = busy_cluster();
    let new = NewConfiguration {
        cluster: state.cluster().unwrap(),
        name: Some("1234"),
        admin_network: "10.0.0.0/24",
        firewall: true,
        token: "swarmer-server-abc",
        ports: Some(Ports {
            rpc: 1,
            http: 2,
            https: 3,
            dns: 4,
            registry: 5001,
            docker: 0,
        }),
    };
    let config = Config::parse("swarmer.yaml", &new.text()).unwrap();
    assert_eq!((config.expect, config.listen.registry), (3, 5001));
    assert_eq!(config.name.unwrap().as_str(), "1234");
    assert!(!config.docker.enabled && config.firewall.enabled);
}

#[test]
fn e4_a_rehearsal_stops_every_kind_of_service() {
    for (mode, labels, start) in [
        (
            json!({ "Replicated": { "Replicas": 2 } }),
            json!({}),
            "swarmer start",
        ),
        (json!({ "Global": {} }), json!({}), "swarmer start"),
        (
            json!({ "Replicated": { "Replicas": 0 } }),
            json!({ "swarmer.cron": "0 3 * * *" }),
            "swarmer start",
        ),
        (
            json!({ "ReplicatedJob": {} }),
            json!({}),
            "docker service update",
        ),
    ] {
        let mut spec = Spec(json!({ "Name": "app", "Mode": mode, "Labels": labels }));
        let stopped = rehearsal::stop_service(&mut spec).unwrap();
        assert!(stopped.start.starts_with(start), "{stopped:?}");
        assert!(
            spec.is_stopped() || spec["TaskTemplate"]["Placement"]["Constraints"][0].is_string()
        );
    }
}

#[test]
fn a_one_off_command_is_neither_repeated_nor_listed() {
    let mut spec = service(&json!([]), &["node.hostname == w1"]);
    spec["Name"] = json!("app-run-0a1b2c3d4e5f");
    assert_eq!(prepare_service(&mut spec, &BTreeSet::new()), None);
    assert_eq!(spec["Mode"]["Replicated"]["Replicas"], 0);
}
