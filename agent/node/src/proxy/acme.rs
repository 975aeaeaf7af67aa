//! Orders certificates from an ACME CA (RFC 8555). An order is stored in Raft before the CA validates it,
//! so that a new leader continues it instead of ordering again.

use std::collections::hash_map::DefaultHasher;
use std::future::Future;
use std::hash::{Hash as _, Hasher as _};
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use instant_acme::{
    Account, AccountCredentials, AuthorizationStatus, BodyWrapper, BytesResponse,
    CertificateIdentifier, ChallengeType, Error, Identifier, NewAccount, NewOrder, Order,
    OrderStatus, RenewalInfo, RetryPolicy,
};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use super::certificate_renewal::sealed;
use super::records::{self, ProxyError};
use crate::membership::authority::Authority;
use crate::store::Store;
use swarmer_core::model::Op;
use swarmer_core::plan::proxy::{ACCOUNTS, CHALLENGES, Certificate, key_context};
use swarmer_runtime::http_client::{HttpClient, Proxies};
use swarmer_runtime::pki::proxy::site_request;
use swarmer_runtime::pki::{NodeKey, open, seal};

/// A CA that is busy answers late, but one that answers nothing must not stop the loop.
const CONNECT: Duration = Duration::from_secs(10);
const ANSWER: Duration = Duration::from_secs(30);
/// For the CA to look at the challenge, and then to sign.
const CHECKED: Duration = Duration::from_secs(60);
const FIRST_LOOK: Duration = Duration::from_millis(250);
/// How often a CA is asked when to renew a certificate, at most.
const ASK: Duration = Duration::from_secs(6 * 3600);

/// The agent's HTTP client, which has time-outs.
struct Client(HttpClient);

type Answer = Pin<Box<dyn Future<Output = Result<BytesResponse, Error>> + Send>>;

impl instant_acme::HttpClient for Client {
    fn request(&self, request: hyper::Request<BodyWrapper<Bytes>>) -> Answer {
        let client = self.0.clone();
        Box::pin(async move {
            let (parts, body) = request.into_parts();
            let body = body
                .collect()
                .await
                .map_err(|error| Error::Other(error.into()))?;
            let request = hyper::Request::from_parts(parts, body.to_bytes());
            let answer = client.send(request).await;
            let answer = answer.map_err(|error| Error::Other(Box::new(error)))?;
            Ok(BytesResponse::from(answer.map(Full::new)))
        })
    }
}

pub(super) struct Acme<'a> {
    pub(super) store: &'a Store,
    pub(super) authority: &'a Authority,
    /// The CA, as the setting names it, and its directory.
    pub(super) ca: &'a str,
    pub(super) directory: &'a str,
}

fn builder() -> instant_acme::AccountBuilder {
    let proxies = Arc::new(Proxies::from_environment());
    let client = HttpClient::new().with_timeouts(CONNECT, ANSWER);
    let client = client.with_proxies(proxies);
    Account::builder_with_http(Box::new(Client(client)))
}

impl Acme<'_> {
    /// The certificate for `name`, in place of the record `before` with this index.
    pub(super) async fn order(
        &self,
        name: &str,
        before: &mut Certificate,
        index: &mut u64,
    ) -> Result<Certificate, ProxyError> {
        let ordered = self.go_on(name, before, index).await;
        // Nobody asks for them any more.
        self.forget_challenges().await?;
        ordered
    }

    async fn go_on(
        &self,
        name: &str,
        before: &mut Certificate,
        index: &mut u64,
    ) -> Result<Certificate, ProxyError> {
        let account = self.account().await?;
        let mut order = match self.begun(&account, before).await? {
            Some(order) => order,
            None => self.begin(&account, name, before, index).await?,
        };
        self.answer_challenges(&mut order).await?;
        let looks = RetryPolicy::default()
            .initial_delay(FIRST_LOOK)
            .timeout(CHECKED);
        let status = match order.state().status {
            OrderStatus::Pending => order.poll_ready(&looks).await?,
            status => status,
        };
        let key = self.unseal(name, &before.order_key)?;
        match status {
            OrderStatus::Ready => order.finalize_csr(&site_request(&key, name)?).await?,
            OrderStatus::Processing | OrderStatus::Valid => {}
            _ => return Err(ProxyError::Wrong(refusal(&mut order).await)),
        }
        let chain = order.poll_certificate(&looks).await?;
        Ok(sealed(self.authority, name, self.ca, chain, &key.pem())?)
    }

    /// The order that this or an earlier leader has begun, if it can still be used.
    async fn begun(
        &self,
        account: &Account,
        before: &Certificate,
    ) -> Result<Option<Order>, ProxyError> {
        if before.order.is_empty() || before.order_at != self.ca {
            return Ok(None);
        }
        match account.order(before.order.clone()).await {
            Ok(mut order) => {
                let is_over = order.state().status == OrderStatus::Invalid;
                Ok((!is_over).then_some(order))
            }
            Err(error) => match ProxyError::from(error) {
                error if error.leaves_order() || error.is_brief() => Err(error),
                _ => Ok(None),
            },
        }
    }

    async fn begin(
        &self,
        account: &Account,
        name: &str,
        before: &mut Certificate,
        index: &mut u64,
    ) -> Result<Order, ProxyError> {
        let key = NodeKey::generate()?;
        let wanted = [Identifier::Dns(name.to_owned())];
        let order = match self.place(account, &wanted, before).await {
            Err(Error::Api(problem)) if is_unknown(problem.r#type.as_deref()) => {
                self.put(format!("{ACCOUNTS}{}", self.directory), None)
                    .await?;
                let why = "the CA no longer has this cluster's ACME account: the next attempt creates a new one";
                return Err(ProxyError::Again(why.to_owned()));
            }
            ordered => ordered?,
        };
        let sealed = seal(
            &self.authority.data_key(),
            &key_context(name),
            key.pem().as_bytes(),
        )?;
        before.order = order.url().to_owned();
        before.order_at = self.ca.to_owned();
        before.order_key = BASE64_STANDARD.encode(sealed);
        if !records::keep(self.store, name, Some(before), *index).await? {
            return Err(ProxyError::Wrong(
                "another server is already ordering this certificate".to_owned(),
            ));
        }
        let state = self.store.state();
        *index = records::certificates(&state)?
            .get(name)
            .map_or(0, |(_, index)| *index);
        Ok(order)
    }

    /// A renewal names the certificate that it replaces (RFC 9773): Let's Encrypt does not count it against
    /// its limits.
    async fn place(
        &self,
        account: &Account,
        wanted: &[Identifier],
        before: &Certificate,
    ) -> Result<Order, Error> {
        let own = CertificateDer::from_pem_slice(before.chain.as_bytes()).ok();
        let own = own.filter(|_| before.by == self.ca);
        let replaced = own.and_then(|own| CertificateIdentifier::try_from(&own).ok());
        if let Some(replaced) = replaced {
            let renewal = NewOrder::new(wanted).replaces(replaced);
            match account.new_order(&renewal).await {
                // It does not know renewals, or not this certificate.
                Err(Error::Unsupported(_) | Error::Api(_)) => {}
                ordered => return ordered,
            }
        }
        account.new_order(&NewOrder::new(wanted)).await
    }

    /// When the CA wants this certificate to be replaced, in Unix seconds, and after how long to ask again. It
    /// may want that early, as before it revokes many (RFC 9773).
    pub(super) async fn when(&self, known: &Certificate) -> (Option<u64>, Duration) {
        match self.window(known).await {
            Ok((info, again)) => {
                let [start, end] = [info.suggested_window.start, info.suggested_window.end];
                let start = u64::try_from(start.unix_timestamp()).unwrap_or(0);
                let end = u64::try_from(end.unix_timestamp()).unwrap_or(0);
                // Not all clients at once, and the same moment each time.
                let mut hasher = DefaultHasher::new();
                known.chain.hash(&mut hasher);
                let moment = start + hasher.finish() % end.saturating_sub(start).max(1);
                (Some(moment), again.clamp(ASK, ASK * 4))
            }
            Err(error) => {
                tracing::debug!(%error, "cannot get a certificate's suggested renewal time (ACME Renewal Information) from the CA");
                (None, ASK)
            }
        }
    }

    async fn window(&self, known: &Certificate) -> Result<(RenewalInfo, Duration), ProxyError> {
        let own = CertificateDer::from_pem_slice(known.chain.as_bytes());
        let own = own.map_err(|error| ProxyError::Wrong(error.to_string()))?;
        let id = CertificateIdentifier::try_from(&own);
        let id = id.map_err(|error| ProxyError::Wrong(error.to_string()))?;
        Ok(self.account().await?.renewal_info(&id).await?)
    }

    async fn answer_challenges(&self, order: &mut Order) -> Result<(), ProxyError> {
        let mut all = order.authorizations();
        while let Some(one) = all.next().await {
            let mut one = one?;
            if one.status != AuthorizationStatus::Pending {
                continue;
            }
            let no_way = "the CA offers no HTTP-01 challenge for this host name: upload wildcard certificates with \
                 `swarmer certificate put`";
            let mut challenge = one
                .challenge(ChallengeType::Http01)
                .ok_or_else(|| ProxyError::Wrong(no_way.to_owned()))?;
            let answer = challenge.key_authorization().as_str().to_owned();
            let key = format!("{CHALLENGES}{}", challenge.token);
            self.put(key, Some(answer.into())).await?;
            // Each entry waits a moment for a token that it does not know yet.
            challenge.set_ready().await?;
        }
        Ok(())
    }

    async fn forget_challenges(&self) -> Result<(), ProxyError> {
        let state = self.store.state();
        let keys = state.internal_under(CHALLENGES);
        let keys: Vec<String> = keys.map(|(key, _, _)| key.to_owned()).collect();
        for key in keys {
            self.put(key, None).await?;
        }
        Ok(())
    }

    async fn put(&self, key: String, value: Option<Bytes>) -> Result<(), ProxyError> {
        let op = Op::put_raw(key, value);
        Ok(self.store.write(op).await.map(drop)?)
    }

    /// The cluster's account at this CA.
    async fn account(&self) -> Result<Account, ProxyError> {
        let key = format!("{ACCOUNTS}{}", self.directory);
        let state = self.store.state();
        let data_key = self.authority.data_key();
        if let Some((known, _)) = state.internal(&key) {
            let known = open(&data_key, &key, known)?;
            let known: AccountCredentials = serde_json::from_slice(&known).map_err(Error::Json)?;
            return Ok(builder().from_credentials(known).await?);
        }
        let new = NewAccount {
            contact: &[],
            terms_of_service_agreed: true,
            only_return_existing: false,
        };
        let created = builder().create(&new, self.directory.to_owned(), None);
        let (account, credentials) = created.await?;
        let credentials = serde_json::to_vec(&credentials).map_err(Error::Json)?;
        let sealed = seal(&data_key, &key, &credentials)?;
        self.put(key, Some(sealed.into())).await?;
        Ok(account)
    }

    fn unseal(&self, name: &str, sealed: &str) -> Result<NodeKey, ProxyError> {
        let damaged = || ProxyError::Wrong(format!("the stored private key for {name} is damaged"));
        let sealed = BASE64_STANDARD.decode(sealed).map_err(|_| damaged())?;
        let key = open(&self.authority.data_key(), &key_context(name), &sealed)?;
        Ok(NodeKey::from_pem(&String::from_utf8_lossy(&key))?)
    }
}

fn is_unknown(problem: Option<&str>) -> bool {
    problem.is_some_and(|problem| problem.ends_with(":accountDoesNotExist"))
}

/// Why the CA refuses the order, in its words.
async fn refusal(order: &mut Order) -> String {
    let mut all = order.authorizations();
    while let Some(Ok(mut one)) = all.next().await {
        let Ok(state) = one.refresh().await else {
            continue;
        };
        let mut problems = state.challenges.iter();
        if let Some(problem) = problems.find_map(|challenge| challenge.error.as_ref()) {
            return problem
                .detail
                .clone()
                .unwrap_or_else(|| problem.to_string());
        }
    }
    let problem = order.state().error.as_ref().map(ToString::to_string);
    problem.unwrap_or_else(|| "the CA rejected the order without giving a reason".to_owned())
}
