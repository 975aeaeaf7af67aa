//! Asks outside name servers about the cluster's public zone.

use std::collections::BTreeSet;
use std::net::IpAddr;

use futures_util::future::join_all;
use hickory_proto::op::Message;
use hickory_proto::rr::{Name, RData, Record, RecordType};
use swarmer_plan::proxy::zone::{PublicZone, ZoneLookups};

use super::name::WireName;
use super::stats::Transport;
use super::{PublicDns, recurse};

/// The check for hidden records looks up at most this many host names.
const MAX_HOSTS: usize = 8;

fn addresses(records: &[Record]) -> BTreeSet<IpAddr> {
    records
        .iter()
        .filter_map(|record| record.data.ip_addr())
        .collect()
}

fn text(name: &Name) -> String {
    name.to_ascii().trim_end_matches('.').to_ascii_lowercase()
}

/// The NS records of `zone`, in an answer or a referral.
fn name_servers(message: &Message, zone: &str) -> BTreeSet<String> {
    let records = message
        .answers
        .iter()
        .chain(&message.authorities)
        .filter(|record| text(&record.name) == zone);
    records
        .filter_map(|record| match &record.data {
            RData::NS(server) => Some(text(&server.0)),
            _ => None,
        })
        .collect()
}

impl PublicDns {
    /// Queries `server` without recursion. If `server` is `None`, queries this node's recursors.
    async fn ask(&self, server: Option<IpAddr>, name: &str, qtype: RecordType) -> Option<Message> {
        let query = recurse::query(&WireName::parse(name)?, qtype, server.is_none());
        let answer = match server {
            Some(server) => recurse::ask((server, 53).into(), &query, query.len(), Transport::Udp)
                .await
                .ok(),
            None => {
                self.responder
                    .upstreams
                    .forward(&query, query.len(), Transport::Udp)
                    .await
            }
        };
        Message::from_vec(&answer?).ok()
    }

    /// Returns the answer records of the A and AAAA queries for `name`.
    async fn resolve(&self, name: &str) -> Option<Vec<Record>> {
        let (four, six) = tokio::join!(
            self.ask(None, name, RecordType::A),
            self.ask(None, name, RecordType::AAAA)
        );
        Some([four?.answers, six?.answers].concat())
    }

    /// Whether `server`, or a recursor if it is `None`, returns this cluster's SOA record for the zone.
    pub async fn answers_for(&self, server: Option<IpAddr>, zone: &PublicZone) -> bool {
        let answers = self
            .ask(server, &zone.name, RecordType::SOA)
            .await
            .map(|response| response.answers);
        answers.iter().flatten().any(|record| matches!(&record.data, RData::SOA(soa) if zone.name_servers.contains_key(&text(&soa.mname))))
    }

    async fn has_record(&self, name: &str, qtype: RecordType) -> bool {
        let answer = self.ask(None, name, qtype).await;
        let mut records = answer.iter().flat_map(|message| &message.answers);
        records.any(|record| record.record_type() == qtype && text(&record.name) == name)
    }

    pub async fn has_mail_records(&self, name: &str) -> bool {
        self.has_record(name, RecordType::MX).await
    }

    /// The records that the zone would hide, as "TYPE NAME". DNS cannot list a zone, so only well-known names and
    /// the `hosts` inside the zone are looked up.
    pub async fn hidden_records(&self, zone: &str, hosts: &BTreeSet<String>) -> Vec<String> {
        let suffix = format!(".{zone}");
        let mut names =
            BTreeSet::from(["", "www.", "mail.", "_dmarc."].map(|label| format!("{label}{zone}")));
        let inside = hosts
            .iter()
            .filter(|host| host.ends_with(&suffix) && !host.starts_with('*'));
        names.extend(inside.take(MAX_HOSTS).cloned());
        let mut lookups = Vec::new();
        for name in &names {
            for qtype in [
                RecordType::CAA,
                RecordType::CNAME,
                RecordType::MX,
                RecordType::TXT,
            ] {
                lookups.push(async move {
                    let exists = self.has_record(name, qtype).await;
                    exists.then(|| format!("{qtype} {name}"))
                });
            }
        }
        join_all(lookups).await.into_iter().flatten().collect()
    }

    /// A recursor would return the zone's own NS records, so the parent's servers are asked.
    async fn delegation(&self, zone: &str) -> Option<BTreeSet<String>> {
        let mut parent = zone;
        let mut servers = BTreeSet::new();
        while servers.is_empty() {
            parent = parent.split_once('.')?.1;
            servers = name_servers(&self.ask(None, parent, RecordType::NS).await?, parent);
        }
        for server in servers.into_iter().take(2) {
            let records = self.resolve(&server).await.unwrap_or_default();
            for address in addresses(&records).into_iter().take(2) {
                if let Some(referral) = self.ask(Some(address), zone, RecordType::NS).await {
                    return Some(name_servers(&referral, zone));
                }
            }
        }
        None
    }

    pub async fn look_up(&self, zone: &PublicZone) -> ZoneLookups {
        let lookups = zone
            .name_servers
            .keys()
            .cloned()
            .map(|name| async move { self.resolve(&name).await.map(|found| (name, found)) });
        let (resolved, delegation) = tokio::join!(
            join_all(Vec::from_iter(lookups)),
            self.delegation(&zone.name)
        );
        // Do not query before the zone is served, because a resolver remembers servers that have refused a zone.
        let resolves = !zone.addresses().is_empty() && self.answers_for(None, zone).await;
        let mut lookups = ZoneLookups {
            delegation,
            resolves,
            ..ZoneLookups::default()
        };
        for (name, records) in resolved.into_iter().flatten() {
            if records
                .iter()
                .any(|record| record.record_type() == RecordType::CNAME)
            {
                lookups.aliases.insert(name.clone());
            }
            lookups.addresses.insert(name, addresses(&records));
        }
        lookups
    }
}
