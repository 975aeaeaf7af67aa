//! The cache never returns an outdated answer.

use hickory_proto::op::Message;
use hickory_proto::rr::RecordType;
use swarmer_core::model::{CheckStatus, LeaseEvent};

use super::super::responder::Responder;
use super::world::{World, ask, query};
use crate::stats::Transport;

#[test]
fn a_cached_answer_follows_instances_and_checks() {
    let mut world = World::new();
    let cache = world.responder().cache;
    let packet = query("web.service.dev.vagrant", RecordType::A, None);
    let twice = |world: &World| {
        let responder = Responder {
            cache: cache.clone(),
            ..world.responder()
        };
        [(); 2].map(|()| {
            let bytes = ask(&responder, &packet, "127.0.0.1", Transport::Tcp).unwrap();
            Message::from_vec(&bytes).unwrap().answers.len()
        })
    };
    world.worker(2, "w1", "10.0.0.2");
    world.service("s1", "web", "", 80, "");
    assert_eq!(twice(&world), [1, 1]);
    assert!(cache.get(world.state.catalog(), &packet[12..]).is_some());
    world.service("w1", "web", "", 80, "");
    assert_eq!(twice(&world), [2, 2]);
    world.lease(2, LeaseEvent::Lapsed);
    assert_eq!(twice(&world), [1, 1]);
    world.check("s1", "http", "web-80", CheckStatus::Critical);
    assert_eq!(twice(&world), [0, 0]);
}
