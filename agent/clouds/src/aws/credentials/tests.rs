//! The sources of credentials, their order, and caching.

use std::time::{Duration, SystemTime};

use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use super::super::environment::AwsEnvironment;
use super::super::test_server::{env, imds, server};
use super::{Credentials, CredentialsCache};
use crate::ProviderError;
use crate::test_server::TestServer;
use swarmer_runtime::task::clock;

async fn take(
    cache: &CredentialsCache,
    env: &AwsEnvironment,
) -> Result<Credentials, ProviderError> {
    cache.take("DescribeInstances", "eu-west-1", env).await
}

async fn first_key(variables: &[(&str, &str)]) -> Result<String, String> {
    let env = env(variables);
    let found = take(&CredentialsCache::new(None), &env).await;
    let found = found.map(|found| found.access_key_id().to_owned());
    found.map_err(|error| error.to_string())
}

fn in_time(time: Duration) -> String {
    let at: SystemTime = clock::wall() + time;
    OffsetDateTime::from(at).format(&Rfc3339).unwrap()
}

fn issued(id: &str, good_for: Duration) -> String {
    format!(
        r#"{{"Code":"Success","AccessKeyId":"{id}","SecretAccessKey":"s3cret","Token":"t0ken","Expiration":"{}"}}"#,
        in_time(good_for)
    )
}

const HOUR: Duration = Duration::from_secs(3600);

async fn instance(good_for: Duration) -> TestServer {
    let key = issued("ROLE", good_for);
    imds(&[
        ("iam/security-credentials/", "swarmer\n"),
        ("iam/security-credentials/swarmer", &key),
    ])
    .await
}

#[tokio::test]
async fn sources_are_used_in_order() {
    let imds = instance(HOUR).await;
    let container = server(|request| match request.header("authorization") {
        "pod" => (200, issued("CONTAINER", HOUR)),
        _ => (401, String::new()),
    })
    .await;
    let sts = server(|request| {
        let wanted = "RoleArn=arn%3Aaws%3Aiam%3A%3A1%3Arole%2Fx&RoleSessionName=swarmer&WebIdentityToken=jwt";
        assert!(request.body.ends_with(wanted), "{}", request.body);
        assert_eq!(request.header("authorization"), "");
        let until = in_time(HOUR);
        (200, format!("<R xmlns=\"u:x\"><AssumeRoleWithWebIdentityResult><Credentials><AccessKeyId>WEB</AccessKeyId><SecretAccessKey>s3cret</SecretAccessKey><SessionToken>t0ken</SessionToken><Expiration>{until}</Expiration></Credentials></AssumeRoleWithWebIdentityResult></R>"))
    })
    .await;
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let jwt = file("jwt", "jwt\n");
    let shared = file(
        "shared",
        "[default]\naws_access_key_id=FILE\naws_secret_access_key=s3cret\n",
    );
    let mut variables = vec![("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.url.as_str())];
    assert_eq!(first_key(&variables).await.as_deref(), Ok("ROLE"));
    variables.push(("AWS_CONTAINER_CREDENTIALS_FULL_URI", &container.url));
    variables.push(("AWS_CONTAINER_AUTHORIZATION_TOKEN", "pod"));
    assert_eq!(first_key(&variables).await.as_deref(), Ok("CONTAINER"));
    variables.push(("AWS_SHARED_CREDENTIALS_FILE", &shared));
    assert_eq!(first_key(&variables).await.as_deref(), Ok("FILE"));
    variables.push(("AWS_ENDPOINT_URL_STS", &sts.url));
    variables.push(("AWS_WEB_IDENTITY_TOKEN_FILE", &jwt));
    variables.push(("AWS_ROLE_ARN", "arn:aws:iam::1:role/x"));
    assert_eq!(first_key(&variables).await.as_deref(), Ok("WEB"));
    variables.push(("AWS_ACCESS_KEY_ID", "ENVIRONMENT"));
    variables.push(("AWS_SECRET_ACCESS_KEY", "s3cret"));
    assert_eq!(first_key(&variables).await.as_deref(), Ok("ENVIRONMENT"));
    let given = CredentialsCache::new(Some(Credentials::new("ARGUMENT", "s3cret", None)));
    let found = take(&given, &env(&variables)).await.unwrap();
    assert_eq!(found.access_key_id(), "ARGUMENT");
}

#[tokio::test]
async fn a_configured_source_that_fails_ends_the_search() {
    let imds = instance(HOUR).await;
    let refusing = server(|_| (403, "<ErrorResponse><Error><Code>ExpiredTokenException</Code><Message>Token expired: jwt-s3cret</Message></Error></ErrorResponse>".to_owned())).await;
    let folder = tempfile::tempdir().unwrap();
    let file = |name: &str, text: &str| {
        let path = folder.path().join(name);
        std::fs::write(&path, text).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let jwt = file("jwt", "jwt-s3cret");
    let sso = file("sso", "[default]\nsso_session = x\n");
    let keys = "aws_access_key_id = A\naws_secret_access_key = s3cret";
    let role = format!("[default]\n{keys}\nrole_arn = r\nsource_profile = default\n");
    let role = file("role", &role);
    let cases: [(&[(&str, &str)], &str); 7] = [
        (
            &[("AWS_CONFIG_FILE", &role)],
            "source_profile, which Swarmer does not support",
        ),
        (
            &[("AWS_ACCESS_KEY_ID", "A")],
            "AWS_SECRET_ACCESS_KEY is not",
        ),
        (
            &[("AWS_PROFILE", "ops")],
            "no profile ops (selected by AWS_PROFILE)",
        ),
        (
            &[("AWS_CONFIG_FILE", &sso)],
            "sso_session, which Swarmer does not support",
        ),
        (
            &[("AWS_WEB_IDENTITY_TOKEN_FILE", &jwt)],
            "AWS_ROLE_ARN is not",
        ),
        (
            &[
                ("AWS_WEB_IDENTITY_TOKEN_FILE", &jwt),
                ("AWS_ROLE_ARN", "r"),
                ("AWS_ENDPOINT_URL", &refusing.url),
            ],
            "AssumeRoleWithWebIdentity: ExpiredTokenException: Token expired: [secret] (the credentials have expired",
        ),
        (
            &[(
                "AWS_CONTAINER_CREDENTIALS_FULL_URI",
                "http://198.51.100.1/x",
            )],
            "http:// URL of a local address",
        ),
    ];
    for (variables, message) in cases {
        let mut variables = variables.to_vec();
        variables.push(("AWS_EC2_METADATA_SERVICE_ENDPOINT", &imds.url));
        let error = first_key(&variables).await.unwrap_err();
        assert!(error.contains(message) && !error.contains('\n'), "{error}");
    }
}

#[tokio::test]
async fn without_credentials_the_error_names_every_source() {
    let imds = imds(&[]).await;
    let url = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.url.as_str());
    let error = first_key(&[url]).await.unwrap_err();
    for service in [
        "DescribeInstances: no credentials",
        "AWS_ACCESS_KEY_ID is not set",
        "no profile default",
        "AWS_WEB_IDENTITY_TOKEN_FILE is not set",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI is not set",
        "the instance has no role",
    ] {
        assert!(error.contains(service), "{error}");
    }
}

#[tokio::test]
async fn credentials_are_cached_until_five_minutes_before_they_expire() {
    let what = "GET /latest/meta-data/iam/security-credentials/swarmer";
    for (good_for, times) in [(HOUR, 1), (Duration::from_secs(290), 2)] {
        let imds = instance(good_for).await;
        let env = env(&[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &imds.url)]);
        let cache = CredentialsCache::new(None);
        for _ in 0..2 {
            take(&cache, &env).await.unwrap();
        }
        assert_eq!(imds.count(what), times, "good for {good_for:?}");
    }
}

#[tokio::test]
async fn valid_credentials_are_used_while_renewal_fails() {
    let imds = instance(Duration::from_secs(290)).await;
    let env = env(&[("AWS_EC2_METADATA_SERVICE_ENDPOINT", &imds.url)]);
    let cache = CredentialsCache::new(None);
    take(&cache, &env).await.unwrap();
    drop(imds);
    assert!(take(&cache, &env).await.is_ok());
    cache.forget().await;
    assert!(take(&cache, &env).await.is_err());
}

#[tokio::test]
async fn the_error_for_a_role_has_awss_message() {
    let no = r#"{"Code":"AssumeRoleUnauthorizedAccess","Message":"EC2 cannot assume the role"}"#;
    let imds = imds(&[
        ("iam/security-credentials/", "swarmer"),
        ("iam/security-credentials/swarmer", no),
    ])
    .await;
    let url = ("AWS_EC2_METADATA_SERVICE_ENDPOINT", imds.url.as_str());
    let error = first_key(&[url]).await.unwrap_err();
    assert!(
        error.contains("swarmer: AssumeRoleUnauthorizedAccess: EC2 cannot"),
        "{error}"
    );
}
