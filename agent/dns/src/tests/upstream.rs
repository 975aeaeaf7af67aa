use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use futures_util::future::join_all;
use hickory_proto::op::{Message, MessageType, ResponseCode};
use hickory_proto::rr::rdata::{A, NULL};
use hickory_proto::rr::{RData, Record, RecordType};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::{TcpListener, UdpSocket};

use super::server::{Server, config, unused_ports};
use super::world::{World, query, shown};
use crate::recurse::MAX_UNANSWERED;
use swarmer_runtime::task::spawn;

const UNKNOWN_TYPE: RecordType = RecordType::Unknown(65_280);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Manner {
    Good,
    /// Sends forgeries first, then the answer.
    Forged,
    Silent,
    ServFail,
    NxDomain,
    Cut,
    /// A signed NXDOMAIN, over both transports.
    Signed,
}

pub(super) struct Upstream {
    pub(super) address: SocketAddr,
    asked: Arc<AtomicUsize>,
}

impl Upstream {
    pub(super) async fn start(manner: Manner) -> Self {
        let (tcp, udp) = listen().await;
        let address = tcp.local_addr().unwrap();
        let asked = Arc::new(AtomicUsize::new(0));
        let counter = Arc::clone(&asked);
        spawn("upstream-udp", async move {
            let mut packet = [0; 4096];
            loop {
                let (length, client) = udp.recv_from(&mut packet).await.unwrap();
                counter.fetch_add(1, Ordering::Relaxed);
                for answer in answers(manner, &packet[..length]) {
                    udp.send_to(&answer, client).await.unwrap();
                }
            }
        });
        spawn("upstream-tcp", async move {
            loop {
                let (mut stream, _) = tcp.accept().await.unwrap();
                let length = stream.read_u16().await.unwrap();
                let mut packet = vec![0; usize::from(length)];
                stream.read_exact(&mut packet).await.unwrap();
                let manner = if manner == Manner::Signed {
                    manner
                } else {
                    Manner::Good
                };
                let answer = answer(manner, &packet).to_vec().unwrap();
                stream
                    .write_u16(u16::try_from(answer.len()).unwrap())
                    .await
                    .unwrap();
                stream.write_all(&answer).await.unwrap();
            }
        });
        Self { address, asked }
    }

    pub(super) fn times(&self) -> usize {
        self.asked.load(Ordering::Relaxed)
    }
}

async fn listen() -> (TcpListener, UdpSocket) {
    for port in unused_ports() {
        let address = ("127.0.0.1", port);
        if let Ok(tcp) = TcpListener::bind(address).await
            && let Ok(udp) = UdpSocket::bind(address).await
        {
            return (tcp, udp);
        }
    }
    panic!("no port is unused for both TCP and UDP");
}

fn answer(manner: Manner, packet: &[u8]) -> Message {
    let mut message = Message::from_vec(packet).unwrap();
    message.metadata.message_type = MessageType::Response;
    message.metadata.recursion_available = true;
    match manner {
        Manner::ServFail => message.metadata.response_code = ResponseCode::ServFail,
        Manner::NxDomain => message.metadata.response_code = ResponseCode::NXDomain,
        Manner::Cut => message.metadata.truncation = true,
        Manner::Signed => {
            let name = message.queries[0].name().clone();
            let record = |code| {
                let rdata = NULL::with(vec![1, 2, 3]);
                Record::from_rdata(name.clone(), 60, RData::Unknown { code, rdata })
            };
            message.metadata.response_code = ResponseCode::NXDomain;
            message.metadata.authentic_data = true;
            message.authorities = vec![record(RecordType::NSEC), record(RecordType::RRSIG)];
            message.additionals = vec![record(UNKNOWN_TYPE)];
        }
        _ => {
            let name = message.queries[0].name().clone();
            message.add_answer(Record::from_rdata(name, 60, RData::A(A::new(192, 0, 2, 1))));
        }
    }
    message
}

fn answers(manner: Manner, packet: &[u8]) -> Vec<Vec<u8>> {
    let honest = answer(manner, packet);
    let forged = |change: fn(&mut Message)| {
        let mut message = honest.clone();
        message.answers[0].data = RData::A(A::new(6, 6, 6, 6));
        change(&mut message);
        message.to_vec().unwrap()
    };
    let honest_bytes = honest.to_vec().unwrap();
    match manner {
        Manner::Silent => Vec::new(),
        Manner::Forged => vec![
            forged(|message| message.metadata.id = message.metadata.id.wrapping_add(1)),
            forged(|message| {
                message.queries[0].set_name("evil.example.".parse().unwrap());
            }),
            vec![0; 5],
            honest_bytes,
        ],
        _ => vec![honest_bytes],
    }
}

async fn server(manners: &[Manner]) -> (Server, Vec<Upstream>) {
    let mut upstreams = Vec::new();
    for manner in manners {
        upstreams.push(Upstream::start(*manner).await);
    }
    let addresses = upstreams.iter().map(|upstream| upstream.address).collect();
    (
        Server::start(&World::new(), config("127.0.0.1", addresses)),
        upstreams,
    )
}

const GOOD: &str = "NoError\ngo.dev. A 192.0.2.1";

#[tokio::test]
async fn only_names_that_are_not_ours_are_forwarded() {
    let (server, upstreams) = server(&[Manner::Good]).await;
    let packet = query("go.dev.", RecordType::A, Some(1232));
    let answer = server.udp(&packet).await;
    assert_eq!(shown(&answer), GOOD);
    assert_eq!(
        packet[..2],
        answer.metadata.id.to_be_bytes(),
        "the client's id comes back"
    );
    assert!(answer.metadata.recursion_available && !answer.metadata.authoritative);
    for ours in [
        "nope.service.dev.",
        "nope.dev.vagrant.",
        "nope.node.consul.",
    ] {
        let answer = server.udp(&query(ours, RecordType::A, None)).await;
        assert_eq!(answer.metadata.response_code, ResponseCode::NXDomain);
        assert!(answer.metadata.recursion_available, "RA with upstreams");
    }
    assert_eq!(upstreams[0].times(), 1);
    server
        .udp(&query("9.9.9.10.in-addr.arpa.", RecordType::PTR, None))
        .await;
    assert_eq!(
        upstreams[0].times(),
        2,
        "an unknown address is asked of the upstream"
    );
}

#[tokio::test]
async fn forged_answers_are_ignored() {
    let (server, _upstreams) = server(&[Manner::Forged]).await;
    let answer = server.udp(&query("go.dev.", RecordType::A, None)).await;
    assert_eq!(shown(&answer), GOOD);
}

#[tokio::test]
async fn the_next_upstream_is_asked_when_one_is_unreachable_or_fails() {
    let (server, upstreams) = server(&[Manner::Silent, Manner::ServFail, Manner::Good]).await;
    let answer = server.udp(&query("go.dev.", RecordType::A, None)).await;
    assert_eq!(shown(&answer), GOOD);
    assert!(upstreams.iter().all(|upstream| upstream.times() == 1));
    assert_eq!(server.count("swarmer_dns_upstream_failures_total"), 2);
}

#[tokio::test]
async fn a_dead_upstream_delays_few_lookups_and_is_first_again_once_it_answers() {
    let (_tcp, first) = listen().await;
    let second = Upstream::start(Manner::NxDomain).await;
    let recursors = vec![first.local_addr().unwrap(), second.address];
    let server = Server::start(&World::new(), config("127.0.0.1", recursors));
    let question = query("go.dev.", RecordType::A, None);
    let mut packet = [0; 512];
    join_all((0..MAX_UNANSWERED).map(|_| server.udp(&question))).await;
    for _ in 0..MAX_UNANSWERED {
        first.recv(&mut packet).await.unwrap();
    }

    // The first server answers only after the client has its answer, so the lookup has not waited for a timeout.
    let nxdomain = server.udp(&question).await;
    assert_eq!(nxdomain.metadata.response_code, ResponseCode::NXDomain);
    let failures = server.count("swarmer_dns_upstream_failures_total");
    assert_eq!(failures, u64::from(MAX_UNANSWERED));
    spawn("upstream-udp", async move {
        loop {
            let (length, client) = first.recv_from(&mut packet).await.unwrap();
            let answer = answer(Manner::Good, &packet[..length]).to_vec().unwrap();
            first.send_to(&answer, client).await.unwrap();
        }
    });
    for _ in 0..100 {
        if shown(&server.udp(&question).await) == GOOD {
            return;
        }
    }
    panic!("the first upstream has not got its place back");
}

#[tokio::test]
async fn an_answer_keeps_its_flags_and_records_over_both_transports() {
    let (server, _upstreams) = server(&[Manner::Signed]).await;
    let packet = query("go.dev.", UNKNOWN_TYPE, Some(1232));
    let expected = answer(Manner::Signed, &packet).to_vec().unwrap();
    let expected = Message::from_vec(&expected).unwrap();
    assert_eq!(server.udp(&packet).await, expected);
    assert_eq!(server.tcp(&[packet]).await, [expected]);
}

#[tokio::test]
async fn without_a_working_upstream_other_names_are_servfail_and_ours_still_resolve() {
    let (server, _upstreams) = server(&[Manner::ServFail]).await;
    let answer = server.udp(&query("go.dev.", RecordType::A, None)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::ServFail);
    assert!(answer.metadata.recursion_available);
    let answer = server
        .udp(&query("s1.node.dev.vagrant.", RecordType::A, None))
        .await;
    assert_eq!(answer.answers.len(), 1);
}

#[tokio::test]
async fn nxdomain_from_an_upstream_is_final() {
    let (server, upstreams) = server(&[Manner::NxDomain, Manner::Good]).await;
    let answer = server
        .udp(&query("nope.example.", RecordType::A, None))
        .await;
    assert_eq!(answer.metadata.response_code, ResponseCode::NXDomain);
    assert_eq!(upstreams[1].times(), 0);
}

#[tokio::test]
async fn a_truncated_answer_is_forwarded_and_complete_over_tcp() {
    let (server, _upstreams) = server(&[Manner::Cut]).await;
    let packet = query("go.dev.", RecordType::A, None);
    assert!(server.udp(&packet).await.metadata.truncation);
    let ours = query("s1.node.dev.vagrant.", RecordType::A, None);
    let answers = server.tcp(&[packet.clone(), ours, packet]).await;
    let mut all: Vec<String> = answers.iter().map(shown).collect();
    all.sort_unstable();
    let ours = "NoError\ns1.node.dev.vagrant. A 10.0.0.1";
    assert_eq!(all, [GOOD, GOOD, ours]);
}

#[tokio::test]
async fn queries_from_outside_our_networks_are_not_forwarded() {
    let upstream = Upstream::start(Manner::Good).await;
    let mut config = config("127.0.0.1", vec![upstream.address]);
    config.recurse_for = vec!["10.0.0.0/8".parse().unwrap()];
    let server = Server::start(&World::new(), config);
    let answer = server.udp(&query("go.dev.", RecordType::A, None)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::Refused);
    assert!(!answer.metadata.recursion_available);
    let answer = server
        .udp(&query("s1.node.dev.vagrant.", RecordType::A, None))
        .await;
    assert_eq!(answer.answers.len(), 1, "our names are for everyone");
    assert_eq!(upstream.times(), 0);
}

#[tokio::test]
async fn queries_of_local_containers_are_forwarded_at_the_nodes_address() {
    let upstream = Upstream::start(Manner::Good).await;
    let mut config = config("127.0.0.1", vec![upstream.address]);
    config.recurse_for = vec!["10.0.0.0/8".parse().unwrap()];
    config.bridge_networks = || vec!["127.0.0.1/16".parse().unwrap()];
    let question = query("go.dev.", RecordType::A, None);
    let answer = Server::start(&World::new(), config).udp(&question).await;
    assert_eq!(shown(&answer), GOOD);
}

#[tokio::test]
async fn only_containers_use_the_container_recursors() {
    let hosts = Upstream::start(Manner::Good).await;
    let containers = Upstream::start(Manner::Good).await;
    let mut config = config("127.0.0.1", vec![hosts.address]);
    config.container_recursors = Some(vec![containers.address]);
    let question = query("go.dev.", RecordType::A, None);
    Server::start(&World::new(), config.clone())
        .udp(&question)
        .await;
    assert_eq!((hosts.times(), containers.times()), (1, 0));
    config.bridge_networks = || vec!["127.0.0.1/16".parse().unwrap()];
    Server::start(&World::new(), config).udp(&question).await;
    assert_eq!((hosts.times(), containers.times()), (1, 1));
}

#[tokio::test]
async fn queries_from_dockers_address_pool_are_forwarded_only_at_a_bridge() {
    let upstream = Upstream::start(Manner::Good).await;
    let mut config = config("127.0.0.1", vec![upstream.address]);
    config.recurse_for = vec!["10.0.0.0/8".parse().unwrap()];
    config.recurse_for_later = vec!["127.0.0.0/8".parse().unwrap()];
    let mut bridge = config.clone();
    bridge.listen_later = std::mem::take(&mut bridge.listen);
    let question = query("go.dev.", RecordType::A, None);
    let answer = Server::start(&World::new(), bridge).udp(&question).await;
    assert_eq!(shown(&answer), GOOD);
    let answer = Server::start(&World::new(), config).udp(&question).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::Refused);
}

#[tokio::test]
async fn an_alias_to_a_foreign_name_is_followed_through_the_upstream() {
    let upstream = Upstream::start(Manner::Good).await;
    let mut world = World::new();
    world.outsider("mirror", "go.dev", &[]);
    let server = Server::start(&world, config("127.0.0.1", vec![upstream.address]));
    let answer = server
        .udp(&query("mirror.node.dev.vagrant.", RecordType::A, None))
        .await;
    let wanted = "NoError\ngo.dev. A 192.0.2.1\nmirror.node.dev.vagrant. CNAME go.dev.";
    assert_eq!(shown(&answer), wanted);
}

#[tokio::test]
async fn our_own_address_is_not_used_as_an_upstream() {
    // The test has its own loopback address, so that no other server has the port.
    let own = SocketAddr::from(([127, 0, 0, 7], unused_ports().next().unwrap()));
    let mut config = config("127.0.0.7", vec![own]);
    config.port = own.port();
    let server = Server::start(&World::new(), config);
    let answer = server.udp(&query("go.dev.", RecordType::A, None)).await;
    assert_eq!(answer.metadata.response_code, ResponseCode::Refused);
    assert_eq!(server.count("swarmer_dns_forwarded_total"), 0);
}
