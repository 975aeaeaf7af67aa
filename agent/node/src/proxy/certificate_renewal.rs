//! Certificate renewal: the leader issues and renews the TLS certificates for the proxy's host names.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use base64::prelude::{BASE64_STANDARD, Engine as _};

use super::acme::Acme;
use super::records::{self, ProxyError};
use crate::local_node::LocalNode;
use crate::membership::authority::Authority;
use crate::store::report::Report;
use crate::store::{Store, Watch};
use swarmer_core::model::{Topic, facts};
use swarmer_core::plan::proxy::{
    Certificate, Due, Setting, Sites, due, is_by_hand, key_context, outdated, renewal, wanted,
};
use swarmer_runtime::pki::{PkiError, Validity, seal};
use swarmer_runtime::task::{Looper, Next, Round, Shutdown, clock};

const TICK: Duration = Duration::from_secs(60);
/// How soon a new leader goes on with what the last one has begun.
const LEADS: Duration = Duration::from_secs(1);
/// How often an order is tried that failed for a passing reason.
const TRIES: usize = 4;

pub struct CertificateRenewal {
    node: Arc<LocalNode>,
    store: Arc<Store>,
    authority: Authority,
    changes: Watch,
    shutdown: Shutdown,
    report: Arc<Report>,
    /// When to ask the CA again how long a name's certificate is to serve.
    asked: BTreeMap<String, Instant>,
}

impl CertificateRenewal {
    pub async fn run(
        node: Arc<LocalNode>,
        store: Arc<Store>,
        authority: Authority,
        report: Arc<Report>,
        shutdown: Shutdown,
    ) {
        let changes = store.watch(vec![Topic::Internal]);
        let this = Self {
            node,
            store,
            authority,
            changes,
            shutdown: shutdown.clone(),
            report,
            asked: BTreeMap::new(),
        };
        Looper::new("certificates", TICK, &shutdown).run(this).await;
    }

    fn acme<'a>(&'a self, setting: &'a Setting, directory: &'a str) -> Acme<'a> {
        Acme {
            store: &self.store,
            authority: &self.authority,
            ca: &setting.ca,
            directory,
        }
    }

    /// Asks the CA when one of its certificates is to be renewed. Returns whether there was one to ask about.
    async fn ask_when(
        &mut self,
        setting: &Setting,
        wanted: &BTreeSet<&str>,
        records: &BTreeMap<String, (Certificate, u64)>,
    ) -> Result<bool, ProxyError> {
        let Some(directory) = setting.directory() else {
            return Ok(false);
        };
        let now = clock::now();
        let mut own = records.iter().filter(|(name, (one, _))| {
            let is_due = self.asked.get(*name).is_none_or(|next| *next <= now);
            let is_its = one.is_there() && one.by == setting.ca;
            is_due && is_its && wanted.contains(name.as_str())
        });
        let Some((name, (known, index))) = own.next() else {
            return Ok(false);
        };
        let (renew, again) = self.acme(setting, directory).when(known).await;
        self.asked.insert(name.clone(), now + again);
        if let Some(renew) = renew.filter(|renew| *renew != known.renew) {
            let next = Certificate {
                renew,
                ..known.clone()
            };
            records::keep(&self.store, name, Some(&next), *index).await?;
        }
        Ok(true)
    }

    /// A new certificate, as it is stored. `before` and `index` are those of the present record, which an
    /// order changes when it begins.
    async fn make(
        &self,
        name: &str,
        setting: &Setting,
        before: &mut Certificate,
        index: &mut u64,
    ) -> Result<Certificate, ProxyError> {
        let Some(directory) = setting.directory() else {
            let (chain, key) = self.authority.ca()?.sign_site(name, clock::wall())?;
            return Ok(sealed(&self.authority, name, &setting.ca, chain, &key)?);
        };
        let acme = self.acme(setting, directory);
        let mut tries = 1;
        loop {
            match acme.order(name, before, index).await {
                Err(error) if error.is_brief() && tries < TRIES => tries += 1,
                done => return done,
            }
        }
    }
}

/// The record of a certificate whose chain and key are given in PEM.
pub(super) fn sealed(
    authority: &Authority,
    name: &str,
    by: &str,
    chain: String,
    key: &str,
) -> Result<Certificate, PkiError> {
    let validity = Validity::of_pem(&chain)?;
    let sealed = seal(&authority.data_key(), &key_context(name), key.as_bytes())?;
    let seconds = |at: SystemTime| {
        let since = at.duration_since(SystemTime::UNIX_EPOCH);
        since.unwrap_or_default().as_secs()
    };
    let (begins, ends) = (seconds(validity.not_before), seconds(validity.not_after));
    Ok(Certificate {
        by: by.to_owned(),
        chain,
        key: BASE64_STANDARD.encode(sealed),
        ends,
        renew: renewal(begins, ends),
        ..Certificate::default()
    })
}

/// What is wrong with names and certificates, for the cluster's findings.
fn wrong(sites: &Sites, certificates: &BTreeMap<String, Certificate>, now: u64) -> String {
    let labels = sites.problems.iter();
    let labels = labels.map(|problem| {
        let effect = if problem.closed {
            "is blocked by the proxy: "
        } else {
            ""
        };
        (problem.service.clone(), format!("{effect}{}", problem.what))
    });
    let names = wanted(&sites.sites);
    let failed = certificates.iter().filter(|(name, one)| {
        one.failures > 0 && names.contains(name.as_str()) && !is_by_hand(certificates, name, now)
    });
    let failed = failed.map(|(name, one)| {
        (
            name.clone(),
            format!("cannot get a new certificate: {}", one.error),
        )
    });
    let all: Vec<(String, String)> = labels.chain(failed).collect();
    match all.is_empty() {
        true => String::new(),
        false => serde_json::to_string(&all).unwrap_or_default(),
    }
}

impl Round for CertificateRenewal {
    type Error = ProxyError;

    async fn wake(&mut self) {
        self.changes.changed().await;
    }

    async fn round(&mut self) -> Result<Next, ProxyError> {
        if self.store.contact().leader != Some(self.node.id) {
            self.report.set(facts::ENTRY_WRONG, "");
            return Ok(Next::After(LEADS));
        }
        let state = self.store.state();
        let Some(setting) = records::setting(&state)? else {
            self.report.set(facts::ENTRY_WRONG, "");
            return Ok(Next::OnTick);
        };
        let sites = records::sites(&state, &setting, &self.node)?;
        let records = records::certificates(&state)?;
        let known = records
            .iter()
            .map(|(name, (one, _))| (name.clone(), one.clone()));
        let known: BTreeMap<String, Certificate> = known.collect();
        let now = clock::unix_millis() / 1000;
        let problems = wrong(&sites, &known, now);
        self.report.set(facts::ENTRY_WRONG, problems);
        // The cluster's CA must not sign what it refuses to serve.
        let open = sites.sites.into_iter().filter(|site| !site.closed);
        let open: Vec<_> = open.collect();
        let wanted = wanted(&open);
        if let Some(name) = outdated(&wanted, &known, now) {
            let index = records.get(name).map_or(0, |(_, index)| *index);
            records::keep(&self.store, name, None, index).await?;
        }
        let name = match due(&wanted, &known, &setting.ca, now) {
            Due::Now(name) => name,
            later => {
                let asked = self.ask_when(&setting, &wanted, &records).await?;
                return Ok(match later {
                    _ if asked => Next::After(Duration::ZERO),
                    Due::At(at) => Next::After(Duration::from_secs(at.saturating_sub(now))),
                    _ => Next::OnTick,
                });
            }
        };
        let (mut before, mut index) = records.get(&name).cloned().unwrap_or_default();
        let made = self.make(&name, &setting, &mut before, &mut index);
        let made = tokio::select! {
            made = made => made,
            // The next leader goes on with the order.
            () = self.shutdown.begun() => return Ok(Next::OnTick),
        };
        let next = match made {
            Ok(made) => {
                tracing::info!(name, ca = setting.ca, "obtained a new certificate");
                made
            }
            Err(error) => {
                tracing::warn!(name, %error, "cannot obtain a new certificate");
                let can_go_on = error.leaves_order();
                before.failed(error.to_string(), &setting.ca, now, can_go_on)
            }
        };
        records::keep(&self.store, &name, Some(&next), index).await?;
        Ok(Next::After(Duration::ZERO))
    }
}
