//! The certificate API together with the leader's renewal loop, against a mock CA.

use serde_json::json;
use swarmer_plan::proxy::{CERTIFICATES, CHALLENGES, Certificate, RETAINED};
use swarmer_plan::spec::swarm::SwarmService;
use swarmer_plan::swarm::{SERVICES, SwarmServices};
use swarmer_runtime::task::{Shutdown, spawn};

use super::mock_ca::{MockCa, TOKEN, VALIDATION_ERROR};
use super::*;
use crate::proxy::CertificateRenewal;

const HOST: &str = "shop.example.com";
const RENEW: &str = "/v1/swarmer/certificates-renew/shop.example.com";
const FORCE_RENEW: &str = "/v1/swarmer/certificates-renew/shop.example.com?force";
const RATE_LIMITED: &str = "rateLimited: too many certificates";

struct Cluster {
    agent: TestAgent,
    ca: MockCa,
}

impl Cluster {
    /// A server with one service that has these host names. Its proxy is still disabled.
    async fn new(hosts: &str) -> Self {
        let agent = TestAgent::new();
        let server = member(NODE, "n1", Role::Server);
        agent.leader.apply(Op::MemberJoin(Box::new(server)));
        let service = SwarmService {
            id: "1".to_owned(),
            name: "shop".to_owned(),
            labels: [("swarmer.host".to_owned(), hosts.to_owned())].into(),
            ..SwarmService::default()
        };
        let services = SwarmServices {
            services: vec![service],
            ..SwarmServices::default()
        };
        agent
            .leader
            .apply(SERVICES.put(Some(&services), None).unwrap());
        let ca = MockCa::start().await;
        Self { agent, ca }
    }

    /// A cluster that has a certificate from the mock CA, and that certificate.
    async fn with_certificate() -> (Self, Certificate) {
        let cluster = Self::new(HOST).await;
        cluster.run_renewal();
        cluster.use_mock(json!({})).await;
        let first = cluster.record(Certificate::is_there).await;
        (cluster, first)
    }

    fn run_renewal(&self) {
        let node = LocalNode::of(&member(NODE, "n1", Role::Server));
        let authority = self.agent.api.parts().authority().unwrap().clone();
        let store = Arc::clone(&self.agent.store);
        let renewal =
            CertificateRenewal::run(node, store, authority, Arc::default(), Shutdown::new());
        let _ = spawn("renewal", renewal);
    }

    async fn call(&self, method: &str, uri: &str, body: &str) -> String {
        let response = self.agent.ask_as(Caller::socket(), method, uri, body).await;
        assert_eq!(response.status, 200, "{response:?}");
        response.body
    }

    async fn use_ca(&self, ca: &str) {
        self.call("PUT", "/v1/swarmer/entry", &json!({ "ca": ca }).to_string())
            .await;
    }

    async fn use_mock(&self, mut options: Value) -> String {
        options["ca"] = self.ca.directory.as_str().into();
        options["ca_root"] = self.ca.root.as_str().into();
        self.call("PUT", "/v1/swarmer/entry", &options.to_string())
            .await
    }

    async fn wait<T>(&self, find: impl Fn(&State) -> Option<T>) -> T {
        let changes = self
            .agent
            .store
            .watch(vec![swarmer_core::model::Topic::Internal]);
        loop {
            let state = self.agent.store.state();
            if let Some(found) = find(&state) {
                return found;
            }
            let changed = tokio::time::timeout(Duration::from_secs(30), changes.changed()).await;
            assert!(
                changed.is_ok(),
                "{:?}",
                CERTIFICATES.named(HOST).read(&state)
            );
        }
    }

    /// Waits until the record of [`HOST`] fulfils `condition`.
    async fn record(&self, condition: impl Fn(&Certificate) -> bool) -> Certificate {
        let find = |state: &State| {
            state
                .find(CERTIFICATES.named(HOST))
                .unwrap()
                .filter(&condition)
        };
        self.wait(find).await
    }

    async fn failure(&self) -> Certificate {
        self.record(|record| record.failures > 0).await
    }

    async fn successor_of(&self, old: &Certificate) -> Certificate {
        self.record(|record| record.is_there() && record.chain != old.chain)
            .await
    }

    /// For each order so far, whether it named the certificate that it replaces.
    fn orders(&self) -> Vec<bool> {
        let orders = self.ca.requests("/new-order");
        orders
            .iter()
            .map(|order| order["replaces"].is_string())
            .collect()
    }
}

fn pause(record: &Certificate) -> u64 {
    record.next - clock::unix_millis().as_secs()
}

#[tokio::test]
async fn a_rate_limit_is_obeyed_and_removal_by_a_script_leaves_the_site_up() {
    let (cluster, first) = Cluster::with_certificate().await;
    assert_eq!(cluster.call("PUT", RENEW, "").await.trim(), "[]");
    cluster
        .ca
        .fail("/new-order", 429, Some(122_400), RATE_LIMITED);
    let path = format!("/v1/swarmer/certificates/{HOST}");
    assert!(
        cluster
            .call("DELETE", &path, "")
            .await
            .contains("stays in service")
    );
    let failed = cluster.failure().await;
    assert_eq!(failed.chain, first.chain);
    assert_eq!(
        failed.error,
        "the CA reports rateLimited: too many certificates"
    );
    assert!((122_300..=122_400).contains(&pause(&failed)), "{failed:?}");
    assert_eq!(cluster.orders(), [false, true]);

    cluster
        .call("PUT", "/v1/swarmer/certificates-renew/", "")
        .await;
    cluster.successor_of(&first).await;
    cluster.ca.fail("/new-order", 429, None, RATE_LIMITED);
    cluster.call("DELETE", &format!("{path}?force"), "").await;
    assert!(!cluster.failure().await.is_there());
}

#[tokio::test]
async fn switching_back_to_a_ca_needs_no_order() {
    let (cluster, first) = Cluster::with_certificate().await;
    cluster.use_ca("cluster").await;
    assert_eq!(cluster.successor_of(&first).await.by, "cluster");
    cluster.use_ca(&cluster.ca.directory).await;
    assert_eq!(cluster.record(|record| record.by != "cluster").await, first);
    cluster
        .wait(|state| RETAINED.entries(state).next().is_none().then_some(()))
        .await;
    assert_eq!(cluster.orders().len(), 1);
}

#[tokio::test]
async fn a_slow_validation_keeps_its_token_and_ends_with_the_reason_of_the_ca() {
    let cluster = Cluster::new(HOST).await;
    cluster.ca.state().is_slow = true;
    cluster.run_renewal();
    cluster.use_mock(json!({})).await;
    let mut waiting = cluster.failure().await;
    assert!(pause(&waiting) > 500, "{waiting:?}");
    let challenge = format!("/.well-known/acme-challenge/{TOKEN}");
    assert!(cluster.call("GET", &challenge, "").await.starts_with(TOKEN));

    cluster.ca.state().order_status = "invalid";
    waiting.next = 0;
    cluster
        .agent
        .leader
        .apply(CERTIFICATES.named(HOST).put(Some(&waiting), None).unwrap());
    let failed = cluster.record(|record| record.failures == 2).await;
    assert!(failed.error.ends_with(VALIDATION_ERROR), "{failed:?}");
    assert_eq!(cluster.orders().len(), 1);
    cluster
        .wait(|state| {
            state
                .internal_under(CHALLENGES)
                .next()
                .is_none()
                .then_some(())
        })
        .await;
}

#[tokio::test]
async fn replaces_is_dropped_for_a_reused_order_but_not_for_an_outage() {
    let (cluster, first) = Cluster::with_certificate().await;
    cluster.ca.fail("/new-order", 503, None, "");
    cluster.call("PUT", FORCE_RENEW, "").await;
    assert!(
        cluster
            .failure()
            .await
            .error
            .contains("503 Service Unavailable")
    );
    assert_eq!(cluster.orders(), [false, true]);
    cluster.ca.state().reuses_order = true;
    cluster.call("PUT", RENEW, "").await;
    cluster.successor_of(&first).await;
    assert_eq!(cluster.orders(), [false, true, true, false]);
}

#[tokio::test]
async fn maintenance_at_the_ca_pauses_all_names_after_one_request() {
    let cluster = Cluster::new(&format!("a.example.com b.example.com {HOST}")).await;
    cluster.ca.fail("/directory", 503, Some(7200), "");
    cluster.run_renewal();
    cluster.use_mock(json!({})).await;
    assert!(pause(&cluster.failure().await) > 7000);
    assert_eq!(cluster.ca.requests("/directory").len(), 1);
}

#[tokio::test]
async fn a_deactivated_account_is_replaced() {
    let (cluster, first) = Cluster::with_certificate().await;
    let problem = "unauthorized: Account is not valid, has status \"deactivated\"";
    cluster.ca.fail("/new-order", 403, None, problem);
    cluster.call("PUT", FORCE_RENEW, "").await;
    cluster.successor_of(&first).await;
    assert_eq!(cluster.ca.requests("/new-account").len(), 2);
}

#[tokio::test]
async fn options_reach_the_ca_at_once_and_the_hmac_key_stays_secret() {
    let cluster = Cluster::new(HOST).await;
    cluster.run_renewal();
    cluster.use_ca(&cluster.ca.directory).await;
    let failed = cluster.failure().await;
    assert!(failed.error.contains("--ca-root"), "{failed:?}");

    let key = "secret-secret";
    let encoded = "c2VjcmV0LXNlY3JldA";
    let options =
        json!({ "contact": "ops@example.com", "eab_key_id": "k1", "eab_hmac_key": encoded });
    let mut visible = cluster.use_mock(options).await;
    let first = cluster.record(Certificate::is_there).await;
    let account = &cluster.ca.requests("/new-account")[0];
    assert_eq!(account["contact"], json!(["mailto:ops@example.com"]));
    assert!(account["externalAccountBinding"]["signature"].is_string());
    visible += &cluster.call("GET", "/v1/swarmer/entry", "").await;
    for (_, value, _) in cluster.agent.store.state().internal_under("entry/") {
        visible += &String::from_utf8_lossy(value);
    }
    assert!(visible.contains("k1") && !visible.contains(key) && !visible.contains(encoded));

    cluster
        .use_mock(json!({ "contact": "new@example.com" }))
        .await;
    cluster.call("PUT", FORCE_RENEW, "").await;
    cluster.successor_of(&first).await;
    assert_eq!(
        cluster.ca.requests("/account")[0]["contact"][0],
        "mailto:new@example.com"
    );
    assert_eq!(cluster.ca.requests("/new-account").len(), 1);
}

#[tokio::test]
async fn a_rejected_binding_keeps_the_account_and_repeating_it_ends_no_pause() {
    let (cluster, _) = Cluster::with_certificate().await;
    let binding = json!({ "eab_key_id": "typo", "eab_hmac_key": "a2V5" });
    cluster
        .ca
        .fail("/new-account", 400, None, "malformed: unknown key ID");
    cluster.ca.fail("/new-order", 429, Some(7200), RATE_LIMITED);
    cluster.use_mock(binding.clone()).await;
    cluster.call("PUT", FORCE_RENEW, "").await;
    let failed = cluster.failure().await;
    assert!(failed.error.contains("rateLimited"), "{failed:?}");
    cluster.use_mock(binding).await;
    assert_eq!(cluster.record(|_| true).await, failed);
}
