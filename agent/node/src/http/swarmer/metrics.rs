//! The agent's metrics, `/metrics` and `/healthz`.

use std::sync::atomic::Ordering;

use swarmer_core::model::{ClusterStatus, MemberStatus, Resource, Severity};
use swarmer_http::base::metrics::CLASSES;
use swarmer_http::base::{Outcome, Reply};
use swarmer_plan::facts;
use swarmer_runtime::metrics::Metric;

use super::cluster_status::cluster_status;
use crate::http::Api;
use crate::proxy;

/// `GET /metrics`.
pub(crate) async fn serve(api: Api) -> Outcome {
    Ok(text(&all(&api).await))
}

pub(super) fn text(metrics: &[Metric]) -> Reply {
    let text: String = metrics.iter().map(Metric::to_string).collect();
    Reply {
        body: text.into(),
        ..Reply::empty().with("content-type", "text/plain; version=0.0.4; charset=utf-8")
    }
}

pub(super) async fn all(api: &Api) -> Vec<Metric> {
    let mut all = Vec::from(of_this_agent(api));
    all.extend(of_the_cluster(api));
    all.extend(latencies(api));
    all.extend(certificates(api));
    let status = cluster_status(api).await;
    all.push(findings(&status));
    if status.problem.is_none() {
        all.extend(stored(&status));
        all.extend(images(&status));
    }
    all.extend(api.metrics().sources.iter().flat_map(|source| source()));
    all
}

/// `GET /healthz`: 503 while this node has no leader that a quorum answers, 200 otherwise.
pub(crate) async fn healthz(api: Api) -> Outcome {
    let Some(problem) = api.store().contact().problem() else {
        return Ok(Reply::text(200, "ok\n"));
    };
    let joined = api.store().state().cluster().is_some();
    let text = if joined {
        format!("{problem}\n")
    } else {
        format!("not a member of a cluster yet: {}\n", api.waits())
    };
    Ok(Reply::text(503, text))
}

fn of_this_agent(api: &Api) -> [Metric; 3] {
    let role = api.node().role.to_string();
    let name = api.node().name.to_string();
    let info = [
        ("version", swarmer_cluster::VERSION),
        ("role", &role),
        ("node", &name),
    ];
    let answers = api.metrics().answers.iter();
    let answers = answers.map(|counter| counter.load(Ordering::Relaxed));
    let waiting = "Blocking queries that are currently waiting";
    [
        Metric::gauge("swarmer_info", "The agent's version and role").with(&info, 1.0),
        Metric::counter(
            "swarmer_http_responses_total",
            "HTTP responses by status class",
        )
        .by("class", CLASSES.iter().zip(answers)),
        Metric::gauge("swarmer_http_blocking_queries", waiting)
            .with(&[], api.metrics().waiters() as f64),
    ]
}

fn of_the_cluster(api: &Api) -> [Metric; 4] {
    let state = api.store().state();
    let contact = api.store().contact();
    let members = [
        MemberStatus::Alive,
        MemberStatus::Lapsed,
        MemberStatus::Failed,
        MemberStatus::Leaving,
    ];
    let members = members.map(|status| {
        let such = state.members().filter(|member| member.status == status);
        (status.as_str(), such.count() as u64)
    });
    let known = "1 if this node knows of a Raft leader that has a quorum, otherwise 0";
    let age = "Time since the last contact with the leader";
    [
        Metric::gauge("swarmer_state_index", "Last applied Raft index")
            .with(&[], state.index() as f64),
        Metric::gauge("swarmer_leader_known", known).with(&[], f64::from(contact.leader.is_some())),
        Metric::gauge("swarmer_leader_contact_seconds", age)
            .with(&[], contact.millis() as f64 / 1000.0),
        Metric::gauge("swarmer_members", "Members by status").by("status", members),
    ]
}

/// Only servers measure these all the time.
fn latencies(api: &Api) -> Vec<Metric> {
    let latencies = api.store().latencies.lock().clone();
    let Some((fsyncs, fsync_time)) = latencies.fsyncs else {
        return Vec::new();
    };
    let help = "Latest round trip from this server to another server";
    let mut round_trips = Metric::gauge("swarmer_raft_round_trip_seconds", help);
    for (server, round_trip) in &latencies.round_trips {
        round_trips = round_trips.with(&[("node", server)], round_trip.as_secs_f64());
    }
    let help = "Time spent writing and syncing the Raft log";
    vec![
        round_trips,
        Metric::counter("swarmer_raft_fsyncs_total", "Fsyncs of the Raft log")
            .with(&[], fsyncs as f64),
        Metric::counter("swarmer_raft_fsync_seconds_total", help)
            .with(&[], fsync_time.as_secs_f64()),
    ]
}

/// Only servers know the certificates of services.
fn certificates(api: &Api) -> Option<Metric> {
    let all = proxy::certificates(&api.store().state()).unwrap_or_default();
    let issued = all.iter().filter(|(_, (record, _))| record.is_there());
    let ends = issued.map(|(name, (record, _))| (name, record.ends));
    let help = "Expiry of a host name's certificate, as a Unix time";
    let metric = Metric::gauge("swarmer_certificate_expires_seconds", help).by("name", ends);
    (!metric.samples.is_empty()).then_some(metric)
}

fn findings(status: &ClusterStatus) -> Metric {
    let counts =
        [("fails", Severity::Fails), ("warns", Severity::Warns)].map(|(word, severity)| {
            let such = status.findings.iter().filter(|f| f.severity == severity);
            (word, such.count() as u64)
        });
    Metric::gauge("swarmer_findings", "Findings of `swarmer status`").by("severity", counts)
}

fn stored(status: &ClusterStatus) -> impl Iterator<Item = Metric> {
    let limit = "Limit for stored cluster data";
    let rows = [
        ("swarmer_stored", "Stored cluster data", &status.stored),
        ("swarmer_stored_limit", limit, &status.limits),
    ];
    rows.into_iter().flat_map(|(name, help, amounts)| {
        let numbers = Resource::ALL.map(|resource| (resource, amounts.of(resource).number));
        let bytes = Resource::ALL.map(|resource| (resource, amounts.of(resource).bytes));
        [
            Metric::gauge(name, help).by("of", numbers),
            Metric::gauge(&format!("{name}_bytes"), &format!("{help}, in bytes")).by("of", bytes),
        ]
    })
}

/// What servers still have to copy of the registry's images.
fn images(status: &ClusterStatus) -> [Metric; 2] {
    [
        (
            "swarmer_images_missing",
            "Image layers and manifests that a server has yet to replicate",
            facts::IMAGES_MISSING,
        ),
        (
            "swarmer_images_missing_bytes",
            "Bytes of images that a server has yet to replicate",
            facts::IMAGES_MISSING_BYTES,
        ),
    ]
    .map(|(name, help, fact)| {
        let members = status.members.iter();
        let numbers = members.filter_map(|member| Some((&member.name, fact.get(&member.report)?)));
        Metric::gauge(name, help).by("node", numbers)
    })
}
