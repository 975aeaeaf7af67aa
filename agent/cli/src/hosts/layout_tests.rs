//! Tests of the decisions across hosts.

use std::net::IpAddr;

use swarmer_core::model::{ClusterStatus, MemberSummary, Ports, Role};
use swarmer_plan::network::NetworkSettings;

use super::candidate::{self, Candidate};
use super::departure::{self, Departure};
use super::facts::{Address, Docker, Engine, Facts, Port, Swarm};
use super::layout::{self, Layout, Options};
use super::protocol::{Backup, Reach};
use super::reachability::{self, Target};
use super::{addresses, node_config, restoration};

const TOKEN: &str = "swarmer-server-token";

fn ip(text: &str) -> IpAddr {
    text.parse().unwrap()
}

/// The first address is on the interface of the default route.
fn host(name: &str, addresses: &str) -> Candidate {
    let addresses = addresses
        .split(' ')
        .enumerate()
        .map(|(index, text)| Address {
            interface: format!("eth{index}"),
            network: ip(text).into(),
            is_default: index == 0,
        });
    Candidate {
        label: format!("root@{name}"),
        facts: Facts {
            hostname: name.to_owned(),
            addresses: addresses.collect(),
            ..Facts::default()
        },
        ..Candidate::default()
    }
}

fn hosts(count: usize) -> Vec<Candidate> {
    (1..=count)
        .map(|n| host(&format!("h{n}"), &format!("10.0.0.{n}")))
        .collect()
}

fn first_addresses(hosts: &[Candidate]) -> Vec<IpAddr> {
    hosts
        .iter()
        .filter_map(|host| host.addresses().next())
        .collect()
}

fn init(hosts: &[Candidate]) -> Result<Layout, String> {
    layout::init(hosts, &first_addresses(hosts), &Options::default())
        .map_err(|problem| problem.text)
}

fn roles(layout: &Layout) -> String {
    layout
        .nodes
        .iter()
        .map(|node| &node.role.as_str()[..1])
        .collect()
}

fn in_swarm(host: &mut Candidate, is_manager: bool, manager: &str) {
    let swarm = Swarm {
        state: "active".to_owned(),
        address: host.addresses().next().unwrap().to_string(),
        is_manager,
        managers: vec![format!("{manager}:2377")],
        ..Swarm::default()
    };
    host.facts.docker = Docker::Running(Box::new(Engine {
        swarm: Some(swarm),
        ..Engine::default()
    }));
}

fn configure(hosts: &mut [Candidate], index: usize, has_joined: bool) {
    let layout = init(hosts).unwrap();
    let config = node_config::render(&layout.cluster, &layout.nodes[index], TOKEN);
    hosts[index].facts.config = Some(config);
    hosts[index].facts.has_node_data = has_joined;
}

#[test]
fn a_new_cluster_has_an_odd_number_of_servers() {
    for (count, expected) in [(1, "s"), (2, "sw"), (3, "sss"), (4, "sssw"), (5, "sssww")] {
        let layout = init(&hosts(count)).unwrap();
        assert_eq!(roles(&layout), expected);
        assert_eq!(layout.cluster.servers.len(), layout.cluster.expect as usize);
        assert_eq!(layout.warnings.len(), usize::from(count == 2));
    }
}

#[test]
fn a_shared_private_network_is_tried_before_the_public_addresses() {
    for (first, second, expected) in [
        ("192.0.2.1", "198.51.100.1", "[[192.0.2.1, 198.51.100.1]]"),
        (
            "192.0.2.1 10.0.0.2",
            "192.0.2.9 10.0.0.3",
            "[[10.0.0.2, 10.0.0.3], [192.0.2.1, 192.0.2.9]]",
        ),
        (
            "192.0.2.1 10.0.0.2",
            "192.0.2.9 192.168.0.3",
            "[[192.0.2.1, 192.0.2.9]]",
        ),
        // VirtualBox gives every machine the same first address.
        (
            "10.0.2.15 192.168.56.2",
            "10.0.2.15 192.168.56.3",
            "[[192.168.56.2, 192.168.56.3]]",
        ),
        (
            "2001:db8::1 192.0.2.1",
            "2001:db8::2 192.0.2.9",
            "[[192.0.2.1, 192.0.2.9]]",
        ),
        (
            "10.0.2.15",
            "10.0.2.15",
            "root@b: another host also has the address 10.0.2.15",
        ),
    ] {
        let choices = addresses::choices(&[host("a", first), host("b", second)], None, None);
        let found = choices.map_or_else(|problem| problem.text, |choices| format!("{choices:?}"));
        assert_eq!(found, expected);
    }
    let mut behind_nat = host("a", "10.0.0.2");
    behind_nat.address = Some(ip("192.0.2.1"));
    let refused = addresses::choices(&[behind_nat], None, None).unwrap_err();
    assert!(
        refused
            .text
            .ends_with("does not have the address 192.0.2.1, only 10.0.0.2")
    );
}

#[test]
fn host_names_become_valid_and_distinct() {
    let all = ["Debian.example.com", "debian", "my_host", "localhost", "db"]
        .map(|name| host(name, "10.0.0.1"));
    let names = candidate::names(&all, &["db"]).unwrap();
    assert_eq!(names, ["debian", "debian-2", "my-host", "node", "db-2"]);
}

#[test]
fn a_repeated_host_and_a_wrong_clock_are_named() {
    let mut all = hosts(3);
    all[1].clock_offset = -90_000;
    all.push(Candidate {
        label: "alias".to_owned(),
        ..all[0].clone()
    });
    let found: Vec<String> = candidate::problems(&all, None)
        .into_iter()
        .map(|problem| problem.text)
        .collect();
    let expected = [
        "alias: this is the same machine as root@h1",
        "root@h2: the clock is 90 s behind the other machines",
    ];
    assert_eq!(found, expected);
}

#[test]
fn an_existing_swarm_is_adopted_only_with_all_its_managers() {
    let mut all = hosts(3);
    in_swarm(&mut all[0], false, "10.0.0.3");
    assert!(
        init(&all)
            .unwrap_err()
            .contains("manager 10.0.0.3 is not among the hosts")
    );
    in_swarm(&mut all[2], true, "10.0.0.3");
    let layout = init(&all).unwrap();
    assert_eq!(roles(&layout), "wws");
    let adopted: Vec<bool> = layout.nodes.iter().map(|node| node.is_adopted).collect();
    assert_eq!(adopted, [true, false, true]);
    in_swarm(&mut all[1], true, "10.0.0.2");
    assert!(init(&all).unwrap_err().contains("another Swarm"));
}

#[test]
fn no_firewall_is_written_as_an_explicit_choice() {
    let all = hosts(1);
    let options = Options {
        no_firewall: true,
        ..Options::default()
    };
    let layout = layout::init(&all, &first_addresses(&all), &options).unwrap();
    let text = node_config::render(&layout.cluster, &layout.nodes[0], TOKEN);
    assert!(text.contains("firewall:\n  enabled: false\n"), "{text}");
}

#[test]
fn a_second_run_continues_with_the_same_token_and_roles() {
    for has_joined in [false, true] {
        let mut all = hosts(4);
        assert_eq!(layout::earlier_token(&all), None);
        configure(&mut all, 1, has_joined);
        assert!(all[1].config().unwrap().firewall.enabled);
        assert_eq!(layout::earlier_token(&all).as_deref(), Some(TOKEN));
        assert_eq!(roles(&init(&all).unwrap()), "sssw");
        // Once the cluster exists, the order of the hosts no longer decides.
        all.reverse();
        assert_eq!(
            roles(&init(&all).unwrap()),
            if has_joined { "wsss" } else { "sssw" }
        );
    }
}

#[test]
fn members_of_two_clusters_are_not_merged() {
    let mut all = hosts(2);
    for index in 0..2 {
        configure(&mut all[index..=index], 0, true);
        all[index].cluster_id = Some(index.to_string());
    }
    assert_eq!(
        init(&all).unwrap_err(),
        "root@h2: the host belongs to another cluster than root@h1"
    );
}

#[test]
fn every_added_server_gets_a_vote() {
    let status = ClusterStatus {
        expect: Some(1),
        members: vec![MemberSummary {
            name: "h1".to_owned(),
            role: "server".into(),
            status: "alive".into(),
            address: "10.0.0.1".to_owned(),
            ports: Ports {
                rpc: 8300,
                ..Ports::default()
            },
            ..MemberSummary::default()
        }],
        ..ClusterStatus::default()
    };
    let add = |new: &[Candidate], role| {
        layout::add(
            new,
            &first_addresses(new),
            role,
            &status,
            &NetworkSettings::default(),
        )
    };
    let all = hosts(4);
    for (count, role, expect) in [
        (1, Role::Server, 2),
        (2, Role::Server, 3),
        (3, Role::Server, 4),
        (2, Role::Worker, 1),
    ] {
        let cluster = add(&all[1..=count], role).unwrap().cluster;
        assert_eq!((cluster.expect, cluster.firewall), (expect, false));
    }
    let rebuilt = add(&all[..1], Role::Server).unwrap_err();
    assert!(rebuilt.next.contains("swarmer members remove h1"));
}

#[test]
fn closed_ports_and_nat_are_reported_with_both_hosts() {
    let result = |port, reach| {
        let label = "root@b".to_owned();
        let address = ip("10.0.0.2");
        (
            Target {
                label,
                address,
                port,
                is_test_listener: true,
            },
            reach,
        )
    };
    let results = [
        result(
            Port::Tcp(8300),
            Reach::Open {
                seen_as: Some(ip("192.0.2.7")),
            },
        ),
        result(Port::Tcp(7946), Reach::TimedOut),
        result(Port::Udp(4789), Reach::TimedOut),
    ];
    let found = reachability::problems(&host("a", "10.0.0.1"), ip("10.0.0.1"), &results);
    let found: Vec<String> = found.into_iter().map(|problem| problem.text).collect();
    let expected = [
        "root@a: cannot reach root@b at 10.0.0.2 on 7946/tcp, 4789/udp: timed out",
        "root@a: its connections arrive at root@b from 192.0.2.7 instead of 10.0.0.1",
    ];
    assert_eq!(found, expected);
}

#[test]
fn uninstall_leaves_a_cluster_that_continues_and_keeps_an_adopted_swarm() {
    let plan = |is_adopted: bool, listed: &[usize], force: bool| {
        let mut all = hosts(2);
        if is_adopted {
            in_swarm(&mut all[0], true, "10.0.0.1");
        }
        configure(&mut all, 0, true);
        configure(&mut all, 1, true);
        in_swarm(&mut all[0], true, "10.0.0.1");
        in_swarm(&mut all[1], false, "10.0.0.1");
        let member = |name: &str, role: &str, address: &str| MemberSummary {
            name: name.to_owned(),
            role: role.into(),
            address: address.to_owned(),
            ..MemberSummary::default()
        };
        let status = ClusterStatus {
            members: vec![
                member("h1", "server", "10.0.0.1"),
                member("h2", "worker", "10.0.0.2"),
            ],
            ..ClusterStatus::default()
        };
        let listed: Vec<_> = listed
            .iter()
            .map(|index| (&all[*index], Some(&status)))
            .collect();
        departure::plan(&listed, force)
            .map(|plan| plan.hosts)
            .map_err(|problem| problem.text)
    };
    let stop = |leaves_swarm| Departure::Stop { leaves_swarm };
    assert_eq!(
        plan(false, &[0, 1], false),
        Ok(vec![stop(true), stop(true)])
    );
    assert_eq!(
        plan(true, &[0, 1], false),
        Ok(vec![stop(false), stop(false)])
    );
    assert_eq!(
        plan(false, &[1], false),
        Ok(vec![Departure::Leave { costs: Vec::new() }])
    );
    assert!(
        plan(false, &[0], false)
            .unwrap_err()
            .contains("leave h2 without a server")
    );
    assert_eq!(plan(false, &[0], true), Ok(vec![stop(true)]));
}

#[test]
fn an_interrupted_uninstall_keeps_its_decisions() {
    let mut all = hosts(2);
    in_swarm(&mut all[0], true, "192.0.2.1:2377");
    let resumed = |first, second, responds| {
        let listed = [(&all[0], first, responds), (&all[1], second, true)];
        departure::resume(&listed).map(|plan| plan.hosts)
    };
    let stop = |leaves_swarm| Departure::Stop { leaves_swarm };
    // The second host has left the Swarm already.
    let ends_swarm = resumed(Some(true), Some(true), false);
    assert_eq!(ends_swarm, Some(vec![stop(true), stop(false)]));
    let keeps_swarm = resumed(Some(false), Some(false), false);
    assert_eq!(keeps_swarm, Some(vec![stop(false), stop(false)]));
    assert_eq!(resumed(Some(true), None, false), None);
    assert_eq!(resumed(Some(true), Some(true), true), None);
}

#[test]
fn a_restore_begins_on_the_host_with_the_former_managers_address() {
    let plan = |hosts: &[Candidate], manager: &str| {
        let backup = Backup {
            manager: Some(ip(manager)),
            ..Backup::default()
        };
        let planned =
            restoration::layout(hosts, &first_addresses(hosts), &Options::default(), &backup);
        let (layout, first) = planned.unwrap();
        (roles(&layout), first)
    };
    assert_eq!(plan(&hosts(4), "10.9.9.9"), ("sssw".to_owned(), 0));
    assert_eq!(plan(&hosts(4), "10.0.0.4"), ("ssws".to_owned(), 3));
    assert_eq!(plan(&hosts(2), "10.0.0.2"), ("ws".to_owned(), 1));
    let mut interrupted = hosts(3);
    interrupted[2].facts.is_restoring = true;
    assert_eq!(plan(&interrupted, "10.0.0.1").1, 2);
}

#[test]
fn a_restore_refuses_nodes_and_swarms_unless_it_has_made_them() {
    let mut all = hosts(3);
    assert_eq!(restoration::problems(&all), []);
    in_swarm(&mut all[0], true, "10.9.9.9");
    all[1].facts.config = Some(String::new());
    assert_eq!(restoration::problems(&all).len(), 2);
    all[0].facts.is_restoring = true;
    all[0].facts.has_node_data = true;
    restoration::forget_interrupted_swarm(&mut all[0]);
    assert_eq!(restoration::problems(&all), []);
    assert!(!all[0].has_old_data());
}

#[test]
fn the_site_settings_cannot_change_the_address_pool_of_an_adopted_swarm() {
    let mut all = hosts(1);
    let check =
        |all: &[Candidate], pool: &str| layout::check_address_pool(all, pool.parse().unwrap());
    assert!(check(&all, "10.99.0.0/16").is_ok());
    let swarm = Swarm {
        address_pools: vec!["10.77.0.0/16".to_owned()],
        ..Swarm::default()
    };
    all[0].facts.docker = Docker::Running(Box::new(Engine {
        swarm: Some(swarm),
        ..Engine::default()
    }));
    assert!(check(&all, "10.77.0.0/16").is_ok());
    let refusal = check(&all, "10.99.0.0/16").unwrap_err().text;
    assert!(
        refusal.contains("has the address pool 10.77.0.0/16"),
        "{refusal}"
    );
}
