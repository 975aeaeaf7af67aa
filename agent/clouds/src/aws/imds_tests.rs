//! The client for the metadata service.

use std::time::Duration;

use tokio::net::TcpListener;

use super::imds::Imds;
use super::test_server::{env, imds, server};
use crate::ProviderError;
use swarmer_runtime::task::clock;

fn at(url: &str) -> Imds {
    env(&[("AWS_EC2_METADATA_SERVICE_ENDPOINT", url)]).imds
}

#[tokio::test]
async fn a_token_is_fetched_once_and_used_for_all_requests() {
    let aws_server = imds(&[("instance-id", "i-1")]).await;
    let imds = at(&aws_server.url);
    for _ in 0..2 {
        assert_eq!(imds.get("instance-id").await, Ok(Some("i-1".to_owned())));
    }
    assert_eq!(imds.clone().get("spot/instance-action").await, Ok(None));
    assert_eq!(aws_server.count("PUT /latest/api/token"), 1);
}

#[tokio::test]
async fn a_refused_token_is_renewed() {
    let count = std::sync::atomic::AtomicU32::new(0);
    let aws_server = server(move |request| match request.line.as_str() {
        "PUT /latest/api/token" => {
            let token = count.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            (200, format!("t{token}"))
        }
        _ if request.header("x-aws-ec2-metadata-token") == "t0" => (401, String::new()),
        _ => (200, "i-1".to_owned()),
    })
    .await;
    let found = at(&aws_server.url).get("instance-id").await;
    assert_eq!(found, Ok(Some("i-1".to_owned())));
    assert_eq!(aws_server.count("PUT /latest/api/token"), 2);
}

#[tokio::test]
async fn a_service_that_hangs_is_an_error_after_two_seconds() {
    let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", silent.local_addr().unwrap());
    let started = clock::now();
    let error = at(&url).get("instance-id").await.unwrap_err().to_string();
    assert!(started.elapsed() < Duration::from_secs(4));
    assert!(error.contains("the request timed out after 2 s"), "{error}");
    assert!(
        error.contains("hop limit") && !error.contains('\n'),
        "{error}"
    );
}

#[tokio::test]
async fn a_host_without_the_service_is_an_error_of_one_line() {
    let aws_server = server(|_| (404, "<html>\nno\n</html>".to_owned())).await;
    let error = at(&aws_server.url).get("instance-id").await.unwrap_err();
    assert!(matches!(error, ProviderError::Refused { .. }));
    let error = error.to_string();
    assert!(
        error.contains("404 Not Found for the token request"),
        "{error}"
    );
    assert!(
        error.contains("EC2 instance") && !error.contains('\n'),
        "{error}"
    );
}

#[tokio::test]
async fn the_environment_can_disable_the_service() {
    let off = env(&[("AWS_EC2_METADATA_DISABLED", "TRUE")]).imds;
    assert_eq!(off.get("instance-id").await, Ok(None));
    let error = at("169.254.169.254").get("instance-id").await.unwrap_err();
    let error = error.to_string();
    assert!(error.contains("must be http://HOST"), "{error}");
}
