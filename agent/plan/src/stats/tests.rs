use std::time::Duration;

use serde_json::{Value, json};
use swarmer_core::proxy::requests::Requests;

use super::kernel::{Cgroups, container_of, field};
use super::*;

/// The start of a frame in all ranges.
const NOW: u64 = 1_800_000_000;

/// One sample, in which `web` uses half a core.
fn sample(start: u64, memory: u64) -> Frame {
    let usage = Usage {
        cpu: 500_000,
        memory: Some(memory),
    };
    Frame {
        start,
        samples: 1,
        node: NodeUsage {
            usage,
            ..NodeUsage::default()
        },
        services: [("web".to_owned(), usage)].into(),
        ..Frame::default()
    }
}

fn with_requests(mut frame: Frame, good: usize, failed: usize) -> Frame {
    let mut requests = Requests::default();
    (0..good + failed)
        .for_each(|number| requests.record(Duration::from_millis(20), number >= good));
    frame.routes = [(
        "web".to_owned(),
        [("shop.test".to_owned(), requests)].into(),
    )]
    .into();
    frame
}

/// The last values and the summary of a graph's first line.
fn line(graphs: &Graphs, kind: &str, last: usize) -> Value {
    let all = json!(graphs.graphs);
    let line = &all
        .as_array()
        .unwrap()
        .iter()
        .find(|graph| graph["kind"] == kind)
        .unwrap()["lines"][0];
    let values = line["values"].as_array().unwrap();
    json!([values[values.len() - last..], line["summary"]])
}

#[test]
fn nodes_are_added_up_and_a_time_without_samples_is_a_gap() {
    let frames = Frames::from([
        (
            "s1".to_owned(),
            vec![
                with_requests(sample(NOW - 30, 100), 7, 0),
                sample(NOW - 10, 100),
            ],
        ),
        (
            "s2".to_owned(),
            vec![
                with_requests(sample(NOW - 30, 50), 1, 2),
                sample(NOW + 600, 1),
            ],
        ),
    ]);
    let mut graphs = Graphs::new(Range::Hour, NOW + 3);
    graphs.add_services(&frames);
    assert_eq!(
        line(&graphs, "requests", 3),
        json!([[60.0, null, 0.0], 10.0])
    );
    assert_eq!(line(&graphs, "errors", 3), json!([[12.0, null, 0.0], 2.0]));
    assert_eq!(line(&graphs, "latency", 2)[0], json!([null, null]));
    assert_eq!(line(&graphs, "cpu", 3), json!([[100.0, null, 50.0], 75.0]));
    assert_eq!(
        line(&graphs, "memory", 3),
        json!([[150.0, null, 100.0], 150.0])
    );

    graphs = Graphs {
        missing: vec!["s3".to_owned()],
        ..Graphs::new(Range::Hour, NOW)
    };
    graphs.add_services(&frames);
    assert_eq!(line(&graphs, "requests", 3)[0], json!([60.0, null, null]));

    let current = Current::of(&frames, NOW);
    assert_eq!(
        (current.routes[0].requests, current.routes[0].errors),
        (10, 2)
    );
    assert_eq!(current.services["web"].memory_bytes, Some(150));
    let later = Current::of(&frames, NOW + 20);
    assert_eq!(Vec::from_iter(later.nodes.keys()), ["s1"]);
}

#[test]
fn a_long_interval_counts_a_service_once_across_a_failover_and_has_no_dip_at_its_end() {
    let dead = with_requests(sample(NOW, 900), 30, 0);
    let mut survivor = Frame {
        start: NOW,
        samples: 1,
        ..Frame::default()
    };
    survivor.add(&sample(NOW, 900));
    survivor.add(&Frame::default());
    let mut graphs = Graphs::new(Range::Day, NOW + 25);
    graphs.add_services(
        &[
            ("s1".to_owned(), vec![dead]),
            ("s2".to_owned(), vec![survivor]),
        ]
        .into(),
    );
    assert_eq!(line(&graphs, "cpu", 1)[0], json!([50.0]));
    assert_eq!(line(&graphs, "memory", 1)[0], json!([900.0]));
    assert_eq!(line(&graphs, "requests", 1), json!([[90.0], 30.0]));
}

#[test]
fn the_kernels_texts_are_read() {
    let id = "0a".repeat(32);
    assert_eq!(container_of(&id), Some(&*id));
    assert_eq!(container_of(&format!("docker-{id}.scope")), Some(&*id));
    assert_eq!(container_of("docker.service"), None);
    let v2 = Cgroups::V2;
    let read = |_: &str, file: &str| {
        Some(
            match file {
                "cpu.stat" => "usage_usec 77\nuser_usec 7\n",
                "memory.current" => "900\n",
                _ => "active_file 1\ninactive_file_x 2\ninactive_file 600\n",
            }
            .to_owned(),
        )
    };
    assert_eq!((v2.cpu(read), v2.memory(read)), (Some(77), Some(300)));
    assert_eq!(field("MemTotal:    2048 kB\n", "MemTotal"), Some(2048));
}
