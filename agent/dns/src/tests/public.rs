use std::net::IpAddr;
use std::sync::Arc;
use std::time::Duration;

use hickory_proto::op::Message;
use hickory_proto::rr::RecordType::{self, A, AAAA, ANY, AXFR, CAA, HTTPS, NS, PTR, SOA, TXT};
use proptest::prelude::*;
use swarmer_core::model::Op;
use swarmer_plan::proxy::zone::{DNS_CHALLENGES, PublicZone, insiders};
use swarmer_runtime::task::clock;

use super::world::{World, ask, query, shown};
use crate::public::{Admission, Public, View};
use crate::recurse::Upstreams;
use crate::responder::Responder;
use crate::stats::Transport;

const STRANGER: &str = "203.0.113.9";
const NO_DATA: &str = "NoError\nauthority z.a.com. SOA n1.a.com. hostmaster.z.a.com.";

/// The stranger is in the node's own subnet, for which the node would otherwise forward queries.
fn responder(world: &World, addresses: &str, has_firewall: bool) -> Responder {
    let zone = PublicZone::new("z.a.com", &["n1.a.com".into(), "n2.a.com".into()], None).unwrap();
    let insiders = insiders(
        [IpAddr::from([203, 0, 113, 1])].into_iter(),
        &["198.51.100.0/24".parse().unwrap()],
        has_firewall,
    );
    let mut responder = world
        .responder()
        .also_for(&["203.0.113.0/24".parse().unwrap()]);
    responder.upstreams = Arc::new(Upstreams::new(
        vec!["127.0.0.1:9".parse().unwrap()],
        Arc::default(),
    ));
    let addresses = addresses
        .split_whitespace()
        .map(|address| address.parse().unwrap())
        .collect();
    *responder.public.view.write() = Some(Arc::new(View::new(Some(&zone), addresses, insiders)));
    responder
}

fn answer(responder: &Responder, client: &str, name: &str, qtype: RecordType) -> String {
    shown(
        &Message::from_vec(
            &ask(
                responder,
                &query(name, qtype, Some(4096)),
                client,
                Transport::Udp,
            )
            .unwrap(),
        )
        .unwrap(),
    )
}

#[test]
fn z2_strangers_get_only_the_zone_and_nobody_gains_an_answer() {
    for has_firewall in [true, false] {
        let mut responder = responder(&World::new(), "192.0.2.1", has_firewall);
        let sees_catalog = |responder: &Responder, client| {
            answer(responder, client, "s1.node.dev.vagrant.", A) != "Refused"
        };
        let clients = [
            "127.0.0.1",
            "203.0.113.1",
            "198.51.100.7",
            "10.9.9.9",
            STRANGER,
        ];
        assert_eq!(
            clients.map(|client| sees_catalog(&responder, client)),
            [true, true, true, !has_firewall, false]
        );
        for (name, qtype) in [
            ("a.com.", A),
            ("xz.a.com.", A),
            (".", NS),
            ("consul.", SOA),
            ("1.0.0.10.in-addr.arpa.", PTR),
        ] {
            assert_eq!(
                answer(&responder, STRANGER, name, qtype),
                "Refused",
                "{name}"
            );
        }
        assert_eq!(answer(&responder, "198.51.100.7", "a.com.", A), "Refused");
        assert!(!responder.is_privileged(STRANGER.parse().unwrap()));
        responder.is_public = true;
        assert!(!sees_catalog(&responder, "198.51.100.7"));
    }
}

#[test]
fn z3_only_the_apex_has_ns_records_and_an_unready_server_sends_resolvers_on() {
    let mut world = World::new();
    let ready = responder(&world, "192.0.2.1 2001:db8::1", true);
    for (name, qtype, expected) in [
        ("x.Y.z.A.com.", A, "NoError\nx.Y.z.A.com. A 192.0.2.1"),
        ("z.a.com.", AAAA, "NoError\nz.a.com. AAAA 2001:db8::1"),
        ("z.a.com.", ANY, "NoError\nz.a.com. A 192.0.2.1"),
        (
            "z.a.com.",
            NS,
            "NoError\nz.a.com. NS n1.a.com.\nz.a.com. NS n2.a.com.",
        ),
        ("z.a.com.", AXFR, "NotImp"),
        ("_acme-challenge.z.a.com.", TXT, "ServFail"),
    ] {
        assert_eq!(
            answer(&ready, STRANGER, name, qtype).to_lowercase(),
            expected.to_lowercase()
        );
    }
    for qtype in [NS, SOA, CAA, HTTPS, TXT] {
        assert_eq!(answer(&ready, STRANGER, "x.z.a.com.", qtype), NO_DATA);
    }
    assert_eq!(
        answer(&responder(&world, "", true), "127.0.0.1", "x.z.a.com.", A),
        "Refused"
    );
    assert!(
        world
            .ask("node.dev.vagrant.", NS)
            .starts_with("NoError\nauthority")
    );
    world.apply(Op::put_raw(
        format!("{DNS_CHALLENGES}1"),
        Some("proof".into()),
    ));
    assert!(
        answer(
            &responder(&world, "192.0.2.1", true),
            STRANGER,
            "_acme-challenge.z.a.com.",
            TXT
        )
        .ends_with("TXT proof")
    );
}

#[test]
fn z2_a_flood_uses_up_only_its_own_share() {
    let public = Public::default();
    let now = clock::now();
    let admits = |network: u8, transport, at| {
        public.admit(IpAddr::from([203, 0, network, 1]), transport, at) == Admission::Answer
    };
    let flood = |network| {
        (0..1000)
            .filter(|_| admits(network, Transport::Udp, now))
            .count()
    };
    assert_eq!(
        (flood(0), flood(1), (2..100).map(flood).sum()),
        (200, 200, 4600_usize)
    );
    assert!(
        admits(0, Transport::Tcp, now) && admits(0, Transport::Udp, now + Duration::from_secs(1))
    );
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn z2_no_packet_of_a_stranger_causes_a_panic_or_a_large_answer(
        name in "([a-z0-9]{1,60}\\.){0,3}(_acme-challenge\\.)?(z\\.a\\.com|s1\\.node\\.dev\\.vagrant)\\.",
        qtype in prop_oneof![0..70_u16, 250..260_u16],
        changes in prop::collection::vec(any::<(prop::sample::Index, u8, prop::sample::Index)>(), 40),
    ) {
        let addresses = Vec::from_iter((1..19).map(|last| format!("2001:db8::{last}"))).join(" ");
        let (responder, valid) = (responder(&World::new(), &addresses, false), query(&name, qtype.into(), Some(4096)));
        let mut packet = valid.clone();
        for (round, (at, byte, cut)) in changes.into_iter().enumerate() {
            for sent in [&packet[..], &packet[..cut.index(valid.len())]] {
                let Some(bytes) = ask(&responder, sent, STRANGER, Transport::Udp) else { continue };
                let records = Message::from_vec(&bytes).unwrap().answers;
                prop_assert!(bytes.len() <= 512 && records.iter().all(|one| one.name.to_ascii().to_lowercase().ends_with("z.a.com.")));
            }
            if round % 5 == 0 {
                packet.clone_from(&valid);
            }
            packet[at.index(valid.len())] = byte;
        }
    }
}
