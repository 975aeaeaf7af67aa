//! Swarm's tasks.

use super::*;
use crate::spec::container::HealthStatus;
use crate::spec::swarm::SwarmPort;

/// A task of the service `web`.
fn task(slot: u32, ports: &[&str]) -> Container {
    let mut task = container(&format!("web.{slot}.x"), ports, &[]);
    let labels = [
        ("service.id", "S1"),
        ("service.name", "web"),
        ("task.id", "T"),
    ];
    let labels = labels.map(|(key, value)| (format!("com.docker.swarm.{key}"), value.to_owned()));
    task.labels = labels.into();
    task
}

fn service(labels: &[(&str, &str)], ports: &[(&str, u16)]) -> SwarmService {
    let port = |(target, published): &(&str, u16)| SwarmPort {
        target: Port::parse(target).unwrap(),
        published: *published,
    };
    SwarmService {
        id: "S1".into(),
        name: "web".into(),
        labels: labels
            .iter()
            .map(|(k, v)| ((*k).into(), (*v).into()))
            .collect(),
        ports: ports.iter().map(port).collect(),
        stop_timeout: None,
    }
}

fn desired_for(tasks: &[Container], swarm: &[SwarmService]) -> Desired {
    with(&Registrator::default(), tasks, swarm)
}

#[test]
fn a_host_mode_port_is_one_service_per_task() {
    let tasks = [task(1, &["80:8080"]), task(2, &["80:8081"])];
    let wanted = ["n1:web.1.x:80 web :8080", "n1:web.2.x:80 web :8081"];
    assert_eq!(lines(&desired_for(&tasks, &[])), wanted);
}

#[test]
fn the_swarm_services_labels_replace_the_tasks() {
    let mut task = task(1, &["80:8080"]);
    task.env.push(("SERVICE_TAGS".into(), "env".into()));
    task.labels.insert("SERVICE_NAME".into(), "task".into());
    let named = service(&[("SERVICE_NAME", "operator")], &[]);
    let found = desired_for(&[task.clone()], &[named]);
    assert_eq!(lines(&found), ["n1:web.1.x:80 operator :8080 env"]);
    task.labels.insert("SERVICE_80_NAME".into(), "port".into());
    let found = desired_for(&[task], &[service(&[("SERVICE_NAME", "operator")], &[])]);
    assert_eq!(lines(&found), ["n1:web.1.x:80 port :8080 env"]);
}

#[test]
fn an_ingress_port_is_one_service_per_node_with_a_task() {
    let swarm = [service(&[], &[("80", 30000)])];
    let wanted = ["n1:web:80 web :30000"];
    assert_eq!(lines(&desired_for(&[task(1, &["80"])], &swarm)), wanted);
    assert_eq!(
        lines(&desired_for(&[task(1, &["80"]), task(2, &["80"])], &swarm)),
        wanted
    );
    assert_eq!(
        lines(&desired_for(&[container("other", &[], &[])], &swarm)),
        [""; 0]
    );
    let managed = &desired_for(&[task(1, &[])], &swarm).services["n1:web:80"].managed;
    assert_eq!(managed.origin, "S1", "it outlives each of its tasks");
}

#[test]
fn host_and_ingress_ports_of_one_service_count_together() {
    let swarm = [service(
        &[("SERVICE_TAGS", "a")],
        &[("80", 30000), ("53/udp", 30053)],
    )];
    let wanted = [
        "n1:web.1.x:9100 web-9100 :9100 a",
        "n1:web:53:udp web-53 :30053 a+udp",
        "n1:web:80 web-80 :30000 a",
    ];
    assert_eq!(
        lines(&desired_for(&[task(1, &["9100:9100"])], &swarm)),
        wanted
    );
}

#[test]
fn an_ingress_port_has_the_health_of_its_best_task() {
    let with_health = |slot, status| Container {
        health: Some(Health {
            status,
            output: String::new(),
        }),
        ..task(slot, &[])
    };
    let swarm = [service(&[], &[("80", 30000)])];
    let cases = [
        (
            [HealthStatus::Unhealthy, HealthStatus::Healthy],
            CheckStatus::Passing,
        ),
        (
            [HealthStatus::Unhealthy, HealthStatus::Starting],
            CheckStatus::Critical,
        ),
    ];
    for (healths, wanted) in cases {
        let [one, other] = healths;
        let found = desired_for(&[with_health(1, one), with_health(2, other)], &swarm);
        let check = found.services["n1:web:80"].check.as_ref().unwrap();
        assert_eq!(check.row.status, wanted, "{healths:?}");
    }
}

#[test]
fn with_internal_a_task_has_the_address_in_the_labelled_network() {
    let config = Registrator {
        internal: true,
        ..Registrator::default()
    };
    let mut task = task(1, &[]);
    let networks = [
        ("b", "10.0.2.7"),
        ("ingress", "10.0.0.7"),
        ("a", "10.0.1.7"),
    ];
    task.networks = networks
        .map(|(name, address)| (name.to_owned(), address.parse().unwrap()))
        .into();
    let swarm = [service(&[], &[("80", 30000)])];
    let found = with(&config, &[task.clone()], &swarm);
    assert_eq!(lines(&found), ["n1:web.1.x:80 web 10.0.1.7:80"]);
    task.labels.insert("SERVICE_NETWORK".into(), "b".into());
    let found = with(&config, &[task], &swarm);
    assert_eq!(lines(&found), ["n1:web.1.x:80 web 10.0.2.7:80"]);
}

#[test]
fn an_image_cannot_name_the_service_of_a_deployer() {
    let mut task = task(1, &["80:8080"]);
    task.labels.insert(ALLOWED_NAMES.into(), "shop".into());
    task.env.push(("SERVICE_80_NAME".into(), "bank".into()));
    task.labels.insert("SERVICE_ID".into(), "bank".into());
    assert_eq!(
        lines(&desired_for(&[task.clone()], &[])),
        ["n1:web.1.x:80 web :8080"]
    );
    task.env.push(("SERVICE_NAME".into(), "shop".into()));
    assert_eq!(
        lines(&desired_for(&[task], &[])),
        ["n1:web.1.x:80 shop :8080"]
    );
}

#[test]
fn t12_an_image_cannot_route_requests_to_the_service_of_a_deployer() {
    let mut task = task(1, &["80:8080"]);
    let tags = "v1,traefik.enable=true, Traefik.http.x=y,urlprefix-bank/";
    task.env.push(("SERVICE_80_TAGS".into(), tags.into()));
    let tags = |task: &Container| {
        let mut services = desired_for(std::slice::from_ref(task), &[]).services;
        services.pop_first().unwrap().1.service.tags
    };
    assert_eq!(tags(&task).len(), 4);
    task.labels
        .insert(ALLOWED_ROUTES.into(), r#"["traefik.enable=true"]"#.into());
    assert_eq!(tags(&task), ["v1", "traefik.enable=true"]);
}
