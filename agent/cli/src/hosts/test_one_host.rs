//! Tests of the changes and problems of one host.

use swarmer_core::config::{Config, Recursors};
use swarmer_core::model::Role;

use super::changes::{Change, DATA_ROOT_DROP_IN, changes, config_text, data_root_drop_in};
use super::facts::{
    Address, Container, Docker, Engine, Facts, HostFirewall, Port, Socket, Swarm, System,
};
use super::host_dns::{self, HostDns};
use super::host_problems::problems;
use super::node_config::{self, Cluster, Node};
use super::protocol::Setup;
use super::{etc_hosts, iptables, ufw};

fn setup() -> Setup {
    let cluster = Cluster {
        stack: "a".to_owned(),
        dc: "b".to_owned(),
        expect: 1,
        servers: vec!["10.0.0.9:8300".parse().unwrap()],
        firewall: false,
        firewall_declined: false,
        allow: Vec::new(),
        data_port: 4789,
    };
    let node = Node {
        name: "w1".to_owned(),
        role: Role::Worker,
        address: "10.0.0.1".parse().unwrap(),
        is_adopted: false,
    };
    Setup {
        config: node_config::render(&cluster, &node, "file:/token"),
        stack: "a".to_owned(),
        dc: "b".to_owned(),
        address: "10.0.0.1".parse().unwrap(),
        version: "0.8.0".to_owned(),
        data_port: 4789,
        member_networks: Vec::new(),
        site: None,
    }
}

fn blank() -> Facts {
    let mut facts = Facts {
        system: System {
            id: "debian".to_owned(),
            version: "12".to_owned(),
            name: "Debian 12".to_owned(),
            has_systemd: true,
            has_apt: true,
        },
        disk_free: 10 << 30,
        ..Facts::default()
    };
    facts.resolver.resolv_conf = "nameserver 10.0.0.2\n".to_owned();
    facts
}

fn finished() -> Facts {
    let mut facts = blank();
    engine(&mut facts);
    facts.daemon_json = Some(r#"{"dns": ["10.0.0.1"]}"#.to_owned());
    facts.package = Some("0.8.0".to_owned());
    facts.config = Some(setup().config);
    facts.agent_running = true;
    facts.has_node_data = true;
    let text = host_dns::with_agent(facts.resolver.resolv_conf.as_bytes());
    facts.resolver.resolv_conf = String::from_utf8(text).unwrap();
    let hosts = etc_hosts::with_registry(b"", setup().address, "a", "b");
    facts.resolver.hosts = String::from_utf8(hosts).unwrap();
    let files = HostDns::ResolvConf.files(&setup()).into_iter();
    facts.own_files = files.map(|(path, text)| (path.to_owned(), text)).collect();
    facts
}

/// Gives the host a running engine with one container, unless it has one.
fn engine(facts: &mut Facts) -> &mut Engine {
    if facts.engine().is_none() {
        facts.docker = Docker::Running(Box::new(Engine {
            version: "26.1.5+dfsg1".to_owned(),
            data_root: "/var/lib/docker".to_owned(),
            containers: vec![Container {
                name: "legacy".to_owned(),
                ..Container::default()
            }],
            ..Engine::default()
        }));
    }
    match &mut facts.docker {
        Docker::Running(engine) => engine,
        _ => unreachable!("it was just set"),
    }
}

fn listen(facts: &mut Facts, address: &str, port: Port, process: &str) {
    facts.sockets.push(Socket {
        address: address.parse().unwrap(),
        port,
        process: process.to_owned(),
    });
}

fn kinds(facts: &Facts) -> String {
    let kind = |change: &Change| -> String {
        let text = format!("{change:?}");
        text.chars().take_while(char::is_ascii_alphabetic).collect()
    };
    let kinds: Vec<String> = changes(facts, &setup()).iter().map(kind).collect();
    kinds.join(" ")
}

type Edit = fn(&mut Facts);

#[test]
fn a_blank_host_gets_docker_without_a_restart() {
    let expected = "ConfigureDocker InstallDocker InstallPackage AddRegistry StartAgent HostDns";
    assert_eq!(kinds(&blank()), expected);
    assert_eq!(problems(&blank(), &setup()), []);
}

#[test]
fn the_site_settings_come_before_apt_and_restart_docker_only_if_it_needs_them() {
    let mut host = finished();
    host.missing_packages = vec!["restic".to_owned()];
    for (document, restarts) in [
        ("time_servers: a", false),
        ("proxy: {url: 'http://a:1'}", true),
    ] {
        let site = Some(document.to_owned());
        let planned = changes(&host, &Setup { site, ..setup() });
        assert!(matches!(
            planned[..],
            [Change::ApplySite, Change::InstallTools { .. }, ..]
        ));
        let is_restart = |change: &Change| matches!(change, Change::RestartDocker { .. });
        assert_eq!(planned.iter().any(is_restart), restarts, "{document}");
    }
}

#[test]
fn a_running_engine_is_configured_only_after_the_installation() {
    let mut host = finished();
    host.daemon_json = None;
    host.package = None;
    let expected = "InstallPackage ConfigureDocker RestartDocker StartContainers";
    assert_eq!(kinds(&host), expected);
    let planned = changes(&host, &setup());
    assert_eq!(super::changes::agent_start(&planned), Some(1));
}

#[test]
fn a_new_host_gets_a_log_limit_unless_the_user_has_chosen_a_setting() {
    let cases: [(Edit, bool); 7] = [
        (|_| {}, true),
        (
            |host| engine(host).arguments = vec!["--dns=8.8.8.8".into()],
            true,
        ),
        (|host| host.has_node_data = true, false),
        (
            |host| host.daemon_json = Some(r#"{"log-driver": "local"}"#.into()),
            false,
        ),
        (
            |host| host.daemon_json = Some(r#"{"log-opts": {}}"#.into()),
            false,
        ),
        (
            |host| engine(host).arguments = vec!["--log-driver=syslog".into()],
            false,
        ),
        (
            |host| engine(host).arguments = vec!["--config-file=/a.json".into()],
            false,
        ),
    ];
    for (number, (edit, expected)) in cases.into_iter().enumerate() {
        let mut facts = finished();
        facts.has_node_data = false;
        edit(&mut facts);
        let planned = changes(&facts, &setup());
        let limits =
            |change: &Change| matches!(change, Change::ConfigureDocker(it) if it.log_limit);
        assert_eq!(planned.iter().any(limits), expected, "case {number}");
        assert!(!expected || kinds(&facts).contains("RestartDocker"));
    }
}

#[test]
fn only_what_is_missing_is_changed() {
    let restart = "ConfigureDocker RestartDocker StartContainers";
    let cases: [(Edit, &str); 15] = [
        (|_| {}, ""),
        (|host| host.daemon_json = None, restart),
        (
            |host| host.daemon_json = Some(r#"{"bip": "10.9.0.1/24", "dns": ["10.9.0.1"]}"#.into()),
            "",
        ),
        (
            |host| engine(host).restart_pending = true,
            "RestartDocker StartContainers",
        ),
        (
            |host| host.stopped_containers = vec![Container::default()],
            "StartContainers",
        ),
        (|host| host.docker = Docker::Stopped, "StartDocker"),
        (|host| host.package = Some("0.7.0".into()), ""),
        (|host| host.package = None, "InstallPackage"),
        (|host| host.agent_running = false, "StartAgent"),
        (|host| host.own_files.clear(), "HostDns"),
        (|host| host.resolver.hosts.clear(), "AddRegistry"),
        (
            |host| {
                host.resolver.hosts = String::new();
                host.resolver.has_read_only_hosts = true;
            },
            "",
        ),
        (
            |host| host.resolver.resolv_conf = "nameserver 100.100.100.100\n".into(),
            "",
        ),
        (
            |host| engine(host).data_root = "/srv/docker".into(),
            "AllowDataRoot StartAgent",
        ),
        (
            |host| {
                host.daemon_json = None;
                engine(host).arguments = vec!["dockerd".into(), "--dns=8.8.8.8".into()];
            },
            "",
        ),
    ];
    for (number, (edit, expected)) in cases.into_iter().enumerate() {
        let mut facts = finished();
        edit(&mut facts);
        assert_eq!(kinds(&facts), expected, "case {number}");
    }
    let mut facts = finished();
    engine(&mut facts).data_root = "/srv/docker".into();
    let drop_in = data_root_drop_in("/srv/docker");
    facts.own_files.push((DATA_ROOT_DROP_IN.into(), drop_in));
    assert_eq!(kinds(&facts), "");
}

#[test]
fn the_users_dns_servers_keep_answering_containers() {
    let file = Some(r#"{"dns": ["10.0.0.1", "10.7.7.7"]}"#);
    let config = config_text(&setup(), file);
    let parsed = Config::parse("swarmer.yaml", &config).unwrap();
    let expected = Recursors::List(vec!["10.7.7.7:53".parse().unwrap()]);
    assert_eq!(parsed.dns.container_recursors, expected);
    let second_run = Setup { config, ..setup() };
    assert_eq!(config_text(&second_run, file), second_run.config);
}

#[test]
fn ufw_keeps_the_users_rules_and_never_exposes_a_running_swarm() {
    let added = [
        "ufw deny 80/tcp",
        "ufw allow log 443/tcp comment 'web'",
        "ufw allow 8303/tcp comment 'swarmer'",
    ];
    let added = added.map(str::to_owned).to_vec();
    assert_eq!(ufw::own_rules(&added), ["8303/tcp"]);
    let mut facts = blank();
    facts.firewall = HostFirewall::Ufw { rules: added };
    let first = changes(&facts, &setup())[0].to_string();
    assert!(first.contains("4789/udp"), "{first}");
    for present in ["80/tcp", "443/tcp", "8303"] {
        assert!(!first.contains(present), "{first}");
    }
    assert!(problems(&facts, &setup())[0].text.contains("deny 80/tcp"));

    engine(&mut facts).swarm = Some(Swarm::default());
    assert!(!changes(&facts, &setup())[0].to_string().contains("4789"));
    assert!(kinds(&facts).ends_with("StartAgent StartContainers OpenUfwForSwarm HostDns"));
}

#[test]
fn a_plain_iptables_firewall_gets_all_its_rules_at_once() {
    let mut facts = blank();
    facts.addresses.push(Address {
        interface: "eth0".to_owned(),
        network: "10.0.0.1/24".parse().unwrap(),
        is_default: true,
    });
    let nodes = ["10.0.0.1", "10.0.0.2"].map(|text| text.parse().unwrap());
    assert_eq!(iptables::problem(&facts, &setup(), &nodes), None);
    facts.iptables = "-A INPUT -p tcp -m tcp --dport 22 -j ACCEPT\n-A INPUT -j REJECT\n".to_owned();
    let alone = iptables::problem(&facts, &setup(), &nodes[..1]).unwrap();
    assert!(alone.text.contains("its containers"), "{alone:?}");
    let problem = iptables::problem(&facts, &setup(), &nodes).unwrap();
    assert!(problem.is_fatal && problem.next.contains("80,443,2376"));
    let added = problem.next.replace("iptables -I", "-A");
    facts.iptables = format!("{added}\n{}", facts.iptables);
    assert_eq!(iptables::problem(&facts, &setup(), &nodes), None);
}

#[test]
fn newer_systems_and_engines_are_accepted() {
    let mut facts = blank();
    facts.system.id = "ubuntu".into();
    facts.system.version = "26.04".into();
    let file = r#"{"firewall-backend": "nftables", "features": {"swarm-nftables": true}}"#;
    facts.daemon_json = Some(file.into());
    assert_eq!(problems(&facts, &setup()), []);
}

#[test]
fn problems_name_their_cause() {
    let cases: [(Edit, &str, bool); 14] = [
        (|host| host.system.has_systemd = false, "systemd", true),
        (
            |host| host.system.version = "11".into(),
            "not supported",
            false,
        ),
        (|host| host.disk_free = 5 << 20, "5 MiB", true),
        (|host| host.docker = Docker::Snap, "snap", true),
        (
            |host| engine(host).version = "19.03.8".into(),
            "too old",
            true,
        ),
        (
            |host| engine(host).live_restore = true,
            "live-restore",
            true,
        ),
        (
            |host| engine(host).containers[0].auto_remove = true,
            "deletes the container legacy",
            false,
        ),
        (|host| host.daemon_json = Some("{,}".into()), "line 1", true),
        (
            |host| host.daemon_json = Some(r#"{"firewall-backend": "nftables"}"#.into()),
            "nftables",
            true,
        ),
        (|host| host.resolver.is_read_only = true, "read-only", false),
        (
            |host| host.firewall = HostFirewall::Firewalld,
            "firewalld",
            false,
        ),
        (
            |host| listen(host, "::", Port::Tcp(5000), "flask"),
            "5000/tcp is in use by flask",
            true,
        ),
        (
            |host| listen(host, "0.0.0.0", Port::Tcp(80), "nginx"),
            "nginx",
            false,
        ),
        (
            |host| {
                listen(host, "127.0.0.53", Port::Tcp(53), "systemd-resolve");
                listen(host, "127.0.0.1", Port::Tcp(53), "unbound");
                listen(host, "127.0.0.1", Port::Udp(53), "unbound");
                listen(host, "127.0.0.1", Port::Tcp(5000), "flask");
            },
            "unbound",
            true,
        ),
    ];
    for (edit, text, is_fatal) in cases {
        let mut facts = blank();
        edit(&mut facts);
        let found = problems(&facts, &setup());
        assert_eq!(found.len(), 1, "{text}: {found:?}");
        assert!(found[0].text.contains(text), "{found:?}");
        assert_eq!(found[0].is_fatal, is_fatal, "{text}");
    }
}
