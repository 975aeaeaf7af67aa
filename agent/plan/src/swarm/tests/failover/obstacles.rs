use super::*;
use crate::spec::replicas::FAILOVER_LABEL;

/// Each change leaves `api` with a temporary replica (`None`), or with one event that says why it has none.
fn check(cases: &[(Option<NoFailover>, Change)]) {
    for (row, (obstacle, change)) in cases.iter().enumerate() {
        let mut world = World::new();
        change(&mut world);
        let expected = match obstacle {
            Some(obstacle) => (vec![], vec![*obstacle]),
            None => (vec![(2, 1, unreachable())], vec![]),
        };
        assert_eq!(world.round(), expected, "row {row}");
        assert_eq!(world.round(), (vec![], vec![]), "row {row}");
    }
}

#[test]
fn s6_no_failover_where_placement_rules_out_other_nodes() {
    fn place(world: &mut World, placement: Value) {
        world.template()["Placement"] = placement;
    }
    fn one_each(world: &mut World, sb: Availability) {
        place(world, json!({ "MaxReplicas": 1 }));
        world.scenario.node("sb").availability = sb;
    }
    fn constrain(world: &mut World, constraint: &str) {
        place(world, json!({ "Constraints": [constraint] }));
    }
    fn build_for(world: &mut World, architecture: &str) {
        let platform = json!({ "OS": "linux", "Architecture": architecture });
        place(world, json!({ "Platforms": [platform] }));
    }
    let full = Some(NoFailover::NoRoom);
    check(&[
        (None, |world| one_each(world, Availability::Active)),
        (full, |world| one_each(world, Availability::Drain)),
        (full, |world| one_each(world, Availability::Pause)),
        (full, |world| {
            one_each(world, Availability::Active);
            world.scenario.members.get_mut(&B).unwrap().status = MemberStatus::Lapsed;
        }),
        (full, |world| {
            one_each(world, Availability::Active);
            world.services[0]["Spec"]["Mode"]["Replicated"]["Replicas"] = json!(3);
            world.tasks.push(("api", 3, "sb"));
        }),
        // After an election no node is ready.
        (None, |world| {
            one_each(world, Availability::Active);
            world.scenario.node("sb").ready = false;
        }),
        (None, |world| constrain(world, "node.hostname != sb")),
        (full, |world| constrain(world, "node.hostname == sw")),
        (full, |world| constrain(world, "node.labels.disk == ssd")),
        (None, |world| constrain(world, "node.ip == 10.0.0.0/24")),
        (full, |world| constrain(world, "node.ip == 10.0.0.9")),
        (None, |world| build_for(world, "amd64")),
        (full, |world| build_for(world, "arm64")),
    ]);
}

#[test]
fn s6_no_failover_where_ports_or_resources_are_taken() {
    /// `web` runs on `sb`, and needs the same as `api`.
    fn rival(world: &mut World) {
        let mut web = service("web", 1);
        for key in ["EndpointSpec", "TaskTemplate"] {
            web["Spec"][key] = world.spec()[key].clone();
        }
        world.services.push(web);
        world.tasks.push(("web", 1, "sb"));
    }
    fn publish(world: &mut World, mode: &str, port: u16) {
        let port = json!({ "PublishMode": mode, "PublishedPort": port });
        world.spec()["EndpointSpec"] = json!({ "Ports": [port] });
    }
    fn reserve(world: &mut World, reservations: Value) {
        world.template()["Resources"]["Reservations"] = reservations;
        rival(world);
    }
    fn share(world: &mut World, mode: &str, port: u16) {
        publish(world, mode, port);
        rival(world);
    }
    let full = Some(NoFailover::NoRoom);
    check(&[
        (None, |world| publish(world, "host", 80)),
        (full, |world| share(world, "host", 80)),
        (None, |world| share(world, "host", 0)),
        (None, |world| share(world, "ingress", 80)),
        (None, |world| reserve(world, json!({ "MemoryBytes": 50 }))),
        (full, |world| reserve(world, json!({ "MemoryBytes": 51 }))),
        (full, |world| reserve(world, json!({ "NanoCPUs": 51 }))),
        (full, |world| {
            reserve(world, json!({ "GenericResources": [{}] }));
        }),
    ]);
    let mut world = World::new();
    share(&mut world, "host", 80);
    world.tasks[2] = ("web", 1, "sw");
    let one_of_two = (vec![(2, 1, unreachable())], vec![NoFailover::NoRoom]);
    assert_eq!(world.round(), one_of_two);
}

#[test]
fn s6_a_service_gets_only_as_many_temporary_replicas_as_fit() {
    for (most, expected) in [(0, 3), (2, 3), (1, 1)] {
        let mut world = World::new();
        world.services = vec![service("api", 4)];
        world.tasks.extend([("api", 3, "sw"), ("api", 4, "sw")]);
        world.template()["Placement"] = json!({ "MaxReplicas": most });
        assert_eq!(world.round().0, [(4, expected, unreachable())]);
    }
}

#[test]
fn s6_no_failover_for_a_service_with_a_volume() {
    fn mount(world: &mut World, kind: &str, read_only: bool) {
        let mount = json!({ "Type": kind, "ReadOnly": read_only });
        world.template()["ContainerSpec"]["Mounts"] = json!([mount]);
    }
    fn runs(world: &mut World, in_spec: &str, in_container: &str) {
        world.template()["ContainerSpec"]["Image"] = json!(in_spec);
        world.report(&[("api", in_container, false)]);
    }
    let volume = Some(NoFailover::Volume);
    let unknown = Some(NoFailover::VolumesUnknown);
    check(&[
        (volume, |world| mount(world, "volume", false)),
        (volume, |world| mount(world, "volume", true)),
        (volume, |world| mount(world, "cluster", false)),
        (volume, |world| mount(world, "bind", false)),
        (None, |world| mount(world, "bind", true)),
        (None, |world| mount(world, "tmpfs", false)),
        (volume, |world| world.report(&[("api", "app:1", true)])),
        (volume, |world| {
            let other_node = task_volumes_fact([("api", "app:1", true)].into_iter());
            world.seen().volume_reports.push(other_node);
        }),
        (unknown, |world| world.report(&[])),
        (unknown, |world| world.seen().volume_reports.clear()),
        (unknown, |world| runs(world, "app:2", "app:1")),
        (unknown, |world| runs(world, "a@sha256:1", "a@sha256:2")),
        (None, |world| runs(world, "a:1@sha256:1", "a@sha256:1")),
        (None, |world| runs(world, "docker.io/library/a", "a:latest")),
    ]);
}

#[test]
fn s6_what_a_node_reported_about_volumes_outlives_the_report() {
    let mut world = World::new();
    world.seen().unreachable.clear();
    world.round();
    world.seen().volume_reports.clear();
    world.seen().unreachable.insert("sw".into());
    assert_eq!(world.round().0, [(2, 1, unreachable())]);
}

#[test]
fn s6_no_failover_if_turned_off_or_during_an_update() {
    fn label(world: &mut World, value: &str) {
        world.spec()["Labels"][FAILOVER_LABEL] = json!(value);
    }
    let off = Some(NoFailover::TurnedOff);
    let updating = Some(NoFailover::Updating);
    check(&[
        (off, |world| label(world, "off")),
        (off, |world| label(world, "false")),
        (off, |world| label(world, "")),
        (None, |world| label(world, "on")),
        (None, |world| label(world, "True")),
        (updating, |world| world.status("updating")),
        (updating, |world| world.status("paused")),
        (updating, |world| world.status("rollback_started")),
        (None, |world| world.status("completed")),
        (Some(NoFailover::RunsOnce), |world| {
            world.template()["RestartPolicy"]["Condition"] = json!("none");
        }),
    ]);
    assert!(!crate::proxy::is_ours(FAILOVER_LABEL));
}
