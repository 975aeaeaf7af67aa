use hickory_proto::op::Message;
use hickory_proto::rr::RecordType::{self, A, AAAA, ANY, CNAME, MX, NS, PTR, SOA, SRV, TXT};
use swarmer_core::model::{
    CheckStatus, LeaseEvent, Op, PreparedQuery, QueryTemplate, SERF_HEALTH, ServiceQuery,
};

use super::world::{World, ask, query};
use crate::stats::Transport;

const SOA_MAIN: &str = "authority dev.vagrant. SOA ns.dev.vagrant. hostmaster.dev.vagrant.";

/// Two workers with a web server each; one of them also listens on IPv6 and has a tag.
fn world() -> World {
    let mut world = World::new();
    world.worker(2, "w1", "10.0.0.2");
    world.worker(3, "w2", "10.0.0.3");
    world.service("w1", "web", "", 80, "");
    world.service("w2", "web", "10.1.0.3", 81, "blue v1.2");
    world.service("w2", "six", "2001:db8::1", 90, "");
    world.outsider(
        "printer",
        "192.168.1.9",
        &[("rack", "a=1"), ("rfc1035-note", "as it is")],
    );
    world
}

fn check(world: &World, name: &str, qtype: RecordType, wanted: &[&str]) {
    assert_eq!(world.ask(name, qtype), wanted.join("\n"), "{name} {qtype}");
}

#[test]
fn a_service_is_found_under_all_its_names() {
    let world = world();
    for name in [
        "web.service.dev.vagrant.",
        "web.service.vagrant.",
        "web.service.dev.",
        "web.service.consul.",
        "web.service.dev.consul.",
        "WEB.Service.dev.Vagrant.",
        "_web._tcp.service.dev.vagrant.",
    ] {
        let one = format!("{name} A 10.0.0.2");
        let other = format!("{name} A 10.1.0.3");
        check(&world, name, A, &["NoError", &one, &other]);
    }
    for name in [
        "blue.web.service.dev.vagrant.",
        "BLUE.web.service.dev.vagrant.",
        "v1.2.web.service.dev.vagrant.",
        "_web._blue.service.dev.vagrant.",
    ] {
        check(&world, name, A, &["NoError", &format!("{name} A 10.1.0.3")]);
    }
}

#[test]
fn a_service_can_have_a_ttl() {
    let mut world = world();
    let ttl = |world: &World| {
        let question = query("web.service.consul.", A, None);
        let answer = ask(&world.responder(), &question, "127.0.0.1", Transport::Udp);
        Message::from_vec(&answer.unwrap()).unwrap().answers[0].ttl
    };
    assert_eq!(ttl(&world), 0);
    world.describe("web", "dns_ttl", "30s");
    assert_eq!(ttl(&world), 30);
    world.describe("web", "dns_ttl", "soon");
    assert_eq!(ttl(&world), 0);
}

#[test]
fn a_prepared_query_has_its_own_conditions_and_ttl() {
    let mut world = world();
    let query = Box::new(PreparedQuery {
        name: "my-".to_owned(),
        template: Some(QueryTemplate::default()),
        service: ServiceQuery {
            service: "${name.suffix}".to_owned(),
            tags: vec!["!blue".to_owned()],
            ..ServiceQuery::default()
        },
        dns_ttl: "1m30s".to_owned(),
        ..PreparedQuery::default()
    });
    let is_new = true;
    world.apply(Op::QueryPut { query, is_new });
    let name = "my-web.query.consul.";
    check(&world, name, A, &["NoError", &format!("{name} A 10.0.0.2")]);
    let found = world.ask(name, SRV);
    assert!(found.contains("SRV 1 10 80 w1.node.dev.consul."), "{found}");
    assert!(
        world
            .ask("my-nope.query.consul.", A)
            .starts_with("NXDomain")
    );
    let answer = ask(
        &world.responder(),
        &super::world::query(name, A, None),
        "127.0.0.1",
        Transport::Udp,
    )
    .unwrap();
    assert_eq!(Message::from_vec(&answer).unwrap().answers[0].ttl, 90);
}

#[test]
fn programs_on_this_host_find_its_own_registry_port_first() {
    let mut world = world();
    world.service("w1", "registry", "", 5000, "");
    world.service("w2", "registry", "", 5000, "");
    let mut responder = world.responder();
    responder.registry = Some("10.0.0.9".parse().unwrap());
    let packet = query("registry.service.dev.vagrant.", A, None);
    let found = |client: &str| {
        let answer = ask(&responder, &packet, client, Transport::Udp).unwrap();
        let answer = Message::from_vec(&answer).unwrap();
        let addresses = answer.answers.iter().map(|record| record.data.to_string());
        addresses.collect::<Vec<_>>()
    };
    for own in ["127.0.0.1", "10.0.0.9"] {
        assert_eq!(
            (found(own).len(), &*found(own)[0]),
            (3, "10.0.0.9"),
            "{own}"
        );
    }
    // A container, and another machine.
    for other in ["172.17.0.2", "10.0.0.8"] {
        assert_eq!(found(other).len(), 2, "{other}");
    }
}

#[test]
fn unknown_names_are_nxdomain_and_missing_types_are_nodata() {
    let world = world();
    for name in [
        "nope.service.dev.vagrant.",
        "green.web.service.dev.vagrant.",
        "nope.node.dev.vagrant.",
        "_web._udp.service.dev.vagrant.",
        "web.dev.vagrant.",
        "zz.addr.dev.vagrant.",
    ] {
        check(&world, name, A, &["NXDomain", SOA_MAIN]);
    }
    check(
        &world,
        "web.service.dev.vagrant.",
        AAAA,
        &["NoError", SOA_MAIN],
    );
    check(
        &world,
        "six.service.dev.vagrant.",
        A,
        &["NoError", SOA_MAIN],
    );
    check(
        &world,
        "web.service.dev.vagrant.",
        TXT,
        &["NoError", SOA_MAIN],
    );
    check(
        &world,
        "web.service.dev.vagrant.",
        MX,
        &["NoError", SOA_MAIN],
    );
    check(
        &world,
        "web.service.dev.vagrant.",
        CNAME,
        &["NoError", SOA_MAIN],
    );
    check(&world, "w1.node.dev.vagrant.", SRV, &["NoError", SOA_MAIN]);
    check(&world, "dev.vagrant.", A, &["NoError", SOA_MAIN]);
    check(&world, "service.dev.vagrant.", A, &["NoError", SOA_MAIN]);
    // In a domain that the cluster shares with others, the SOA's owner is the cluster's own subdomain.
    let soa = "authority service.dev. SOA ns.dev.vagrant. hostmaster.dev.vagrant.";
    check(&world, "nope.service.dev.", A, &["NXDomain", soa]);
    let soa = "authority consul. SOA ns.consul. hostmaster.consul.";
    check(&world, "nope.service.consul.", A, &["NXDomain", soa]);
    check(&world, "web.service.other.consul.", A, &["NXDomain", soa]);
}

/// Resolvers with QNAME minimisation query one more label at a time, and stop at NXDOMAIN.
#[test]
fn names_on_the_way_to_others_exist() {
    let mut world = world();
    world.outsider("db.rack2", "10.0.0.7", &[]);
    for name in [
        "rack2.node.dev.vagrant.",
        "RACK2.node.dev.vagrant.",
        "node.dev.vagrant.",
    ] {
        check(&world, name, A, &["NoError", SOA_MAIN]);
    }
    check(&world, "ack2.node.dev.vagrant.", A, &["NXDomain", SOA_MAIN]);
    let soa = "authority consul. SOA ns.consul. hostmaster.consul.";
    check(&world, "dev.consul.", A, &["NoError", soa]);
}

#[test]
fn every_srv_target_comes_with_its_address() {
    let world = world();
    let name = "_web._tcp.service.dev.vagrant.";
    check(
        &world,
        name,
        SRV,
        &[
            "NoError",
            "_web._tcp.service.dev.vagrant. SRV 1 10 80 w1.node.dev.vagrant.",
            "_web._tcp.service.dev.vagrant. SRV 1 10 81 0a010003.addr.dev.vagrant.",
            "additional 0a010003.addr.dev.vagrant. A 10.1.0.3",
            "additional w1.node.dev.vagrant. A 10.0.0.2",
        ],
    );
    check(
        &world,
        "web.service.consul.",
        SRV,
        &[
            "NoError",
            "web.service.consul. SRV 1 10 80 w1.node.dev.consul.",
            "web.service.consul. SRV 1 10 81 0a010003.addr.dev.consul.",
            "additional 0a010003.addr.dev.consul. A 10.1.0.3",
            "additional w1.node.dev.consul. A 10.0.0.2",
        ],
    );
    let target = "20010db8000000000000000000000001.addr.dev.vagrant.";
    check(
        &world,
        "six.service.dev.",
        SRV,
        &[
            "NoError",
            &format!("six.service.dev. SRV 1 10 90 {target}"),
            &format!("additional {target} AAAA 2001:db8::1"),
        ],
    );
}

#[test]
fn two_ports_on_one_host_are_two_srv_records_and_one_address() {
    let mut world = world();
    world.service("w1", "web", "", 8080, "");
    world.service("w1", "web", "10.1.0.3", 81, "");
    let answer = world.ask("web.service.dev.vagrant.", SRV);
    assert_eq!(
        answer.matches(" SRV ").count(),
        3,
        "each host and port once: {answer}"
    );
    assert_eq!(answer.matches("additional w1.node").count(), 1, "{answer}");
    let answer = world.ask("web.service.dev.vagrant.", A);
    assert_eq!(answer.matches("10.0.0.2").count(), 1, "{answer}");
}

#[test]
fn node_names_and_addr_names_resolve() {
    let world = world();
    for name in [
        "w1.node.dev.vagrant.",
        "w1.node.vagrant.",
        "w1.node.dev.",
        "w1.node.consul.",
    ] {
        check(&world, name, A, &["NoError", &format!("{name} A 10.0.0.2")]);
    }
    check(
        &world,
        "printer.node.dev.vagrant.",
        ANY,
        &[
            "NoError",
            "printer.node.dev.vagrant. A 192.168.1.9",
            "printer.node.dev.vagrant. TXT as it is",
            "printer.node.dev.vagrant. TXT rack=a=1",
        ],
    );
    let addr = "0a000002.addr.dev.vagrant.";
    check(&world, addr, A, &["NoError", &format!("{addr} A 10.0.0.2")]);
    let extra = format!("additional {addr} A 10.0.0.2");
    check(&world, addr, AAAA, &["NoError", SOA_MAIN, &extra]);
    check(
        &world,
        "ns.dev.vagrant.",
        A,
        &["NoError", "ns.dev.vagrant. A 10.0.0.1"],
    );
    check(
        &world,
        "dev.vagrant.",
        NS,
        &[
            "NoError",
            "dev.vagrant. NS s1.node.dev.vagrant.",
            "additional s1.node.dev.vagrant. A 10.0.0.1",
        ],
    );
    let soa = SOA_MAIN.replace("authority ", "");
    check(&world, "dev.vagrant.", SOA, &["NoError", &soa]);
}

#[test]
fn a_reverse_lookup_finds_the_node_or_else_the_service() {
    let world = world();
    let name = "2.0.0.10.in-addr.arpa.";
    check(
        &world,
        name,
        PTR,
        &["NoError", &format!("{name} PTR w1.node.dev.vagrant.")],
    );
    let name = "3.0.1.10.in-addr.arpa.";
    check(
        &world,
        name,
        PTR,
        &["NoError", &format!("{name} PTR web.service.dev.vagrant.")],
    );
    check(&world, "9.9.9.10.in-addr.arpa.", PTR, &["NXDomain"]);
}

#[test]
fn a_critical_check_removes_its_instance_and_a_nodes_critical_check_all_instances_on_it() {
    let mut world = world();
    world.service("w2", "api", "", 7000, "");
    world.check("w2", "api-alive", "api-7000", CheckStatus::Critical);
    check(
        &world,
        "api.service.dev.vagrant.",
        A,
        &["NXDomain", SOA_MAIN],
    );
    assert!(
        world
            .ask("web.service.dev.vagrant.", A)
            .contains("10.1.0.3")
    );
    world.check("w2", "disk", "", CheckStatus::Critical);
    check(
        &world,
        "web.service.dev.vagrant.",
        A,
        &["NoError", "web.service.dev.vagrant. A 10.0.0.2"],
    );
    let node = world.ask("w2.node.dev.vagrant.", A);
    assert!(
        node.contains("10.0.0.3"),
        "a full disk does not make the node unreachable: {node}"
    );
    world.check("w1", "_node_maintenance", "", CheckStatus::Critical);
    check(
        &world,
        "web.service.dev.vagrant.",
        A,
        &["NXDomain", SOA_MAIN],
    );
}

#[test]
fn an_instance_with_a_warning_stays_with_its_warning_weight() {
    let mut world = world();
    world.check("w1", "load", "web-80", CheckStatus::Warning);
    let answer = world.ask("web.service.dev.vagrant.", SRV);
    assert!(answer.contains("SRV 1 1 80 w1.node"), "{answer}");
    assert!(answer.contains("SRV 1 10 81 "), "{answer}");
}

#[test]
fn nodes_without_a_lease_are_not_in_any_answer() {
    for event in [LeaseEvent::Lapsed, LeaseEvent::Leaving] {
        let mut world = world();
        world.lease(2, event);
        check(&world, "w1.node.dev.vagrant.", A, &["NXDomain", SOA_MAIN]);
        check(&world, "2.0.0.10.in-addr.arpa.", PTR, &["NXDomain"]);
        check(
            &world,
            "web.service.dev.vagrant.",
            A,
            &["NoError", "web.service.dev.vagrant. A 10.1.0.3"],
        );
        world.lease(3, event);
        check(
            &world,
            "web.service.dev.vagrant.",
            A,
            &["NXDomain", SOA_MAIN],
        );
        check(&world, "3.0.1.10.in-addr.arpa.", PTR, &["NXDomain"]);
        world.lease(1, event);
        check(&world, "dev.vagrant.", NS, &["NoError", SOA_MAIN]);
    }
}

#[test]
fn a_host_without_an_agent_is_left_out_when_its_serf_health_is_critical() {
    let mut world = world();
    let name = "printer.node.dev.vagrant.";
    check(
        &world,
        name,
        A,
        &["NoError", &format!("{name} A 192.168.1.9")],
    );
    world.check("printer", SERF_HEALTH, "", CheckStatus::Critical);
    check(&world, name, A, &["NXDomain", SOA_MAIN]);
}

#[test]
fn an_alias_to_one_of_our_names_is_followed() {
    let mut world = world();
    world.outsider("alias", "w1.node.dev.vagrant", &[]);
    let name = "alias.node.dev.vagrant.";
    check(
        &world,
        name,
        A,
        &[
            "NoError",
            "alias.node.dev.vagrant. CNAME w1.node.dev.vagrant.",
            "w1.node.dev.vagrant. A 10.0.0.2",
        ],
    );
    check(
        &world,
        name,
        CNAME,
        &[
            "NoError",
            "alias.node.dev.vagrant. CNAME w1.node.dev.vagrant.",
        ],
    );
    world.service("alias", "db", "", 5432, "");
    check(
        &world,
        "db.service.dev.vagrant.",
        SRV,
        &[
            "NoError",
            "db.service.dev.vagrant. SRV 1 10 5432 w1.node.dev.vagrant.",
            "additional w1.node.dev.vagrant. A 10.0.0.2",
        ],
    );
}

#[test]
fn a_loop_of_aliases_ends() {
    let mut world = world();
    world.outsider("a", "b.node.dev.vagrant", &[]);
    world.outsider("b", "a.node.dev.vagrant", &[]);
    let answer = world.ask("a.node.dev.vagrant.", A);
    assert!(answer.matches("CNAME").count() <= 4, "{answer}");
    world.service("w1", "self", "self.service.dev.vagrant", 1, "");
    check(
        &world,
        "self.service.dev.vagrant.",
        A,
        &["NoError", "self.service.dev.vagrant. A 10.0.0.2"],
    );
}

#[test]
fn without_a_catalog_our_names_are_servfail() {
    let blank = World::default();
    check(&blank, "web.service.dev.vagrant.", A, &["ServFail"]);
    check(&blank, "w1.node.consul.", A, &["ServFail"]);
}

#[test]
fn names_that_are_not_ours_are_refused_without_an_upstream() {
    let world = world();
    for name in [
        "go.dev.",
        "dev.",
        "vagrant.",
        "consul.",
        "example.com.",
        "web.connect.consul.",
    ] {
        check(&world, name, A, &["Refused"]);
    }
}
