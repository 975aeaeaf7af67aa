use axum::http::StatusCode;
use serde_json::json;

use super::*;
use crate::docker::test_engine;

#[test]
fn only_a_registrys_own_answer_proves_that_an_image_is_missing() {
    let hub = "errors: denied: requested access to the resource is denied unauthorized: authentication required";
    let balancer = "unknown: 404 page not found";
    for (image, why, has_login, expected) in [
        (
            "nginx:99",
            "manifest unknown: manifest unknown",
            false,
            true,
        ),
        (
            "ecr.test/shop:1",
            "name unknown: The repository does not exist",
            true,
            true,
        ),
        (
            "harbor.test/a/b:1",
            "unknown: artifact a/b:1 not found",
            false,
            true,
        ),
        ("ngnix:1", hub, false, true),
        ("acme/private:1", hub, false, false),
        ("acme/private:1", hub, true, true),
        ("r.test/shop:1", "no basic auth credentials", false, false),
        ("r.test/shop:1", balancer, false, false),
        (
            "r.test/shop:1",
            "Proxy Authentication Required",
            true,
            false,
        ),
        (
            "r.test/shop:1",
            "dial tcp: lookup r.test: no such host",
            true,
            false,
        ),
        (
            "r.test/shop:1",
            "dial tcp: connect: permission denied",
            true,
            false,
        ),
        (
            "nginx:1",
            "toomanyrequests: You have reached your pull rate limit",
            true,
            false,
        ),
        (
            "nginx:1",
            "received unexpected HTTP status: 503",
            false,
            false,
        ),
    ] {
        assert_eq!(
            is_missing(image, why, has_login),
            expected,
            "{image}: {why}"
        );
    }
}

#[tokio::test]
async fn a_deleted_tag_is_not_missing_while_the_registry_has_the_running_digest() {
    let directory = tempfile::tempdir().unwrap();
    let socket = directory.path().join("docker.sock");
    test_engine::serve(&socket, |request| {
        if request.uri().path().contains("kept") {
            (StatusCode::OK, json!({}))
        } else {
            (
                StatusCode::NOT_FOUND,
                json!({ "message": "manifest unknown" }),
            )
        }
    });
    let engine = LocalEngine::new(&socket);
    let spec = |image: &str| {
        Spec(
            json!({ "Labels": { IMAGE_LABEL: "shop:1" }, "TaskTemplate": { "ContainerSpec": { "Image": image } } }),
        )
    };
    for (running, is_missing) in [("shop:1@sha256:kept", false), ("shop:1@sha256:gone", true)] {
        let mut wanted = spec("shop:1");
        let present = spec(running);
        let failure = engine
            .resolve(&mut wanted, Some(&present), None, &Lookups::default())
            .await;
        let failure = failure.unwrap();
        assert_eq!(failure.is_missing, is_missing, "{running}");
        assert_eq!(wanted.image(), running);
        // A node may still have the image.
        assert!(
            !failure
                .problem("web", &wanted, &StackOptions::default())
                .fails
        );
    }
}
