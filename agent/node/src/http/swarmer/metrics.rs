//! `/metrics` in Prometheus' text format
//! (<https://prometheus.io/docs/instrumenting/exposition_formats/>).

use std::fmt::Write as _;
use std::sync::atomic::Ordering;

use super::cluster_status::cluster_status;
use crate::http::base::metrics::CLASSES;
use crate::http::base::{Api, Outcome, Reply};
use crate::proxy;
use swarmer_core::model::{ClusterStatus, MemberStatus, Resource, Severity, facts};

/// `GET /metrics`.
pub(crate) async fn serve(api: Api) -> Outcome {
    Ok(Reply {
        body: page(&api).await.into(),
        ..Reply::empty().with("content-type", "text/plain; version=0.0.4; charset=utf-8")
    })
}

pub(crate) async fn page(api: &Api) -> String {
    let mut page = Page(String::new());
    page.of_this_agent(api);
    page.of_the_cluster(api);
    page.certificates(api);
    let status = cluster_status(api).await;
    page.findings(&status);
    if status.problem.is_none() {
        page.stored(&status);
        page.images(&status);
    }
    let sources = &api.metrics().sources;
    sources.iter().for_each(|source| source(&mut page.0));
    page.0
}

/// `GET /healthz`: 503 while this node has no leader that a quorum answers, 200 otherwise.
pub(crate) async fn healthz(api: Api) -> Outcome {
    let Some(problem) = api.store().contact().problem() else {
        return Ok(Reply::text(200, "ok\n"));
    };
    let joined = api.store().state().cluster().is_some();
    let text = match joined {
        true => format!("{problem}\n"),
        false => format!("not a member of a cluster yet: {}\n", api.waits()),
    };
    Ok(Reply::text(503, text))
}

struct Page(String);

impl Page {
    fn of_this_agent(&mut self, api: &Api) {
        let node = api.node();
        let info = "swarmer_info";
        self.head(info, "gauge", "The agent's version and role");
        let labels = format!(
            "version=\"{}\",role=\"{}\",node=\"{}\"",
            swarmer_cluster::VERSION,
            node.role,
            node.name
        );
        self.line(info, &labels, 1.0);
        let answers = "swarmer_http_responses_total";
        self.head(answers, "counter", "HTTP responses by status class");
        for (class, counter) in CLASSES.iter().zip(&api.metrics().answers) {
            let count = counter.load(Ordering::Relaxed) as f64;
            self.line(answers, &format!("class=\"{class}\""), count);
        }
        let waiters = api.metrics().waiters() as f64;
        let help = "Blocking queries that are currently waiting";
        self.one("swarmer_http_blocking_queries", help, waiters);
    }

    fn of_the_cluster(&mut self, api: &Api) {
        let state = api.store().state();
        let contact = api.store().contact();
        let index = state.index() as f64;
        self.one("swarmer_state_index", "Last applied Raft index", index);
        let known = if contact.leader.is_some() { 1.0 } else { 0.0 };
        self.one(
            "swarmer_leader_known",
            "1 if this node knows of a Raft leader that has a quorum, otherwise 0",
            known,
        );
        let age = contact.millis() as f64 / 1000.0;
        let help = "Time since the last contact with the leader";
        self.one("swarmer_leader_contact_seconds", help, age);
        let members = "swarmer_members";
        self.head(members, "gauge", "Members by status");
        for (word, status) in [
            ("alive", MemberStatus::Alive),
            ("lapsed", MemberStatus::Lapsed),
            ("failed", MemberStatus::Failed),
            ("leaving", MemberStatus::Leaving),
        ] {
            let such = state.members().filter(|member| member.status == status);
            self.line(members, &format!("status=\"{word}\""), such.count() as f64);
        }
    }

    /// Of services. Only servers know them.
    fn certificates(&mut self, api: &Api) {
        let all = proxy::certificates(&api.store().state()).unwrap_or_default();
        let all = all.iter().filter(|(_, (one, _))| one.is_there());
        let all: Vec<(&String, f64)> = all
            .map(|(name, (one, _))| (name, one.ends as f64))
            .collect();
        if all.is_empty() {
            return;
        }
        let ends = "swarmer_certificate_expires_seconds";
        self.head(
            ends,
            "gauge",
            "Expiry of a host name's certificate, as a Unix time",
        );
        for (name, time) in all {
            self.line(ends, &format!("name=\"{name}\""), time);
        }
    }

    fn findings(&mut self, status: &ClusterStatus) {
        let findings = "swarmer_findings";
        self.head(findings, "gauge", "Findings of `swarmer status`");
        for (word, severity) in [("fails", Severity::Fails), ("warns", Severity::Warns)] {
            let such = status.findings.iter().filter(|f| f.severity == severity);
            self.line(
                findings,
                &format!("severity=\"{word}\""),
                such.count() as f64,
            );
        }
    }

    fn stored(&mut self, status: &ClusterStatus) {
        for (name, help, amounts) in [
            ("swarmer_stored", "Stored cluster data", &status.stored),
            (
                "swarmer_stored_limit",
                "Limit for stored cluster data",
                &status.limits,
            ),
        ] {
            self.of_resources(name, help, |resource| amounts.of(resource).number);
            let (name, help) = (format!("{name}_bytes"), format!("{help}, in bytes"));
            self.of_resources(&name, &help, |resource| amounts.of(resource).bytes);
        }
    }

    /// What servers still have to copy of the registry's images.
    fn images(&mut self, status: &ClusterStatus) {
        for (name, help, fact) in [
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
        ] {
            self.head(name, "gauge", help);
            for member in &status.members {
                if let Some(number) = member.number::<u64>(fact) {
                    let labels = format!("node=\"{}\"", member.name);
                    self.line(name, &labels, number as f64);
                }
            }
        }
    }

    fn of_resources(&mut self, name: &str, help: &str, number: impl Fn(Resource) -> u64) {
        self.head(name, "gauge", help);
        for resource in Resource::ALL {
            self.line(name, &format!("of=\"{resource}\""), number(resource) as f64);
        }
    }

    fn head(&mut self, name: &str, kind: &str, help: &str) {
        // Writing to a string can't fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
    }

    fn line(&mut self, name: &str, labels: &str, value: f64) {
        let _ = writeln!(self.0, "{name}{{{labels}}} {value}");
    }

    fn one(&mut self, name: &str, help: &str, value: f64) {
        self.head(name, "gauge", help);
        let _ = writeln!(self.0, "{name} {value}");
    }
}
