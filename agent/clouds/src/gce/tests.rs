//! Against answers written from the documentation of the Compute API and the metadata server.

use aws_lc_rs::signature::{
    KeyPair as _, RSA_PKCS1_2048_8192_SHA256, RsaKeyPair, UnparsedPublicKey,
};
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::{Value, json};

use super::*;
use crate::test_server::{Answer, TestRequest, TestServer, bare, json as answer};

/// Made for these tests.
const KEY: &str = include_str!("test_key.pem");
const TOKEN: &str = "ya29.s3cret";

fn instance(id: &str, name: &str, status: &str, tags: &[&str], address: &str) -> Value {
    json!({
        "kind": "compute#instance",
        "id": id,
        "name": name,
        "status": status,
        "zone": "https://www.googleapis.com/compute/v1/projects/p/zones/us-west1-a",
        "tags": {"fingerprint": "42WmSpB8rSM=", "items": tags},
        "networkInterfaces": [{
            "network": "https://www.googleapis.com/compute/v1/projects/p/global/networks/default",
            "networkIP": address,
            "name": "nic0",
            "accessConfigs": [{"type": "ONE_TO_ONE_NAT", "natIP": "203.0.113.1"}],
        }],
    })
}

/// Two pages, as `instances.aggregatedList` gives them.
fn pages(request: &TestRequest) -> Answer {
    let none = json!({"warning": {"code": "NO_RESULTS_ON_PAGE", "message": "There are no results for scope 'zones/asia-east1-a' on this page."}});
    if request.target.contains("&pageToken=next%2F1") {
        let other = instance("103", "server-3", "TERMINATED", &["swarmer"], "10.0.0.3");
        return answer(&json!({"items": {"zones/us-west1-a": {"instances": [other]}}}));
    }
    let mut far = instance("104", "server-4", "RUNNING", &["swarmer"], "10.0.0.4");
    far["zone"] = json!("https://www.googleapis.com/compute/v1/projects/p/zones/us-west11-a");
    let here = [
        instance(
            "102",
            "server-2",
            "RUNNING",
            &["web", "swarmer"],
            "192.168.0.2",
        ),
        instance("101", "server-1", "RUNNING", &["swarmer"], "10.0.0.1"),
        instance("900", "other", "RUNNING", &["web"], "10.0.0.9"),
    ];
    answer(&json!({
        "kind": "compute#instanceAggregatedList",
        "items": {
            "zones/asia-east1-a": none,
            "zones/us-west1-a": {"instances": here},
            "zones/us-west11-a": {"instances": [far]},
        },
        "nextPageToken": "next/1",
    }))
}

fn metadata(request: &TestRequest) -> Option<Answer> {
    let path = request.target.strip_prefix("/computeMetadata/v1/")?;
    assert_eq!(request.header("metadata-flavor"), "Google");
    let text = |text: &str| {
        let flavor = ("metadata-flavor", "Google".to_owned());
        (200, vec![flavor], text.to_owned())
    };
    Some(match path {
        "project/project-id" => text("p"),
        "instance/id" => text("101"),
        "instance/service-accounts/default/token" => text(
            &json!({"access_token": TOKEN, "expires_in": 3599, "token_type": "Bearer"}).to_string(),
        ),
        other => panic!("asked for {other}"),
    })
}

async fn setup(
    args: &[(&str, &str)],
    api: impl Fn(&TestRequest) -> Answer + Send + Sync + 'static,
) -> (TestServer, Gce) {
    let server = TestServer::http(move |request| {
        metadata(request).unwrap_or_else(|| {
            assert_eq!(request.header("authorization"), format!("Bearer {TOKEN}"));
            api(request)
        })
    })
    .await;
    let base = format!("http://{}", server.address);
    let given = [("tag_value", "swarmer")];
    let by_label = args.iter().any(|(key, _)| *key == "label_key");
    let given = given.iter().filter(|_| !by_label);
    let args = given.chain(args);
    let args = args.map(|(key, value)| ((*key).to_owned(), (*value).to_owned()));
    let network = AdminNetwork::Cidr("10.0.0.0/8".parse().unwrap());
    let gce = Gce::at(&base, &base, &args.collect(), &network).unwrap();
    (server, gce)
}

#[tokio::test]
async fn tagged_instances_on_all_pages_are_found() {
    let (server, gce) = setup(&[("zone_pattern", "us-west1-.*")], pages).await;
    let found = gce.machines().await.unwrap();
    let machine = |id: &str, name: &str, address| Machine {
        id: id.to_owned(),
        name: name.to_owned(),
        address,
    };
    let elsewhere = Err(SkipReason::NoAddress("10.0.0.0/8".to_owned()));
    let stopped = Err(SkipReason::State("TERMINATED".to_owned()));
    assert_eq!(
        found,
        [
            machine("101", "server-1", Ok("10.0.0.1".parse().unwrap())),
            machine("102", "server-2", elsewhere),
            machine("103", "server-3", stopped),
        ]
    );
    gce.machines().await.unwrap();
    let request = server.requests();
    let count = |part: &str| request.iter().filter(|a| a.target.contains(part)).count();
    assert_eq!((count("/token"), count("/project-id")), (1, 1));
    assert_eq!(
        count(
            "/compute/v1/projects/p/aggregated/instances?maxResults=500&returnPartialSuccess=true"
        ),
        4
    );
}

#[tokio::test]
async fn an_instance_is_deleted_when_no_zone_has_it() {
    let (_server, gce) = setup(&[], pages).await;
    let machine_status = |id: &'static str| gce.machine_status(id);
    assert_eq!(
        machine_status("101").await,
        Ok(MachineStatus::Exists("RUNNING".into()))
    );
    // It may be started again.
    assert_eq!(
        machine_status("103").await,
        Ok(MachineStatus::Exists("TERMINATED".into()))
    );
    assert_eq!(
        machine_status("900").await,
        Ok(MachineStatus::Exists("RUNNING".into()))
    );
    assert_eq!(machine_status("555").await, Ok(MachineStatus::Missing));
    assert_eq!(machine_status("i-0abc").await, Ok(MachineStatus::Unknown));
    let (_server, blind) = setup(&[("tag_value", "nobody")], pages).await;
    assert_eq!(
        blind.machine_status("555").await,
        Ok(MachineStatus::Unknown)
    );
    let unreachable = |_: &TestRequest| {
        let here = instance("101", "server-1", "RUNNING", &["swarmer"], "10.0.0.1");
        answer(&json!({"items": {
            "zones/us-west1-a": {"instances": [here]},
            "zones/us-west1-b": {"warning": {"code": "UNREACHABLE"}},
        }}))
    };
    let (_server, gce) = setup(&[], unreachable).await;
    assert_eq!(gce.machine_status("555").await, Ok(MachineStatus::Unknown));
    // A zone that does not answer hides no machine of the others.
    assert_eq!(gce.machines().await.unwrap().len(), 1);
}

#[tokio::test]
async fn instances_are_found_by_a_label() {
    let labelled = |_: &TestRequest| {
        let mut found = instance("101", "server-1", "RUNNING", &[], "10.0.0.1");
        found["labels"] = json!({"cluster": "shop"});
        let other = instance("102", "web", "RUNNING", &["shop"], "10.0.0.2");
        answer(&json!({"items": {"zones/us-west1-a": {"instances": [found, other]}}}))
    };
    for (value, found) in [("shop", 1), ("Shop", 0)] {
        let label = [("label_key", "cluster"), ("label_value", value)];
        let (_server, gce) = setup(&label, labelled).await;
        assert_eq!(gce.machines().await.unwrap().len(), found, "{value}");
    }
}

#[tokio::test]
async fn errors_have_googles_message() {
    let message = |status: u16, reason: &str, message: &str| {
        let error = json!({"error": {"code": status, "message": message, "errors": [{"domain": "global", "reason": reason}]}});
        (status, vec![], error.to_string())
    };
    let denied = message(
        403,
        "forbidden",
        "Required 'compute.instances.list' permission for 'projects/p'",
    );
    let (_server, gce) = setup(&[], move |_| denied.clone()).await;
    let error = gce.machines().await.unwrap_err().to_string();
    assert!(
        error.contains("Required 'compute.instances.list' permission"),
        "{error}"
    );
    assert!(error.contains("roles/compute.viewer"), "{error}");
    let busy = message(403, "rateLimitExceeded", "Rate Limit Exceeded");
    let (_server, gce) = setup(&[], move |_| busy.clone()).await;
    let error = gce.machines().await.unwrap_err();
    assert!(matches!(error, ProviderError::Throttled { .. }), "{error}");
    for (status, body) in [(200, "<html>"), (200, "[]"), (200, "{\"items\":[]}")] {
        let (_server, gce) = setup(&[], move |_| (status, vec![], body.to_owned())).await;
        let error = gce.machines().await.unwrap_err();
        assert!(matches!(error, ProviderError::Unreadable { .. }), "{error}");
    }
    // A refused token is not cached.
    let (server, gce) = setup(&[], |_| bare(401)).await;
    let error = gce.machines().await.unwrap_err();
    assert!(!format!("{error:?}").contains("s3cret"));
    gce.machines().await.unwrap_err();
    let tokens = server.requests().into_iter();
    assert_eq!(tokens.filter(|a| a.target.ends_with("/token")).count(), 2);
}

#[tokio::test]
async fn a_service_account_signs_for_its_token() {
    let folder = tempfile::tempdir().unwrap();
    let file = folder.path().join("account.json");
    let server = TestServer::http(|request| {
        if request.target == "/token" {
            return answer(&json!({"access_token": TOKEN, "expires_in": 3599}));
        }
        pages(request)
    })
    .await;
    let base = format!("http://{}", server.address);
    let account = json!({
        "type": "service_account",
        "client_email": "swarmer@p.iam.gserviceaccount.com",
        "private_key": KEY,
        "private_key_id": "abc",
        "token_uri": format!("{base}/token"),
    });
    std::fs::write(&file, account.to_string()).unwrap();
    let args = [
        ("tag_value", "swarmer"),
        ("project_name", "p"),
        ("credentials_file", file.to_str().unwrap()),
    ]
    .map(|(key, value)| (key.to_owned(), value.to_owned()));
    let network = AdminNetwork::Interface("eth0".into());
    let gce = Gce::at(&base, "http://127.0.0.1:1", &args.into(), &network).unwrap();
    assert_eq!(gce.machines().await.unwrap().len(), 4);

    let body = &server.requests()[0].body;
    let grant = "grant_type=urn%3Aietf%3Aparams%3Aoauth%3Agrant-type%3Ajwt-bearer&assertion=";
    let assertion = body.strip_prefix(grant).unwrap();
    let (signed, signature) = assertion.rsplit_once('.').unwrap();
    let key = PrivatePkcs8KeyDer::from_pem_slice(KEY.as_bytes()).unwrap();
    let key = RsaKeyPair::from_pkcs8(key.secret_pkcs8_der()).unwrap();
    let public = UnparsedPublicKey::new(&RSA_PKCS1_2048_8192_SHA256, key.public_key());
    let signature = URL_SAFE_NO_PAD.decode(signature).unwrap();
    public.verify(signed.as_bytes(), &signature).unwrap();
    let claims = signed.split_once('.').unwrap().1;
    let claims: Value = serde_json::from_slice(&URL_SAFE_NO_PAD.decode(claims).unwrap()).unwrap();
    assert_eq!(claims["iss"], "swarmer@p.iam.gserviceaccount.com");
    assert_eq!(claims["aud"], format!("{base}/token"));

    std::fs::write(&file, "{\"client_email\": \"s3cret\"}").unwrap();
    gce.token.forget().await;
    let error = gce.machines().await.unwrap_err().to_string();
    assert!(error.contains("not a service account key"), "{error}");
    assert!(!error.contains("s3cret"), "{error}");
}

#[tokio::test]
async fn only_google_s_machines_query_the_metadata_server() {
    let folder = tempfile::tempdir().unwrap();
    let (server, mut gce) = setup(&[], pages).await;
    gce.firmware = folder.path().join("sys_vendor");
    assert_eq!(gce.this_machine().await, Ok(None));
    std::fs::write(&gce.firmware, "QEMU\n").unwrap();
    assert_eq!(gce.this_machine().await, Ok(None));
    assert!(server.requests().is_empty());
    std::fs::write(&gce.firmware, "Google\n").unwrap();
    assert_eq!(gce.this_machine().await, Ok(Some("101".to_owned())));
}

#[test]
fn a_tag_or_a_label_is_needed() {
    let network = AdminNetwork::Interface("eth0".into());
    for args in [
        &[][..],
        &["label_key"],
        &["label_value"],
        &["tag_value", "label_key", "label_value"],
    ] {
        let args = args.iter().map(|key| ((*key).to_owned(), "a".to_owned()));
        let error = Gce::new(&args.collect(), &network).err().unwrap();
        let error = error.to_string();
        assert!(error.contains("both label_key and label_value"), "{error}");
    }
}

#[test]
fn an_invalid_zone_pattern_is_an_error() {
    let args = [("tag_value", "a"), ("zone_pattern", "us-(")];
    let args = args.map(|(key, value)| (key.to_owned(), value.to_owned()));
    let network = AdminNetwork::Interface("eth0".into());
    let error = Gce::new(&args.into(), &network).err().unwrap().to_string();
    assert!(
        error.contains("zone_pattern must be a regular expression"),
        "{error}"
    );
}
