//! Counters of the DNS server.

use std::sync::atomic::{AtomicU64, Ordering};

use hickory_proto::op::ResponseCode;
use swarmer_runtime::metrics::Metric;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Transport {
    Udp,
    Tcp,
}

#[derive(Debug, Default)]
pub struct DnsStats {
    udp: AtomicU64,
    tcp: AtomicU64,
    noerror: AtomicU64,
    nxdomain: AtomicU64,
    servfail: AtomicU64,
    refused: AtomicU64,
    formerr: AtomicU64,
    notimp: AtomicU64,
    other: AtomicU64,
    truncated: AtomicU64,
    dropped: AtomicU64,
    forwarded: AtomicU64,
    upstream_failures: AtomicU64,
    crowded: AtomicU64,
}

impl DnsStats {
    pub fn metrics(&self) -> Vec<Metric> {
        let read = |count: &AtomicU64| count.load(Ordering::Relaxed);
        let total = |name, count| Metric::counter(name, "").with(&[], read(count) as f64);
        let queries = [("udp", read(&self.udp)), ("tcp", read(&self.tcp))];
        let answers = [
            ("NOERROR", read(&self.noerror)),
            ("NXDOMAIN", read(&self.nxdomain)),
            ("SERVFAIL", read(&self.servfail)),
            ("REFUSED", read(&self.refused)),
            ("FORMERR", read(&self.formerr)),
            ("NOTIMP", read(&self.notimp)),
            ("other", read(&self.other)),
        ];
        vec![
            Metric::counter("swarmer_dns_queries_total", "").by("transport", queries),
            Metric::counter("swarmer_dns_answers_total", "").by("rcode", answers),
            total("swarmer_dns_answers_cut_total", &self.truncated),
            total("swarmer_dns_dropped_total", &self.dropped),
            total("swarmer_dns_forwarded_total", &self.forwarded),
            total(
                "swarmer_dns_upstream_failures_total",
                &self.upstream_failures,
            ),
            total("swarmer_dns_crowded_total", &self.crowded),
        ]
    }

    pub(super) fn asked(&self, transport: Transport) {
        one(match transport {
            Transport::Udp => &self.udp,
            Transport::Tcp => &self.tcp,
        });
    }

    pub(super) fn answered(&self, code: ResponseCode) {
        one(match code {
            ResponseCode::NoError => &self.noerror,
            ResponseCode::NXDomain => &self.nxdomain,
            ResponseCode::ServFail => &self.servfail,
            ResponseCode::Refused => &self.refused,
            ResponseCode::FormErr => &self.formerr,
            ResponseCode::NotImp => &self.notimp,
            _ => &self.other,
        });
    }

    /// An answer did not fit and was truncated.
    pub(super) fn truncated(&self) {
        one(&self.truncated);
    }

    /// A packet got no answer.
    pub(super) fn dropped(&self) {
        one(&self.dropped);
    }

    pub(super) fn forwarded(&self) {
        one(&self.forwarded);
    }

    /// An upstream gave no usable answer in time.
    pub(super) fn upstream_failed(&self) {
        one(&self.upstream_failures);
    }

    /// A query or a connection was refused because there were too many.
    pub(super) fn crowded(&self) {
        one(&self.crowded);
    }
}

fn one(counter: &AtomicU64) {
    counter.fetch_add(1, Ordering::Relaxed);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_metric_is_declared_once_before_its_samples() {
        let stats = DnsStats::default();
        stats.asked(Transport::Tcp);
        stats.answered(ResponseCode::NXDomain);
        let text: String = stats.metrics().iter().map(Metric::to_string).collect();
        let start = "# TYPE swarmer_dns_queries_total counter\n\
             swarmer_dns_queries_total{transport=\"udp\"} 0\n\
             swarmer_dns_queries_total{transport=\"tcp\"} 1\n\
             # TYPE swarmer_dns_answers_total counter\n";
        assert!(text.starts_with(start), "{text}");
        assert!(text.contains("{rcode=\"NXDOMAIN\"} 1\n"), "{text}");
        assert!(text.contains("\nswarmer_dns_forwarded_total 0\n"), "{text}");
        assert_eq!(text.matches("# TYPE").count(), 7, "{text}");
    }
}
