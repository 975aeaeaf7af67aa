use serde_json::json;
use swarmer_core::model::Ports;
use swarmer_plan::spec::Node;
use swarmer_plan::stacks::agent_ports::UsedPorts;
use swarmer_plan::stacks::stack_changes::{StackPlan, StackProblem, service_changes};

use crate::ComposeFile;

/// The conflicts of a service with these keys. Worker w1 has no registry, and its DNS port is 8600.
fn conflicts(keys: &str, is_running: bool) -> Vec<StackProblem> {
    let file = ComposeFile {
        name: "shop.yml",
        text: &format!("services: {{web: {{image: nginx, {keys}}}}}"),
        stack: "shop",
        directory: None,
        variable: &|_| None,
        file: &|_| None,
    };
    let stack = file.read().unwrap();
    let spec = &stack.services["shop_web"];
    let present = is_running.then_some(spec);
    let plan = StackPlan {
        services: vec![service_changes("shop_web", present, spec)],
        ..StackPlan::default()
    };
    let server = Ports {
        rpc: 8300,
        http: 8500,
        https: 8501,
        dns: 53,
        registry: 5000,
        docker: 2376,
    };
    let worker = Ports {
        dns: 8600,
        registry: 0,
        ..server
    };
    let used = UsedPorts {
        nodes: &[
            Node(json!({
                "Description": { "Hostname": "s1" },
                "Status": { "Addr": "0.0.0.0" },
                "ManagerStatus": { "Addr": "10.0.0.1:2377" },
            })),
            Node(json!({ "Description": { "Hostname": "w1" }, "Status": { "Addr": "10.0.0.2" } })),
        ],
        swarm: &json!({ "DataPathPort": 7789 }),
        agents: vec![("10.0.0.1".into(), server), ("10.0.0.2".into(), worker)],
    };
    used.conflicts(&stack, &plan)
}

#[test]
fn a_port_is_refused_only_where_it_is_in_use() {
    let on_worker = |port: u16| {
        format!(
            "{{published: {port}, target: 80, mode: host}}], deploy: {{placement: {{constraints: [node.hostname == w1]}}}}, dns: ["
        )
    };
    for (ports, expected) in [
        (
            "'53:53/udp'",
            "53/udp, which is used for the agent's DNS server on s1:",
        ),
        (
            "'8600:53'",
            "on w1: publish another port, or change `dns.port`",
        ),
        (
            "'8299-8301:80'",
            "8300/tcp, which is used for RPC between agents on s1, w1:",
        ),
        ("'2377:80'", "Swarm management on s1:"),
        ("'7946:80/udp'", "node discovery on s1, w1:"),
        ("'7789:80/udp'", "overlay networks"),
        ("'8303:80'", "the proxy's traffic"),
        (
            "{published: 5000, target: 80, mode: host}",
            "the registry on s1:",
        ),
        (&on_worker(22), ""),
        ("'2222:22', '22:22/udp'", ""),
        (&on_worker(8500), "the HTTP API on w1:"),
        (&on_worker(53), ""),
        (&on_worker(5000), ""),
        (&on_worker(2377), ""),
        ("'4789:80/udp', '7789:80', '5000:80/udp', '53:53/sctp'", ""),
        ("'8080:5000', 53", ""),
    ] {
        let found = conflicts(&format!("ports: [{ports}]"), false);
        assert_eq!(found.len(), usize::from(!expected.is_empty()), "{ports}");
        for problem in found {
            assert!(problem.what.contains(expected), "{}", problem.what);
            assert!(problem.fails && problem.service.as_deref() == Some("shop_web"));
        }
    }
}

#[test]
fn a_port_that_is_already_published_is_a_warning() {
    let found = conflicts("ports: ['5000:80']", true);
    assert!(matches!(found.as_slice(), [problem] if !problem.fails));
}

#[test]
fn the_port_of_ssh_in_the_routing_mesh_is_a_warning() {
    let found = conflicts("ports: ['22:2222']", false);
    assert!(
        matches!(found.as_slice(), [problem] if !problem.fails && problem.what.contains("sshd"))
    );
}
