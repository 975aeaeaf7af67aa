//! Converts the engine's answers to our types. Every field may be missing.

use std::collections::{BTreeMap, HashMap};
use std::net::{IpAddr, Ipv4Addr};
use std::time::Duration;

use bollard::models::{
    ContainerConfig, ContainerInspectResponse, EndpointPortConfig, EndpointPortConfigProtocolEnum,
    EndpointPortConfigPublishModeEnum, HealthStatusEnum, LocalNodeState, NetworkSettings, Node,
    NodeSpecAvailabilityEnum, NodeSpecRoleEnum, NodeState, PortBinding, Reachability, Service,
    ServiceSpec, Swarm, SystemInfo, TaskSpecRestartPolicyConditionEnum,
};
use serde_json::Value;
use swarmer_plan::proxy;
use swarmer_plan::services::registrator::is_ours;
use swarmer_plan::spec::container::{Binding, Container, Health, HealthStatus, Port, Protocol};
use swarmer_plan::spec::labels::API_LABEL;
use swarmer_plan::spec::labels::STACK_LABEL;
use swarmer_plan::spec::mask::Secrets;
use swarmer_plan::spec::stopped::is_stopped;
use swarmer_plan::spec::swarm::{SwarmPort, SwarmService};
use swarmer_plan::spec::task::TaskView;
use swarmer_plan::swarm::{
    Availability, EngineInfo, EngineState, FailoverView, LABEL, SwarmNode, SwarmView,
};

use super::{failover, volumes};

/// Docker's own, which need not be recorded.
const STOP_TIMEOUT: u64 = 10;

pub(super) fn info(answer: SystemInfo) -> EngineInfo {
    let swarm = answer.swarm.unwrap_or_default();
    let managers = swarm.remote_managers.unwrap_or_default();
    // An engine that had to reconnect while its role changed keeps the state `error`, without a message. Only a
    // working manager reports the Swarm's ID.
    let cluster = swarm.cluster.and_then(|cluster| cluster.id);
    let cluster = cluster.filter(|id| !id.is_empty());
    let error = swarm.error.unwrap_or_default();
    let manages = cluster.is_some() && error.is_empty();
    // An engine whose Swarm node has exited reports no node ID, but may still report `ControlAvailable`.
    let node = swarm.node_id.unwrap_or_default();
    let manager = swarm.control_available == Some(true) && !node.is_empty();
    EngineInfo {
        certificate: None,
        has_empty_log: false,
        id: answer.id.unwrap_or_default(),
        name: answer.name.unwrap_or_default(),
        local: match swarm.local_node_state {
            None | Some(LocalNodeState::EMPTY | LocalNodeState::INACTIVE) => EngineState::Inactive,
            Some(LocalNodeState::PENDING) => EngineState::Pending,
            Some(LocalNodeState::ACTIVE) => EngineState::Active,
            Some(LocalNodeState::ERROR) if manages => EngineState::Active,
            Some(LocalNodeState::ERROR) => EngineState::Error,
            Some(LocalNodeState::LOCKED) => EngineState::Locked,
        },
        node,
        cluster,
        manager,
        error,
        root: answer.docker_root_dir.unwrap_or_default(),
        running: answer
            .containers_running
            .and_then(|count| u64::try_from(count).ok())
            .unwrap_or(0),
        managers: managers.into_iter().filter_map(|peer| peer.addr).collect(),
    }
}

pub(super) fn swarm(swarm: Swarm, nodes: Vec<Node>, services: &[Service]) -> SwarmView {
    let spec = swarm.spec.unwrap_or_default();
    let label = spec.labels.and_then(|mut labels| labels.remove(LABEL));
    let encryption = spec.encryption_config.unwrap_or_default();
    let specs = services.iter().filter_map(|service| service.spec.as_ref());
    let mut names: Vec<String> = specs.filter_map(|spec| spec.name.clone()).collect();
    names.sort();
    SwarmView {
        generation: label.and_then(|label| label.parse().ok()).unwrap_or(0),
        locked: encryption.auto_lock_managers == Some(true),
        cluster: swarm.id.unwrap_or_default(),
        worker_token: swarm
            .join_tokens
            .and_then(|tokens| tokens.worker)
            .unwrap_or_default(),
        service_names: names,
        lacking: services.iter().filter_map(lacking).collect(),
        single: services
            .iter()
            .filter_map(|service| volumes::single(service, &nodes))
            .collect(),
        failover: FailoverView {
            has_down_node: nodes.iter().any(is_down),
            ..FailoverView::default()
        },
        services: registrator_services(services),
        nodes: nodes.into_iter().map(node).collect(),
    }
}

/// Returns the name and the running and desired task counts of a service that lacks tasks. Jobs never lack any.
fn lacking(service: &Service) -> Option<(String, u64, u64)> {
    let spec = service.spec.as_ref()?;
    let mode = spec.mode.as_ref()?;
    let tasks = service.service_status.as_ref()?;
    let running = tasks.running_tasks?;
    let wanted = tasks.desired_tasks?;
    let job = mode.replicated_job.is_some() || mode.global_job.is_some();
    (running < wanted && !job && !runs_once(spec))
        .then(|| (spec.name.clone().unwrap_or_default(), running, wanted))
}

/// Whether its tasks are not started again once they have ended.
pub(super) fn runs_once(spec: &ServiceSpec) -> bool {
    let task = spec.task_template.as_ref();
    let restart = task.and_then(|task| task.restart_policy.as_ref());
    restart.is_some_and(|policy| policy.condition == Some(TaskSpecRestartPolicyConditionEnum::NONE))
}

fn is_down(node: &Node) -> bool {
    let status = node.status.as_ref();
    status.is_some_and(|status| status.state == Some(NodeState::DOWN))
}

fn node(answer: Node) -> SwarmNode {
    let inspect = failover::as_json(&answer);
    let down = is_down(&answer);
    let spec = answer.spec.unwrap_or_default();
    let status = answer.status.unwrap_or_default();
    let manages = answer.manager_status;
    let description = answer.description.unwrap_or_default();
    let engine = description.engine.and_then(|engine| engine.engine_version);
    let reachability = manages.as_ref().and_then(|manages| manages.reachability);
    SwarmNode {
        id: answer.id.unwrap_or_default(),
        address: status.addr.unwrap_or_default(),
        engine: engine.unwrap_or_default(),
        manager: spec.role == Some(NodeSpecRoleEnum::MANAGER),
        reachable: reachability == Some(Reachability::REACHABLE),
        leader: manages
            .as_ref()
            .is_some_and(|manages| manages.leader == Some(true)),
        manages_at: manages.and_then(|manages| manages.addr),
        ready: status.state == Some(NodeState::READY),
        down,
        availability: match spec.availability {
            Some(NodeSpecAvailabilityEnum::DRAIN) => Availability::Drain,
            Some(NodeSpecAvailabilityEnum::PAUSE) => Availability::Pause,
            _ => Availability::Active,
        },
        outdated_tasks: 0,
        inspect,
        nameless: description.hostname.is_none_or(|name| name.is_empty()),
    }
}

/// Whether the Swarm has given a task up, and its container may still run: a node that was unreachable
/// reports later that it has ended.
pub(super) fn is_outdated(task: &Value) -> bool {
    let task = TaskView::of(task);
    !task.is_wanted() && task.state().occupies_node()
}

/// The services that have labels, ports or a stop time-out for the registrator, and those that the proxy asks for
/// forward authentication, sorted by id.
pub(super) fn registrator_services(services: &[Service]) -> Vec<SwarmService> {
    let mut offers: Vec<SwarmService> = services.iter().filter_map(offer).collect();
    let auth = offers.iter();
    let auth = auth.flat_map(|offer| proxy::auth_service_names(&offer.labels));
    let auth: Vec<String> = auth.collect();
    offers.retain(|offer| {
        let is_plain =
            offer.labels.is_empty() && offer.ports.is_empty() && offer.stop_timeout.is_none();
        !is_plain || auth.contains(&offer.name)
    });
    offers.sort_by(|left, other| left.id.cmp(&other.id));
    offers
}

fn offer(service: &Service) -> Option<SwarmService> {
    let spec = service.spec.as_ref()?;
    let labels = spec.labels.iter().flatten();
    let labels = labels.filter(|(key, _)| {
        is_ours(key) || proxy::is_ours(key) || proxy::is_rule(key) || *key == API_LABEL
    });
    let ports = service.endpoint.as_ref().and_then(|at| at.ports.as_ref());
    let mut ports: Vec<SwarmPort> = ports.into_iter().flatten().filter_map(ingress).collect();
    ports.sort();
    Some(SwarmService {
        id: service.id.clone()?,
        name: spec.name.clone()?,
        labels: with_facts(service, labels),
        ports,
        stop_timeout: stop_timeout(spec).filter(|seconds| *seconds != STOP_TIMEOUT),
    })
}

/// The labels, plus the facts that the proxy needs and that only managers know.
fn with_facts<'l>(
    service: &Service,
    labels: impl Iterator<Item = (&'l String, &'l String)>,
) -> BTreeMap<String, String> {
    let labels = labels.map(|(key, value)| (key.clone(), value.clone()));
    let mut labels: BTreeMap<String, String> = labels.collect();
    if !labels.keys().any(|key| proxy::is_ours(key)) {
        return labels;
    }
    // The name of an authentication service is relative to the stack.
    let spec = service.spec.as_ref();
    let stack = spec.and_then(|spec| spec.labels.as_ref()?.get(STACK_LABEL));
    if let Some(stack) = stack
        && !proxy::auth_service_names(&labels).is_empty()
    {
        labels.insert(STACK_LABEL.to_owned(), stack.clone());
    }
    if let Some(created) = &service.created_at {
        labels.insert(proxy::CREATED.to_owned(), created.to_string());
    }
    let mode = service.spec.as_ref().and_then(|spec| spec.mode.as_ref());
    let replicated = mode.and_then(|mode| mode.replicated.as_ref());
    // Only whether there should be any: a number would write a record at each change.
    if replicated.map_or_else(
        || is_stopped(&failover::as_json(&spec)),
        |mode| mode.replicas == Some(0),
    ) {
        labels.insert(proxy::REPLICAS.to_owned(), "0".to_owned());
    }
    labels
}

/// In seconds.
fn stop_timeout(service: &ServiceSpec) -> Option<u64> {
    let task = service.task_template.as_ref()?.container_spec.as_ref()?;
    let nanoseconds = u64::try_from(task.stop_grace_period?).ok()?;
    Some(Duration::from_nanos(nanoseconds).as_secs())
}

fn ingress(port: &EndpointPortConfig) -> Option<SwarmPort> {
    if port.publish_mode == Some(EndpointPortConfigPublishModeEnum::HOST) {
        return None;
    }
    let number = |port: Option<i64>| u16::try_from(port?).ok().filter(|port| *port != 0);
    let protocol = match port.protocol {
        Some(EndpointPortConfigProtocolEnum::UDP) => Protocol::Udp,
        Some(EndpointPortConfigProtocolEnum::SCTP) => Protocol::Sctp,
        _ => Protocol::Tcp,
    };
    Some(SwarmPort {
        target: Port {
            number: number(port.target_port)?,
            protocol,
        },
        published: number(port.published_port)?,
    })
}

/// A container that runs; `None`: it does not.
pub(super) fn container(answer: ContainerInspectResponse) -> Option<Container> {
    let inspect = serde_json::to_value(&answer).unwrap_or_default();
    let secrets = Secrets::of_container(&inspect);
    let state = answer.state.unwrap_or_default();
    let runs = state.running == Some(true) && state.restarting != Some(true);
    if !runs {
        return None;
    }
    let id = answer.id?;
    let config = answer.config.unwrap_or_default();
    let settings = answer.network_settings.unwrap_or_default();
    let host = answer.host_config.unwrap_or_default();
    let health = state.health.and_then(|health| {
        let last = health.log.and_then(|mut log| log.pop());
        let has_passed = last.as_ref().is_some_and(|last| last.exit_code == Some(0));
        let status = match health.status? {
            HealthStatusEnum::STARTING => HealthStatus::Starting,
            HealthStatusEnum::HEALTHY => HealthStatus::Healthy,
            // From a pause on, as for a copy of its volume, Docker says so until the next check.
            HealthStatusEnum::UNHEALTHY if has_passed => HealthStatus::Healthy,
            HealthStatusEnum::UNHEALTHY => HealthStatus::Unhealthy,
            HealthStatusEnum::EMPTY | HealthStatusEnum::NONE => return None,
        };
        let output = last.and_then(|last| last.output).unwrap_or_default();
        Some(Health {
            status,
            output: secrets.mask(&output),
        })
    });
    let mut container = Container {
        id,
        name: answer
            .name
            .unwrap_or_default()
            .trim_start_matches('/')
            .to_owned(),
        started: state.started_at.unwrap_or_default(),
        network_mode: host.network_mode.unwrap_or_default(),
        health,
        inspect: without_environment(inspect),
        secrets,
        ..Container::default()
    };
    fill(&mut container, config, settings);
    Some(container)
}

fn fill(container: &mut Container, config: ContainerConfig, settings: NetworkSettings) {
    container.image = config.image.unwrap_or_default();
    container.stop_signal = config.stop_signal;
    let timeout = config.stop_timeout;
    container.stop_timeout = timeout.and_then(|seconds| u64::try_from(seconds).ok());
    let env = config.env.unwrap_or_default().into_iter();
    let env = env.filter(|line| is_ours(line));
    let split = |line: String| {
        let (key, value) = line.split_once('=')?;
        Some((key.to_owned(), value.to_owned()))
    };
    container.env = env.filter_map(split).collect();
    container.labels = config.labels.unwrap_or_default().into_iter().collect();
    let exposed = config.exposed_ports.unwrap_or_default();
    container.exposed = exposed
        .iter()
        .filter_map(|port| Port::parse(port))
        .collect();
    container.exposed.sort();
    let mapped = settings.ports.unwrap_or_default().into_iter();
    container.mapped = mapped
        .filter_map(|(port, bindings)| {
            let bindings = bindings.unwrap_or_default();
            Some((
                Port::parse(&port)?,
                bindings.iter().filter_map(binding).collect(),
            ))
        })
        .collect();
    let networks: HashMap<_, _> = settings.networks.unwrap_or_default();
    container.networks = networks
        .into_iter()
        .filter_map(|(name, endpoint)| {
            let four = endpoint.ip_address.and_then(|address| address.parse().ok());
            let six = || endpoint.global_ipv6_address?.parse().ok();
            Some((name, four.or_else(six)?))
        })
        .collect();
}

fn binding(binding: &PortBinding) -> Option<Binding> {
    let port = binding.host_port.as_deref()?.parse().ok()?;
    let address: Option<IpAddr> = binding.host_ip.as_deref().and_then(|ip| ip.parse().ok());
    (port != 0).then_some(Binding {
        address: address.filter(|address| *address != Ipv4Addr::UNSPECIFIED),
        port,
    })
}

fn without_environment(mut inspect: Value) -> Value {
    if let Some(config) = inspect.get_mut("Config").and_then(Value::as_object_mut) {
        config.remove("Env");
    }
    inspect
}

#[cfg(test)]
mod tests {
    use super::*;

    fn inspected(change: impl FnOnce(&mut Value)) -> Option<Container> {
        let mut answer = serde_json::json!({
            "Id": "0123", "Name": "/web",
            "State": {
                "Running": true, "StartedAt": "2024-01-01T00:00:00Z",
                "Health": { "Status": "healthy", "Log": [{ "Output": "first" }, { "Output": "last" }] },
            },
            "Config": {
                "Image": "nginx", "Env": ["PASSWORD=x", "SERVICE_NAME=a=b", "SERVICE_BARE"],
                "ExposedPorts": { "80/tcp": {}, "53/udp": {}, "x/tcp": {} }, "Labels": { "a": "b" },
            },
            "HostConfig": { "NetworkMode": "bridge" },
            "NetworkSettings": {
                "Ports": {
                    "80/tcp": [{ "HostIp": "0.0.0.0", "HostPort": "8080" }, { "HostIp": "::", "HostPort": "8080" }],
                    "53/udp": null,
                    "81/tcp": [{ "HostIp": "10.0.0.9", "HostPort": "81" }],
                    "82/tcp": [{ "HostIp": "", "HostPort": "" }],
                },
                "Networks": { "bridge": { "IPAddress": "172.17.0.2" }, "host": { "IPAddress": "" } },
            },
        });
        change(&mut answer);
        container(serde_json::from_value(answer).unwrap())
    }

    #[test]
    fn s4_an_engine_whose_swarm_node_has_exited_is_no_manager() {
        for (node, is_manager) in [("n1", true), ("", false)] {
            let answer = serde_json::json!({"Swarm": {"NodeID": node, "ControlAvailable": true}});
            let engine = info(serde_json::from_value(answer).unwrap());
            assert_eq!(engine.manager, is_manager);
        }
    }

    #[test]
    fn a_container_is_converted_without_its_secrets() {
        let web = inspected(|_| {}).unwrap();
        assert_eq!((web.name.as_str(), web.image.as_str()), ("web", "nginx"));
        assert_eq!(web.env, [("SERVICE_NAME".to_owned(), "a=b".to_owned())]);
        assert!(!format!("{:?} {}", web.env, web.inspect).contains("PASSWORD"));
        assert_eq!(web.inspect["HostConfig"]["NetworkMode"], "bridge");
        let port = |text| Port::parse(text).unwrap();
        assert_eq!(web.exposed, [port("53/udp"), port("80")]);
        let first = |text| web.mapped[&port(text)].first().copied();
        let binding = |address: Option<&str>, port| Binding {
            address: address.map(|address| address.parse().unwrap()),
            port,
        };
        assert_eq!(first("80"), Some(binding(None, 8080)));
        assert_eq!(web.mapped[&port("80")][1], binding(Some("::"), 8080));
        assert_eq!(first("81"), Some(binding(Some("10.0.0.9"), 81)));
        assert_eq!((first("82"), first("53/udp")), (None, None));
        assert_eq!(web.networks.len(), 1);
        let health = web.health.unwrap();
        assert_eq!(
            (health.status, health.output.as_str()),
            (HealthStatus::Healthy, "last")
        );
    }

    #[test]
    fn a_manager_that_answers_is_active_although_its_engine_reports_an_error_state() {
        for (id, message, expected) in [
            ("swarm", "", EngineState::Active),
            ("swarm", "certificate expired", EngineState::Error),
            ("", "", EngineState::Error),
        ] {
            let answer = serde_json::json!({
                "Swarm": { "LocalNodeState": "error", "Error": message, "Cluster": { "ID": id } },
            });
            let found = info(serde_json::from_value(answer).unwrap());
            assert_eq!(found.local, expected, "{id:?}, {message:?}");
        }
    }

    #[test]
    fn containers_that_do_not_run_are_none() {
        assert!(inspected(|answer| answer["State"]["Running"] = false.into()).is_none());
        assert!(inspected(|answer| answer["State"]["Restarting"] = true.into()).is_none());
        assert!(inspected(|answer| answer["State"] = Value::Null).is_none());
        assert!(inspected(|answer| answer["Id"] = Value::Null).is_none());
        let bare = inspected(|answer| {
            answer["Config"] = Value::Null;
            answer["NetworkSettings"] = Value::Null;
            answer["HostConfig"] = Value::Null;
        });
        assert!(bare.unwrap().mapped.is_empty());
    }

    #[test]
    fn a_task_that_was_given_up_counts_until_its_container_has_ended() {
        for (desired, state, outdated) in [
            ("running", "running", false),
            ("shutdown", "running", true),
            ("remove", "starting", true),
            ("shutdown", "shutdown", false),
            ("shutdown", "failed", false),
            // A job's.
            ("complete", "running", false),
        ] {
            let task = serde_json::json!({
                "ID": "t", "NodeID": "n", "DesiredState": desired, "Status": { "State": state },
            });
            assert_eq!(is_outdated(&task), outdated, "{desired}, {state}");
        }
    }

    #[test]
    fn services_have_their_registrator_labels_and_ingress_ports() {
        let services = serde_json::json!([
            { "ID": "b", "Spec": { "Name": "plain", "Labels": { "other": "x" } } },
            {
                "ID": "c",
                "Spec": { "Name": "web", "Labels": { "SERVICE_TAGS": "t", "other": "x" } },
                "Endpoint": { "Ports": [
                    { "Protocol": "udp", "TargetPort": 53, "PublishedPort": 30053, "PublishMode": "ingress" },
                    { "Protocol": "tcp", "TargetPort": 80, "PublishedPort": 30080 },
                    { "Protocol": "tcp", "TargetPort": 81, "PublishedPort": 81, "PublishMode": "host" },
                    { "Protocol": "tcp", "TargetPort": 82 },
                ] },
            },
            { "ID": "a", "Spec": { "Name": "labelled", "Labels": { "SERVICE_NAME": "n" } } },
        ]);
        let services: Vec<Service> = serde_json::from_value(services).unwrap();
        let found = registrator_services(&services);
        let names: Vec<&str> = found.iter().map(|offer| offer.name.as_str()).collect();
        assert_eq!(names, ["labelled", "web"]);
        let ports: Vec<u16> = found[1].ports.iter().map(|port| port.published).collect();
        assert_eq!(ports, [30053, 30080]);
        assert_eq!(found[1].labels.len(), 1);
    }
}
